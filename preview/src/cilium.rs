//! What the text of Cilium's policies asks of a preview. northd alone decides what they mean.

use std::collections::BTreeMap;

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

/// Returns the rules that only one version of a policy has, or that apply to other pods in each.
pub(crate) fn changed_rules(versions: [Option<&Resource>; 2]) -> Vec<&Value> {
    let [old, new] = versions.map(|object| {
        let body = object.and_then(Resource::cilium_policy);
        let body = body.map_or(&Value::Null, |it| it.1);
        let listed = body["specs"].as_array().into_iter().flatten();
        let mut rules = BTreeMap::new();
        for spec in listed.chain([&body["spec"]]) {
            for list in ["ingress", "ingressDeny", "egress", "egressDeny"] {
                for rule in spec[list].as_array().into_iter().flatten() {
                    rules.insert(format!("{} {list} {rule}", spec["endpointSelector"]), rule);
                }
            }
        }
        rules
    });
    let all = old.iter().chain(&new);
    let changed = all.filter(|it| old.contains_key(it.0) != new.contains_key(it.0));
    changed.map(|it| *it.1).collect()
}

/// Returns whether a rule limits the names in DNS queries.
pub(crate) fn limits_queries(rule: &Value) -> bool {
    let mut lists = fields(rule, "dns").into_iter().filter_map(Value::as_array);
    lists.any(|all| !all.is_empty() && all.iter().all(|it| it["matchPattern"] != "*"))
}

/// Returns a type of ICMP that a rule names, and that is no echo request.
pub(crate) fn other_icmp_type(rule: &Value) -> Option<String> {
    let types = fields(&rule["icmps"], "type").into_iter();
    let mut types = types.map(|it| it.to_string().replace(['"', ' '], ""));
    types.find(|it| !["8", "128", "echo", "echorequest"].contains(&&*it.to_lowercase()))
}

/// Returns the word of a rule by which its peers depend on objects that manifests may lack.
pub(crate) fn named_object(rule: &Value) -> Option<&'static str> {
    let text = rule.to_string();
    let words = [
        "kube-apiserver",
        "toServices",
        "cidrGroupRef",
        "cidrGroupSelector",
        "fromNodes",
        "toNodes",
    ];
    words
        .into_iter()
        .find(|it| text.contains(&format!("{it}\"")))
}
