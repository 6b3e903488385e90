//! Flows that share their equal bytes.
//!
//! Most flows differ from others only in a cookie, an address and a few numbers. So a flow is
//! stored as a shared *template*, which is the message of a similar flow, and as its own bytes at
//! the template's *holes*.
//!
//! ```text
//!   template   06 0e 00 90 … 0a 80 __ __ … __ 00 00     some 200 bytes, stored once
//!   flow                           01 09   2a           at most HOLES_MAX bytes, stored in place
//! ```
//!
//! Invariant: equality, order and hash depend on the message alone, and not on its template.
//! Must not: grow without limit, whatever flows are packed.

use std::cmp::Ordering;
use std::fmt;
use std::hash::{BuildHasher as _, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::{EncodedKey, KEY_START, MATCH_START, decode, encode_into};
use crate::error::EncodeError;
use crate::flow::Flow;

/// A canonical flow as the OFPT_FLOW_MOD message that adds it. Sorts by the bytes of the message.
#[derive(Clone)]
pub struct PackedFlow(pub(super) EncodedKey);

/// Encodes flows, and remembers templates for further ones.
#[derive(Debug, Default)]
pub struct Packer {
    message: Vec<u8>,
    /// The latest is last.
    templates: FxHashMap<Class, Vec<Arc<Template>>>,
}

/// A message, as its template and the bytes that fill the holes.
#[derive(Clone)]
pub(super) struct Packed {
    template: Arc<Template>,
    /// Hash of the key's bytes. With it, hash tables seldom read the template.
    pub(super) key_hash: u32,
    /// Zero after the last hole.
    filling: [u8; HOLES_MAX],
}

#[derive(Debug)]
struct Template {
    message: Bytes,
    /// Offsets in the message, sorted.
    holes: Box<[u16]>,
    /// Offset of the key's end in the message.
    key_end: usize,
}

/// What all flows of a template have in common.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Class {
    length: usize,
    key_end: usize,
    /// Table, command, timeouts and priority.
    head: Option<[u8; 8]>,
}

impl PackedFlow {
    /// Encodes a flow that shares no bytes.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn alone(flow: Flow) -> Result<PackedFlow, EncodeError> {
        let mut message = Vec::new();
        encode_into(&mut message, flow)?;
        Ok(PackedFlow::of(Template::of(&message), &message))
    }

    fn of(template: Arc<Template>, message: &[u8]) -> PackedFlow {
        let mut filling = [0; HOLES_MAX];
        for (byte, hole) in filling.iter_mut().zip(&template.holes) {
            *byte = message.get(usize::from(*hole)).copied().unwrap_or(0);
        }
        let hash = FxBuildHasher.hash_one(message.get(KEY_START..template.key_end));
        let [a, b, c, d, ..] = hash.to_le_bytes();
        PackedFlow(EncodedKey(Packed {
            template,
            key_hash: u32::from_le_bytes([a, b, c, d]),
            filling,
        }))
    }

    /// Returns the flow's key.
    #[must_use]
    pub fn key(&self) -> &EncodedKey {
        &self.0
    }

    /// Returns the length of the message, in bytes.
    #[must_use]
    pub fn length(&self) -> usize {
        self.packed().template.message.len()
    }

    /// Passes the message to a function.
    pub fn read<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        self.packed().read(0..self.length(), read)
    }

    /// Returns the message, if it is stored in one piece.
    #[must_use]
    pub fn whole(&self) -> Option<&Bytes> {
        let template = &self.packed().template;
        template.holes.is_empty().then_some(&template.message)
    }

    /// Returns the message.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        (self.whole().cloned()).unwrap_or_else(|| self.read(Bytes::copy_from_slice))
    }

    /// Decodes the flow. It is in canonical form.
    #[must_use]
    pub fn flow(&self) -> Flow {
        self.read(decode)
    }

    fn packed(&self) -> &Packed {
        &self.0.0
    }
}

impl Packer {
    /// Encodes a flow in its canonical form.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn pack(&mut self, flow: Flow) -> Result<PackedFlow, EncodeError> {
        encode_into(&mut self.message, flow)?;
        let message = &self.message[..];
        if message.len() > LENGTH_MAX || !message.len().is_multiple_of(8) {
            return Ok(PackedFlow::of(Template::of(message), message));
        }
        if self.templates.len() >= CLASSES_MAX {
            self.templates.clear();
        }
        let known = self.templates.entry(Class::of(message)).or_default();
        Ok(PackedFlow::of(choose(known, message), message))
    }
}

