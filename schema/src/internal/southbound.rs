//! `OVN_Southbound`: the tables of weft's view for Neutron and `ovn-sbctl` (ovn-sb(5)).
//!
//! Names and types are those of OVN 23.03. Tunnel keys and addresses have no index and no range,
//! so that no northbound row can fail a transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::{Database, DatabaseSchema, Function, Operation, Row, TableSchema};

use crate::table::table;
use crate::{RowId, Table, column};

/// Name of the database.
pub const DATABASE: &str = "OVN_Southbound";

table! {
    /// One row about the whole database.
    "OVN_Southbound", "SB_Global" as SbGlobal: root(), max_rows(1);

    /// The last `NB_Global.nb_cfg` that was compiled.
    nb_cfg: i64;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
    /// Always empty.
    connections: Vec<Uuid>, strong("Connection");
    /// Always empty.
    ssl: Option<Uuid>, strong("SSL");
    /// Always empty.
    options: BTreeMap<String, String>;
    /// A copy of `NB_Global.ipsec`.
    ipsec: bool;
}

table! {
    /// A node.
    "OVN_Southbound", "Chassis" as Chassis: root(), index(&["name"]);

    /// Its `system-id`, or else its name.
    name: String;
    /// Its name.
    hostname: String;
    /// Its tunnel.
    encaps: Vec<Uuid>, strong("Encap"), non_empty();
    /// Always empty.
    vtep_logical_switches: BTreeSet<String>;
    /// Always 0. [`ChassisPrivate`] has the number.
    nb_cfg: i64;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
    /// `ovn-bridge-mappings`, `ovn-cms-options` and `datapath-type`.
    other_config: BTreeMap<String, String>;
    /// Always empty.
    transport_zones: BTreeSet<String>;
}

table! {
    /// The progress of a node, from which Neutron concludes that it is alive.
    "OVN_Southbound", "Chassis_Private" as ChassisPrivate: root(), index(&["name"]);

    /// Name of its [`Chassis`].
    name: String;
    /// Its [`Chassis`].
    chassis: Option<Uuid>, weak("Chassis");
    /// The last `NB_Global.nb_cfg` that the node has acknowledged.
    nb_cfg: i64;
    /// Time at which it did, in milliseconds since the epoch.
    nb_cfg_timestamp: i64;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}

table! {
    /// The tunnel of a node.
    "OVN_Southbound", "Encap" as Encap;

    /// `geneve` or `vxlan`.
    kind = "type": String;
    /// Always empty.
    options: BTreeMap<String, String>;
    /// Address that other nodes send to.
    ip: String;
    /// Name of the node's [`Chassis`].
    chassis_name: String;
}

table! {
    /// A logical switch or router.
    "OVN_Southbound", "Datapath_Binding" as DatapathBinding: root();

    /// Its key in flows and tunnels.
    tunnel_key: i64;
    /// Always empty.
    load_balancers: Vec<Uuid>;
    /// `logical-switch` or `logical-router` with the northbound UUID, `name` and `name2`.
    external_ids: BTreeMap<String, String>;
}

table! {
    /// A logical port, and its node.
    "OVN_Southbound", "Port_Binding" as PortBinding: root(), index(&["logical_port"]);

    /// Name of the port.
    logical_port: String;
    /// The type of a switch port, or `patch`, `l3gateway` or `chassisredirect`.
    kind = "type": String;
    /// Always empty.
    gateway_chassis: Vec<Uuid>, strong("Gateway_Chassis");
    /// Always empty.
    ha_chassis_group: Option<Uuid>, strong("HA_Chassis_Group");
    /// The options of a switch port, or `peer` and `distributed-port`.
    options: BTreeMap<String, String>;
    /// Its switch or router.
    datapath: Uuid, strong("Datapath_Binding");
    /// Its key in that datapath.
    tunnel_key: i64;
    /// The port that this one is nested in.
    parent_port: Option<String>;
    /// VLAN tag of a nested port or a localnet port.
    tag: Option<i64>;
    /// Always empty.
    virtual_parent: Option<String>;
    /// The node that has the port.
    chassis: Option<Uuid>, weak("Chassis");
    /// Always empty.
    additional_chassis: Vec<Uuid>, weak("Chassis");
    /// Always empty.
    encap: Option<Uuid>, weak("Encap");
    /// Always empty.
    additional_encap: Vec<Uuid>, weak("Encap");
    /// Always empty.
    mirror_rules: Vec<Uuid>, weak("Mirror");
    /// Its addresses: `MAC [IP]…`.
    mac: BTreeSet<String>;
    /// Source addresses that it may use.
    port_security: BTreeSet<String>;
    /// Always empty.
    nat_addresses: BTreeSet<String>;
    /// `true` once its node has its flows.
    up: Option<bool>;
    /// Those of its northbound row.
    external_ids: BTreeMap<String, String>;
    /// The node that `options:requested-chassis` names.
    requested_chassis: Option<Uuid>, weak("Chassis");
    /// Always empty.
    requested_additional_chassis: Vec<Uuid>, weak("Chassis");
}

