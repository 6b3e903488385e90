//! Flows that are stored as the encoded message that adds them. This takes a quarter of the memory
//! of a [`Flow`], which matters to a controller with very many flows.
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

use std::cmp::Ordering;
use std::fmt;
use std::hash::{BuildHasher as _, Hash, Hasher};
use std::ops::Range;

use bytes::Bytes;
use rustc_hash::FxBuildHasher;

use crate::error::EncodeError;
use crate::flow::{Flow, FlowKey};
use crate::flow_mod::{FlowCommand, FlowMod};
use crate::header::{HEADER_LENGTH, nested};
use crate::matches::Match;
use crate::message::kind;
use crate::wire::{Reader, Writer};

/// A canonical flow as the OFPT_FLOW_MOD message that adds or replaces it, with transaction ID 0.
#[derive(Clone)]
pub struct EncodedFlow(EncodedKey);

/// Encoded table, priority and match, which identify a flow within a switch. Sorts by table first.
///
/// The bytes also contain the members between these three. Their values are the same for all flows.
#[derive(Clone)]
pub struct EncodedKey {
    /// The whole message that the key is a part of.
    add: Bytes,
    /// Offset of the key's end in the message.
    end: u16,
    /// Hash of the key's bytes. With it, hash tables seldom read the message, which is usually not
    /// in the processor's cache.
    hash: u32,
}

/// Flows that are encoded into one buffer, to be stored together.
#[derive(Debug, Default)]
pub struct FlowBatch {
    bytes: Vec<u8>,
    /// The place of each message in `bytes`.
    places: Vec<Range<usize>>,
}

impl FlowBatch {
    /// Encodes a flow in its canonical form.
    ///
    /// # Errors
    /// See [`Flow::add`]. The batch is then unchanged.
    pub fn push(&mut self, flow: Flow) -> Result<(), EncodeError> {
        let add = FlowMod {
            flow: flow.canonical(),
            ..FlowMod::new(FlowCommand::Add)
        };
        let start = self.bytes.len();
        self.bytes.reserve(USUAL_LENGTH);
        let message = |writer: &mut Writer| nested(writer, kind::FLOW_MOD, 0, |it| add.encode(it));
        Writer::append_to(&mut self.bytes, message).inspect_err(|_| self.bytes.truncate(start))?;
        self.places.push(start..self.bytes.len());
        Ok(())
    }

    /// Returns the messages that add the flows, in their order.
    pub fn messages(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        (0..self.places.len()).map(|position| self.message(position))
    }

    /// Returns the flows at these positions. Several share an allocation, which stays as long as
    /// one of them does. So it holds at most [`SHARING_MAX`] flows.
    ///
    /// # Panics
    /// If the batch has no such position.
    #[must_use]
    pub fn store(&self, positions: &[usize]) -> Vec<EncodedFlow> {
        let mut flows = Vec::with_capacity(positions.len());
        for positions in positions.chunks(SHARING_MAX) {
            let messages = || positions.iter().map(|position| self.message(*position));
            let mut block = Vec::with_capacity(messages().map(<[u8]>::len).sum());
            messages().for_each(|message| block.extend_from_slice(message));
            let mut block = Bytes::from(block);
            flows.extend(messages().map(|it| EncodedFlow::of_message(block.split_to(it.len()))));
        }
        flows
    }

    fn message(&self, position: usize) -> &[u8] {
        let place = self.places.get(position).cloned();
        let message = place.and_then(|place| self.bytes.get(place));
        message.expect("the batch has this position")
    }
}

