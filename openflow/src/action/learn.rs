//! `learn(…)`: installs a flow that is derived from a packet (Open vSwitch
//! `struct nx_action_learn2`, ovs-actions(7)).
//!
//! ```text
//! │ timeouts, priority, cookie, flags, table │ (limit, result bit) │ parts: header, source, destination │ padding
//! ```
//!
//! Must not: check that the learned flow makes sense. The switch does, and names the error.

use std::fmt;

use super::table::Kind;
use super::text::{arrow, parse_field, parse_subfield};
use super::wire::{begin, header_bytes, subfield};
use super::{Action, COUNT_MAX};
use crate::error::{DecodeError, EncodeError, TextError};
use crate::field::{Field, low_bits};
use crate::matches::FieldHeader;
use crate::subfield::Subfield;
use crate::text::Piece;
use crate::value::{hex, parse, set_field_text};
use crate::wire::{Reader, Writer};

/// Parameters of [`Action::Learn`]. Every packet that reaches the action installs or replaces the
/// learned flow.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Learn {
    /// Table of the learned flow.
    pub table: u8,
    /// Priority of the learned flow.
    pub priority: u16,
    /// Cookie of the learned flow.
    pub cookie: u64,
    /// Idle timeout of the learned flow, in seconds. 0 disables it.
    pub idle_timeout: u16,
    /// Hard timeout of the learned flow, in seconds. 0 disables it.
    pub hard_timeout: u16,
    /// Idle timeout after a TCP packet with FIN or RST, in seconds. 0 keeps `idle_timeout`.
    pub fin_idle_timeout: u16,
    /// Hard timeout after a TCP packet with FIN or RST, in seconds. 0 keeps `hard_timeout`.
    pub fin_hard_timeout: u16,
    /// Sends an OFPT_FLOW_REMOVED to the controller when the learned flow is removed.
    pub send_flow_rem: bool,
    /// Removes all flows with this table and cookie together with the flow that contains this
    /// action.
    pub delete_learned: bool,
    /// Maximum number of flows with this table and cookie. 0 disables the limit.
    pub limit: u32,
    /// Bit that is set to 1 if the flow was installed, or to 0 if the limit was reached.
    pub result: Option<Subfield>,
    /// Matches and actions of the learned flow.
    pub parts: Vec<LearnPart>,
}

/// One match or action of a learned flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LearnPart {
    /// Matches a part of a field.
    Match {
        /// The part of the field.
        destination: Subfield,
        /// Source of its value.
        source: LearnSource,
    },
    /// Writes a part of a field.
    Load {
        /// The part of the field.
        destination: Subfield,
        /// Source of its value.
        source: LearnSource,
    },
    /// Outputs to a port. Its number is read from these bits of the packet that installs the flow.
    Output(Subfield),
}

/// Source of a value in a learned flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LearnSource {
    /// A fixed value.
    Value(u128),
    /// The value of these bits of the packet, as many as are matched or written.
    Packet(Subfield),
}

impl Default for Learn {
    fn default() -> Learn {
        Learn {
            table: 1,
            priority: DEFAULT_PRIORITY,
            cookie: 0,
            idle_timeout: 0,
            hard_timeout: 0,
            fin_idle_timeout: 0,
            fin_hard_timeout: 0,
            send_flow_rem: false,
            delete_learned: false,
            limit: 0,
            result: None,
            parts: Vec::new(),
        }
    }
}

impl LearnPart {
    /// Creates a match of a whole field with the value that the packet has in it.
    #[must_use]
    pub fn same(field: Field) -> LearnPart {
        LearnPart::Match {
            destination: field.into(),
            source: LearnSource::Packet(field.into()),
        }
    }

    /// Creates a match of a whole field with a fixed value.
    #[must_use]
    pub fn exact(field: Field, value: impl Into<u128>) -> LearnPart {
        LearnPart::Match {
            destination: field.into(),
            source: LearnSource::Value(value.into()),
        }
    }
}