/// Returns the schema.
#[must_use]
pub fn database_schema() -> DatabaseSchema {
    let filled = [
        (SbGlobal::NAME, SbGlobal::schema()),
        (Chassis::NAME, Chassis::schema()),
        (ChassisPrivate::NAME, ChassisPrivate::schema()),
        (Encap::NAME, Encap::schema()),
        (DatapathBinding::NAME, DatapathBinding::schema()),
        (PortBinding::NAME, PortBinding::schema()),
    ];
    let empty = EMPTY.iter().map(|(name, columns)| {
        let mut table = TableSchema::default();
        let column = |name: &str| (Arc::from(name), column::schema::<String>());
        table.columns.extend(columns.split(' ').map(column));
        (*name, table)
    });
    let tables = filled.into_iter().chain(empty);
    DatabaseSchema {
        name: DATABASE.to_owned(),
        version: VERSION.to_owned(),
        cksum: None,
        tables: tables.map(|(name, table)| (name.into(), table)).collect(),
    }
}

/// Allows clients to read, and to write what Neutron writes.
///
/// # Errors
/// The message for a client that writes anything else.
pub fn permit(operation: &Operation) -> Result<(), String> {
    let Some(table) = operation.table().filter(|_| !operation.is_read_only()) else {
        return Ok(());
    };
    let has_free_ids = WITH_NOTES.contains(&&**table);
    let is_free = |column: &str| has_free_ids && column == "external_ids";
    let is_permitted = match operation {
        Operation::Update { row, .. } => row.iter().all(|(column, _)| is_free(column)),
        Operation::Mutate { mutations, .. } => mutations.iter().all(|it| is_free(&it.column)),
        Operation::Delete { .. } => [
            Chassis::NAME,
            ChassisPrivate::NAME,
            Encap::NAME,
            MAC_BINDING,
        ]
        .contains(&&**table),
        _ => false,
    };
    is_permitted.then_some(()).ok_or_else(|| {
        format!(
            "weft derives {table} from the northbound database and the nodes, so change those; clients may delete a chassis, and write external_ids of SB_Global, Chassis and Chassis_Private"
        )
    })
}

/// Returns the node of the row that an operation selects by UUID or name. `None` if the operation
/// may change other rows.
#[must_use]
pub fn node_of<'a>(operation: &Operation, view: &'a Database) -> Option<&'a str> {
    let (Operation::Update {
        table, conditions, ..
    }
    | Operation::Mutate {
        table, conditions, ..
    }
    | Operation::Delete { table, conditions }) = operation
    else {
        return None;
    };
    if ![Chassis::NAME, ChassisPrivate::NAME].contains(&&**table) {
        return None;
    }
    let mut equal = conditions
        .iter()
        .filter(|it| it.function == Function::Equal);
    let name = equal.find_map(|it| match &*it.column {
        "name" => it.value.as_str(),
        "_uuid" => view.row(table, it.value.as_uuid()?)?.get("name")?.as_str(),
        _ => None,
    })?;
    let chassis = view.row(Chassis::NAME, RowId::<Chassis>::derived(name).uuid())?;
    chassis.get("hostname")?.as_str()
}

/// Limits `external_ids` of a row, because the northbound database stores a copy.
///
/// # Errors
/// The message for a client that writes more.
pub fn limit_notes(row: &Row) -> Result<(), String> {
    match row.get("external_ids").map_or(0, |it| it.to_string().len()) {
        ..=NOTES_MAX => Ok(()),
        bytes => Err(format!(
            "external_ids has {bytes} bytes; write at most {NOTES_MAX}"
        )),
    }
}

/// The tables in which `external_ids` belong to clients.
pub const WITH_NOTES: [&str; 3] = [SbGlobal::NAME, Chassis::NAME, ChassisPrivate::NAME];
/// The columns that move on while no controller runs.
pub const COUNTERS: &[(&str, &str)] = &[
    (SbGlobal::NAME, "nb_cfg"),
    (ChassisPrivate::NAME, "nb_cfg"),
    (ChassisPrivate::NAME, "nb_cfg_timestamp"),
];
/// Neutron's agents write about 200 bytes.
const NOTES_MAX: usize = 64 << 10;
/// The version of OVN 23.03.
const VERSION: &str = "20.27.0";
const MAC_BINDING: &str = "MAC_Binding";

/// Tables without rows, each with its columns, which are all strings. Neutron deletes from
/// `MAC_Binding`, and `ovn-sbctl` warns if any of the others is missing.
const EMPTY: &[(&str, &str)] = &[
    ("Connection", "target"),
    (
        "Gateway_Chassis",
        "name chassis priority options external_ids",
    ),
    (
        "HA_Chassis_Group",
        "name ha_chassis ref_chassis external_ids",
    ),
    ("IP_Multicast", "datapath seq_no"),
    (
        "Load_Balancer",
        "name vips protocol datapaths datapath_group ls_datapath_group lr_datapath_group",
    ),
    ("Logical_DP_Group", "datapaths"),
    (
        "Logical_Flow",
        "logical_datapath logical_dp_group pipeline table_id priority match actions external_ids",
    ),
    (MAC_BINDING, "logical_port ip mac timestamp datapath"),
    ("Mirror", "name"),
    ("Multicast_Group", "name datapath tunnel_key ports"),
    ("SSL", "certificate"),
];
