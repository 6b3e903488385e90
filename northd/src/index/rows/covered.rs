//! The port of a pod beside another pod network (`ipam/reported.rs`).

use std::sync::Arc;

use ipnet::IpNet;
use weft_schema::internal::cover::{self, Report};
use weft_schema::internal::{PortRow, TextSet, WORKLOAD};
use weft_schema::keys;

use crate::index::cluster::Cluster;
use crate::index::config::Records;
use crate::index::objects::id::PortId;
use crate::index::objects::interner::Interner;
use crate::index::row::{Row, owned_texts, unused_mac};
use crate::index::settings::joined;

/// Returns the port of a pod, if any of its addresses is known.
pub(super) fn port(port: &PortId, cluster: &Cluster<'_>, texts: &mut Interner<str>) -> Option<Row> {
    let (pod, reports) = (&port.interface.pod, &cluster.addresses.reports);
    let entry = reports.with_port(pod)?;
    cluster.networks.spec(&port.network)?;
    let report = entry.stored.as_deref();
    let mac = report.map_or_else(|| unused_mac(entry.port), Report::mac_text);
    let line = |addresses: &[_]| {
        let words = format!("{mac} {}", joined(addresses, " "));
        TextSet::from_iter([words.trim_end().to_owned()])
    };
    let (all, held) = (entry.addresses(), reports.addresses_of(pod));
    // A pod that has lost an address to a later one may still use it.
    let port_security = line(all);
    let addresses = match held == all {
        true => port_security.clone(),
        false => line(&held),
    };
    let prefixed = joined(all.iter().copied().map(IpNet::from), " ");
    let gateways = joined(report.iter().flat_map(|it| &it.gateways), " ");
    let mut external_ids = vec![
        (keys::NAMESPACE, texts.share(&port.network.name())),
        (keys::POD, Arc::clone(&pod.name)),
        (keys::UID, Arc::clone(&entry.uid)),
        (keys::ADDRESSES, prefixed.into()),
        (keys::GATEWAYS, texts.share(&gateways)),
    ];
    let interface = cluster.pods.interface(port);
    let workload = interface.and_then(|it| it.spec.workload.clone());
    external_ids.extend(workload.map(|it| (WORKLOAD, it)));
    let unannotated = report.filter(|_| cluster.settings.records == Records::Rows);
    external_ids.extend(unannotated.map(|it| (cover::REPORT, it.to_string().into())));
    let options = [
        (keys::REQUESTED_CHASSIS, Arc::clone(&entry.node)),
        (keys::IFACE_ID_VER, Arc::clone(&entry.kubelet_uid)),
        (cover::OPTION, texts.share(&report.is_some().to_string())),
    ];
    let row = PortRow {
        uuid: entry.port,
        name: port.interface.port_name().into(),
        options: options.into_iter().collect(),
        addresses,
        port_security,
        external_ids: owned_texts(external_ids),
        ..PortRow::default()
    };
    Some(row.into())
}