/// Decodes the body of the action. `has_limit` selects the longer of its two forms.
pub(super) fn decode(mut reader: Reader<'_>, has_limit: bool) -> Result<Learn, DecodeError> {
    let (idle_timeout, hard_timeout) = (reader.u16()?, reader.u16()?);
    let (priority, cookie, flags) = (reader.u16()?, reader.u64()?, reader.u16()?);
    let table = reader.u8()?;
    reader.skip(1)?;
    let (fin_idle_timeout, fin_hard_timeout) = (reader.u16()?, reader.u16()?);
    let (mut limit, mut result) = (0, None);
    let known = match has_limit {
        true => SEND_FLOW_REM | DELETE_LEARNED | WRITE_RESULT,
        false => SEND_FLOW_REM | DELETE_LEARNED,
    };
    if flags & !known != 0 {
        let rule =
            "only the bits 1 (send_flow_rem), 2 (delete_learned) and, with a limit, 4 (result_dst)";
        return Err(DecodeError::value("learn flags", flags, rule));
    }
    if has_limit {
        limit = reader.u32()?;
        let offset = reader.u16()?;
        reader.skip(2)?;
        if flags & WRITE_RESULT != 0 {
            let field = FieldHeader::decode(&mut reader)?.known("learn")?;
            result = Some(subfield(field, offset, 1)?);
        }
    }
    let mut parts = Vec::new();
    while reader.len() >= 2 {
        let header = reader.u16()?;
        if header == 0 {
            break;
        }
        if parts.len() >= COUNT_MAX {
            let limit = COUNT_MAX;
            return Err(DecodeError::Count {
                what: "learn",
                limit,
            });
        }
        parts.push(decode_part(&mut reader, header)?);
    }
    reader.end_padding()?;
    Ok(Learn {
        table,
        priority,
        cookie,
        idle_timeout,
        hard_timeout,
        fin_idle_timeout,
        fin_hard_timeout,
        send_flow_rem: flags & SEND_FLOW_REM != 0,
        delete_learned: flags & DELETE_LEARNED != 0,
        limit,
        result,
        parts,
    })
}

fn decode_part(reader: &mut Reader<'_>, header: u16) -> Result<LearnPart, DecodeError> {
    let bits = header & BITS;
    let bad = |rule| DecodeError::value("learn", header, rule);
    let place = |reader: &mut Reader<'_>| {
        let field = FieldHeader::decode(reader)?.known("learn")?;
        let offset = reader.u16()?;
        subfield(field, offset, bits)
    };
    let source = match header & IMMEDIATE {
        0 => LearnSource::Packet(place(reader)?),
        _ if bits > 128 => return Err(bad("a value of at most 128 bits")),
        _ => {
            let value = reader.number(value_bytes(bits))?;
            if value.checked_shr(bits.into()).unwrap_or(0) != 0 {
                return Err(bad("a value that fits its number of bits"));
            }
            LearnSource::Value(value)
        }
    };
    match (header & PART_KIND, source) {
        (MATCH, source) => Ok(LearnPart::Match {
            destination: place(reader)?,
            source,
        }),
        (LOAD, source) => Ok(LearnPart::Load {
            destination: place(reader)?,
            source,
        }),
        (OUTPUT, LearnSource::Packet(port)) => Ok(LearnPart::Output(port)),
        _ => Err(bad(
            "a match, a load, or an output to a port read from the packet",
        )),
    }
}

pub(super) fn encode(writer: &mut Writer, learn: &Learn) -> Result<(), EncodeError> {
    let has_limit = learn.limit != 0 || learn.result.is_some();
    begin(
        writer,
        if has_limit {
            Kind::LearnWithLimit
        } else {
            Kind::Learn
        },
    );
    let flag = |is_set, flag| if is_set { flag } else { 0 };
    for number in [learn.idle_timeout, learn.hard_timeout, learn.priority] {
        writer.u16(number);
    }
    writer.u64(learn.cookie);
    writer.u16(
        flag(learn.send_flow_rem, SEND_FLOW_REM)
            | flag(learn.delete_learned, DELETE_LEARNED)
            | flag(learn.result.is_some(), WRITE_RESULT),
    );
    writer.u8(learn.table);
    writer.zeros(1);
    writer.u16(learn.fin_idle_timeout);
    writer.u16(learn.fin_hard_timeout);
    if has_limit {
        writer.u32(learn.limit);
        writer.u16(learn.result.map_or(0, |result| result.offset));
        writer.zeros(2);
        if let Some(result) = learn.result {
            encode_field(writer, result.field);
        }
    }
    learn
        .parts
        .iter()
        .try_for_each(|part| encode_part(writer, *part))
}

