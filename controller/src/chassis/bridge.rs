//! Creates and repairs the integration bridge and its tunnel port.
//!
//! | row | settings |
//! | --- | --- |
//! | `Bridge` | `fail_mode=secure`, `protocols` include OpenFlow15, `other_config:disable-in-band`, `flow_tables` |
//! | `Controller` | a listener for OpenFlow, if the controller connects over the network; or the controller's address, if the switch connects |
//! | `Flow_Table` | `prefixes` of the tables that match address prefixes |
//! | `Port`, `Interface` | one tunnel port, Geneve unless the node is set up for VXLAN: `remote_ip=flow`, `key=flow`, `csum`, `local_ip`, `ofport_request` |
//!
//! Invariants: all missing rows are created in one transaction. Other settings on the same rows are
//! not changed.
//!
//! Must not: change the datapath type of an existing bridge, unless the node's set-up names one. A
//! change closes and reopens all ports.

use std::collections::BTreeSet;

use uuid::Uuid;
use weft_compiler::Ofport;
use weft_ovsdb::Operation;
use weft_schema::internal::cover;
use weft_schema::internal::encryption::GUARD;
use weft_schema::vswitch::{Bridge, Controller, FlowTable, Interface, Manager, Port};
use weft_schema::{RowId, Table, keys};
use weft_stream::{OPENFLOW_PORT, Passive, Remote};

use super::rows::{TUNNEL_NAME, datapath_name, new_port, with_comment};
use super::{Configuration, Rows, encap_ip, host, ofport};
use crate::nodes::ControllerTarget;

/// Operations for the bridge, and its current state.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Plan {
    pub(super) operations: Vec<Operation>,
    pub(super) bridge_name: String,
    /// True if the bridge exists.
    pub(super) exists: bool,
    /// OpenFlow port of the tunnel, once it is open.
    pub(super) tunnel: Option<Ofport>,
    pub(super) problems: BTreeSet<String>,
}

pub(super) fn plan(rows: &Rows, configuration: &Configuration) -> Plan {
    let mut plan = Plan {
        operations: Vec::new(),
        bridge_name: rows.integration_name().to_owned(),
        exists: false,
        tunnel: None,
        problems: BTreeSet::new(),
    };
    // ovs-vswitchd creates this row at its first start. A bridge needs it.
    let Some(open_vswitch) = rows.root() else {
        plan.problems.insert(
            "the database has no Open_vSwitch row; start ovs-vswitchd on the node".to_owned(),
        );
        return plan;
    };
    let mut builder = Builder {
        rows,
        configuration,
        operations: Vec::new(),
    };
    let known = rows.bridge(&plan.bridge_name);
    plan.exists = known.is_some();
    plan.operations = withdraw(rows, &plan.bridge_name);
    if !plan.operations.is_empty() {
        // The new bridge follows in the next transaction, when the names are free.
        return plan;
    }
    let mut wanted = match known {
        Some(bridge) => bridge.clone(),
        None => builder.new_bridge(&plan.bridge_name),
    };
    builder.configure(&mut wanted);
    builder.set_controllers(&mut wanted, &mut plan.problems);
    let local_ip = encap_ip(rows, configuration, &mut BTreeSet::new());
    let local_ip = local_ip.map(|ip| ip.to_string());
    let is_ours = |it: &&Interface| it.name == TUNNEL_NAME && rows.is_attached(&it.uuid);
    match rows.interfaces.values().find(is_ours) {
        // Beside another pod network, only a forged packet would use a tunnel. The flows for other
        // nodes then name a number that no port has.
        None if rows.external_id(cover::MODE) == Some(cover::POLICY_ONLY) => {
            plan.tunnel = Some(configuration.tunnel_ofport);
        }
        Some(interface) => {
            plan.tunnel = interface.ofport.and_then(ofport);
            let mut repaired = interface.clone();
            builder.configure_tunnel(&mut repaired, local_ip);
            builder.operations.extend(repaired.update_from(interface));
        }
        None => {
            let (port, mut interface) = new_port(TUNNEL_NAME);
            builder.configure_tunnel(&mut interface, local_ip);
            builder.add_port(&mut wanted, &port, &interface);
        }
    }
    match known {
        Some(bridge) => builder.operations.extend(wanted.update_from(bridge)),
        None => {
            builder.operations.push(wanted.insert());
            let mut with_bridge = open_vswitch.clone();
            with_bridge.bridges.push(wanted.uuid);
            builder
                .operations
                .extend(with_bridge.update_from(open_vswitch));
        }
    }
    let comment = format!("weft: configure {}", plan.bridge_name);
    plan.operations = with_comment(builder.operations, &comment);
    plan
}

