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
use crate::action::{Action, canonical_list, decode_instructions};
use crate::error::EncodeError;
use crate::flow::Flow;
use crate::wire::Reader;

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
    /// See [`PackedFlow::tag`].
    tag: u32,
    /// Zero after the last hole.
    filling: [u8; HOLES_MAX],
}

#[derive(Debug)]
struct Template {
    message: Bytes,
    /// Offsets in the message, sorted.
    holes: Box<[u16]>,
    /// The positions in `holes` of those that are in the key.
    key_holes: Range<usize>,
    class: Class,
}

/// What all flows of a template have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Class {
    length: usize,
    /// Offset of the key's end in the message.
    key_end: usize,
    /// Table, command, timeouts and priority.
    head: [u8; 8],
    traits: Traits,
}

/// Facts about a flow's actions that are needed without decoding it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Traits {
    /// The meter that limits its packets, or those that it sends to the controller.
    pub meter: Option<u32>,
    /// True if it commits connections.
    pub translates: bool,
    /// True if it has only `conjunction` actions.
    pub is_conjunctive: bool,
}

impl PackedFlow {
    /// Encodes a flow that shares no bytes.
    ///
    /// # Errors
    /// See [`Flow::add`].
    pub fn alone(flow: Flow) -> Result<PackedFlow, EncodeError> {
        let (mut message, traits) = (Vec::new(), Traits::of(&flow));
        encode_into(&mut message, flow)?;
        let template = Template::of(&message, Class::of(&message, traits));
        Ok(PackedFlow::of(template, &message))
    }

    fn of(template: Arc<Template>, message: &[u8]) -> PackedFlow {
        let mut filling = [0; HOLES_MAX];
        for (byte, hole) in filling.iter_mut().zip(&template.holes) {
            *byte = message.get(usize::from(*hole)).copied().unwrap_or(0);
        }
        let hash = FxBuildHasher.hash_one(message.get(KEY_START..template.class.key_end));
        let [a, b, c, d, ..] = hash.to_le_bytes();
        PackedFlow(EncodedKey(Packed {
            template,
            key_hash: u32::from_le_bytes([a, b, c, d]),
            tag: 0,
            filling,
        }))
    }

    /// Returns the flow with another [tag](PackedFlow::tag).
    #[must_use]
    pub fn tagged(mut self, tag: u32) -> PackedFlow {
        self.0.0.tag = tag;
        self
    }

    /// Returns a number that the flow's owner has stored in it, or 0. It is no part of the message.
    #[must_use]
    pub fn tag(&self) -> u32 {
        self.packed().tag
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

    /// Returns facts about the flow's actions.
    #[must_use]
    pub fn traits(&self) -> Traits {
        self.packed().template.class.traits
    }

    /// Decodes only the flow's actions. They are in canonical form.
    #[must_use]
    pub fn actions(&self) -> Vec<Action> {
        let decode = |bytes: &[u8]| decode_instructions(Reader::new("instructions", bytes));
        let packed = self.packed();
        let actions = packed.read(packed.key().end..self.length(), decode);
        canonical_list(actions.expect("this crate encoded the bytes"))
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
        let traits = Traits::of(&flow);
        encode_into(&mut self.message, flow)?;
        let message = &self.message[..];
        let class = Class::of(message, traits);
        if message.len() > LENGTH_MAX || !message.len().is_multiple_of(8) {
            return Ok(PackedFlow::of(Template::of(message, class), message));
        }
        if self.templates.len() >= CLASSES_MAX {
            self.templates.clear();
        }
        let known = self.templates.entry(class).or_default();
        Ok(PackedFlow::of(choose(known, message, class), message))
    }
}

/// Returns a template for a message. Adds holes to the most similar one, or else adds a new one.
fn choose(known: &mut Vec<Arc<Template>>, message: &[u8], class: Class) -> Arc<Template> {
    let fits = |it: &&Arc<Template>| it.fits(message);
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
        let before = |offset| holes.partition_point(|it| usize::from(*it) < offset);
        *template = Arc::new(Template {
            message: template.message.clone(),
            key_holes: before(KEY_START)..before(class.key_end),
            holes: holes.into(),
            class,
        });
        return Arc::clone(template);
    }
    if known.len() >= TEMPLATES_MAX {
        known.remove(0);
    }
    let template = Template::of(message, class);
    known.push(Arc::clone(&template));
    template
}

impl Packed {
    /// Returns the number of the flow's table. All flows of a template have the same.
    pub(super) fn table(&self) -> u8 {
        self.template.class.head[0]
    }

