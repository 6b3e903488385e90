//! Hosts beside another pod network. They have no interface in weft's switches, so their ports only
//! give addresses and zones to policies, Services and commands.

use std::collections::BTreeMap;
use std::net::IpAddr;

use uuid::Uuid;
use weft_schema::internal::cover;
use weft_schema::keys;
use weft_schema::nb::{LogicalSwitch, LogicalSwitchPort};

use super::Hosts;
use super::rows::{JOIN, port_id, port_name, switch_id};
use crate::index::row::{Row, owned, unused_mac};
use crate::index::settings::joined;

impl Hosts {
    /// Like [`Hosts::take_rows`], for this mode.
    pub(super) fn take_covered_rows(&mut self) -> Vec<(Uuid, Option<Row>)> {
        let touched = std::mem::take(&mut self.touched);
        let ports = touched
            .iter()
            .map(|it| (port_id(it), self.covered_port(it)));
        let switch = touched
            .first()
            .map(|_| (switch_id(), self.covered_switch()));
        ports.chain(switch).collect()
    }

    fn covered_switch(&self) -> Option<Row> {
        let mut ports = Vec::from_iter(self.nodes.keys().map(|node| port_id(node)));
        ports.sort_unstable();
        ports.first()?;
        let pods = joined(&self.settings.cluster_cidrs, " ");
        let row = LogicalSwitch {
            uuid: switch_id(),
            name: JOIN.to_owned(),
            ports,
            other_config: [(cover::POD_NETWORKS.to_owned(), pods)].into(),
            external_ids: owned([]),
            ..LogicalSwitch::default()
        };
        Some(row.into())
    }

    fn covered_port(&self, name: &str) -> Option<Row> {
        let (node, uuid) = (self.nodes.get(name)?, port_id(name));
        let mut all: Vec<IpAddr> = [&node.listed[..], &self.addresses_of(name)].concat();
        all.sort_unstable();
        all.dedup();
        let mut external_ids = owned([(keys::NODE, name)]);
        external_ids.extend((node.zone.iter()).map(|it| (keys::ZONE.to_owned(), it.to_string())));
        let options = [
            (keys::REQUESTED_CHASSIS, name),
            (keys::HOST, "true"),
            (cover::OPTION, "false"),
        ];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut options = BTreeMap::from(options);
        options.extend(self.for_classes(weft_schema::internal::cilium::NODE_ADDRESSES, all.iter()));
        let addresses = format!("{} {}", unused_mac(uuid), joined(&all, " "));
        let row = LogicalSwitchPort {
            uuid,
            name: port_name(name),
            options,
            addresses: [addresses.trim_end().to_owned()].into(),
            external_ids,
            ..LogicalSwitchPort::default()
        };
        Some(row.into())
    }
}
