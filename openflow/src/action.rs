//! Actions of a flow: those of OpenFlow 1.5, Open vSwitch's Nicira actions, and instructions.
//!
//! As in Open vSwitch, one list contains the actions and the instructions other than apply-actions
//! (`GotoTable`, `WriteActions`, …). weft sends none of these instructions, but it must read flows
//! that other programs installed. An action that [`ACTIONS`] does not list is kept as
//! [`Action::Unknown`].
//!
//! Invariants: `load` and `set_field` in text both become `SetField`; nesting has at most
//! [`DEPTH_MAX`] levels.
//!
//! Must not: check that actions make sense together. The switch does, and names the error.

mod conntrack;
mod instruction;
mod learn;
pub(crate) mod sample;
mod table;
mod text;
mod wire;

use std::net::IpAddr;

use bytes::Bytes;

use crate::error::{DecodeError, EncodeError};
use crate::field::Field;
use crate::port::PortNo;
use crate::subfield::Subfield;
use crate::wire::{Reader, Writer};

pub(crate) use self::instruction::{decode_instructions, encode_instructions};
pub use self::learn::{Learn, LearnPart, LearnSource};
pub use self::table::{ACTIONS, ActionSpec, Number};
pub(crate) use self::text::{actions_text, parse_actions};
pub(crate) use self::wire::{NICIRA, decode_actions, encode_actions};

/// Maximum depth of actions within actions (`clone`, `ct`, `write_actions`), both decoded and
/// encoded.
pub const DEPTH_MAX: usize = 8;
/// Maximum number of actions in one list.
pub const COUNT_MAX: usize = 8192;

/// An action or an instruction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Action {
    /// `output:N`, `IN_PORT`, …
    Output(PortNo),
    /// `CONTROLLER:max_len`: sends the start of the packet to the controller, as a packet-in.
    OutputController {
        /// Maximum number of bytes of the packet. 65535 sends the whole packet.
        max_len: u16,
    },
    /// `output:NXM_NX_REG0[0..15]`.
    OutputField(Subfield),
    /// `output(port=N,max_len=M)`: sends the start of the packet.
    OutputTruncated {
        /// The port, 16 bits.
        port: u16,
        /// Maximum number of bytes of the packet.
        max_len: u32,
    },
    /// `group:N`.
    Group(u32),
    /// `set_field:VALUE[/MASK]->FIELD`, in text also `load:VALUE->SUBFIELD`.
    SetField {
        /// The field.
        field: Field,
        /// The value. Bits outside `mask` are zero.
        value: u128,
        /// The bits that are written.
        mask: u128,
    },
    /// `move:SOURCE->DESTINATION`.
    Move {
        /// The bits that are read.
        source: Subfield,
        /// The bits that are written, as many as in `source`.
        destination: Subfield,
    },
    /// `resubmit(,TABLE)`: looks the packet up in a table, with its ingress port unchanged.
    Resubmit {
        /// The table.
        table: u8,
    },
    /// `resubmit(PORT,TABLE[,ct])`: looks the packet up as if it had arrived at `in_port`.
    ResubmitFrom {
        /// The ingress port, 16 bits. 0xfff8 keeps the current one.
        in_port: u16,
        /// The table. 255 is the current one.
        table: u8,
        /// Uses the addresses and ports of the connection's original direction for the lookup, not
        /// those of the packet.
        original_direction: bool,
    },
    /// `dec_ttl`.
    DecTtl,
    /// `dec_ttl(id,…)`: like `dec_ttl`. If the TTL has expired, the packet is sent to the
    /// controllers with these IDs.
    DecTtlControllers(Vec<u16>),
    /// `mod_nw_ttl:N`.
    SetTtl(u8),
    /// `push:SUBFIELD`.
    Push(Subfield),
    /// `pop:SUBFIELD`.
    Pop(Subfield),
    /// `push_vlan:ETHERTYPE`.
    PushVlan(u16),
    /// `pop_vlan`.
    PopVlan,
    /// `set_queue:N`.
    SetQueue(u32),
    /// `pop_queue`.
    PopQueue,
    /// `controller(…)`.
    Controller(Controller),
    /// `meter:N`.
    Meter(u32),
    /// `clone(…)`.
    Clone(Vec<Action>),
    /// `conjunction(id,clause/n)`.
    Conjunction {
        /// ID of the conjunction.
        id: u32,
        /// Clause that this flow belongs to, counted from 1.
        clause: u8,
        /// Number of clauses, 2 to 64.
        n: u8,
    },
    /// `ct(…)`.
    Ct(Ct),
    /// `ct_clear`.
    CtClear,
    /// `nat(…)`, only within `ct`.
    Nat(Nat),
    /// `check_pkt_larger(N)->SUBFIELD`.
    CheckPacketLarger {
        /// Size limit in bytes.
        bytes: u16,
        /// The bit that is set to 1 if the packet is larger, else to 0.
        destination: Subfield,
    },
    /// `multipath(…)`: writes a number that a hash of the packet selects.
    Multipath(Multipath),
    /// `learn(…)`: installs a flow that is derived from the packet.
    Learn(Box<Learn>),
    /// `delete_field:FIELD`, for Geneve options.
    DeleteField(Field),
    /// `note:00.01`: data without effect. Zeros pad it to 6, 14, 22, … bytes.
    Note(Vec<u8>),
    /// `exit`.
    Exit,
    /// The instruction `write_metadata:VALUE/MASK`.
    WriteMetadata {
        /// The value. Bits outside `mask` are zero.
        value: u64,
        /// The bits that are written.
        mask: u64,
    },
    /// The instruction `goto_table:N`.
    GotoTable(u8),
    /// The instruction `clear_actions`.
    ClearActions,
    /// The instruction `write_actions(…)`.
    WriteActions(Vec<Action>),
    /// An action that [`ACTIONS`] does not list, kept unchanged.
    Unknown {
        /// `OFPAT_*`, or 0xffff for the action of an experimenter.
        kind: u16,
        /// The bytes after type and length. With these four bytes, the length is a multiple of 8.
        body: Vec<u8>,
    },
}

