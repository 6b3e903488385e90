//! The verdict of policies about one connection: traces its first packet, and returns only whether
//! it is allowed, and by which rules. The list of recorded connections (`record.rs`) shows these.
//!
//! Must not: search among all ports, because it runs for many recorded connections.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use weft_compiler::Compiler;
use weft_compiler::internal::{Event, Outcome, trace_domain_names, trace_with_holders};
use weft_schema::internal::PortRow;
use weft_schema::internal::http::ticket_of;
use weft_schema::keys;

use super::{Sending, Unsent, locate, packet, paths};
use crate::connections::{Rule, TraceArguments, Transport, Verdict};
use crate::directory::{Directory, Named, ips_of, name_of, policy_of};
use crate::query::Name;

/// The first packet of a connection.
pub(crate) struct Attempt<'a> {
    pub(crate) from: &'a PortRow,
    /// A client outside the cluster. The host `from` forwards its packet.
    pub(crate) client: Option<IpAddr>,
    /// `None` for a receiver outside the cluster.
    pub(crate) to: Option<&'a PortRow>,
    pub(crate) target: IpAddr,
    pub(crate) protocol: Transport,
    /// Ignored for ICMP.
    pub(crate) port: u16,
}

impl<'a> Attempt<'a> {
    /// Returns the packet, and the place at which it enters the network.
    pub(super) fn sending(
        &self,
        directory: &'a Directory,
        compiler: &Compiler,
    ) -> Result<Sending<'a>, Unsent> {
        let first_port = directory.port_towards(self.from, &[self.target]);
        let from = first_port.unwrap_or(self.from);
        let (switch, node) = locate(compiler, from)?;
        let target = (self.target, self.protocol.name(), self.port);
        let mut packet = packet::first_packet(directory, (from, switch), None, target)?;
        if let Some(client) = self.client {
            packet::set_source(&mut packet, client);
        }
        Ok(Sending {
            from,
            switch,
            node,
            to: Some(self.to.map_or(Named::Address(self.target), Named::Port)),
            packet,
            is_ping_by_default: false,
            client: self.client,
        })
    }

    /// Returns the verdict, with the rule that denies or those that allow. `None` if the packet
    /// ends for another reason, or if the verdict depends on a domain name that is not known.
    ///
    /// `resolved` has the names that the sender has resolved to the target. With `None`, rules for
    /// domain names allow nothing.
    pub(crate) fn judge(
        &self,
        directory: &'a Directory,
        compiler: &mut Compiler,
        resolved: Option<&[Arc<str>]>,
    ) -> Option<(Verdict, Vec<Rule>)> {
        let sending = self.sending(directory, compiler).ok()?;
        let entrance = (&sending.node, sending.switch, sending.from.name.as_str());
        let outcome = trace_with_holders(compiler, BTreeMap::new(), entrance, &sending.packet, &[]);
        let plain = verdict_of(&outcome, directory)?;
        let Some(names) = resolved.filter(|_| plain.0 == Verdict::Denied) else {
            return Some(plain);
        };
        let by_name = trace_domain_names(compiler, BTreeMap::new(), entrance, &sending.packet, &[]);
        for (pattern, outcome) in by_name {
            let verdict = verdict_of(&outcome, directory).filter(|it| it.0 == Verdict::Allowed);
            let is_known = names.iter().any(|it| pattern.matches(it));
            if verdict.is_some() && (names.is_empty() || is_known) {
                return verdict.filter(|_| !names.is_empty());
            }
        }
        Some(plain)
    }

    /// Returns the same connection for `weft trace`. `None` for SCTP, for which it has no probe.
    pub(crate) fn arguments(&self, directory: &Directory) -> Option<TraceArguments> {
        // The name of a pod stands for the ports that its routes use, and not for secondary ones.
        // A port with `PEERS` is one of them: a tenant's pod reaches its host and DNS there.
        let name = |port: &PortRow| {
            let name = name_of(port);
            let named = directory.port_named(&Name::new(&name, ""));
            let is_meant = named.is_some_and(|it| it.uuid == port.uuid);
            match is_meant || port.options.contains_key(keys::PEERS) {
                true => name,
                false => port.name.to_string(),
            }
        };
        let to = self.to.filter(|it| ips_of(it).contains(&self.target));
        Some(TraceArguments {
            from: (self.client).map_or_else(|| name(self.from), |it| it.to_string()),
            to: to.map_or_else(|| self.target.to_string(), name),
            probe: match self.protocol {
                Transport::Sctp => return None,
                Transport::Icmp => "icmp".to_owned(),
                protocol => format!("{}:{}", protocol.name(), self.port),
            },
            family: match self.target {
                IpAddr::V4(_) => "ipv4".to_owned(),
                IpAddr::V6(_) => "ipv6".to_owned(),
            },
        })
    }
}

fn verdict_of(outcome: &Outcome, directory: &Directory) -> Option<(Verdict, Vec<Rule>)> {
    let mut rules = Vec::new();
    for event in outcome.trace.iter() {
        let Event::Matched { flow, .. } = event else {
            continue;
        };
        let Some(acl) = flow.owner.and_then(|it| directory.acls.get(&it.uuid)) else {
            continue;
        };
        let rule = Rule {
            policy: policy_of(acl),
            direction: paths::direction(acl).to_owned(),
            acl: acl.name_or_uuid(),
        };
        match acl.action.as_str() {
            "drop" if ticket_of(acl).is_some() => rules.push(rule),
            "drop" | "reject" => return Some((Verdict::Denied, vec![rule])),
            "pass" => {}
            _ => rules.push(rule),
        }
    }
    rules.dedup();
    (!outcome.deliveries.is_empty()).then_some((Verdict::Allowed, rules))
}
