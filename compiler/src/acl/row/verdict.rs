//! When a rule is asked, and what it does then.
//!
//! Must not: read a match.

use std::sync::Arc;

use weft_expr::{Action, Pipeline, PortSymbol, Replacement, Severity, Symbol, Verdict};
use weft_schema::nb;

use crate::acl::step::{Step, Tier, jump};
use crate::pipeline::Stage;
use crate::pipeline::register::access::{EARLY_LABEL, LABEL, is_untracked};

/// The packets that a rule is asked about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    /// `from-lport`: packets of a port, before load balancing.
    BeforeLb,
    /// `from-lport` with `apply-after-lb`.
    AfterLb,
    /// `to-lport`, by the port that has sent the packet. It is asked on the sender's node, because the packet may leave to a router, and then no port receives it.
    Sent,
    /// `to-lport`: packets to a port.
    Received,
}

impl Side {
    pub(crate) const fn stage(self) -> Stage {
        match self {
            Side::BeforeLb => Stage::LsInAcl,
            Side::AfterLb | Side::Sent => Stage::LsInAclAfterLb,
            Side::Received => Stage::LsOutAcl,
        }
    }

    /// The port that the rule is about.
    pub(super) const fn own(self) -> PortSymbol {
        match self {
            Side::Received => PortSymbol::Outport,
            _ => PortSymbol::Inport,
        }
    }

    /// The steps in which a rule is asked, each with the verdict.
    pub(super) fn steps(
        self,
        row: &nb::Acl,
        tier: Tier,
        drops_by_default: bool,
    ) -> Vec<(Step, Vec<Action>)> {
        let step = match self {
            Side::Sent => Step::SenderTier(tier),
            _ => Step::Tier(tier),
        };
        let mut steps = vec![(step, verdict(row, self, step, drops_by_default))];
        if row.action == "allow-stateless" && self != Side::Sent {
            steps.push((Step::Stateless, Step::FIRST_TIER.enter(self.stage())));
        }
        steps
    }
}

/// The priority of a rule's flows. At the same priority, rules that deny take precedence. OVN leaves that open. Only at priority 0 there is no room for that.
pub(super) fn priority(priority: i64, denies: bool) -> u16 {
    let doubled = u16::try_from(priority).unwrap_or(0).saturating_mul(2);
    // The flow with priority 0 handles packets that no rule of the tier matches.
    doubled.saturating_add(u16::from(denies)).max(1)
}

/// What happens to a packet that a rule applies to. `drops_by_default`: packets that no tier has decided about are dropped.
fn verdict(row: &nb::Acl, side: Side, step: Step, drops_by_default: bool) -> Vec<Action> {
    let stage = side.stage();
    let denied = Step::Denied.enter(match stage.pipeline() {
        Pipeline::Ingress => Stage::LsInStateful,
        Pipeline::Egress => Stage::LsOutStateful,
    });
    let (verdict, actions) = match (row.action.as_str(), step.next_tier()) {
        ("drop", _) => (Verdict::Drop, denied),
        ("reject", _) => (Verdict::Reject, [vec![reject(stage)], denied].concat()),
        ("pass", Some(next)) => (Verdict::Pass, next.enter(stage)),
        ("pass", None) if drops_by_default => (Verdict::Pass, denied),
        ("allow-stateless", _) if side != Side::Sent => (Verdict::Allow, allow_untracked(stage)),
        _ => {
            let label = u32::try_from(row.label).unwrap_or(0);
            let register = match side {
                Side::BeforeLb => EARLY_LABEL,
                _ => LABEL,
            };
            let label = (label != 0).then(|| register.set(label));
            let on = match side {
                Side::Sent => Step::FIRST_TIER.enter(stage),
                _ => vec![Action::next()],
            };
            (Verdict::Allow, label.into_iter().chain(on).collect())
        }
    };
    let severity = row.severity.as_deref().and_then(Severity::from_name);
    let log = row.log.then(|| Action::Log {
        name: row.name.as_deref().unwrap_or_default().into(),
        severity: severity.unwrap_or(Severity::Info),
        verdict,
        meter: row.meter.as_deref().map(Arc::from),
    });
    log.into_iter().chain(actions).collect()
}

/// Passes a packet without keeping its connection.
fn allow_untracked(stage: Stage) -> Vec<Action> {
    let past = match stage {
        Stage::LsInAcl => return vec![is_untracked().set(1), Action::next()],
        Stage::LsInAclAfterLb => Stage::LsInStateful.following(),
        _ => Stage::LsOutStateful.following(),
    };
    vec![jump(past.unwrap_or(stage))]
}

/// Answers as if the packet had reached its destination, and that had refused it.
fn reject(stage: Stage) -> Action {
    let back = match stage.pipeline() {
        // To the port that has sent the packet.
        Pipeline::Ingress => vec![
            Action::turn_back(),
            Symbol::FlagsLoopback.set(1),
            Action::Output,
        ],
        Pipeline::Egress => {
            vec![
                Action::MovePort {
                    destination: PortSymbol::Inport,
                    source: PortSymbol::Outport,
                },
                // Sets loopback, and clears all other flags: the answer comes from this node.
                Symbol::Flags.set(1),
                jump(Stage::LsInL2Lkup),
            ]
        }
    };
    Action::replace(Replacement::Reject, back)
}