fn encode_part(writer: &mut Writer, part: LearnPart) -> Result<(), EncodeError> {
    let (kind, source, destination) = match part {
        LearnPart::Match {
            destination,
            source,
        } => (MATCH, source, Some(destination)),
        LearnPart::Load {
            destination,
            source,
        } => (LOAD, source, Some(destination)),
        LearnPart::Output(port) => (OUTPUT, LearnSource::Packet(port), None),
    };
    let bits = match (source, destination) {
        (LearnSource::Packet(source), Some(destination)) if source.bits != destination.bits => {
            let rule = "source and destination must have the same number of bits";
            return Err(EncodeError::misplaced("a part of learn", rule));
        }
        (_, Some(destination)) => destination.bits,
        (LearnSource::Packet(source), None) => source.bits,
        (LearnSource::Value(_), None) => 0,
    };
    if !(1..=BITS).contains(&bits) {
        let rule = "it must have 1 to 1023 bits";
        return Err(EncodeError::misplaced("a part of learn", rule));
    }
    let place = |writer: &mut Writer, place: Subfield| {
        encode_field(writer, place.field);
        writer.u16(place.offset);
    };
    match source {
        LearnSource::Value(value) => {
            if value.checked_shr(bits.into()).unwrap_or(0) != 0 {
                let field = destination.map(|destination| destination.field.to_string());
                return Err(EncodeError::TooWide {
                    field: field.unwrap_or_default(),
                    value,
                    bits,
                });
            }
            writer.u16(IMMEDIATE | kind | bits);
            writer.number(value, value_bytes(bits));
        }
        LearnSource::Packet(source) => {
            writer.u16(kind | bits);
            place(writer, source);
        }
    }
    destination.into_iter().for_each(|to| place(writer, to));
    Ok(())
}

/// Encodes the header of a field. In this action, Open vSwitch prefers the NXM number to the OXM
/// number.
fn encode_field(writer: &mut Writer, field: Field) {
    let spec = field.spec();
    let (class, first) = spec.nxm.or(spec.oxm).unwrap_or(field.number());
    writer.u16(class);
    writer.u8(first.saturating_add(field.index()) << 1);
    writer.u8(u8::try_from(header_bytes(field)).unwrap_or(u8::MAX));
}

/// Returns the length of a value in bytes. Values consist of 16-bit words.
fn value_bytes(bits: u16) -> usize {
    usize::from(bits.div_ceil(16)).saturating_mul(2)
}

impl fmt::Display for Learn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "learn(table={}", self.table)?;
        for (name, seconds) in [
            ("idle_timeout", self.idle_timeout),
            ("hard_timeout", self.hard_timeout),
            ("fin_idle_timeout", self.fin_idle_timeout),
            ("fin_hard_timeout", self.fin_hard_timeout),
        ] {
            if seconds != 0 {
                write!(f, ",{name}={seconds}")?;
            }
        }
        if self.priority != DEFAULT_PRIORITY {
            write!(f, ",priority={}", self.priority)?;
        }
        for (name, is_set) in [
            ("send_flow_rem", self.send_flow_rem),
            ("delete_learned", self.delete_learned),
        ] {
            if is_set {
                write!(f, ",{name}")?;
            }
        }
        if self.cookie != 0 {
            write!(f, ",cookie={:#x}", self.cookie)?;
        }
        if self.limit != 0 {
            write!(f, ",limit={}", self.limit)?;
        }
        if let Some(result) = self.result {
            write!(f, ",result_dst={result}")?;
        }
        self.parts
            .iter()
            .try_for_each(|part| write!(f, ",{part}"))?;
        f.write_str(")")
    }
}

impl fmt::Display for LearnPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |source: LearnSource| match source {
            LearnSource::Value(value) => hex(value),
            LearnSource::Packet(source) => source.to_string(),
        };
        match *self {
            LearnPart::Match {
                destination,
                source: LearnSource::Value(value),
            } if destination == Subfield::whole(destination.field) => {
                let field = destination.field;
                let value = set_field_text(field, value, field.all_ones());
                write!(f, "{field}={value}")
            }
            LearnPart::Match {
                destination,
                source: LearnSource::Packet(source),
            } if source == destination => write!(f, "{destination}"),
            LearnPart::Match {
                destination,
                source,
            } => write!(f, "{destination}={}", text(source)),
            LearnPart::Load {
                destination,
                source,
            } => write!(f, "load:{}->{destination}", text(source)),
            LearnPart::Output(port) => write!(f, "output:{port}"),
        }
    }
}

