//! A network as a user writes it into a northbound database: one router, and switches with a /24
//! each. Switch 3 has 10.0.3.0/24, and its gateway is 10.0.3.1.
//!
//! Must not: use a column that only weft or only OVN understands.

use std::net::Ipv4Addr;

use uuid::Uuid;
use weft_ovsdb::Operation;
use weft_schema::nb::{LogicalRouter, LogicalRouterPort, LogicalSwitch, LogicalSwitchPort};
use weft_schema::{RowId, Table as _};

use crate::controller::{add_port, port};

/// The place of a pod in the network.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Address {
    /// Number of the switch, from 0 to 255.
    pub switch: usize,
    /// Last byte of the address, from 2 to 254.
    pub host: usize,
}

impl Address {
    /// Returns the address of a pod if the pods are dealt to this many switches in turn.
    pub(crate) fn among(switches: usize, pod: usize) -> Address {
        Address {
            switch: pod % switches,
            host: pod / switches + 2,
        }
    }

    pub(crate) fn ip(self) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, self.switch as u8, self.host as u8)
    }

    pub(crate) fn mac(self) -> [u8; 6] {
        [0x0a, 0x58, 10, 0, self.switch as u8, self.host as u8]
    }
}

pub(crate) fn gateway_mac(switch: usize) -> [u8; 6] {
    [0x0a, 0x57, 10, 0, switch as u8, 1]
}

pub(crate) fn port_name(pod: usize) -> String {
    format!("pod{pod}")
}

pub(crate) fn port_uuid(pod: usize) -> Uuid {
    RowId::<LogicalSwitchPort>::derived(&port_name(pod)).uuid()
}

/// Returns the operations that add a pod's port to its switch.
pub(crate) fn add_pod(pod: usize, address: Address) -> Vec<Operation> {
    add_port(switch_uuid(address.switch), &pod_port(pod, address))
}

/// Returns the operations that create the router, the switches and the ports of the pods.
/// `balancers` is a `Load_Balancer_Group` for all switches.
pub(crate) fn rows(
    switches: usize,
    pods: impl Iterator<Item = (usize, Address)>,
    balancers: Option<Uuid>,
) -> Vec<Operation> {
    let mut router = LogicalRouter {
        uuid: RowId::<LogicalRouter>::derived("lr").uuid(),
        name: "lr".to_owned(),
        ..LogicalRouter::default()
    };
    let mut rows = Vec::new();
    let mut operations = Vec::new();
    for switch in 0..switches {
        let (router_port, side) = link(switch);
        router.ports.push(router_port.uuid);
        rows.push(LogicalSwitch {
            uuid: switch_uuid(switch),
            name: format!("ls{switch}"),
            ports: vec![side.uuid],
            load_balancer_group: Vec::from_iter(balancers),
            ..LogicalSwitch::default()
        });
        operations.extend([router_port.insert(), side.insert()]);
    }
    for (pod, address) in pods {
        let port = pod_port(pod, address);
        rows[address.switch].ports.push(port.uuid);
        operations.push(port.insert());
    }
    operations.extend(rows.iter().map(LogicalSwitch::insert));
    operations.push(router.insert());
    operations
}

/// Returns the router's port and the switch's port that join a switch to its router.
pub(crate) fn link(switch: usize) -> (LogicalRouterPort, LogicalSwitchPort) {
    let name = format!("lr-ls{switch}");
    let side = router_side(format!("ls{switch}-lr"), &name);
    let router_port = LogicalRouterPort {
        uuid: RowId::<LogicalRouterPort>::derived(&name).uuid(),
        mac: mac_text(gateway_mac(switch)),
        networks: [format!("10.0.{switch}.1/24")].into(),
        name,
        ..LogicalRouterPort::default()
    };
    (router_port, side)
}

/// Returns the port of a switch that leads to a port of a router.
pub(crate) fn router_side(name: String, router_port: &str) -> LogicalSwitchPort {
    LogicalSwitchPort {
        uuid: RowId::<LogicalSwitchPort>::derived(&name).uuid(),
        name,
        kind: "router".to_owned(),
        addresses: ["router".to_owned()].into(),
        options: [("router-port".to_owned(), router_port.to_owned())].into(),
        ..LogicalSwitchPort::default()
    }
}

pub(crate) fn switch_uuid(switch: usize) -> Uuid {
    RowId::<LogicalSwitch>::derived(&format!("ls{switch}")).uuid()
}

pub(crate) fn pod_port(pod: usize, address: Address) -> LogicalSwitchPort {
    let addresses = format!("{} {}", mac_text(address.mac()), address.ip());
    port(&port_name(pod), addresses)
}

fn mac_text(mac: [u8; 6]) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

/// The TCP port of Services and their endpoints, which no ACL closes.
pub(crate) const OPEN_PORT: u16 = 80;