/// Parameters of [`Action::Controller`], which sends the packet to controllers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Controller {
    /// Maximum number of bytes of the packet. 65535 sends the whole packet.
    pub max_len: u16,
    /// ID that the receiving controllers have set with NXT_SET_CONTROLLER_ID. 0 selects those that
    /// have set none.
    pub controller_id: u16,
    /// `OFPR_*`: 0 no match, 1 action, 2 invalid TTL, …
    pub reason: u8,
    /// Data that the switch returns with the packet.
    pub userdata: Vec<u8>,
    /// Pauses the packet until the switch receives an NXT_RESUME.
    pub pause: bool,
    /// Meter that limits the rate of these packets.
    pub meter: Option<u32>,
}

impl Default for Controller {
    fn default() -> Controller {
        Controller {
            max_len: 65535,
            controller_id: 0,
            reason: 1,
            userdata: Vec::new(),
            pause: false,
            meter: None,
        }
    }
}

/// Parameters of [`Action::Multipath`] (Open vSwitch `struct nx_action_multipath`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Multipath {
    /// `NX_HASH_FIELDS_*`: the fields that are hashed, such as [`HASH_SYMMETRIC_L3L4_UDP`].
    pub fields: u16,
    /// A number that is hashed together with the fields. Actions with different numbers select
    /// independently.
    pub basis: u16,
    /// `NX_MP_ALG_*`: how the hash selects a number. With [`MULTIPATH_HRW`], few selections change
    /// when `last` does.
    pub algorithm: u16,
    /// The highest number that can be selected. The lowest is 0.
    pub last: u16,
    /// Parameter of the algorithm.
    pub argument: u32,
    /// The bits that the number is written to.
    pub destination: Subfield,
}

/// Hash of addresses, protocol, and the ports of TCP, SCTP and UDP. Both directions of a connection
/// have the same hash (`NX_HASH_FIELDS_SYMMETRIC_L3L4_UDP`).
pub const HASH_SYMMETRIC_L3L4_UDP: u16 = 3;
/// Highest random weight (`NX_MP_ALG_HRW`).
pub const MULTIPATH_HRW: u16 = 2;

/// Parameters of [`Action::Ct`], which sends the packet through connection tracking.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Ct {
    /// Stores the connection, so that later packets are recognised as part of it.
    pub commit: bool,
    /// Replaces an existing connection in the opposite direction. Requires `commit`.
    pub force: bool,
    /// The conntrack zone.
    pub zone: Zone,
    /// Table in which a copy of the packet continues, with `ct_state` set. `None` makes no copy.
    pub table: Option<u8>,
    /// Application layer gateway: 0 for none, 21 for FTP, 69 for TFTP.
    pub alg: u16,
    /// `nat`, followed by the actions of `exec`: `set_field` and `move` to `ct_mark` and
    /// `ct_label`.
    pub actions: Vec<Action>,
}