/// Parses the text between the brackets.
pub(super) fn parse_learn(arguments: Piece<'_>) -> Result<Action, TextError> {
    let mut learn = Learn::default();
    for piece in arguments.pieces()? {
        let (name, value) = piece.split_once("=").unwrap_or((piece, piece));
        match name.text {
            "table" => learn.table = value.to()?,
            "priority" => learn.priority = value.to()?,
            "cookie" => learn.cookie = value.to()?,
            "idle_timeout" => learn.idle_timeout = value.to()?,
            "hard_timeout" => learn.hard_timeout = value.to()?,
            "fin_idle_timeout" => learn.fin_idle_timeout = value.to()?,
            "fin_hard_timeout" => learn.fin_hard_timeout = value.to()?,
            "send_flow_rem" => learn.send_flow_rem = true,
            "delete_learned" => learn.delete_learned = true,
            "limit" => learn.limit = value.to()?,
            "result_dst" => {
                let result = parse_subfield(value)?;
                if result.bits != 1 {
                    return Err(value.error("expected a single bit"));
                }
                learn.result = Some(result);
            }
            _ => learn.parts.push(parse_part(piece)?),
        }
    }
    Ok(Action::Learn(Box::new(learn)))
}

fn parse_part(piece: Piece<'_>) -> Result<LearnPart, TextError> {
    if let Some(port) = piece.strip_prefix("output:") {
        return parse_subfield(port).map(LearnPart::Output);
    }
    if let Some(load) = piece.strip_prefix("load:") {
        let (source, destination) = arrow(load)?;
        let destination = parse_subfield(destination)?;
        let source = parse_source(source, destination)?;
        return Ok(LearnPart::Load {
            destination,
            source,
        });
    }
    let Some((destination, source)) = piece.split_once("=") else {
        let field = parse_subfield(piece)?;
        let source = LearnSource::Packet(field);
        return Ok(LearnPart::Match {
            destination: field,
            source,
        });
    };
    if destination.text.contains('[') {
        let destination = parse_subfield(destination)?;
        let source = parse_source(source, destination)?;
        return Ok(LearnPart::Match {
            destination,
            source,
        });
    }
    let field = parse_field(destination)?;
    let (value, mask) = parse(field, source)?;
    if mask != field.all_ones() {
        return Err(source.error("expected a value without a mask; to match a part of a field, write FIELD[FIRST..LAST]=VALUE"));
    }
    Ok(LearnPart::exact(field, value))
}

/// Parses a number that fits `destination`, or a part of a field with the same number of bits.
fn parse_source(piece: Piece<'_>, destination: Subfield) -> Result<LearnSource, TextError> {
    if piece
        .text
        .starts_with(|letter: char| letter.is_ascii_digit())
    {
        let max = low_bits(destination.bits.into());
        return piece.number(max).map(LearnSource::Value);
    }
    let source = parse_subfield(piece)?;
    match source.bits == destination.bits {
        true => Ok(LearnSource::Packet(source)),
        false => Err(piece.error(format!("expected {} bits", destination.bits))),
    }
}

const DEFAULT_PRIORITY: u16 = 0x8000;
/// Flags of the action, `NX_LEARN_F_*`.
const SEND_FLOW_REM: u16 = 1;
const DELETE_LEARNED: u16 = 2;
const WRITE_RESULT: u16 = 4;
/// The lowest bits of a part's header: width of its source and its destination, in bits.
const BITS: u16 = 0x3ff;
/// Set if the source is a fixed value, which follows the header.
const IMMEDIATE: u16 = 1 << 13;
/// The kind of the part: `MATCH`, `LOAD` or `OUTPUT`.
const PART_KIND: u16 = 3 << 11;
const MATCH: u16 = 0;
const LOAD: u16 = 1 << 11;
const OUTPUT: u16 = 2 << 11;
