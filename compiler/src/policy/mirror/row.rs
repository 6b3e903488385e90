//! Parses `Mirror` rows, and lists the tunnels that each node needs for them.
//!
//! Must not: ignore only an invalid rule. Its mirror could then copy what the rule should hide.

use std::sync::Arc;

use uuid::Uuid;
use weft_expr::PortSymbol;
use weft_schema::internal::mirror::Tunnel;
use weft_schema::nb;

use super::model::{Mirror, Rule, Sink, Tunnels};
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::node::NodeName;
use crate::output::compilation::unit::Unit;
use crate::policy::rule_match::parse_with_members;

/// The column with a fault, and the message.
type Fault = (&'static str, String);

/// Parses a row with its rules.
pub(crate) fn parse(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<Mirror>> {
    let row = reader.read(cell::MirrorRow(uuid)).cloned()?;
    let read = sink(reader, &row).and_then(|sink| Ok((sink, rules(reader, &row)?)));
    let report = |(column, message)| {
        let message = format!("the mirror copies nothing: {message}");
        reader.diagnose(Diagnostic::of(&*row, &row.name, column, message));
    };
    let (sink, rules) = read.map_err(report).ok()?;
    if let Sink::Port(port) = sink {
        reader.demand(cell::CompiledUnit(Unit::MirrorSink(port)));
    }
    Some(Arc::new(Mirror {
        name: row.name.as_str().into(),
        directions: match row.filter.as_str() {
            "from-lport" => &[PortSymbol::Inport],
            "to-lport" => &[PortSymbol::Outport],
            _ => PortSymbol::ALL,
        },
        sink,
        rules,
    }))
}

/// Returns the valid mirrors of a port. Makes its node create their tunnels.
pub(crate) fn of_port(reader: &mut Reader<'_>, port: Uuid) -> Option<Arc<[Uuid]>> {
    let row = reader.read(cell::SwitchPortRow(port)).cloned()?;
    let mut mirrors = row.mirror_rules.clone();
    mirrors.sort_unstable();
    mirrors.retain(|mirror| reader.read(cell::Mirror(*mirror)).is_some());
    let problem = match matches!(row.kind.as_str(), "router" | "localnet") {
        true => Some(format!("a port of type {} is not mirrored", row.kind)),
        false => (mirrors.len() > MIRRORS_MAX).then(|| format!("only {MIRRORS_MAX} mirrors apply")),
    };
    if let Some(message) = problem {
        reader.diagnose(Diagnostic::of(&*row, &row.name, "mirror_rules", message));
    }
    mirrors.truncate(MIRRORS_MAX);
    let node = reader.read(cell::Place(port))?.node.clone();
    for mirror in &mirrors {
        if tunnel(reader, *mirror).is_some() {
            reader.put(cell::TunnelledMirrorsAt(node.clone()), *mirror);
            reader.demand(cell::MirrorTunnels(node.clone()));
        }
    }
    Some(mirrors.into())
}

/// Returns the tunnels that the mirrors of a node's ports need.
pub(crate) fn tunnels(reader: &mut Reader<'_>, node: NodeName) -> Arc<Tunnels> {
    let mirrors = reader.members(cell::TunnelledMirrorsAt(node)).into_iter();
    Arc::new(mirrors.filter_map(|it| tunnel(reader, it)).collect())
}

fn tunnel(reader: &mut Reader<'_>, mirror: Uuid) -> Option<Tunnel> {
    match reader.read(cell::Mirror(mirror))?.sink {
        Sink::Tunnel(tunnel) => Some(tunnel),
        Sink::Port(_) | Sink::Local(_) => None,
    }
}

fn sink(reader: &mut Reader<'_>, row: &nb::Mirror) -> Result<Sink, Fault> {
    let (sink, index) = (row.sink.as_str(), row.index);
    let (is_erspan, highest) = match row.kind.as_str() {
        "local" => return Ok(Sink::Local(sink.into())),
        // The receiver recognizes a copy by its logical ports, which only Geneve carries.
        "lport" if !reader.is_empty(cell::VxlanPorts) => {
            return Err((
                "type",
                "lport needs Geneve, and tunnels use VXLAN".to_owned(),
            ));
        }
        "lport" => {
            let port = reader.first(cell::SwitchPortsNamed(sink.into()));
            let unknown = || ("sink", format!("no switch port is named {sink:?}"));
            return port.map(Sink::Port).ok_or_else(unknown);
        }
        "erspan" => (true, 1023),
        _ => (false, u32::MAX),
    };
    let remote = sink.parse().ok();
    let remote = remote.filter(|it: &std::net::IpAddr| !it.is_unspecified() && !it.is_multicast());
    let key = u32::try_from(index).ok().filter(|key| *key <= highest);
    Ok(Sink::Tunnel(Tunnel {
        is_erspan,
        remote: remote.ok_or_else(|| ("sink", format!("{sink:?} is no address of a host")))?,
        key: key.ok_or_else(|| ("index", format!("{index} is not between 0 and {highest}")))?,
    }))
}

fn rules(reader: &mut Reader<'_>, row: &nb::Mirror) -> Result<Vec<Rule>, Fault> {
    if row.mirror_rules.len() > RULES_MAX {
        return Err((
            "mirror_rules",
            format!("it has more than {RULES_MAX} rules"),
        ));
    }
    let rows = row.mirror_rules.iter();
    let rows = rows.filter_map(|it| reader.read(cell::MirrorRuleRow(*it)).cloned());
    let mut rows = Vec::from_iter(rows);
    rows.sort_by_key(|rule| (rule.priority, rule.action == "skip", rule.uuid));
    let rules = rows.iter().map(|rule| {
        let priority = rule.priority;
        let fault = |it| {
            (
                "mirror_rules",
                format!("the rule with priority {priority}: {it}"),
            )
        };
        Ok(Rule {
            matches: parse_with_members(reader, &rule.match_expression).map_err(fault)?,
            copies: rule.action != "skip",
        })
    });
    rules.collect()
}

/// Maximum number of mirrors of a port. Three bits of a register count them.
const MIRRORS_MAX: usize = 7;
/// Maximum number of rules of a mirror. Each has a priority of its own.
const RULES_MAX: usize = 500;
