//! Lets stages that match TCP and UDP ports treat all fragments of an IP datagram alike.
//!
//! Only the first fragment has the ports, and in Open vSwitch 3.1 the others lack `ct_tp_dst` too.
//! The kernel datapath solves this, because its `ct` action reassembles the datagram. The userspace
//! datapath does not reassemble. Its `ct` holds the fragments until the last one arrives. Then all
//! of them continue with the actions of that last one, up to the next recirculation.
//!
//! So these flows arrange for the first fragment to arrive last. Once the datagram is complete, it
//! is sent through `ct` twice, at the cost of one recirculation. Of the first pass, a marked copy,
//! only the later fragments are kept, and wait in `ct` again. Of the second pass, only the first
//! fragment is kept. It completes the datagram, and the others follow its path:
//!
//! ```text
//!   ct: waits for all ─┬─ 1. a marked copy: ct ─▶ fragments: only the later ones ─▶ ct: they wait
//!                      └─ 2. the original:  ct ─▶ fragments: only the first ─▶ release: ct ─▶ resume ─▶ the stage
//! ```
//!
//! Flows match the ports of a first fragment, because the controller sets the fragment mode
//! `nx-match`.
//!
//! Must not: give copy and original different registers. They would get different recirculation
//! IDs, and their fragments would not meet.

use openflow_rs::{Action as OfAction, Ct, Field, Match, Nat, Subfield, Zone};

use super::draft::Draft;
use crate::output::logical_flow::Scope;
use crate::output::lowering::{port_zone, resubmit};
use crate::output::physical::{families, set_bits, set_flag};
use crate::pipeline::ct_state::INVALID;
use crate::pipeline::stage::Stage;
use crate::pipeline::{priority, register, table};

/// The stages that need whole datagrams, in the order in which packets pass them.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reassembly {
    Host,
    AclBeforeLb,
    SwitchBalancer,
    AclAfterLb,
    AclOfReceiver,
    RouterBalancer,
}

impl Reassembly {
    pub(crate) const fn stage(self) -> Stage {
        match self {
            Reassembly::Host => Stage::LsInPreAcl,
            Reassembly::AclBeforeLb => Stage::LsInAcl,
            Reassembly::SwitchBalancer => Stage::LsInLb,
            Reassembly::AclAfterLb => Stage::LsInAclAfterLb,
            Reassembly::AclOfReceiver => Stage::LsOutAcl,
            Reassembly::RouterBalancer => Stage::LrInDnat,
        }
    }

    /// Narrows a match of IP packets to fragments that have not been reassembled for this stage
    /// yet.
    pub(crate) fn pending(self, ip: Match) -> Match {
        let fragments = ip.masked(Field::IpFrag, ANY, ANY);
        fragments.masked(FLAGS, 0u32, self.flag())
    }

    /// Returns actions that reassemble fragments in the conntrack zone that `reg13` holds, and then
    /// continue in the stage. For load balancers, they also translate known connections.
    pub(crate) fn actions(self) -> Vec<OfAction> {
        let translates = matches!(self, Self::SwitchBalancer | Self::RouterBalancer);
        let track = OfAction::Ct(Ct {
            zone: port_zone(),
            table: Some(table::FRAGMENTS.get()),
            actions: Vec::from_iter(translates.then(|| OfAction::Nat(Nat::default()))),
            ..Ct::default()
        });
        vec![
            set_flag(FLAGS, self.flag()),
            wait(port_zone()),
            OfAction::Clone(vec![set_flag(Field::PktMark, COPY), track.clone()]),
            set_bits(Field::PktMark, 0u8, COPY),
            track,
        ]
    }

    /// Adds the flows that [`Self::actions`] need. All but one are the same for every stage.
    pub(crate) fn compile(self, draft: &mut Draft, scope: &Scope) {
        let mut add = draft.physical_flows(scope);
        let of_copy = |matches: Match| matches.masked(Field::PktMark, COPY, COPY);
        let wait = || wait(Zone::Field(Subfield::whole(Field::CtZone)));
        let sort = table::FRAGMENTS;
        let resume = || resubmit(table::RESUME);
        for ip in families() {
            // Connection tracking does not hold invalid fragments, so these skip the procedure.
            let valid = ip.clone().masked(Field::CtState, 0u32, INVALID);
            let fragment = |bits: u8| valid.clone().masked(Field::IpFrag, bits, ANY | LATER);
            let hold = vec![set_bits(Field::PktMark, 0u8, COPY), wait()];
            let (first, later) = (fragment(ANY), fragment(ANY | LATER));
            add(sort, priority::HOLD_LATER, of_copy(later.clone()), hold);
            add(sort, priority::ORIGINAL, later, Vec::new());
            // `ct` clears `ct_state`, which the stage still needs. A clone that contains only
            // `resubmit` restores the state afterwards, without copying the packet.
            let release = OfAction::Clone(vec![resubmit(table::RELEASE)]);
            add(sort, priority::ORIGINAL, first, vec![release, resume()]);
            add(table::RELEASE, priority::DEFAULT, ip, vec![wait()]);
        }
        add(sort, priority::DROP_COPY, of_copy(Match::new()), Vec::new());
        add(sort, priority::DEFAULT, Match::new(), vec![resume()]);
        // The flags of earlier stages are still set, so a later stage needs a higher priority.
        let own = Match::new().masked(FLAGS, self.flag(), self.flag());
        let stage = vec![resubmit(self.stage().table())];
        add(table::RESUME, self as u16, own, stage);
    }

    const fn flag(self) -> u32 {
        register::REASSEMBLED << self as u32
    }
}

/// Returns an action that holds a fragment until its datagram is complete.
fn wait(zone: Zone) -> OfAction {
    OfAction::Ct(Ct {
        zone,
        ..Ct::default()
    })
}

const FLAGS: Field = Field::Reg(register::FLAGS);
/// The bit of `pkt_mark` that marks the copy.
const COPY: u32 = 1 << 31;
/// Bits of `ip_frag`: any fragment, and any but the first.
const ANY: u8 = 1;
const LATER: u8 = 2;
