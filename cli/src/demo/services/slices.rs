//! The endpoints that EndpointSlices in the manifests give a port of a Service.
//!
//! As in Kubernetes, terminating endpoints count only for an address family without any other
//! endpoint. An endpoint is *silent* if no pod on the Service's router listens there. Probes of the
//! Service may then fail.
//!
//! Must not: use northd's reading of them, which the demo tests.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use k8s_openapi::api::discovery::v1::EndpointSlice;
use weft_fabric::{
    expectation::{PodFacts, ServiceFacts},
    responder::ContainerPort,
};
use weft_northd::index::Protocol;

use super::{Addresses, key, transport};

/// What the manifests do not say: the addresses of Services and pods.
#[derive(Default)]
pub(in crate::demo) struct Running<'a> {
    pub(in crate::demo) services: Addresses,
    /// Addresses and facts by `namespace/name`.
    pub(in crate::demo) pods: BTreeMap<&'a str, (Vec<IpAddr>, &'a PodFacts)>,
}

/// Adds the endpoints that a Service's slices have for its port of this name.
pub(super) fn add(
    service: &mut ServiceFacts,
    name: &str,
    slices: &[EndpointSlice],
    running: &Running<'_>,
) {
    let Some(transport) = service.transport else {
        return;
    };
    let has_selected = !service.endpoints.is_empty();
    for vip in running.services.get(&key(service)).into_iter().flatten() {
        let [mut used, mut terminating] = endpoints(service, name, slices);
        used.retain(|it| it.is_ipv4() == vip.is_ipv4());
        terminating.retain(|it| it.is_ipv4() == vip.is_ipv4());
        if used.is_empty() && !has_selected {
            used = terminating;
            // This address refuses clients, while one of the other family may answer.
            service.has_silent_endpoints |= used.is_empty();
        }
        for endpoint in used {
            let port = ContainerPort {
                transport,
                port: endpoint.port(),
            };
            let listener = running.pods.iter().find(|(_, (addresses, pod))| {
                pod.router == service.router
                    && addresses.contains(&endpoint.ip())
                    && pod.ports.contains(&port)
            });
            service.has_silent_endpoints |= listener.is_none();
            service
                .endpoints
                .extend(listener.map(|(name, _)| (*name).to_owned()));
        }
    }
}

/// Returns the ready endpoints, and those that are terminating but still serve.
fn endpoints(service: &ServiceFacts, name: &str, slices: &[EndpointSlice]) -> [Vec<SocketAddr>; 2] {
    let (mut ready, mut terminating) = (Vec::new(), Vec::new());
    for slice in slices {
        let port = slice.ports.iter().flatten().find(|port| {
            let protocol = Protocol::read(port.protocol.as_deref());
            port.name.as_deref().unwrap_or_default() == name
                && protocol.and_then(transport) == service.transport
        });
        let Some(port) = port.and_then(|it| u16::try_from(it.port?).ok()) else {
            continue;
        };
        for endpoint in &slice.endpoints {
            let addresses = endpoint.addresses.iter();
            let addresses =
                addresses.filter_map(|it| Some(SocketAddr::new(it.parse().ok()?, port)));
            let conditions = endpoint.conditions.clone().unwrap_or_default();
            match (conditions.ready, conditions.serving, conditions.terminating) {
                (None | Some(true), ..) => ready.extend(addresses),
                (_, Some(true), Some(true)) => terminating.extend(addresses),
                _ => {}
            }
        }
    }
    [ready, terminating]
}

#[cfg(test)]
mod tests {
    use weft_fabric::responder::Transport;

    use super::*;
    use crate::demo::manifests::Reader;

    #[test]
    fn a_slice_names_the_pod_with_its_address_on_the_services_router() {
        let on = |router: Option<&str>| PodFacts {
            router: router.map(str::to_owned),
            ports: [ContainerPort {
                transport: Transport::Tcp,
                port: 5432,
            }]
            .into(),
        };
        let (own, foreign) = (on(None), on(Some("red")));
        let address = || vec!["10.0.0.11".parse().unwrap()];
        let port = ("default/db".to_owned(), "tcp".to_owned(), 80);
        let running = Running {
            services: [(port, vec!["10.96.0.9:80".parse().unwrap()])].into(),
            pods: [("a/db", (address(), &foreign)), ("b/db", (address(), &own))].into(),
        };
        for (port, conditions, expected) in [
            ("port: 5432", "", &["b/db"][..]),
            ("port: 5432, name: sql", "", &[]),
            ("port: 1", "", &[]),
            ("port: 5432", "ready: false", &[]),
            (
                "port: 5432",
                "ready: false, serving: true, terminating: true",
                &["b/db"],
            ),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let text = format!(
                "
kind: Service
metadata: {{name: db}}
spec: {{ports: [{{port: 80}}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{name: db-1, labels: {{kubernetes.io/service-name: db}}}}
addressType: IPv4
endpoints: [{{addresses: [10.0.0.11], conditions: {{{conditions}}}}}]
ports: [{{{port}}}]
"
            );
            std::fs::write(folder.path().join("db.yaml"), text).unwrap();
            let objects = Reader::new(folder.path()).objects().unwrap();
            let facts = super::super::facts(&objects, |_| None, &running);
            assert_eq!(
                Vec::from_iter(facts[0].endpoints.clone()),
                expected,
                "{port} {conditions}"
            );
        }
    }
}