    /// Returns the place of the key in the message.
    pub(super) fn key(&self) -> Range<usize> {
        KEY_START..self.template.class.key_end
    }

    /// Passes a part of the message to a function.
    pub(super) fn read<T>(&self, part: Range<usize>, read: impl FnOnce(&[u8]) -> T) -> T {
        let Template { message, holes, .. } = &*self.template;
        if holes.is_empty() {
            return read(message.get(part).unwrap_or_default());
        }
        // Clearing the long buffer would take most of the time.
        let (mut short, mut long);
        let buffer = if message.len() <= LENGTH_USUAL {
            short = [0; LENGTH_USUAL];
            &mut short[..]
        } else {
            long = [0; LENGTH_MAX];
            &mut long[..]
        };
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

    /// Compares two messages.
    fn compare(&self, other: &Packed) -> Ordering {
        match Arc::ptr_eq(&self.template, &other.template) {
            true => self.filling.cmp(&other.filling),
            false => self.compare_bytes(other, |it| 0..it.template.class.length),
        }
    }

    /// Compares the keys of two messages.
    pub(super) fn compare_keys(&self, other: &Packed) -> Ordering {
        if Arc::ptr_eq(&self.template, &other.template) {
            let holes = self.template.key_holes.clone();
            return (self.filling.get(holes.clone())).cmp(&other.filling.get(holes));
        }
        // The length of the match is the first byte after the head that may differ.
        let start = |it: &Packed| {
            let Class { head, key_end, .. } = it.template.class;
            (u64::from_be_bytes(head), key_end)
        };
        (start(self).cmp(&start(other))).then_with(|| self.compare_bytes(other, Packed::key))
    }

    fn compare_bytes(&self, other: &Packed, part: fn(&Packed) -> Range<usize>) -> Ordering {
        self.read(part(self), |one| other.read(part(other), |it| one.cmp(it)))
    }
}

impl Template {
    fn of(message: &[u8], class: Class) -> Arc<Template> {
        Arc::new(Template {
            message: Bytes::copy_from_slice(message),
            holes: Box::default(),
            key_holes: 0..0,
            class,
        })
    }

    /// Returns whether a message of the same class differs only at the holes.
    fn fits(&self, message: &[u8]) -> bool {
        let mut holes = self.holes.iter().map(|it| usize::from(*it)).peekable();
        let words = self.message.as_chunks::<8>().0.iter();
        let mut words = words.zip(message.as_chunks::<8>().0).enumerate();
        words.all(|(number, (own, other))| {
            let mut differing = u64::from_le_bytes(*own) ^ u64::from_le_bytes(*other);
            while let Some(hole) = holes.next_if(|it| it / 8 == number) {
                differing &= !(0xff << ((hole % 8) << 3));
            }
            differing == 0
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
    fn of(message: &[u8], traits: Traits) -> Class {
        let head = message.get(KEY_START..).and_then(<[u8]>::first_chunk);
        Class {
            length: message.len(),
            key_end: key_end(message),
            head: head.copied().unwrap_or_default(),
            traits,
        }
    }
}

impl Traits {
    fn of(flow: &Flow) -> Traits {
        let mut meters = flow.actions.iter().filter_map(|action| match action {
            Action::Controller(controller) => controller.meter,
            Action::Meter(meter) => Some(*meter),
            _ => None,
        });
        let commits = |action: &Action| matches!(action, Action::Ct(ct) if ct.commit);
        let counts = |action: &Action| matches!(action, Action::Conjunction { .. });
        Traits {
            meter: meters.next().filter(|it| *it != 0),
            translates: flow.actions.iter().any(commits),
            is_conjunctive: !flow.actions.is_empty() && flow.actions.iter().all(counts),
        }
    }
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
        self.packed().compare(other.packed())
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
const HOLES_MAX: usize = 24;
/// Longest message of a template with holes, in bytes.
const LENGTH_MAX: usize = 768;
/// Length that most messages do not exceed, in bytes.
const LENGTH_USUAL: usize = 256;
/// Most templates that a packer remembers for a class.
const TEMPLATES_MAX: usize = 8;
/// A packer with this number of classes forgets them.
const CLASSES_MAX: usize = 4_096;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::{Field, Match};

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
                prop_assert_eq!(one.actions(), one.flow().actions);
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
    fn flows_that_differ_only_in_their_meter_keep_their_own() {
        let mut packer = Packer::default();
        for meter in [1, 2, 1] {
            let flow = format!("ip actions=meter:{meter},output:1")
                .parse()
                .unwrap();
            assert_eq!(packer.pack(flow).unwrap().traits().meter, Some(meter));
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