/// Removes weft's tunnel port and `Controller` row from a bridge that was the integration bridge
/// before, because only one bridge can have them.
fn withdraw(rows: &Rows, bridge_name: &str) -> Vec<Operation> {
    let mut operations = Vec::new();
    let others = rows.bridges.values();
    for other in others.filter(|other| other.name != bridge_name) {
        let mut without = other.clone();
        let port = |row: &Uuid| rows.ports.get(row);
        without.ports.retain(|row| {
            port(row).is_none_or(|port| ![TUNNEL_NAME, GUARD].contains(&&*port.name))
        });
        let controller = |row: &Uuid| rows.controllers.get(row);
        without.controller.retain(|row| {
            controller(row)
                .is_none_or(|known| *row != controller_row_id(&other.name, &known.target))
        });
        operations.extend(without.update_from(other));
    }
    operations
}

/// Returns the UUID of weft's `Controller` row for a bridge and a target.
fn controller_row_id(bridge_name: &str, target: &str) -> Uuid {
    RowId::<Controller>::derived(&format!("{bridge_name} {target}")).uuid()
}

struct Builder<'a> {
    rows: &'a Rows,
    configuration: &'a Configuration,
    operations: Vec<Operation>,
}

impl Builder<'_> {
    fn new_bridge(&mut self, name: &str) -> Bridge {
        let uuid = RowId::<Bridge>::derived(name).uuid();
        let mut bridge = Bridge {
            uuid,
            name: name.to_owned(),
            ..Bridge::default()
        };
        // weft uses OpenFlow 1.5. Users need 1.0, which is the default of ovs-ofctl.
        bridge.protocols = ["OpenFlow10", "OpenFlow13", "OpenFlow15"]
            .map(str::to_owned)
            .into();
        bridge.datapath_type = default_datapath_type(self.rows).to_owned();
        let (port, mut local) = new_port(name);
        local.kind = "internal".to_owned();
        self.add_port(&mut bridge, &port, &local);
        bridge
    }

    fn add_port(&mut self, bridge: &mut Bridge, port: &Port, interface: &Interface) {
        self.operations.extend([interface.insert(), port.insert()]);
        bridge.ports.push(port.uuid);
    }

    fn configure(&mut self, bridge: &mut Bridge) {
        bridge.fail_mode = Some("secure".to_owned());
        // An empty set means all versions that Open vSwitch supports.
        if !bridge.protocols.is_empty() {
            bridge.protocols.insert("OpenFlow15".to_owned());
        }
        bridge
            .other_config
            .insert("disable-in-band".to_owned(), "true".to_owned());
        if let Some(kind) = self.rows.external_id(keys::OVN_BRIDGE_DATAPATH_TYPE)
            && datapath_name(&bridge.datapath_type) != datapath_name(kind)
        {
            kind.clone_into(&mut bridge.datapath_type);
        }
        if self.configuration.prefix_tables.is_empty() {
            return;
        }
        let uuid = RowId::<FlowTable>::derived(FLOW_TABLE_NAME).uuid();
        let prefixes = PREFIXES.map(str::to_owned).into();
        match self.rows.flow_tables.get(&uuid) {
            Some(known) => {
                let repaired = FlowTable {
                    prefixes,
                    ..known.clone()
                };
                self.operations.extend(repaired.update_from(known));
            }
            None => {
                let table = FlowTable {
                    uuid,
                    name: Some(FLOW_TABLE_NAME.to_owned()),
                    prefixes,
                    ..FlowTable::default()
                };
                self.operations.push(table.insert());
            }
        }
        for table in &self.configuration.prefix_tables {
            bridge.flow_tables.insert(i64::from(*table), uuid);
        }
    }

    /// Adds or replaces weft's `Controller` rows. Rows of other programs stay, and one with the
    /// same port and protocol is sufficient.
    fn set_controllers(&mut self, bridge: &mut Bridge, problems: &mut BTreeSet<String>) {
        let name = bridge.name.clone();
        let controller = self.configuration.meeting.as_ref();
        let wanted: Vec<String> = match controller {
            None => Vec::new(),
            Some(ControllerTarget {
                target: Some(target),
                ..
            }) => vec![target.clone()],
            Some(controller) => self.controller_addresses(controller),
        };
        let is_stale = |row: &Uuid| {
            self.rows.controllers.get(row).is_some_and(|known| {
                // While the node's managers are replaced, the controller's address is unknown, and
                // the row stays.
                let is_unknown = controller.is_some() && wanted.is_empty();
                *row == controller_row_id(&name, &known.target)
                    && !is_unknown
                    && !wanted.contains(&known.target)
            })
        };
        let count = bridge.controller.len();
        bridge.controller.retain(|row| !is_stale(row));
        let Some(controller) = controller else {
            return;
        };
        if bridge.controller.len() < count && controller.target.is_some() {
            // Open vSwitch opens new listeners before it closes old ones, which fails on the same
            // port. So the new row follows in the next transaction. (If the switch connects to the
            // controller, the row is replaced at once, because a switch deletes all flows when it
            // loses its last controller.)
            return;
        }
        let known = bridge.controller.iter();
        let known: Vec<&Controller> = known
            .filter_map(|row| self.rows.controllers.get(row))
            .collect();
        let missing = match &controller.target {
            Some(target) => missing_listener(&name, target, controller.port, &known, problems),
            None => missing_addresses(&name, wanted, controller.port, &known, problems),
        };
        for target in missing {
            let row = Controller {
                uuid: controller_row_id(&name, &target),
                target,
                ..Controller::default()
            };
            bridge.controller.push(row.uuid);
            self.operations.push(row.insert());
        }
    }

    /// Returns the controller's OpenFlow addresses, derived from the node's managers: the node's
    /// database already connects to the controller. There may be several, if the node has other
    /// managers with the same port.
    fn controller_addresses(&self, controller: &ControllerTarget) -> Vec<String> {
        let managers = self.rows.managers.values();
        let address = |manager: &Manager| match manager.target.parse() {
            Ok(Remote::Ssl { host, port }) if Some(port) == controller.manager => {
                let port = controller.port;
                Some(Remote::Ssl { host, port }.to_string())
            }
            _ => None,
        };
        let addresses: BTreeSet<String> = managers.filter_map(address).collect();
        addresses.into_iter().collect()
    }

    fn configure_tunnel(&self, interface: &mut Interface, local_ip: Option<String>) {
        interface.kind = host::tunnel_kind(self.rows).to_owned();
        for (key, value) in [("remote_ip", "flow"), ("key", "flow"), ("csum", "true")] {
            interface.options.insert(key.to_owned(), value.to_owned());
        }
        // Other nodes accept tunnel packets only from this address, so the kernel must not choose
        // another one.
        match local_ip {
            Some(ip) => interface.options.insert("local_ip".to_owned(), ip),
            None => interface.options.remove("local_ip"),
        };
        interface.ofport_request = Some(i64::from(self.configuration.tunnel_ofport.get()));
    }
}

