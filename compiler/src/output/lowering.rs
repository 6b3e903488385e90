//! *Lowering*: translates a logical flow into OpenFlow flows that do the same.
//!
//! An OpenFlow match is only a list of masked field values. So the logical match is split into
//! alternatives of that form, called *conjuncts*, and each becomes one flow. A condition such as
//! "any of these 50 sources and any of these 20 ports" would need 1,000 conjuncts. It is kept as a
//! *product* instead, and becomes a conjunctive match of Open vSwitch (ovs-fields(7)) with 71
//! flows.
//!
//! ```text
//!   matches && the actions' prerequisites ──factor───▶ conjuncts ──▶ one flow each
//!                                                      products  ──▶ a flow per member of each set, and one that matches conj_id
//! ```
//!
//! The flows of one datapath match its key in `metadata`. A flow for all switches or for all
//! routers matches no key, because switches and routers have separate tables.
//!
//! Invariants: the lowered flows match exactly the packets that the logical flow matches (tested
//! with random packets). The same logical flow lowers to the same flows on every node.

mod action;
mod conntrack;
mod field;

use std::sync::Arc;

use openflow_rs::{Action as OfAction, Field as OfField, Flow, Match};
use uuid::Uuid;
use weft_expr::{Action, Conjunct, NormalizeError, PortSymbol, Product, Sets, factor_both};

use crate::cells::key_table::first_choice;
use crate::output::logical_flow::{Datapath, LogicalFlow, Names};
use crate::pipeline::{DatapathKey, DatapathKind, register};

pub(crate) use action::lower as lower_actions;
pub(crate) use action::{resubmit, set_by_stack};
pub(crate) use conntrack::{look_up, nat, port_zone, track, translate, with_free_port};
pub(crate) use field::subfield;

/// Reason why a logical flow cannot be lowered.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LowerError {
    /// The match has no normal form, or one that is too large.
    #[error(transparent)]
    Match(#[from] NormalizeError),
    /// The flow's own datapath has no key.
    #[error("the flow's switch or router has no key: it was removed, or all keys are in use")]
    UnknownDatapath,
    /// An action names a port that its datapath does not have.
    #[error("{symbol} = {name:?}: the datapath has no such port")]
    UnknownPort {
        /// `inport` or `outport`.
        symbol: PortSymbol,
        /// The port.
        name: Arc<str>,
    },
    /// `deliver` names a datapath or port that does not exist.
    #[error("deliver({datapath:?}, {port:?}): there is no such port")]
    UnknownDelivery {
        /// The datapath.
        datapath: Arc<str>,
        /// The port.
        port: Arc<str>,
    },
    /// `forward` names a node that does not exist.
    #[error("forward({node:?}): there is no such node, or it has no tunnel address")]
    UnknownNode {
        /// The node.
        node: Arc<str>,
    },
    /// The request for a packet from the controller cannot be encoded.
    #[error(transparent)]
    Encode(#[from] openflow_rs::EncodeError),
    /// `ct_lb_mark(backends=…)` has no group with the endpoints.
    #[error("ct_lb_mark(backends=…): there is no group for the endpoints")]
    NoGroup,
    /// `ct_snat` or `ct_dnat` has no zone.
    #[error(
        "all conntrack zones are in use: at most {} routers can translate addresses, and {} more with a gateway port",
        crate::pipeline::zone::TRANSLATING_ROUTERS,
        crate::pipeline::zone::GATEWAY_ROUTERS
    )]
    NoZone,
    /// `next` names a stage that does not exist, or follows the last one.
    #[error("{action} has no target stage")]
    NoStage {
        /// The action.
        action: Action,
    },
}

/// The result of lowering a logical flow.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Lowered {
    /// The OpenFlow flows. Clauses of different conjunctive matches can have the same table,
    /// priority and match. The caller has to merge their actions into one flow.
    pub flows: Vec<Flow>,
    /// The conjunctive matches in these flows.
    pub conjunctions: Vec<Conjunction>,
}

/// A conjunctive match.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Conjunction {
    /// Unique identifier. It is derived from the logical flow, so every compilation gives the same
    /// one.
    pub identity: Uuid,
    /// The ID in the flows (`conj_id`), a hash of `identity`. If two conjunctive matches get the
    /// same ID, placement later changes one of them.
    pub number: u32,
}

/// Translates a logical flow into OpenFlow flows. Returns none if the flow can match no packet,
/// because it names a port that does not exist.
///
/// # Errors
/// If the match is invalid or too large, or if an action names something that does not exist.
pub(crate) fn lower(
    flow: &LogicalFlow,
    names: &mut dyn Names,
    sets: &dyn Sets,
) -> Result<Lowered, LowerError> {
    let form = factor_both(&flow.matches, &Action::prerequisites(&flow.actions), sets)?;
    let actions = action::lower(flow, names)?;
    let datapath = match &flow.datapath {
        Datapath::Every(_) => None,
        Datapath::One(it) => Some(names.datapath(*it).ok_or(LowerError::UnknownDatapath)?),
    };
    let mut lowering = Lowering {
        flow,
        cookie: u64::from(flow.cookie().get()),
        datapath,
        lowered: Lowered::default(),
    };
    // The last user gets the actions without a copy.
    let mut copies = std::iter::repeat_n(actions, form.conjuncts.len() + form.products.len());
    for (conjunct, actions) in form.conjuncts.iter().zip(&mut copies) {
        if let Some(matches) = lowering.matches(conjunct, names) {
            lowering.push(matches, actions);
        }
    }
    for (product, actions) in form.products.iter().zip(copies) {
        lowering.product(product, actions, names);
    }
    Ok(lowering.lowered)
}

