//! Bandwidth limits of a pod's interface, written to the local OVSDB together with its port.
//!
//! ```text
//! pod ──▶ eth0 ══ host end ──▶ Interface.ingress_policing_rate ──▶ br-int
//! pod ◀── eth0 ══ host end ◀── Port.qos, linux-htb             ◀── br-int
//! ```
//!
//! `ovs-vswitchd` configures the queues of all its interfaces, and overwrites at its next start
//! what other programs set there. So the limits are in its database.
//!
//! Must not: leave a row of `QoS` behind when its port is removed. OVSDB does not delete unused
//! rows of that table.

use std::collections::BTreeMap;

use uuid::Uuid;
use weft_ovsdb::{Condition, Function, Map, Operation, Row, Set};
use weft_schema::{
    Table,
    vswitch::{Policing, Port, Qos, Shaping},
};

/// Bandwidth limits of an interface. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bandwidth {
    /// Limit for what the pod receives.
    pub to_pod: Option<Limit>,
    /// Limit for what the pod sends.
    pub from_pod: Option<Limit>,
}

/// A limit in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// Bits per second. Must not be 0.
    pub rate: u64,
    /// Bits that may exceed the rate at once. Applies only to what the pod sends, and is adjusted
    /// to between 80 % and 100 % of one second's worth of the rate.
    pub burst: u64,
}

/// Returns the operations that limit a port. They belong in the transaction that inserts it.
pub(crate) fn impose(bandwidth: &Bandwidth, port: &Port, interface: Uuid) -> Vec<Operation> {
    let mut operations = Vec::new();
    if let Some(limit) = bandwidth.from_pod {
        let kilobits = |bits: u64| i64::try_from(bits.div_ceil(1000)).unwrap_or(i64::MAX);
        // A policer drops packets. With a smaller burst than ovs-vswitchd.conf.db(5) recommends,
        // TCP stays far below the rate.
        let burst_min = limit.rate.saturating_mul(4) / 5;
        let policing = Policing {
            uuid: interface,
            ingress_policing_rate: kilobits(limit.rate),
            ingress_policing_burst: kilobits(limit.burst.clamp(burst_min, limit.rate)),
        };
        operations.extend(policing.update_from(&Policing::default()));
    }
    if let Some(limit) = bandwidth.to_pod {
        let qos = Qos {
            uuid: Uuid::new_v4(),
            kind: "linux-htb".to_owned(),
            other_config: BTreeMap::from([("max-rate".to_owned(), limit.rate.to_string())]),
            external_ids: BTreeMap::from([(PORT.to_owned(), port.name.clone())]),
        };
        let shaping = Shaping {
            uuid: port.uuid(),
            qos: Some(qos.uuid()),
        };
        operations.push(qos.insert());
        operations.extend(shaping.update_from(&Shaping::default()));
    }
    operations
}

/// Returns the operations that delete the rows of [`impose`] when their port is removed.
pub(crate) fn lift(port: &Port) -> [Operation; 2] {
    let mut own = Map::new();
    own.insert(PORT.into(), port.name.as_str().into());
    [
        // The port's row exists until the end of the transaction, and its reference would keep the
        // row of `QoS`.
        Operation::Update {
            table: Shaping::NAME.into(),
            conditions: vec![Condition::uuid(port.uuid())],
            row: Row::new().with("qos", Set::new()),
        },
        Operation::Delete {
            table: Qos::NAME.into(),
            conditions: vec![Condition::new("external_ids", Function::Includes, own)],
        },
    ]
}

/// Key in `external_ids` of `QoS`: name of the limited port.
const PORT: &str = "weft-port";
