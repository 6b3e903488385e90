//! Rows of pods: the port of an interface.
//!
//! A *machine* is a virtual machine of KubeVirt, and its *launchers* are the pods that run it. A
//! *tenant* is a namespace with its own router. Its pods have their first port on the cluster's
//! router, and a second one on the tenant's, which also accepts the first one's addresses. These
//! are the *shown* addresses, which Kubernetes has in the pod's status (`tenant.rs`).

use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use weft_schema::internal::PortRow;
use weft_schema::internal::TextSet;
use weft_schema::internal::WORKLOAD;
use weft_schema::keys;

use super::tenant;
use crate::index::cluster::Cluster;
use crate::index::objects::id::{InterfaceId, NetworkId, PodId, PortId, TENANT_INTERFACE};
use crate::index::objects::interner::Interner;
use crate::index::row::{Row, owned_texts, router_mac};
use crate::index::settings::joined;
use crate::index::workloads::machines;

/// The port of an interface, if it exists. The first port of a machine comes with DHCP options.
pub(super) fn port(
    port: &PortId,
    cluster: &Cluster<'_>,
    dns: &[IpAddr],
    texts: &mut Interner<str>,
) -> Option<(Row, Option<Row>)> {
    let assignment = cluster.addresses.assignment(port)?;
    let request = &assignment.request;
    let mut options = vec![
        (keys::REQUESTED_CHASSIS, Arc::clone(&request.node)),
        (keys::IFACE_ID_VER, Arc::clone(&request.kubelet_uid)),
    ];
    let mut addresses = assignment.addresses;
    let shown = tenant::shown_addresses(port, cluster);
    addresses.extend(shown.iter().map(|(shown, _)| *shown));
    let mut text = String::with_capacity(ADDRESSES_BYTES);
    let _ = write!(text, "{} {}", assignment.mac, joined(&addresses, " "));
    let addresses = TextSet::from_iter([text]);
    let name = match port.interface.name {
        None => Arc::clone(&port.interface.pod.name),
        Some(_) => port.interface.to_string().into(),
    };
    let mut external_ids = Vec::with_capacity(EXTERNAL_IDS);
    external_ids.extend([
        (keys::NAMESPACE, texts.share(&port.network.name())),
        (keys::POD, name),
        (keys::UID, Arc::clone(&request.uid)),
        (keys::ADDRESSES, assignment.prefixed.join(" ").into()),
        (
            keys::GATEWAYS,
            texts.share(&joined(&assignment.gateways, " ")),
        ),
    ]);
    // The identity is a hash of the labels that the pod had when it got its address. It never
    // changes, so the row is marked if the labels differ now.
    if let Some(identity) = &assignment.identity {
        let text = identity.text(&port.network);
        let is_same = cluster
            .labels
            .digest_of(&port.interface.pod)
            .is_some_and(|now| {
                identity.digest() == Some(now) || now.identity(&port.network) == text
            });
        if !is_same {
            external_ids.push((keys::RELABELLED, "true".into()));
        }
        external_ids.push((keys::IDENTITY, texts.share(&text)));
    }
    let interface = cluster.pods.interface(port);
    let workload = interface.and_then(|it| it.spec.workload.clone());
    external_ids.extend(workload.map(|it| (WORKLOAD, it)));
    if port.interface.name.is_none() {
        let secondary = secondary_ports(&port.interface.pod, cluster);
        external_ids.extend(secondary.map(|ports| (keys::SECONDARY, ports.into())));
    }
    if cluster.pods.is_first_of_tenant(port) {
        options.extend(peers(&cluster.hosts.addresses_of(&request.node), dns));
    }
    let mut row = PortRow {
        uuid: assignment.port,
        name: port.interface.port_name().into(),
        options: options.into_iter().collect(),
        addresses: addresses.clone(),
        port_security: addresses,
        external_ids: owned_texts(external_ids),
        ..PortRow::default()
    };
    let mut dhcp = None;
    if let Some(launchers) = cluster.machines.attached(&port.interface.pod) {
        machines::rows::reserve(&mut row, port, launchers);
        let domain = &*cluster.settings.features.cluster_domain;
        let server = (router_mac(&port.network.to_string()), dns, domain);
        dhcp = machines::rows::dhcp(&row, port, server).filter(|_| port.interface.name.is_none());
        row.dhcpv4_options = dhcp.as_ref().map(|it| it.uuid);
    }
    Some((row.into(), dhcp.map(Row::from)))
}

/// The ports of a pod's secondary interfaces as its node reads them, `net1=shop_web_net1 …`; `None`
/// without any.
fn secondary_ports(pod: &PodId, cluster: &Cluster<'_>) -> Option<String> {
    let is_ours = |network: &NetworkId| !cluster.networks.is_of_another_plugin(network);
    let interfaces = cluster.pods.secondary_of(pod);
    let interfaces = interfaces.filter(|(_, network)| is_ours(network));
    let mut names: Vec<_> = interfaces.map(|(name, _)| name).collect();
    // If the first interface has no default route, the first of these gets it.
    names.sort_by_key(|name| ***name != *TENANT_INTERFACE);
    let ports = names.into_iter().flat_map(|name| {
        let port = InterfaceId::secondary(pod.clone(), name).port_name();
        let settings = cluster.pods.settings_of(pod, name).words(name);
        std::iter::once(format!("{name}={port}")).chain(settings)
    });
    let ports: Vec<String> = ports.collect();
    (!ports.is_empty()).then(|| ports.join(" "))
}

/// Options of the first port of a tenant's pod. They name the only addresses that it exchanges
/// packets with: its node's host, which probes it, and the cluster's DNS.
fn peers(host: &[IpAddr], dns: &[IpAddr]) -> [(&'static str, Arc<str>); 2] {
    let list = |addresses: &[IpAddr]| {
        let mut networks: Vec<IpNet> = addresses.iter().copied().map(IpNet::from).collect();
        networks.sort_unstable();
        joined(networks, " ").into()
    };
    [
        (keys::PEERS, list(&[host, dns].concat())),
        (keys::ASKERS, list(host)),
    ]
}

/// Room for a MAC address, an IPv4 and an IPv6 address as text.
const ADDRESSES_BYTES: usize = 80;
/// Most keys in `external_ids` of a pod's port, without its owner.
const EXTERNAL_IDS: usize = 9;
