//! Parses the networks from which clients may use the load balancer addresses of a Service.
//!
//! Must not: admit more clients because of an error. If no range is valid, no client is admitted.

use ipnet::IpNet;
use k8s_openapi::api::core::v1 as core;

use super::reading::Reading;
use crate::index::objects::annotations;

impl Reading<'_> {
    /// Returns the valid networks of `spec.loadBalancerSourceRanges`, or else of the older
    /// annotation. `None` if the Service has neither, and so admits all clients.
    pub(super) fn source_ranges(&mut self, spec: &core::ServiceSpec) -> Option<Vec<IpNet>> {
        let field = |(number, text)| (format!("spec.loadBalancerSourceRanges[{number}]"), text);
        let texts = spec.load_balancer_source_ranges.iter().flatten();
        let mut written = Vec::from_iter(texts.map(String::as_str).enumerate().map(field));
        if written.is_empty() {
            let list = self.annotation(ANNOTATION);
            let texts = list.filter(|it| !it.trim().is_empty())?.split(',');
            written.extend(texts.map(|text| (annotations::field(ANNOTATION), text)));
        }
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
