//! Finds the policy rule behind a line, by a trace of one of its connections.
//!
//! A *line* has the recorded connections with one sender, receiver, protocol, port and verdict, and
//! its *pairs* have their addresses. A *folded* line stands for any port or any address.
//!
//! A trace uses the present policies and pods. So a new denied line is traced at once, while its
//! pods still exist. A line keeps the rules of the last trace that agreed with its verdict.
//!
//! Invariant: senders of packets cause at most [`PER_SECOND`] traces a second.

use std::net::{IpAddr, Ipv4Addr};

use weft_compiler::Compiler;
use weft_schema::internal::PortRow;
use weft_schema::internal::RowUpdate;
use weft_schema::service::host_port;

use super::Record;
use super::denials::UNKNOWN;
use super::lines::{Key, Line, Pair, Side};
use super::peers::Peers;
use super::selection::Filter;
use crate::connections::{End, EndKind, Selection, Transport, Verdict};
use crate::directory::{Directory, ips_of, name_of};
use crate::query::Name;
use crate::trace::verdict::Attempt;

#[derive(Debug, Default)]
pub(super) struct Rules {
    /// Number of changes of ACLs and port groups.
    pub(super) revision: u64,
    /// The revision after the last change of an ACL.
    pub(super) of_acls: u64,
    /// The current second, and the traces for denials in it.
    spent: (u64, usize),
    /// The last second in which counts have caused traces with the staged policies.
    pub(super) staged_second: u64,
}

impl Rules {
    pub(super) fn apply(&mut self, change: &RowUpdate) {
        if let RowUpdate::Acl(..) | RowUpdate::PortGroup(..) | RowUpdate::AddressSet(..) = change {
            self.revision += 1;
        }
        if let RowUpdate::Acl(..) = change {
            self.of_acls = self.revision;
        }
    }

    /// The policy that denies a line. `None` if the line needs a trace first.
    pub(super) fn policy_of<'a>(&self, line: &'a Line) -> Option<&'a str> {
        let is_current = line.traced.is_some_and(|it| it >= self.of_acls);
        let rule = line.rules.first().filter(|_| is_current);
        rule.map(|it| it.policy.as_str())
    }
}

impl Record {
    /// Traces the lines with denials that wait for their policy, as far as the limit allows.
    /// `has_time` is asked before each trace.
    pub(crate) fn trace_denials(
        &mut self,
        directory: &Directory,
        compiler: &mut Compiler,
        now_ms: u64,
        mut has_time: impl FnMut() -> bool,
    ) {
        if self.rules.spent.0 != now_ms / 1000 {
            self.rules.spent = (now_ms / 1000, 0);
        }
        while self.rules.spent.1 < PER_SECOND
            && has_time()
            && let Some((key, (subject, count))) = self.denials.next()
        {
            self.rules.spent.1 += 1;
            self.trace(&key, directory, compiler);
            let rule = self.lines.get_mut(&key).and_then(|it| it.rules.first());
            let policy = rule.map_or(UNKNOWN, |it| &it.policy);
            self.denials.add(&subject, policy, count, now_ms);
        }
    }

    /// Traces up to [`PER_QUERY`] selected lines that policies have changed for: denied ones first,
    /// then those with the oldest trace.
    pub(crate) fn trace_selected(
        &mut self,
        selection: &Selection,
        directory: &Directory,
        compiler: &mut Compiler,
        now_ms: u64,
    ) {
        let filter = Filter::new(selection, &self.peers, now_ms);
        let due = self.lines.iter().filter(|(key, line)| {
            line.traced != Some(self.rules.revision) && filter.may_take(key, line)
        });
        let due = due.map(|(key, line)| ((key.verdict == Verdict::Allowed, line.traced), key));
        let mut due = Vec::from_iter(due);
        due.sort_by_key(|it| it.0);
        let due = Vec::from_iter(due.into_iter().take(PER_QUERY).map(|it| it.1.clone()));
        for key in due {
            self.trace(&key, directory, compiler);
        }
    }