/// Returns the wanted listener, unless there is one on its port. Reports a problem if that one uses
/// another protocol.
fn missing_listener(
    bridge: &str,
    wanted: &str,
    port: u16,
    known: &[&Controller],
    problems: &mut BTreeSet<String>,
) -> Vec<String> {
    let is_on_port = |row: &&&Controller| listener(&row.target).is_some_and(|it| it.1 == port);
    let Some(row) = known.iter().find(is_on_port) else {
        return vec![wanted.to_owned()];
    };
    if listener(&row.target) != listener(wanted) {
        problems.insert(format!(
            "bridge {bridge} listens on {}, but {wanted} is needed; delete this Controller row with ovs-vsctl, or \
             set another openflow address for the node in the nodes file",
            row.target
        ));
    }
    Vec::new()
}

/// Returns the controller addresses that the bridge does not have yet. Reports a problem if none is
/// known.
fn missing_addresses(
    bridge: &str,
    wanted: Vec<String>,
    port: u16,
    known: &[&Controller],
    problems: &mut BTreeSet<String>,
) -> Vec<String> {
    let address = |row: &&Controller| Remote::parse(&row.target, Some(OPENFLOW_PORT)).ok();
    let existing: Vec<Remote> = known.iter().filter_map(address).collect();
    let is_controller =
        |remote: &Remote| matches!(remote, Remote::Ssl { port: other, .. } if *other == port);
    if wanted.is_empty() && !existing.iter().any(is_controller) {
        problems.insert(format!(
            "bridge {bridge} has no controller, and no ssl: manager of the node has its address; \
             set it on the node: ovs-vsctl set-controller {bridge} ssl:CONTROLLER:{port}"
        ));
    }
    let is_missing = |target: &String| {
        target
            .parse()
            .is_ok_and(|address| !existing.contains(&address))
    };
    wanted.into_iter().filter(is_missing).collect()
}

/// Returns protocol and port of a listener. `None` for a unix socket, and for a target that the
/// switch connects to.
fn listener(target: &str) -> Option<(&'static str, u16)> {
    match target.parse() {
        Ok(Passive::Tcp { port, .. }) => Some(("tcp", port)),
        Ok(Passive::Ssl { port, .. }) => Some(("ssl", port)),
        _ => None,
    }
}

/// Returns `netdev` if Open vSwitch supports no other datapath, or if all other bridges use it.
/// Otherwise returns the default, the kernel's.
fn default_datapath_type(rows: &Rows) -> &'static str {
    let offered = rows.root().map(|row| &row.datapath_types);
    let no_kernel =
        offered.is_some_and(|types| types.contains("netdev") && !types.contains("system"));
    let mut others = rows.bridges.values();
    let others_in_userspace =
        !rows.bridges.is_empty() && others.all(|bridge| bridge.datapath_type == "netdev");
    match no_kernel || others_in_userspace {
        true => "netdev",
        false => "",
    }
}

const FLOW_TABLE_NAME: &str = "weft";
/// Fields with a prefix lookup. Open vSwitch 3.1 supports three fields at most, and by default only
/// those of IPv4.
const PREFIXES: [&str; 3] = ["ip_dst", "ip_src", "ipv6_dst"];
