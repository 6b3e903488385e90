//! The columns of `Port_Binding` that follow from a northbound port alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use weft_schema::internal::PortRow;
use weft_schema::internal::southbound::PortBinding;
use weft_schema::keys;
use weft_schema::nb::LogicalRouterPort;

/// A northbound port.
#[derive(Debug)]
pub(super) enum Port {
    Switch(Arc<PortRow>),
    Router(Arc<LogicalRouterPort>),
}

/// The kind of port behind a row. If ports share a name, the first role has the row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    SwitchPort,
    RouterPort,
    /// `cr-NAME`, which shows the node of the gateway port `NAME`.
    Redirect,
}

impl Port {
    /// Returns the names of its rows, each with its role.
    pub(super) fn names(&self) -> Vec<(Arc<str>, Role)> {
        match self {
            Port::Switch(port) => vec![(port.name.shared(), Role::SwitchPort)],
            Port::Router(port) => {
                let mut names = vec![(port.name.as_str().into(), Role::RouterPort)];
                if weft_schema::internal::is_gateway(port) {
                    names.push((format!("cr-{}", port.name).into(), Role::Redirect));
                }
                names
            }
        }
    }
}

pub(super) fn of_switch(port: &PortRow) -> PortBinding {
    let port = port.view();
    let mut external_ids = port.external_ids;
    // `ovn-sbctl` finds a port by this key.
    let alias = external_ids.get("neutron:port_name").cloned();
    external_ids.extend(
        alias
            .filter(|it| !it.is_empty())
            .map(|it| ("name".into(), it)),
    );
    let (kind, options) = match port.kind.as_str() {
        "router" => (PATCH, option("peer", port.options.get(keys::ROUTER_PORT))),
        kind => (kind, port.options),
    };
    PortBinding {
        kind: kind.to_owned(),
        options,
        parent_port: port.parent_name.filter(|name| !name.is_empty()),
        tag: port.tag,
        mac: port.addresses,
        port_security: port.port_security,
        external_ids,
        ..PortBinding::default()
    }
}

/// `is_pinned` is true if `options:chassis` of the router names a node.
pub(super) fn of_router(port: &LogicalRouterPort, role: Role, is_pinned: bool) -> PortBinding {
    let (kind, options) = match role {
        Role::Redirect => (
            "chassisredirect",
            option("distributed-port", Some(&port.name)),
        ),
        _ if is_pinned => ("l3gateway", option("peer", port.peer.as_ref())),
        _ => (PATCH, option("peer", port.peer.as_ref())),
    };
    let addresses = [&port.mac].into_iter().chain(&port.networks);
    PortBinding {
        kind: kind.to_owned(),
        options,
        mac: [Vec::from_iter(addresses.map(String::as_str)).join(" ")].into(),
        external_ids: port.external_ids.clone(),
        ..PortBinding::default()
    }
}

fn option(key: &str, value: Option<&String>) -> BTreeMap<String, String> {
    BTreeMap::from_iter(value.map(|value| (key.to_owned(), value.clone())))
}

/// The type of a port between two datapaths, which is on no node.
pub(super) const PATCH: &str = "patch";
