//! The domain names of a port, and the flows that list them.
//!
//! A node's *session* in the controller allows the addresses that a port resolves these names to
//! (`policy/domain_name.rs`). It knows only the flows of its node. So the compiler writes the names
//! into `note` actions in a table that no packet enters. Each line is
//! `PATTERN PRIORITY ID CLAUSES`: a name, and the conjunctive match (ovs-fields(7)) of an ACL that
//! allows it.

use openflow_rs::{Action, EncodedKey, Field, Flow, Match};
use weft_schema::internal::domain_name::Pattern;

use crate::output::compilation::CompiledFlow;
use crate::pipeline::{DatapathKey, PortKey, priority, register, table};

/// A port with domain names, by the keys that flows match.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SendingPort {
    datapath: u32,
    port: u16,
}

impl SendingPort {
    /// Returns the port with this key on a switch.
    #[must_use]
    pub fn new(datapath: DatapathKey, port: PortKey) -> SendingPort {
        let (datapath, port) = (datapath.get(), port.get());
        SendingPort { datapath, port }
    }

    /// Returns the port whose key is in a register of a match, or of a packet's metadata.
    pub(super) fn of(matches: &Match, register: u8) -> Option<SendingPort> {
        Some(SendingPort {
            datapath: matches.exact_value(Field::Metadata)?.try_into().ok()?,
            port: matches.exact_value(Field::Reg(register))?.try_into().ok()?,
        })
    }

    /// Matches the packets that the port sends.
    #[must_use]
    pub fn sent(self) -> Match {
        self.in_register(register::INPORT)
    }

    /// Matches the packets that the port receives.
    #[must_use]
    pub fn received(self) -> Match {
        self.in_register(register::OUTPORT)
    }

    fn in_register(self, register: u8) -> Match {
        let on_switch = Match::new().exact(Field::Metadata, self.datapath);
        on_switch.exact(Field::Reg(register), self.port)
    }
}

/// The last clause of a conjunctive match, which the addresses of a name meet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Clause {
    /// The priority of the match's flows.
    pub priority: u16,
    /// The ID of the match.
    pub id: u32,
    /// The number of its clauses.
    pub n: u8,
}

/// Domain names that the ACLs of a port allow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DomainRules {
    /// The port.
    pub port: SendingPort,
    /// Each name, once for each term of its ACLs.
    pub rules: Vec<(Pattern, Clause)>,
}

impl DomainRules {
    /// Returns the flows that list the rules. A flow has a maximum size, so there may be several.
    #[must_use]
    pub fn flows(&self) -> Vec<Flow> {
        let line = |(pattern, Clause { priority, id, n }): &(Pattern, Clause)| {
            format!("{pattern} {priority} {id} {n}\n").into_bytes()
        };
        let flow = |(rules, number): (&[(Pattern, Clause)], u32)| Flow {
            table: table::DOMAIN_NAMES.get(),
            priority: priority::ENTRY,
            cookie: 0,
            matches: self.port.sent().exact(Field::Reg(0), number),
            actions: vec![Action::Note(rules.iter().flat_map(line).collect())],
        };
        self.rules.chunks(LINES_MAX).zip(0..).map(flow).collect()
    }

    /// Returns whether the flow with this key lists rules.
    #[must_use]
    pub fn are_in(key: &EncodedKey) -> bool {
        key.table() == table::DOMAIN_NAMES.get()
    }

    /// Returns the rules that one flow lists. `None` if it is another flow.
    #[must_use]
    pub fn of(flow: &CompiledFlow) -> Option<DomainRules> {
        let flow = DomainRules::are_in(flow.key()).then(|| flow.flow())?;
        let [Action::Note(note)] = flow.actions.as_slice() else {
            return None;
        };
        let rule = |line: &str| {
            let mut words = line.split(' ');
            let pattern = Pattern::parse(words.next()?)?;
            let clause = Clause {
                priority: words.next()?.parse().ok()?,
                id: words.next()?.parse().ok()?,
                n: words.next()?.parse().ok()?,
            };
            Some((pattern, clause))
        };
        Some(DomainRules {
            port: SendingPort::of(&flow.matches, register::INPORT)?,
            // The padding of the note is no rule.
            rules: str::from_utf8(note)
                .ok()?
                .lines()
                .filter_map(rule)
                .collect(),
        })
    }
}

/// Most rules in one flow. A line has less than 300 bytes.
const LINES_MAX: usize = 100;
