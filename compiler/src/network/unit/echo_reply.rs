//! Lets a router's reply to a ping meet NAT and ACLs on the kernel datapath.
//!
//! The kernel cannot set an ICMP type. So `ovs-vswitchd` runs the actions of such a packet one by
//! one, and the result of the next `ct` is lost before its recirculation. The reply then has the
//! state of its request, and the kernel skips a further look-up in the same zone.
//!
//! So the reply first takes a look-up that changes nothing, which ends the slow path. The table
//! that follows clears the state, and continues where the logical flow does.

use openflow_rs::{Action as OfAction, Ct};
use weft_expr::{Action, Field};

use crate::output::lowering::resubmit;
use crate::pipeline::stage::Stage;
use crate::pipeline::{TableId, table};

/// If `actions` make an echo reply, replaces the jump at the end of their lowered form.
pub(super) fn divert(actions: &[Action], lowered: &mut [OfAction]) {
    if actions.iter().any(sets_reply_type)
        && let Some(last) = lowered.last_mut()
        && let Some((landing, _)) = LANDINGS.iter().find(|it| resubmit(it.1) == *last)
    {
        *last = OfAction::Ct(Ct {
            table: Some(landing.get()),
            ..Ct::default()
        });
    }
}

/// Returns each table that follows the look-up, with the actions of its only flow.
pub(super) fn landings() -> [(TableId, Vec<OfAction>); 2] {
    LANDINGS.map(|(landing, next)| (landing, vec![OfAction::CtClear, resubmit(next)]))
}

fn sets_reply_type(action: &Action) -> bool {
    let Action::Assign { destination, value } = action else {
        return false;
    };
    matches!(
        (destination.field(), value),
        (Field::Icmp4Type, 0) | (Field::Icmp6Type, 129)
    )
}

/// Each table that follows the look-up, and the table in which the reply continues.
const LANDINGS: [(TableId, TableId); 2] = [
    (table::ECHO_ROUTED, Stage::LrInIpRouting.table()),
    (table::ECHO_SWITCHED, table::OUTPUT),
];