struct Lowering<'a> {
    flow: &'a LogicalFlow,
    cookie: u64,
    /// `None` if the flow is for every datapath of a kind.
    datapath: Option<DatapathKey>,
    lowered: Lowered,
}

impl Lowering<'_> {
    fn push(&mut self, matches: Match, actions: Vec<OfAction>) {
        let flow = Flow {
            table: self.flow.stage.table().get(),
            priority: self.flow.priority,
            cookie: self.cookie,
            matches,
            actions,
        };
        self.lowered.flows.push(flow.canonical());
    }

    /// Returns the match of a conjunct. `None` if it names a port that does not exist, because no
    /// packet can match that.
    fn matches(&self, conjunct: &Conjunct, names: &mut dyn Names) -> Option<Match> {
        let mut matches = Match::new();
        if let Some(key) = self.datapath {
            matches = matches.exact(OfField::Metadata, key.get());
        }
        for (symbol, name) in conjunct.ports() {
            let key = match name.is_empty() {
                true => 0,
                false => names.port(&self.flow.datapath, name)?.get(),
            };
            matches.insert(
                port_register(symbol),
                u128::from(key),
                OfField::Reg(0).all_ones(),
            );
        }
        for (field, masked) in conjunct.fields() {
            matches.insert(field::of(field), masked.value, masked.mask);
        }
        Some(matches)
    }

    /// Adds a conjunctive match (ovs-fields(7)): a flow for each member of each set, and a flow
    /// that matches `conj_id` and runs the actions.
    fn product(&mut self, product: &Product, actions: Vec<OfAction>, names: &mut dyn Names) {
        let mut clauses = Vec::new();
        for dimension in &product.dimensions {
            let members = dimension
                .iter()
                .filter_map(|member| self.matches(member, names));
            let members: Vec<Match> = members.collect();
            if members.is_empty() {
                return;
            }
            clauses.push(members);
        }
        let Some(common) = self.matches(&product.common, names) else {
            return;
        };
        let Ok(n) = u8::try_from(clauses.len()) else {
            return;
        };
        let conjunction = self.conjunction();
        self.lowered.conjunctions.push(conjunction);
        let id = conjunction.number;
        for (members, clause) in clauses.into_iter().zip(1u8..) {
            for member in members {
                self.push(member, vec![OfAction::Conjunction { id, clause, n }]);
            }
        }
        self.push(common.exact(OfField::ConjId, u128::from(id)), actions);
    }

    /// Returns an identity and an ID for the next conjunctive match of this logical flow. Both
    /// differ from those of its earlier ones.
    fn conjunction(&self) -> Conjunction {
        let text = self.flow.identity();
        let known = &self.lowered.conjunctions;
        let candidates = (0u32..).map(|salt| {
            let identity = Uuid::new_v5(&Uuid::NAMESPACE_OID, format!("{text} {salt}").as_bytes());
            let number = first_choice(identity, CONJUNCTIONS_MAX);
            Conjunction { identity, number }
        });
        let is_new = |candidate: &Conjunction| {
            known.iter().all(|known| {
                known.identity != candidate.identity && known.number != candidate.number
            })
        };
        candidates.into_iter().find(is_new).unwrap_or(Conjunction {
            identity: Uuid::nil(),
            number: CONJUNCTIONS_MAX,
        })
    }
}

/// Returns the OpenFlow match for these masked field values.
pub(crate) fn condition(fields: &[(weft_expr::Field, weft_expr::Masked)]) -> Match {
    let mut matches = Match::new();
    for (field, masked) in fields {
        matches.insert(field::of(*field), masked.value, masked.mask);
    }
    matches
}

/// Changes the number of a conjunctive match in a flow.
pub(crate) fn renumber(flow: &mut Flow, from: u32, to: u32) {
    if flow.matches.get(OfField::ConjId).is_some() {
        flow.matches
            .insert(OfField::ConjId, u128::from(to), OfField::ConjId.all_ones());
    }
    for action in &mut flow.actions {
        if let OfAction::Conjunction { id, .. } = action
            && *id == from
        {
            *id = to;
        }
    }
}

/// Highest number of a conjunctive match. The lowest is 1.
pub(crate) const CONJUNCTIONS_MAX: u32 = u32::MAX;

/// The register that holds a port's key.
const fn port_register(symbol: PortSymbol) -> OfField {
    match symbol {
        PortSymbol::Inport => OfField::Reg(register::INPORT),
        PortSymbol::Outport => OfField::Reg(register::OUTPORT),
    }
}

/// The kind of datapath that a flow belongs to.
const fn kind(datapath: &Datapath) -> DatapathKind {
    match datapath {
        Datapath::Every(kind) => *kind,
        Datapath::One(datapath) => datapath.kind,
    }
}

#[cfg(test)]
mod tests;