/// Returns a template for a message. Adds holes to the most similar one, or else adds a new one.
fn choose(known: &mut Vec<Arc<Template>>, message: &[u8]) -> Arc<Template> {
    let fits = |it: &&Arc<Template>| it.missing_holes(message).next().is_none();
    if let Some(template) = known.iter().rev().find(fits) {
        return Arc::clone(template);
    }
    let widened = known.iter_mut().filter_map(|template| {
        let holes = template.holes.iter().copied();
        let holes = holes.chain(template.missing_holes(message));
        let holes = Vec::from_iter(holes.take(HOLES_MAX.saturating_add(1)));
        (holes.len() <= HOLES_MAX).then_some((holes, template))
    });
    if let Some((mut holes, template)) = widened.min_by_key(|(holes, _)| holes.len()) {
        holes.sort_unstable();
        *template = Arc::new(Template {
            message: template.message.clone(),
            holes: holes.into(),
            key_end: template.key_end,
        });
        return Arc::clone(template);
    }
    if known.len() >= TEMPLATES_MAX {
        known.remove(0);
    }
    let template = Template::of(message);
    known.push(Arc::clone(&template));
    template
}

impl Packed {
    /// Returns the number of the flow's table. All flows of a template have the same.
    pub(super) fn table(&self) -> u8 {
        self.template.message.get(KEY_START).copied().unwrap_or(0)
    }

    /// Returns the place of the key in the message.
    pub(super) fn key(&self) -> Range<usize> {
        KEY_START..self.template.key_end
    }

    /// Passes a part of the message to a function.
    pub(super) fn read<T>(&self, part: Range<usize>, read: impl FnOnce(&[u8]) -> T) -> T {
        let Template { message, holes, .. } = &*self.template;
        if holes.is_empty() {
            return read(message.get(part).unwrap_or_default());
        }
        let mut buffer = [0; LENGTH_MAX];
        if let Some(copy) = buffer.get_mut(..message.len()) {
            copy.copy_from_slice(message);
        }
        for (hole, byte) in holes.iter().zip(self.filling) {
            if let Some(place) = buffer.get_mut(usize::from(*hole)) {
                *place = byte;
            }
        }
        read(buffer.get(part).unwrap_or_default())
    }

    /// Compares the same part of two messages.
    pub(super) fn compare(&self, other: &Packed, part: fn(&Packed) -> Range<usize>) -> Ordering {
        if Arc::ptr_eq(&self.template, &other.template) {
            let (holes, part) = (&self.template.holes, part(self));
            let before = |offset| holes.partition_point(|it| usize::from(*it) < offset);
            let holes = before(part.start)..before(part.end);
            return (self.filling.get(holes.clone())).cmp(&other.filling.get(holes));
        }
        self.read(part(self), |one| other.read(part(other), |it| one.cmp(it)))
    }

    /// Compares the keys of two messages.
    pub(super) fn compare_keys(&self, other: &Packed) -> Ordering {
        let heads = [self, other].map(|it| head_of(&it.template.message));
        (heads[0].cmp(&heads[1])).then_with(|| self.compare(other, Packed::key))
    }
}

impl Template {
    fn of(message: &[u8]) -> Arc<Template> {
        Arc::new(Template {
            message: Bytes::copy_from_slice(message),
            holes: Box::default(),
            key_end: key_end(message),
        })
    }

    /// Returns the offsets at which a message of the same class differs, and that are no holes.
    fn missing_holes(&self, message: &[u8]) -> impl Iterator<Item = u16> {
        let words = self.message.as_chunks::<8>().0.iter();
        let words = words.zip(message.as_chunks::<8>().0).zip((0..).step_by(8));
        let differing = words.filter(|((own, other), _)| own != other);
        let bytes = differing.flat_map(|((own, other), start)| own.iter().zip(other).zip(start..));
        let offsets = bytes.filter_map(|((own, other), at)| (own != other).then_some(at));
        offsets.filter(|it| self.holes.binary_search(it).is_err())
    }
}

impl Class {
    fn of(message: &[u8]) -> Class {
        Class {
            length: message.len(),
            key_end: key_end(message),
            head: head_of(message),
        }
    }
}

fn head_of(message: &[u8]) -> Option<[u8; 8]> {
    message.get(KEY_START..)?.first_chunk().copied()
}

/// Returns the offset of the end of the match, including its padding.
fn key_end(message: &[u8]) -> usize {
    let length = match message.get(MATCH_START..) {
        Some([_, _, high, low, ..]) => usize::from(u16::from_be_bytes([*high, *low])),
        _ => 0,
    };
    (MATCH_START.saturating_add(length.next_multiple_of(8))).min(message.len())
}

