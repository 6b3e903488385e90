//! Flows that are stored as the encoded message that adds them. This takes a quarter of the memory
//! of a [`Flow`]. A controller with very many flows saves more by packing them (`packed.rs`).
//!
//! ```text
//! │ header 8 │ cookie 8 │ mask 8 │ table … priority … match, padded │ instructions │
//!                                 ╰──────── EncodedKey ────────────╯
//! ```
//!
//! Equal canonical flows have equal bytes, and canonical flows with equal keys have equal key
//! bytes.
//!
//! Must not: contain bytes that this crate did not encode. Decoding relies on that.

mod packed;

use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};

use bytes::Bytes;

use crate::error::EncodeError;
use crate::flow::{Flow, FlowKey};
use crate::flow_mod::{FlowCommand, FlowMod};
use crate::header::{HEADER_LENGTH, nested};
use crate::matches::Match;
use crate::message::kind;
use crate::wire::{Reader, Writer};

use packed::Packed;
pub use packed::{PackedFlow, Packer, Traits};

/// A canonical flow as the OFPT_FLOW_MOD message that adds or replaces it, with transaction ID 0.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EncodedFlow(PackedFlow);

/// Encoded table, priority and match, which identify a flow within a switch. Sorts by table first.
///
/// The bytes also contain the members between these three. Their values are the same for all flows.
#[derive(Clone)]
pub struct EncodedKey(Packed);

impl EncodedFlow {
    /// Encodes the flow in its canonical form.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn new(flow: Flow) -> Result<EncodedFlow, EncodeError> {
        PackedFlow::alone(flow).map(EncodedFlow)
    }

    /// Returns the message that adds the flow.
    #[must_use]
    pub fn add(&self) -> &Bytes {
        self.0.whole().expect("the flow shares no bytes")
    }

    /// Returns the flow's key.
    #[must_use]
    pub fn key(&self) -> &EncodedKey {
        self.0.key()
    }

    /// Returns the flow's cookie.
    #[must_use]
    pub fn cookie(&self) -> u64 {
        let bytes = self.add().get(HEADER_LENGTH..).unwrap_or_default();
        Reader::new("cookie", bytes).u64().unwrap_or_default()
    }

    /// Decodes the flow. It is in canonical form.
    #[must_use]
    pub fn flow(&self) -> Flow {
        self.0.flow()
    }
}

impl EncodedKey {
    /// Encodes the key of a flow.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn of(flow: &Flow) -> Result<EncodedKey, EncodeError> {
        let only_key = Flow {
            actions: Vec::new(),
            ..flow.clone()
        };
        Ok(PackedFlow::alone(only_key)?.0)
    }

    /// Returns the number of the flow's table.
    #[must_use]
    pub fn table(&self) -> u8 {
        self.0.table()
    }

    /// Decodes table, priority and match.
    #[must_use]
    pub fn decode(&self) -> FlowKey {
        let read = |bytes: &[u8]| {
            let mut reader = Reader::new("flow key", bytes);
            let (table, _command) = (reader.u8()?, reader.u8()?);
            let (_idle, _hard, priority) = (reader.u16()?, reader.u16()?, reader.u16()?);
            let (_buffer, _port, _group) = (reader.u32()?, reader.u32()?, reader.u32()?);
            let (_flags, _importance) = (reader.u16()?, reader.u16()?);
            let matches = Match::decode(&mut reader)?;
            Ok::<_, crate::error::DecodeError>(FlowKey {
                table,
                priority,
                matches,
            })
        };
        self.read(read).expect("this crate encoded the bytes")
    }

    /// Encodes the message that deletes exactly the flow with this key. Its transaction ID is 0.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn delete_strict(&self) -> Result<Bytes, EncodeError> {
        self.decode().delete_strict()
    }

    fn read<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        self.0.read(self.0.key(), read)
    }
}

/// Replaces the contents of a buffer by the message that adds a flow in its canonical form.
fn encode_into(buffer: &mut Vec<u8>, flow: Flow) -> Result<(), EncodeError> {
    let add = FlowMod {
        flow: flow.canonical(),
        ..FlowMod::new(FlowCommand::Add)
    };
    buffer.clear();
    buffer.reserve(USUAL_LENGTH);
    let message = |writer: &mut Writer| nested(writer, kind::FLOW_MOD, 0, |it| add.encode(it));
    Writer::append_to(buffer, message)
}

