//! Parses `QoS` rows.
//!
//! The *plain path* is a shortcut for *domains* of connected switches with one router
//! (`network/topology/domain.rs`). On it, a routed packet skips the ingress pipeline of its last
//! switch, and has no `inport` there. So a rule that can tell this apart takes its domain off that
//! path.

use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Expr, PortSymbol};
use weft_schema::nb;

use super::model::Rule;
use crate::cells::cell::{self, Contribution, Obstacle, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::{Link, RouterPort};
use crate::pipeline::meter::Bandwidth;
use crate::policy::rule_match::{at_port, parse_with_members, unknown_port};

/// Parses a row, and requests the number of its meter.
pub(crate) fn parse(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<Rule>> {
    let row = reader.read(cell::QosRow(uuid)).cloned()?;
    let report = |reader: &mut Reader<'_>, (column, message)| {
        reader.diagnose(Diagnostic::of(&*row, "", column, message));
    };
    let ignored = |(column, message)| (column, format!("the rule is ignored: {message}"));
    let rule = read(reader, &row).map_err(ignored);
    let rule = rule.map_err(|it| report(reader, it)).ok()?;
    if let Some(message) = unknown_port(reader, &rule.matches) {
        report(reader, ("match", message));
    }
    if rule.limit.is_some() {
        reader.contribute(Contribution::Rule(uuid));
    }
    // Compares the match for packets from each router with what the plain path would make of it.
    // There a `from-lport` rule never applies, and a `to-lport` rule sees no `inport`.
    let from = |port: &str| at_port(&rule.matches, PortSymbol::Inport, port);
    let on_plain_path = match rule.own {
        PortSymbol::Inport => Expr::False,
        PortSymbol::Outport => from(""),
    };
    for switch in reader.members(cell::SwitchesOfQos(uuid)) {
        let mut sides = router_sides(reader, switch).into_iter();
        if sides.any(|(side, _)| from(&side) != on_plain_path) {
            reader.put(cell::Obstacles(switch), Obstacle::Rule);
        }
    }
    Some(Arc::new(rule))
}

/// Returns the names of a switch's ports of type `router`, each with its router port.
pub(super) fn router_sides(
    reader: &mut Reader<'_>,
    switch: Uuid,
) -> Vec<(Arc<str>, Arc<RouterPort>)> {
    let ports = reader.members(cell::RouterPortsOn(switch)).into_iter();
    let sides = ports.filter_map(|port| {
        let port = reader.read(cell::RouterPort(port))?;
        match &port.link {
            Link::Switch { name, .. } => Some((Arc::clone(name), Arc::clone(port))),
            _ => None,
        }
    });
    sides.collect()
}

fn read(reader: &mut Reader<'_>, row: &nb::Qos) -> Result<Rule, (&'static str, String)> {
    let matches = parse_with_members(reader, &row.match_expression).map_err(|it| ("match", it))?;
    let own = match row.direction.as_str() {
        "to-lport" => PortSymbol::Outport,
        _ if matches.compares(PortSymbol::Outport) => {
            let message = "outport is known only in to-lport rules; compare inport, or addresses";
            return Err(("match", message.to_owned()));
        }
        _ => PortSymbol::Inport,
    };
    let dscp = row.action.get("dscp").map(|value| {
        let dscp = u8::try_from(*value).ok().filter(|dscp| *dscp < 64);
        dscp.ok_or_else(|| ("action", format!("dscp={value} is not between 0 and 63")))
    });
    // The schema keeps all other numbers within their types.
    let number = |value: Option<&i64>| u32::try_from(*value?).ok();
    let [rate, burst] = ["rate", "burst"].map(|key| number(row.bandwidth.get(key)));
    if rate.is_none() && burst.is_some() {
        return Err(("bandwidth", "it has a burst, but no rate".to_owned()));
    }
    Ok(Rule {
        priority: u16::try_from(row.priority).unwrap_or(0),
        own,
        matches,
        dscp: dscp.transpose()?,
        mark: number(row.action.get("mark")),
        limit: rate.map(|rate| Bandwidth::new(rate, burst)),
    })
}
