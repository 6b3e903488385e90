//! What the text of Cilium's policies asks of a preview. northd alone decides what they mean.

use serde_json::Value;
use weft_northd::ObjectRef;
use weft_northd::internal::Resource;

/// The objects that a sample needs for these policies.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Needs {
    pub(crate) has_policies: bool,
    names_services: bool,
}

impl Needs {
    pub(crate) fn of<'a>(objects: impl Iterator<Item = &'a Resource>) -> Self {
        let mut needs = Self::default();
        for (_, body) in objects.filter_map(Resource::cilium_policy) {
            needs.has_policies = true;
            needs.names_services |= !fields(body, "toServices").is_empty();
        }
        needs
    }

    /// Returns whether a policy of any namespace may depend on a Service or an EndpointSlice.
    pub(crate) fn may_name(self, id: &ObjectRef) -> bool {
        let is_of_api_server = id.namespace == "default" && id.name.starts_with("kubernetes");
        self.names_services || self.has_policies && is_of_api_server
    }
}

/// Returns the values of all fields with this name, at any depth.
pub(crate) fn fields<'a>(value: &'a Value, name: &str) -> Vec<&'a Value> {
    let items = value.as_array().into_iter().flatten();
    let others = value.as_object().into_iter().flat_map(|it| it.values());
    let inner = items.chain(others).flat_map(|it| fields(it, name));
    value.get(name).into_iter().chain(inner).collect()
}

/// Returns a type of ICMP that a policy names, and that is no echo request.
pub(crate) fn other_icmp_type(object: &Resource) -> Option<String> {
    let icmps = fields(object.cilium_policy()?.1, "icmps").into_iter();
    let types = icmps.flat_map(|it| fields(it, "type"));
    let mut types = types.map(|it| it.to_string().replace(['"', ' '], ""));
    types.find(|it| !["8", "128", "echo", "echorequest"].contains(&&*it.to_lowercase()))
}