/// Reverts [`encode_into`].
fn decode(message: &[u8]) -> Flow {
    let body = message.get(HEADER_LENGTH..).unwrap_or_default();
    let add = FlowMod::decode(Reader::new("flow mod", body));
    add.expect("this crate encoded the bytes").flow.canonical()
}

impl PartialEq for EncodedKey {
    fn eq(&self, other: &EncodedKey) -> bool {
        self.0.key_hash == other.0.key_hash && self.cmp(other).is_eq()
    }
}

impl Eq for EncodedKey {}

impl Ord for EncodedKey {
    fn cmp(&self, other: &EncodedKey) -> Ordering {
        self.0.compare_keys(&other.0)
    }
}

impl PartialOrd for EncodedKey {
    fn partial_cmp(&self, other: &EncodedKey) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for EncodedKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u32(self.0.key_hash);
    }
}

impl fmt::Debug for EncodedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.read(|bytes| write!(f, "EncodedKey({bytes:02x?})"))
    }
}

impl fmt::Debug for EncodedFlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncodedFlow({:02x?})", &self.add()[..])
    }
}

/// Enough bytes for nearly any flow.
const USUAL_LENGTH: usize = 512;
const KEY_START: usize = HEADER_LENGTH.saturating_add(16);
const MATCH_START: usize = HEADER_LENGTH.saturating_add(40);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_flows_and_keys_decode_to_the_same_values() {
        for text in [
            "table=3, priority=100,reg14=0x1 actions=resubmit(,4)",
            "cookie=0x12, priority=0 actions=drop",
            "table=28, priority=50,arp,metadata=0x7,arp_tpa=10.0.0.1,arp_op=1 actions=move:NXM_OF_ETH_SRC[]->NXM_OF_ETH_DST[],output:1",
        ] {
            let flow: Flow = text.parse().unwrap();
            let flow = flow.canonical();
            let encoded = EncodedFlow::new(flow.clone()).unwrap();
            assert_eq!(encoded.flow(), flow);
            assert_eq!(encoded.cookie(), flow.cookie);
            assert_eq!(encoded.key().decode(), flow.key());
            assert_eq!(encoded.key(), &EncodedKey::of(&flow).unwrap());
            assert_eq!(
                encoded.key().delete_strict().unwrap(),
                flow.delete_strict().unwrap()
            );
            assert_eq!(encoded.add(), &flow.add().unwrap());
        }
    }

    #[test]
    fn packed_flows_equal_those_that_are_encoded_alone() {
        let flow = |port| {
            format!("table=3,tcp,tp_dst={port} actions=drop")
                .parse::<Flow>()
                .unwrap()
        };
        let too_long = Flow {
            actions: vec![crate::Action::Group(1); 10_000],
            ..flow(0)
        };
        let mut packer = Packer::default();
        for port in 0..50 {
            let packed = packer.pack(flow(port)).unwrap();
            packer.pack(too_long.clone()).unwrap_err();
            assert_eq!(
                packed.to_bytes(),
                EncodedFlow::new(flow(port)).unwrap().add()
            );
        }
    }

    #[test]
    fn keys_depend_only_on_table_priority_and_match() {
        let key = |text: &str| EncodedKey::of(&text.parse().unwrap()).unwrap();
        let one = key("table=3, priority=100,reg14=0x1 actions=resubmit(,4)");
        assert_eq!(
            one,
            key("table=3, cookie=9, priority=100,reg14=0x1 actions=drop")
        );
        assert_ne!(
            one,
            key("table=4, priority=100,reg14=0x1 actions=resubmit(,4)")
        );
        assert_ne!(
            one,
            key("table=3, priority=101,reg14=0x1 actions=resubmit(,4)")
        );
        assert_ne!(
            one,
            key("table=3, priority=100,reg14=0x2 actions=resubmit(,4)")
        );
        assert_ne!(
            one,
            key("table=3, priority=100,reg14=0x1/0x1 actions=resubmit(,4)")
        );
    }
}