    fn trace(&mut self, key: &Key, directory: &Directory, compiler: &mut Compiler) {
        let Some(line) = self.lines.get_mut(key) else {
            return;
        };
        line.traced = Some(self.rules.revision);
        line.verdict_now = None;
        let example = traceable(key, line, &self.peers, directory);
        // A denied connection had no name that a rule allows, or that name had expired.
        let resolved = (key.verdict == Verdict::Allowed).then_some(&line.domains[..]);
        let judged = example.and_then(|it| it.judge(directory, compiler, resolved));
        let Some((verdict, rules)) = judged else {
            return;
        };
        // One port does not show the verdict for all that a folded line stands for.
        let is_exact = key.port.is_some() || key.protocol == Some(Transport::Icmp);
        line.verdict_now = is_exact.then_some(verdict);
        if verdict == key.verdict && (is_exact || verdict == Verdict::Denied) {
            line.rules = rules;
        }
    }
}

/// Returns a connection of a line whose trace shows the verdict of the policies.
pub(super) fn traceable<'a>(
    key: &Key,
    line: &Line,
    peers: &Peers,
    directory: &'a Directory,
) -> Option<Attempt<'a>> {
    // A pod that reaches itself through a Service passes its policies, and a trace to its own
    // address would not.
    let is_denied = key.verdict == Verdict::Denied;
    let pairs = line.pairs.iter().filter(|it| is_denied || !it.is_hairpin());
    let example = example(key, pairs, peers, directory)?;
    (is_denied || example.to.is_none_or(|it| it.uuid != example.from.uuid)).then_some(example)
}

/// Returns a connection like the latest among some pairs of a line. If its pods have left, or an
/// earlier replica has recorded it, other pods of their workloads take their place.
pub(super) fn example<'a, 'p>(
    key: &Key,
    pairs: impl Iterator<Item = &'p Pair>,
    peers: &Peers,
    directory: &'a Directory,
) -> Option<Attempt<'a>> {
    let restored = Pair::restored(None);
    let pair = pairs.max_by_key(|it| (it.is_present(peers), it.last_ms));
    let pair = pair.unwrap_or(&restored);
    let host = |group: &End| {
        if pair.node != restored.node {
            return directory.port(&host_port(pair.node.as_str()));
        }
        let pod = [&key.from, &key.to]
            .into_iter()
            .find(|it| it.kind == EndKind::Workload)?;
        let own = peers.any_of(pod)?.node.as_deref()?;
        let is_own = group.kind == EndKind::Outside || group.is_own_node();
        let mut nodes = directory.node_addresses.keys();
        directory.port(&host_port(nodes.find(|it| (*it == own) == is_own)?))
    };
    let port = |group: &End, side: &Side| -> Option<&'a PortRow> {
        match (&side.peer, group.kind) {
            (Some(peer), _) if peers.is_present(peer) => directory.port(&peer.port),
            (_, EndKind::Node | EndKind::Outside) => host(group),
            _ => {
                let any = directory.port(&peers.any_of(group)?.port)?;
                directory.port_named(&Name::new(&name_of(any), ""))
            }
        }
    };
    let is_ipv6 = pair
        .to
        .address
        .or(pair.from.address)
        .is_some_and(|it| it.is_ipv6());
    let to = match key.to.kind {
        EndKind::Outside | EndKind::Any => None,
        _ => Some(port(&key.to, &pair.to)?),
    };
    let address = pair.to.address.filter(|_| pair.to.is_present(peers));
    let target = match (address, to) {
        (Some(address), _) => address,
        (None, Some(to)) => ips_of(to).into_iter().find(|it| it.is_ipv6() == is_ipv6)?,
        (None, None) => ANY_OUTSIDE,
    };
    let client = pair.from.address.unwrap_or(ANY_OUTSIDE);
    let protocol = key.protocol.unwrap_or(Transport::Tcp);
    Some(Attempt {
        from: port(&key.from, &pair.from)?,
        client: (key.from.kind == EndKind::Outside).then_some(client),
        to,
        target,
        protocol,
        port: key.port.unwrap_or(ANY_PORT),
    })
    .filter(|it| it.client.is_none_or(|it| it.is_ipv6() == target.is_ipv6()))
}

const PER_SECOND: usize = 20;
const PER_QUERY: usize = 200;
/// Stands for the addresses of a folded line. It is reserved for documentation (RFC 5737).
const ANY_OUTSIDE: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1));
/// Stands for the ports of a folded line. Few policies name it.
const ANY_PORT: u16 = 1;
