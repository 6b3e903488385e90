//! Parses the networks from which clients may use the load balancer addresses of a Service.
//!
//! Must not: admit more clients because of an error. If no range is valid, no client is admitted.

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;

use super::reading::Reading;
use crate::index::objects::annotations;

/// Returns each text of `spec.loadBalancerSourceRanges`, or else of the older annotation, with the
/// path of its field. Empty if the Service has neither, and so admits all clients.
#[must_use]
pub fn written_source_ranges(service: &core::Service) -> Vec<(String, &str)> {
    let specs = service.spec.iter();
    let texts = specs.flat_map(|it| it.load_balancer_source_ranges.iter().flatten());
    let field = |(number, text)| (format!("spec.loadBalancerSourceRanges[{number}]"), text);
    let mut written = Vec::from_iter(texts.map(String::as_str).enumerate().map(field));
    let list = service.metadata.annotations.as_ref();
    let list = list.and_then(|it| it.get(ANNOTATION));
    if let Some(list) = list.filter(|it| written.is_empty() && !it.trim().is_empty()) {
        let texts = list.split(',');
        written.extend(texts.map(|text| (annotations::field(ANNOTATION), text)));
    }
    written
}

impl Reading<'_> {
    /// Returns the valid networks among the [`written_source_ranges`]. `None` if none is written.
    pub(super) fn source_ranges(&mut self) -> Option<Vec<IpNet>> {
        let written = Some(written_source_ranges(self.service)).filter(|it| !it.is_empty())?;
        let mut networks = Vec::new();
        for (field, text) in written {
            match text.trim().parse::<IpNet>() {
                Ok(network) => networks.push(network),
                Err(_) => self.problem(
                    field,
                    format!("\"{text}\" is not a network, so it admits no client; write one such as 192.0.2.0/24"),
                ),
            }
        }
        Some(IpNet::aggregate(&networks))
    }
}

const ANNOTATION: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
