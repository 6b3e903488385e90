//! `NB_Global`: one row about the whole database.
//!
//! `ovn-nbctl --wait` uses `nb_cfg`, `sb_cfg` and `hv_cfg`. A client increments `nb_cfg`. The
//! controller copies it to `sb_cfg` when it is compiled, and to `hv_cfg` when every connected node
//! has acknowledged it.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::table::table;

table! {
    /// Options and progress of the whole northbound database.
    "OVN_Northbound", "NB_Global" as NbGlobal: root(), max_rows(1);

    /// Name of this deployment.
    name: String;
    /// Generation of the configuration. Clients increment it.
    nb_cfg: i64;
    /// Time at which `nb_cfg` was last incremented, in milliseconds since the epoch.
    nb_cfg_timestamp: i64;
    /// Last generation that was compiled.
    sb_cfg: i64;
    /// Time at which `sb_cfg` was last written, in milliseconds since the epoch.
    sb_cfg_timestamp: i64;
    /// Last generation that every connected node has acknowledged.
    hv_cfg: i64;
    /// Time at which `hv_cfg` was last written, in milliseconds since the epoch.
    hv_cfg_timestamp: i64;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
    /// Addresses of the database (`Connection` rows).
    connections: Vec<Uuid>, strong("Connection");
    /// TLS configuration of the database (`SSL` row).
    ssl: Option<Uuid>, strong("SSL");
    /// Options of the whole deployment.
    options: BTreeMap<String, String>;
    /// `true` encrypts the tunnels.
    ipsec: bool;
}
