//! The flows that decide which tunnel packets are encrypted. The kernel encrypts a packet that has
//! the *mark*, and marks each packet that it has decrypted.
//!
//! ```text
//!   any output to the tunnel ─▶ group: if the guard port is live, mark and output ─▶ kernel: ESP
//!   kernel: ESP, mark ─▶ classify: a flow for each node clears the mark ─▶ tunnel_in
//! ```
//!
//! | [`Step`] | sends | accepts |
//! | --- | --- | --- |
//! | `Plain` | plain | plain |
//! | `Preparing`, `Prepared` | plain, and marked probes | both |
//! | `Sending` | marked | both |
//! | `Enforcing` | marked | marked |
//!
//! A step is a phase of switching encryption on or off, so that nodes need not change at once.
//!
//! A kernel without IPsec policies ignores the mark, and so does the userspace datapath. The *guard
//! port* is a dummy interface that a node has only while the mark has its effect. Otherwise the
//! group drops all packets.
//!
//! Invariant: from `Sending` on, only the group outputs to the tunnel.

use openflow_rs::{Action, Bucket, Field, Flow, Group, GroupType, Match, PortNo};
use weft_schema::internal::encryption::Step;

use crate::cells::cell::{self, Reader};
use crate::output::physical::set_bits;
use crate::pipeline::{GroupId, TUNNEL_OFPORT, priority, table};

/// OpenFlow port of the guard port on every node.
pub const GUARD_OFPORT: u16 = 65_001;

/// Matches packets that have arrived encrypted.
#[must_use]
pub fn encrypted() -> Match {
    Match::new().masked(Field::PktMark, MARK, MARK)
}

/// Matches packets that have not.
#[must_use]
pub fn plain() -> Match {
    Match::new().masked(Field::PktMark, 0u32, MARK)
}

/// Returns the group that sends encrypted packets. `None` if tunnels are plain.
pub(crate) fn group(reader: &mut Reader<'_>) -> Option<Group> {
    // The kernel's policies select only Geneve, so VXLAN would leave plain.
    let actions = match reader.is_empty(cell::VxlanPorts) {
        true => vec![set_mark(MARK), Action::Output(TUNNEL)],
        false => Vec::new(),
    };
    let send = Bucket {
        watch_port: Some(PortNo::from_u16(GUARD_OFPORT)),
        ..Bucket::new(0, actions)
    };
    (step(reader) != Step::Plain).then(|| Group {
        id: GroupId::ENCRYPT.get(),
        kind: GroupType::FastFailover,
        buckets: vec![send],
        selection: None,
    })
}

/// Returns the flow that drops and counts plain tunnel packets. `None` while they are accepted.
pub(crate) fn refusal(reader: &mut Reader<'_>) -> Option<Flow> {
    (step(reader) == Step::Enforcing).then(|| Flow {
        table: table::CLASSIFY.get(),
        priority: priority::PLAIN_TUNNEL,
        cookie: 0,
        matches: plain().exact(Field::InPort, TUNNEL_OFPORT),
        actions: Vec::new(),
    })
}

/// Returns the flows that accept the tunnel of a node, given the one for plain tunnels.
pub(crate) fn admissions(
    reader: &mut Reader<'_>,
    of_plain: Flow,
) -> impl Iterator<Item = Flow> + use<> {
    let step = step(reader);
    let of_encrypted = (step != Step::Plain).then(|| Flow {
        priority: priority::ENCRYPTED_TUNNEL,
        matches: of_plain.matches.clone().masked(Field::PktMark, MARK, MARK),
        // With the mark, the host would try to encrypt the inner packet.
        actions: [&[set_mark(0)], &of_plain.actions[..]].concat(),
        ..of_plain.clone()
    });
    let of_plain = (step != Step::Enforcing).then_some(of_plain);
    of_plain.into_iter().chain(of_encrypted)
}

/// Replaces each output to the tunnel by the group, if nodes send encrypted packets. Asks
/// `is_encrypted` only if there is such an output, so that other units do not depend on the answer.
pub(crate) fn divert(actions: &mut [Action], mut is_encrypted: impl FnMut() -> bool) {
    fn each(actions: &mut [Action], is_encrypted: &mut dyn FnMut() -> bool) {
        for action in actions {
            match action {
                Action::Clone(inner) | Action::WriteActions(inner) => each(inner, is_encrypted),
                Action::Output(port) if *port == TUNNEL && is_encrypted() => {
                    *action = Action::Group(GroupId::ENCRYPT.get());
                }
                _ => {}
            }
        }
    }
    each(actions, &mut is_encrypted);
}

fn step(reader: &mut Reader<'_>) -> Step {
    reader
        .read(cell::EncryptionStep)
        .copied()
        .unwrap_or_default()
}

fn set_mark(value: u32) -> Action {
    set_bits(Field::PktMark, value, MARK)
}

const TUNNEL: PortNo = PortNo(TUNNEL_OFPORT as u32);
/// Bit 11 of `pkt_mark`. The files in `manifests/encryption` have the same value.
const MARK: u32 = 0x800;