/// Source of the zone of [`Ct`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Zone {
    /// A fixed number.
    Number(u16),
    /// The value of 16 bits of the packet or its registers.
    Field(Subfield),
}

impl Default for Zone {
    fn default() -> Zone {
        Zone::Number(0)
    }
}

/// Parameters of [`Action::Nat`]: address translation within [`Ct`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Nat {
    /// The address to translate. `None` applies the translation that the connection already has.
    pub direction: Option<NatDirection>,
    /// Keeps the same mapping after a restart of the system.
    pub persistent: bool,
    /// Selects the port by a hash.
    pub hash: bool,
    /// Selects the port at random.
    pub random: bool,
    /// First and last address of the range, both of the same family. Without a last address, the
    /// range has one address.
    pub addresses: Option<(IpAddr, Option<IpAddr>)>,
    /// First and last port of the range. Without a last port, the range has one port.
    pub ports: Option<(u16, Option<u16>)>,
}

/// The address that [`Nat`] translates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum NatDirection {
    /// The source address.
    Source,
    /// The destination address.
    Destination,
}

impl Action {
    /// Encodes a list of actions as in a message. Used where data contains actions that are applied
    /// later.
    ///
    /// # Errors
    /// If a value is wider than its field, or an action is not allowed in its place.
    pub fn encode_list(actions: &[Action]) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        encode_actions(&mut writer, actions, 0)?;
        Ok(writer.finish())
    }

    /// Decodes a list of actions that [`Action::encode_list`] has encoded.
    ///
    /// # Errors
    /// If the bytes are not exactly one list of actions.
    pub fn decode_list(bytes: &[u8]) -> Result<Vec<Action>, DecodeError> {
        decode_actions(Reader::new("list of actions", bytes), 0)
    }

    /// Creates an action that writes a whole field.
    #[must_use]
    pub fn set(field: Field, value: impl Into<u128>) -> Action {
        Action::SetField {
            field,
            value: value.into(),
            mask: field.all_ones(),
        }
    }

    /// Creates an action that writes a part of a field. Bit 0 of `value` goes to the lowest bit of
    /// `destination`.
    #[must_use]
    pub fn load(destination: Subfield, value: impl Into<u128>) -> Action {
        let mask = destination.mask();
        let value = value
            .into()
            .checked_shl(u32::from(destination.offset))
            .unwrap_or(0)
            & mask;
        Action::SetField {
            field: destination.field,
            value,
            mask: destination.field.normal_mask(mask),
        }
    }

    /// Creates an action that copies a field, or a part of one, to another of the same width.
    #[must_use]
    pub fn copy(source: impl Into<Subfield>, destination: impl Into<Subfield>) -> Action {
        Action::Move {
            source: source.into(),
            destination: destination.into(),
        }
    }

    /// Gives the action the form in which Open vSwitch returns it in a dump. Returns false if it
    /// writes no bits: Open vSwitch drops it.
    fn make_canonical(&mut self) -> bool {
        match self {
            Action::Output(PortNo::CONTROLLER) => {
                *self = Action::OutputController { max_len: 65535 };
            }
            Action::SetField { mask: 0, .. } => return false,
            Action::SetField { field, value, mask } => {
                *mask = field.normal_mask(*mask);
                *value &= *mask;
            }
            Action::ResubmitFrom {
                in_port,
                table,
                original_direction,
            } => *self = wire::resubmit(*in_port, *table, *original_direction),
            Action::Note(bytes) => {
                let padded = bytes
                    .len()
                    .saturating_add(2)
                    .next_multiple_of(8)
                    .saturating_sub(2);
                bytes.resize(padded, 0);
            }
            Action::Clone(actions)
            | Action::WriteActions(actions)
            | Action::Ct(Ct { actions, .. }) => actions.retain_mut(Action::make_canonical),
            _ => {}
        }
        true
    }
}

/// Returns a list of actions as Open vSwitch returns it in a dump.
pub(crate) fn canonical_list(mut actions: Vec<Action>) -> Vec<Action> {
    actions.retain_mut(Action::make_canonical);
    actions
}
