//! The options `qos_max_rate` and `qos_burst` of a switch port. They limit what an interface sends,
//! or what each node sends into the physical network of a localnet port.
//!
//! The limit is a meter, and not the policer that the CNI plugin sets for a pod. That policer needs
//! the kernel datapath, and cannot tell nested ports apart.

use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{PortSymbol, Symbol};
use weft_schema::internal::PortRow;

use super::flow::{add_metered, nodes_of_port};
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::QOS_MAX_RATE;
use crate::network::unit::draft::{Draft, NewFlow};
use crate::output::logical_flow::Datapath;
use crate::pipeline::meter::Bandwidth;
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;

/// Stands for the table in the owner of the flow, so that traces can tell it from the port's
/// others.
pub(crate) const OWNER: &str = "Logical_Switch_Port.options";

/// Writes the flow that limits the rate of a port.
pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, uuid: Uuid) {
    let Some(row) = reader.read(cell::SwitchPortRow(uuid)).cloned() else {
        return;
    };
    let limit = read(&row).unwrap_or_else(|message| {
        let message = format!("the rate is not limited: {message}");
        reader.diagnose(Diagnostic::of(&*row, &row.name, "options", message));
        None
    });
    let port = reader.read(cell::SwitchPort(uuid)).cloned();
    let (Some(limit), Some(port), Some(scope)) = (limit, port, nodes_of_port(reader, uuid)) else {
        return;
    };
    // The packet repeats the stage after the meter. A bit of `reg0` keeps it from being metered
    // twice.
    let (own, stage, is_metered) = match port.localnet {
        None => (PortSymbol::Inport, Stage::LsInCheckPortSec, 26),
        Some(_) => (PortSymbol::Outport, Stage::LsOutCheckPortSec, 27),
    };
    let is_metered = Symbol::Reg0.bit(is_metered);
    draft.own(OWNER, uuid, &row.name);
    let flow = NewFlow {
        datapath: Datapath::switch(port.switch),
        stage,
        priority: priority::PORT_RATE,
        matches: own.is(Arc::clone(&port.name)) & is_metered.is(0),
        actions: vec![is_metered.set(1), stage.enter()],
        scope: &scope,
    };
    add_metered(reader, draft, flow, (uuid, Some(limit)));
}

/// Describes the limit of a port for traces. `None` if it has none.
pub(crate) fn describe(row: &PortRow) -> Option<String> {
    let rate = read(row).ok()??.rate;
    Some(format!(
        "{QOS_MAX_RATE} of {}, at most {rate} kbit/s",
        row.name
    ))
}

/// Returns the limit of a port. The error is a message for the user.
fn read(row: &PortRow) -> Result<Option<Bandwidth>, String> {
    let kilobits = |key: &str| {
        let text = row.options.get(key).unwrap_or("0");
        let bits: u64 = text
            .parse()
            .map_err(|_| format!("{key}={text:?} is not a number of bits"))?;
        let kilobits = u32::try_from(bits.div_ceil(1000)).unwrap_or(u32::MAX);
        Ok::<_, String>((kilobits > 0).then_some(kilobits))
    };
    let (rate, burst) = (kilobits(QOS_MAX_RATE)?, kilobits("qos_burst")?);
    if rate.is_some() && row.kind == "router" {
        return Err("the port leads to a router; use a QoS rule".to_owned());
    }
    Ok(rate.map(|rate| Bandwidth::new(rate, burst)))
}