impl PartialEq for PackedFlow {
    fn eq(&self, other: &PackedFlow) -> bool {
        self.packed().key_hash == other.packed().key_hash && self.cmp(other).is_eq()
    }
}

impl Eq for PackedFlow {}

impl Ord for PackedFlow {
    fn cmp(&self, other: &PackedFlow) -> Ordering {
        (self.packed()).compare(other.packed(), |it| 0..it.template.message.len())
    }
}

impl PartialOrd for PackedFlow {
    fn partial_cmp(&self, other: &PackedFlow) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Hashes as the bytes of the message do.
impl Hash for PackedFlow {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.read(|message| message.hash(state));
    }
}

impl fmt::Debug for PackedFlow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.read(|message| write!(f, "PackedFlow({message:02x?})"))
    }
}

/// Most holes of a template. A packed flow then takes five words.
const HOLES_MAX: usize = 28;
/// Longest message of a template with holes, in bytes.
const LENGTH_MAX: usize = 768;
/// Most templates that a packer remembers for a class.
const TEMPLATES_MAX: usize = 8;
/// A packer with this number of classes forgets them.
const CLASSES_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::{Action, Field, Match};

    /// Numbers with few different bytes, so that flows often have equal parts.
    fn number() -> impl Strategy<Value = u128> {
        prop_oneof![0..3u128, (0..3u128).prop_map(|it| it << 64), any::<u128>()]
    }

    fn flow() -> impl Strategy<Value = Flow> {
        let values = prop_oneof![
            9 => prop::collection::vec(number(), 0..3),
            1 => prop::collection::vec(number(), 30..32),
        ];
        let parts = (0..2u8, 0..2u16, 0..3u64, number(), values);
        parts.prop_map(|(table, priority, cookie, matched, values)| Flow {
            table,
            priority,
            cookie,
            matches: Match::new().exact(Field::XxReg(0), matched),
            actions: (values
                .into_iter()
                .map(|it| Action::set(Field::XxReg(1), it)))
            .collect(),
        })
    }

    proptest! {
        #[test]
        fn packed_flows_compare_and_hash_as_their_messages_do(
            flows in prop::collection::vec(flow(), 1..40),
        ) {
            let mut packer = Packer::default();
            let mut all = Vec::new();
            for flow in flows {
                let message = flow.clone().canonical().add().unwrap();
                all.push((packer.pack(flow.clone()).unwrap(), message.clone()));
                all.push((PackedFlow::alone(flow).unwrap(), message));
            }
            let key = |message: &Bytes| message.slice(KEY_START..key_end(message));
            for (one, bytes) in &all {
                prop_assert_eq!(&one.to_bytes(), bytes);
                prop_assert_eq!(FxBuildHasher.hash_one(one), FxBuildHasher.hash_one(bytes));
                prop_assert_eq!(one.key().decode(), one.flow().key());
                for (other, others) in &all {
                    prop_assert_eq!(one.cmp(other), bytes.cmp(others));
                    prop_assert_eq!(one == other, bytes == others);
                    prop_assert_eq!(one.key().cmp(other.key()), key(bytes).cmp(&key(others)));
                    prop_assert_eq!(one.key() == other.key(), key(bytes) == key(others));
                }
            }
        }
    }

    #[test]
    fn ten_thousand_similar_flows_share_one_message() {
        let mut packer = Packer::default();
        let flows = Vec::from_iter((1..=10_000u32).map(|number| {
            let (cookie, [.., a, b]) = (number.wrapping_mul(0x9e37_79b1), number.to_be_bytes());
            let text = format!("cookie={cookie},ip,nw_dst=10.0.{a}.{b} actions=output:{number}");
            packer.pack(text.parse().unwrap()).unwrap()
        }));
        let messages = flows.iter().map(|it| it.packed().template.message.as_ptr());
        assert_eq!(BTreeSet::from_iter(messages).len(), 1);
    }

    #[test]
    fn a_packer_remembers_a_bounded_number_of_templates() {
        let mut packer = Packer::default();
        for number in 0..20_000u16 {
            let different = u128::MAX / u128::from(number % 251 + 2);
            let flow = Flow {
                table: 0,
                priority: if number < 10_000 { number } else { 0 },
                cookie: 0,
                matches: Match::new().exact(Field::XxReg(0), different),
                actions: vec![Action::set(Field::XxReg(1), !different)],
            };
            packer.pack(flow).unwrap();
        }
        assert!(packer.templates.len() <= CLASSES_MAX);
        let most = packer.templates.values().map(Vec::len).max();
        assert_eq!(most, Some(TEMPLATES_MAX));
    }
}
