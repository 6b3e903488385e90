//! The state machine of a stage with ACLs.
//!
//! An OpenFlow table picks one flow for a packet, but a stage with ACLs has several decisions to
//! make. So the packet passes the same table several times. `reg8` holds the current [`Step`], and
//! each flow of the stage matches one step. To continue, a flow sets the next step and submits the
//! packet to the stage again.
//!
//! ```text
//!  Stateless ─▶ tracking ─▶ Connection ─▶ SenderTier 0 … 3 ─▶ Tier 0 … 3 ─▶ next stage
//!      │                        │                             ▲    │
//!      │                        └─▶ past the ACLs (a reply)   │    └─▶ Denied
//!      └───────────── an `allow-stateless` ACL matches ───────┘
//! ```
//!
//! Most packets start at `Connection` and continue at `Tier`. Only ports with ACLs for the steps
//! `Stateless` and `SenderTier` pass those. In a tier, the matching ACL with the highest priority
//! decides. If none matches, or if its action is `pass`, the next tier follows.
//!
//! Must not: change the number of a step. The numbers are part of the public API.

use openflow_rs::{Action as OfAction, Field, Match};
use weft_expr::{Action, Expr};
use weft_schema::tier;

use crate::pipeline::register::{self, access};
use crate::pipeline::stage::Stage;

/// The decision that a stage with ACLs makes next for a packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// Checks whether an `allow-stateless` ACL matches. If so, the packet skips connection
    /// tracking. The tiers are still evaluated, because another ACL may take precedence.
    Stateless,
    /// Looks at the result of connection tracking. Replies pass, invalid packets are dropped, and
    /// all other packets continue with the tiers.
    Connection,
    /// Evaluates those `to-lport` ACLs of a tier that run on the sender's node. An ACL that allows
    /// the packet only ends these steps: the sender's own ACLs are evaluated next.
    SenderTier(Tier),
    /// Evaluates the ACLs of a tier.
    Tier(Tier),
    /// Finds the class of the peer, and returns to the tier of NetworkPolicies (`flow/peer.rs`).
    Peer,
    /// A policy in the last tier has passed the packet on. Only isolation by Cilium's policies is
    /// left to evaluate.
    Passed,
    /// An ACL has denied the packet. The stage `stateful` drops it.
    Denied,
}

impl Step {
    /// The step in which the evaluation of a port's own ACLs starts.
    pub(crate) const FIRST_TIER: Step = Step::Tier(Tier::FIRST);
    /// The OpenFlow register that holds the step.
    pub(crate) const FIELD: Field = Field::Reg(register::STEP);

    /// Returns the value of the register in this step.
    pub(crate) const fn number(self) -> u8 {
        match self {
            Step::Connection => access::CONNECTION,
            Step::Tier(Tier(tier)) => access::CONNECTION + 1 + tier,
            Step::Stateless => access::UNTRACKED,
            Step::SenderTier(Tier(tier)) => access::SENT + tier,
            Step::Peer => 10,
            Step::Passed => 11,
            Step::Denied => access::DENIED,
        }
    }

    /// Returns the step that follows a tier in which no ACL has decided. `None` after the last
    /// tier, and for steps that are not tiers.
    pub(crate) fn next_tier(self) -> Option<Step> {
        match self {
            Step::SenderTier(tier) => Some(tier.next().map_or(Step::FIRST_TIER, Step::SenderTier)),
            Step::Tier(tier) => tier.next().map(Step::Tier),
            Step::Stateless | Step::Connection | Step::Peer | Step::Passed | Step::Denied => None,
        }
    }

    /// Matches packets in this step.
    pub(crate) fn matches(self) -> Expr {
        access::STEP.is(self.number())
    }

    /// Puts the packet into this step.
    pub(crate) fn set(self) -> Action {
        access::STEP.set(self.number())
    }

    /// Puts the packet into this step, and continues in `stage`.
    pub(crate) fn enter(self, stage: Stage) -> Vec<Action> {
        vec![self.set(), stage.enter()]
    }

    /// Limits an OpenFlow match to packets in this step.
    pub(crate) fn limit(self, matches: Match) -> Match {
        matches.exact(Step::FIELD, self.number())
    }

    /// Like [`Step::set`], as an OpenFlow action.
    pub(crate) fn load(self) -> OfAction {
        OfAction::set(Step::FIELD, self.number())
    }
}

/// The column `tier` of an ACL, from 0 to 3. Lower tiers are evaluated first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Tier(u8);

impl Tier {
    /// Left to the ACLs that users write by hand.
    pub(crate) const FIRST: Tier = Tier(0);
    /// Policies of administrators that come before NetworkPolicies.
    pub(crate) const ADMIN: Tier = Tier(tier::ADMIN);
    /// NetworkPolicies.
    pub(crate) const NAMESPACED: Tier = Tier(tier::NAMESPACED);
    /// Policies of administrators that come after NetworkPolicies. This is the last tier.
    pub(crate) const BASELINE: Tier = Tier(tier::BASELINE);

    /// Converts the column. The schema keeps it in range.
    pub(crate) fn of_row(tier: i64) -> Tier {
        Tier(u8::try_from(tier).unwrap_or(0).min(tier::BASELINE))
    }

    /// Returns all tiers in the order of their evaluation.
    pub(crate) fn all() -> impl Iterator<Item = Tier> {
        (0..=tier::BASELINE).map(Tier)
    }

    pub(crate) fn is_of_administrators(self) -> bool {
        matches!(self, Tier::ADMIN | Tier::BASELINE)
    }

    fn next(self) -> Option<Tier> {
        (self != Tier::BASELINE).then_some(Tier(self.0 + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undecided_packet_passes_the_senders_tiers_and_then_its_own() {
        let steps = std::iter::successors(Some(Step::SenderTier(Tier::FIRST)), |it| it.next_tier());
        let numbers = Vec::from_iter(steps.map(Step::number));
        assert_eq!(numbers, [6, 7, 8, 9, 1, 2, 3, 4]);
    }
}
