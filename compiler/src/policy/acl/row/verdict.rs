//! Translates the columns of an ACL other than its match: where it is evaluated, at which priority,
//! and with which actions.
//!
//! | `action` | a matching packet |
//! | --- | --- |
//! | `allow`, `allow-related` | continues, and the stage `stateful` commits its connection |
//! | `allow-stateless` | continues, and its connection is not committed |
//! | `pass` | continues with the next tier |
//! | `drop` | is marked as denied. The stage `stateful` drops it and blocks its connection |
//! | `drop` with a ticket for HTTP rules | is allowed, and takes the detour through the proxy |
//! | `reject` | the same, and the sender gets a TCP reset or an ICMP error |
//!
//! A *tier* is the ACLs with the same number in the column `tier`. A stage evaluates them in
//! *steps*, one for each tier and a few more (`acl/step.rs`).
//!
//! Must not: drop a packet itself. Its established connection would stay open for replies.

use std::sync::Arc;

use weft_expr::{Action, Pipeline, PortSymbol, Replacement, Severity, Symbol, Verdict};
use weft_schema::internal::http::{self, Direction};
use weft_schema::internal::{AclRow, cilium};
use weft_schema::keys;

use crate::pipeline::register::access::{EARLY_LABEL, LABEL, is_untracked};
use crate::pipeline::register::{detour, mode};
use crate::pipeline::stage::Stage;
use crate::policy::acl::step::{Step, Tier};

/// The place in a switch where an ACL is evaluated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Side {
    /// A `from-lport` ACL: at the sending port, before load balancing.
    BeforeLb,
    /// A `from-lport` ACL with `apply-after-lb`: at the sending port, which sees the chosen
    /// endpoint.
    AfterLb,
    /// A `to-lport` ACL that is evaluated at the sending port. The packet may leave through a
    /// router, and then no port of this switch receives it.
    Sent,
    /// A `to-lport` ACL: at the receiving port.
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

    /// Returns the field with the port that the ACL applies to.
    pub(super) const fn own(self) -> PortSymbol {
        match self {
            Side::Received => PortSymbol::Outport,
            _ => PortSymbol::Inport,
        }
    }

    /// Returns the ticket of an ACL with HTTP rules. On other sides than these two, it only drops.
    pub(super) fn ticket(self, row: &AclRow) -> Option<(Direction, u32)> {
        let direction = match self {
            Side::Received => Direction::Ingress,
            Side::AfterLb => Direction::Egress,
            Side::BeforeLb | Side::Sent => return None,
        };
        Some((direction, http::ticket_of(row)?))
    }

    /// Returns the steps in which an ACL is evaluated, each with the actions for a matching packet.
    /// The first is the step of its tier. An `allow-stateless` ACL is also evaluated before
    /// connection tracking, where a match skips tracking and starts the tiers.
    pub(super) fn steps(
        self,
        row: &AclRow,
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
        if tier == Tier::BASELINE && cilium::isolates(row) {
            steps.push((Step::Passed, verdict(row, self, step, drops_by_default)));
        }
        steps
    }
}

/// Returns whether an ACL only marks [DNS queries](cilium::QUERIES), instead of dropping them.
pub(super) fn is_marking(row: &AclRow, side: Side) -> bool {
    side == Side::AfterLb && row.action == "drop" && row.external_ids.contains_key(cilium::QUERIES)
}

/// Converts the priority of a row (0 to 32,767) into that of its flows. It is doubled, and one is
/// added if the ACL denies. So a denial wins among ACLs of equal priority, which OVN leaves
/// undefined. The exception is priority 0, where both kinds get 1.
pub(super) fn priority(priority: i64, denies: bool) -> u16 {
    let doubled = u16::try_from(priority).unwrap_or(0).saturating_mul(2);
    // Priority 0 is taken by the flow for packets that match no ACL of the tier.
    doubled.saturating_add(u16::from(denies)).max(1)
}

/// Returns the actions for a packet that matches the ACL in `step`. `drops_by_default` is true if
/// packets that pass the last tier are dropped. Otherwise `pass` in that tier acts like `allow`,
/// unless one of Cilium's policies isolates the port.
fn verdict(row: &AclRow, side: Side, step: Step, drops_by_default: bool) -> Vec<Action> {
    let stage = side.stage();
    let denied = Step::Denied.enter(match stage.pipeline() {
        Pipeline::Ingress => Stage::LsInStateful,
        Pipeline::Egress => Stage::LsOutStateful,
    });
    let ticket = side.ticket(row).map(|(_, ticket)| ticket);
    let (verdict, actions) = match (row.action.as_str(), step.next_tier()) {
        ("drop", _) if is_marking(row, side) => {
            let filtered = vec![mode::bit(mode::FILTERED).set(1)];
            (Verdict::Pass, [filtered, step.enter(stage)].concat())
        }
        ("drop", _) if ticket.is_none() => (Verdict::Drop, denied),
        ("reject", _) => (Verdict::Reject, [vec![reject(stage)], denied].concat()),
        ("pass", Some(next)) => (Verdict::Pass, next.enter(stage)),
        ("pass", None) if drops_by_default => (Verdict::Pass, denied),
        ("pass", None) if row.external_ids.contains_key(keys::POLICY) => {
            (Verdict::Pass, Step::Passed.enter(stage))
        }
        ("allow-stateless", _) if side != Side::Sent => (Verdict::Allow, allow_untracked(stage)),
        _ => {
            let label = u32::try_from(row.label).unwrap_or(0);
            let register = match side {
                Side::BeforeLb => EARLY_LABEL,
                _ => LABEL,
            };
            let label = (label != 0).then(|| register.set(label));
            // After the `to-lport` ACLs, the sender's own ACLs still have to allow the packet.
            let on = match side {
                Side::Sent => Step::FIRST_TIER.enter(stage),
                _ => vec![Action::next()],
            };
            let proxied = ticket.map(|it| [mode::bit(mode::PROXIED).set(1), detour::set(it)]);
            let actions = label.into_iter().chain(proxied.into_iter().flatten());
            (Verdict::Allow, actions.chain(on).collect())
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

/// Returns actions that allow a packet without committing its connection. Before load balancing
/// they set a flag for the later stages. Elsewhere they skip the stage that commits.
fn allow_untracked(stage: Stage) -> Vec<Action> {
    let past = match stage {
        Stage::LsInAcl => return vec![is_untracked().set(1), Action::next()],
        Stage::LsInAclAfterLb => Stage::LsInStateful.following(),
        _ => Stage::LsOutStateful.following(),
    };
    vec![past.unwrap_or(stage).enter()]
}

/// Returns the action that sends a TCP reset or an ICMP error, as if the destination had refused
/// the packet.
pub(crate) fn reject(stage: Stage) -> Action {
    let back = match stage.pipeline() {
        // The reply leaves by the port that sent the packet.
        Pipeline::Ingress => vec![
            Action::turn_back(),
            Symbol::FlagsLoopback.set(1),
            Action::Output,
        ],
        // The sender may be on another node, so the reply enters the switch by the receiving port.
        Pipeline::Egress => {
            vec![
                Action::MovePort {
                    destination: PortSymbol::Inport,
                    source: PortSymbol::Outport,
                },
                // Sets the loopback flag and clears all others, because the reply starts on this
                // node.
                Symbol::Flags.set(1),
                Stage::LsInL2Lkup.enter(),
            ]
        }
    };
    Action::replace(Replacement::Reject, back)
}
