//! Network specifications: what a namespace or a NetworkAttachmentDefinition asks for.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use serde_json::Value;

use crate::diagnostic::Diagnostic;
use crate::index::objects::annotations::{ROUTER, SUBNETS};
use crate::index::objects::id::NetworkId;
use crate::index::objects::names::is_label;

/// A network, as its object asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NetworkSpec {
    /// Router that the network is on.
    pub(crate) router: Arc<str>,
    /// Subnets that all nodes share, IPv4 first. Empty if each node has blocks of the router's
    /// address space.
    pub(crate) subnets: Vec<IpNet>,
}

/// The declaration of a network by its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Declaration {
    Network(NetworkSpec),
    /// The object cannot be used, for these reasons.
    Refused(Vec<Diagnostic>),
    /// The network is that of another CNI plugin, or has no object.
    None,
}

impl NetworkSpec {
    /// A network with blocks of a router's address space.
    pub(crate) fn without_subnets(router: &Arc<str>) -> Self {
        Self {
            router: Arc::clone(router),
            subnets: Vec::new(),
        }
    }
}

impl Declaration {
    /// Reads the annotations of a namespace.
    pub(crate) fn of_namespace(
        network: &NetworkId,
        annotations: &BTreeMap<String, String>,
        default_router: &Arc<str>,
    ) -> Self {
        let mut problems = Vec::new();
        let router = match annotations.get(ROUTER).map(|name| name.trim()) {
            None => Arc::clone(default_router),
            Some(name) if is_label(name) => name.into(),
            Some(name) => {
                let message = format!(
                    "\"{name}\" cannot be the name of a router; use lower case letters, digits and '-'"
                );
                problems.push(network.problem(ROUTER, message));
                Arc::clone(default_router)
            }
        };
        let mut refuse = |message| problems.push(network.problem(SUBNETS, message));
        let subnets = match annotations.get(SUBNETS) {
            Some(list) => read_subnets(list, &mut refuse),
            None => Vec::new(),
        };
        match problems.is_empty() {
            true => Self::Network(NetworkSpec { router, subnets }),
            false => Self::Refused(problems),
        }
    }

    /// Reads the configuration of a NetworkAttachmentDefinition. Its network has a router of its
    /// own, of the same name.
    pub(crate) fn of_attachment(network: &NetworkId, config: &str) -> Self {
        let mut problems = Vec::new();
        let mut refuse = |message| problems.push(network.problem(SUBNETS, message));
        let subnets = match subnets_of_plugin(config) {
            Ok(None) => return Self::None,
            Ok(Some(list)) => read_subnets(&list, &mut refuse),
            Err(message) => return Self::Refused(vec![network.problem(SUBNETS, message)]),
        };
        let router = network.to_string().into();
        match problems.is_empty() {
            true => Self::Network(NetworkSpec { router, subnets }),
            false => Self::Refused(problems),
        }
    }
}

fn read_subnets(list: &str, refuse: &mut impl FnMut(String)) -> Vec<IpNet> {
    let mut subnets: Vec<IpNet> = Vec::new();
    for text in list.split(',').map(str::trim) {
        match subnet(text) {
            Ok(subnet) if subnets.iter().any(|it| is_ipv4(it) == is_ipv4(&subnet)) => {
                refuse(format!(
                    "{subnet}: a second subnet of its family; at most one IPv4 and one IPv6 subnet"
                ));
            }
            Ok(subnet) => subnets.push(subnet),
            Err(message) => refuse(message),
        }
    }
    // Addresses are listed in the order of the subnets, IPv4 first.
    subnets.sort_by_key(|subnet| !is_ipv4(subnet));
    subnets
}

/// The subnets in the configuration of weft's CNI plugin; `None` if it is another plugin's.
fn subnets_of_plugin(config: &str) -> Result<Option<String>, String> {
    // Without one, the configuration is in a file on the nodes, and so that of another plugin.
    if config.trim().is_empty() {
        return Ok(None);
    }
    let config: Value =
        serde_json::from_str(config).map_err(|error| format!("is not JSON: {error}"))?;
    let chain = config.get("plugins").and_then(Value::as_array);
    let chain = chain.map(Vec::as_slice);
    let mut plugins = chain.unwrap_or(std::slice::from_ref(&config)).iter();
    let Some(plugin) = plugins.find(|plugin| plugin.get("type").is_some_and(|it| it == PLUGIN))
    else {
        return Ok(None);
    };
    let list = match plugin.get("subnets") {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(texts)) => {
            let texts: Vec<&str> = texts.iter().filter_map(Value::as_str).collect();
            texts.join(",")
        }
        _ => String::new(),
    };
    match list.is_empty() {
        true => Err("subnets is missing; write \"subnets\": \"10.9.0.0/24\"".to_owned()),
        false => Ok(Some(list)),
    }
}

fn is_ipv4(network: &IpNet) -> bool {
    matches!(network, IpNet::V4(_))
}

fn subnet(text: &str) -> Result<IpNet, String> {
    let network: IpNet = text
        .parse()
        .map_err(|_| format!("\"{text}\" is not a CIDR; write one such as 10.0.0.0/24"))?;
    if network.trunc() != network {
        return Err(format!(
            "{text} has bits set after the prefix; write {}",
            network.trunc()
        ));
    }
    let longest = if is_ipv4(&network) { 30 } else { 96 };
    if network.prefix_len() > longest {
        return Err(format!(
            "{text} is too small; the prefix may be at most {longest} bits long"
        ));
    }
    let address = network.addr();
    let special = match address {
        IpAddr::V4(address) => {
            let [first, ..] = address.octets();
            first == 0 || address.is_loopback() || address.is_link_local() || first >= 224
        }
        IpAddr::V6(address) => {
            address.is_loopback()
                || address.is_multicast()
                || address.is_unicast_link_local()
                || address.is_unspecified()
        }
    };
    if special {
        return Err(format!(
            "{text} is reserved for other purposes; write a network such as 10.0.0.0/24"
        ));
    }
    Ok(network)
}

/// The CNI plugin of networks that weft provides.
const PLUGIN: &str = "weft-cni";