impl EncodedFlow {
    /// Encodes the flow in its canonical form.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn new(flow: Flow) -> Result<EncodedFlow, EncodeError> {
        let mut batch = FlowBatch::default();
        batch.push(flow)?;
        // Copied, because the encoder's buffer has spare capacity that would stay allocated.
        Ok(EncodedFlow::of_message(Bytes::copy_from_slice(
            &batch.bytes,
        )))
    }

    fn of_message(add: Bytes) -> EncodedFlow {
        let end = key_end(&add).unwrap_or(add.len());
        let hash = FxBuildHasher.hash_one(add.get(KEY_START..end));
        let [a, b, c, d, ..] = hash.to_le_bytes();
        EncodedFlow(EncodedKey {
            add,
            end: u16::try_from(end).unwrap_or(u16::MAX),
            hash: u32::from_le_bytes([a, b, c, d]),
        })
    }

    /// Returns the message that adds the flow.
    #[must_use]
    pub fn add(&self) -> &Bytes {
        &self.0.add
    }

    /// Returns the flow's key.
    #[must_use]
    pub fn key(&self) -> &EncodedKey {
        &self.0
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
        let body = self.add().get(HEADER_LENGTH..).unwrap_or_default();
        FlowMod::decode(Reader::new("flow mod", body))
            .expect("this crate encoded the bytes")
            .flow
            .canonical()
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
        Ok(EncodedFlow::new(only_key)?.0)
    }

    /// Returns the number of the flow's table.
    #[must_use]
    pub fn table(&self) -> u8 {
        self.bytes().first().copied().unwrap_or_default()
    }

    /// Decodes table, priority and match.
    #[must_use]
    pub fn decode(&self) -> FlowKey {
        let read = || {
            let mut reader = Reader::new("flow key", self.bytes());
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
        read().expect("this crate encoded the bytes")
    }

    /// Encodes the message that deletes exactly the flow with this key. Its transaction ID is 0.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn delete_strict(&self) -> Result<Bytes, EncodeError> {
        self.decode().delete_strict()
    }

    fn bytes(&self) -> &[u8] {
        let bytes = self.add.get(KEY_START..usize::from(self.end));
        bytes.unwrap_or_default()
    }
}

impl PartialEq for EncodedKey {
    fn eq(&self, other: &EncodedKey) -> bool {
        self.hash == other.hash
            && (self.add.as_ptr() == other.add.as_ptr() || self.bytes() == other.bytes())
    }
}

impl PartialEq for EncodedFlow {
    fn eq(&self, other: &EncodedFlow) -> bool {
        self.0.hash == other.0.hash && self.add() == other.add()
    }
}

/// Implements order and debugging output by the bytes that a method returns.
macro_rules! by_bytes {
    ($type:ident, $bytes:ident) => {
        impl Eq for $type {}

        impl Ord for $type {
            fn cmp(&self, other: &$type) -> Ordering {
                self.$bytes().cmp(other.$bytes())
            }
        }

        impl PartialOrd for $type {
            fn partial_cmp(&self, other: &$type) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl fmt::Debug for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let bytes: &[u8] = self.$bytes();
                write!(f, "{}({bytes:02x?})", stringify!($type))
            }
        }
    };
}

by_bytes!(EncodedKey, bytes);
by_bytes!(EncodedFlow, add);

impl Hash for EncodedKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u32(self.hash);
    }
}

impl Hash for EncodedFlow {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.add().hash(state);
    }
}

/// Returns the offset of the end of the match, including its padding.
fn key_end(add: &[u8]) -> Option<usize> {
    let mut lengths = Reader::new("match", add.get(MATCH_START..)?);
    let (_kind, length) = (lengths.u16().ok()?, lengths.u16().ok()?);
    let padded = usize::from(length).next_multiple_of(8);
    MATCH_START
        .checked_add(padded)
        .filter(|end| *end <= add.len())
}

/// Most flows in one allocation.
const SHARING_MAX: usize = 16;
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
    fn flows_of_a_batch_equal_those_that_are_encoded_alone() {
        let flow = |port| {
            format!("table=3,tcp,tp_dst={port} actions=drop")
                .parse::<Flow>()
                .unwrap()
        };
        let too_long = Flow {
            actions: vec![crate::Action::Group(1); 10_000],
            ..flow(0)
        };
        let mut batch = FlowBatch::default();
        for port in 0..50 {
            batch.push(flow(port)).unwrap();
            batch.push(too_long.clone()).unwrap_err();
        }
        let positions = Vec::from_iter((0..50).step_by(2));
        let alone = positions
            .iter()
            .map(|it| EncodedFlow::new(flow(*it)).unwrap());
        assert_eq!(batch.store(&positions), Vec::from_iter(alone));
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
