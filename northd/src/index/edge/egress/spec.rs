//! Parses an EgressIP.
//!
//! An invalid address is reported and left out. An invalid selector or type makes weft ignore the
//! whole object, because the object would otherwise apply to more pods than intended.

use std::net::IpAddr;

use serde::Deserialize;

use crate::index::objects::document::{Document, Problem, Unknown, WrittenSelector, check_unknown};
use crate::index::workloads::labels::PodSelector;

/// The field with the addresses.
pub(super) const ADDRESSES: &str = "spec.egressIPs";

/// An EgressIP, before its addresses are compared with others.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Content {
    /// The valid addresses, each once and with its field. Empty if the object is ignored.
    pub(super) addresses: Vec<(String, IpAddr)>,
    /// `None` if the object is ignored.
    pub(crate) selector: Option<PodSelector>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    #[serde(rename = "egressIPs")]
    egress_ips: Option<Vec<String>>,
    namespace_selector: Option<WrittenSelector>,
    pod_selector: Option<WrittenSelector>,
    #[serde(flatten)]
    unknown: Unknown,
}

pub(crate) fn read(object: &Document, problems: &mut Vec<Problem>) -> Result<Content, Problem> {
    let spec: Spec = object.spec()?;
    check_unknown("spec", &spec.unknown, &["podSelector"], problems)?;
    let Some(namespaces) = spec.namespace_selector else {
        let message = "is missing, and {} would select all namespaces".to_owned();
        return Err(("spec.namespaceSelector".to_owned(), message));
    };
    let namespaces = namespaces.read("spec.namespaceSelector")?;
    let pods = spec
        .pod_selector
        .unwrap_or_default()
        .read("spec.podSelector")?;
    let mut addresses: Vec<(String, IpAddr)> = Vec::new();
    let texts = spec.egress_ips.unwrap_or_default();
    if texts.is_empty() {
        let message = "is empty; write an unused address of the nodes' subnet".to_owned();
        problems.push((ADDRESSES.to_owned(), message));
    }
    for (number, text) in texts.iter().enumerate() {
        let field = format!("{ADDRESSES}[{number}]");
        match text.parse().ok().filter(|it| is_routable(*it)) {
            Some(address) if addresses.iter().any(|it| it.1 == address) => {}
            Some(address) => addresses.push((field, address)),
            None => {
                let message = format!(
                    "{text:?} is left out; write the address of one host, such as 192.0.2.7"
                );
                problems.push((field, message));
            }
        }
    }
    Ok(Content {
        addresses,
        selector: Some(PodSelector::across(namespaces, pods)),
    })
}

/// Returns whether routers forward packets from this address.
fn is_routable(address: IpAddr) -> bool {
    let is_special = match address {
        IpAddr::V4(it) => it.is_broadcast() || it.is_link_local(),
        IpAddr::V6(it) => it.is_unicast_link_local() || it.to_ipv4_mapped().is_some(),
    };
    !(is_special || address.is_unspecified() || address.is_multicast() || address.is_loopback())
}
