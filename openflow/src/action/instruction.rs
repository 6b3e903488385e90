//! Instructions of a flow: apply-actions, and others that weft reads but does not send (OpenFlow
//! 1.5 §7.2.5).
//!
//! A flow's list contains the actions of apply-actions, followed by the other instructions in the
//! order in which a switch executes them: clear-actions, write-actions, write-metadata, goto-table.

use super::Action;
use super::table::{Kind, Number};
use super::wire::{decode_actions, encode_actions};
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Reader, Writer};

/// Maximum number of instructions in one flow. Each type can occur once, and OpenFlow 1.5 has fewer
/// types than this.
const INSTRUCTIONS_MAX: usize = 8;

/// Decodes all remaining instructions.
pub(crate) fn decode_instructions(mut reader: Reader<'_>) -> Result<Vec<Action>, DecodeError> {
    let mut seen = Vec::new();
    let mut instructions = reader.entries(INSTRUCTIONS_MAX, |reader| {
        let (number, length) = (reader.u16()?, usize::from(reader.u16()?));
        let reader = Reader::new("instruction", reader.aligned("instruction", length)?);
        let rule = "1 to 5, each at most once";
        let bad = DecodeError::value("instruction", number, rule);
        let kind = Kind::from_number(Number::Instruction(number))
            .filter(|_| !seen.contains(&number))
            .ok_or(bad)?;
        seen.push(number);
        decode_instruction(kind, reader).map(|actions| (rank(kind), actions))
    })?;
    instructions.sort_by_key(|(rank, _)| *rank);
    Ok(instructions
        .into_iter()
        .flat_map(|(_, actions)| actions)
        .collect())
}

fn decode_instruction(kind: Kind, mut reader: Reader<'_>) -> Result<Vec<Action>, DecodeError> {
    let action = match kind {
        Kind::GotoTable => Action::GotoTable(reader.u8()?),
        Kind::WriteMetadata => {
            reader.skip(4)?;
            let (value, mask) = (reader.u64()?, reader.u64()?);
            Action::WriteMetadata {
                value: value & mask,
                mask,
            }
        }
        Kind::ClearActions => Action::ClearActions,
        Kind::WriteActions => {
            reader.skip(4)?;
            return Ok(vec![Action::WriteActions(decode_actions(reader, 1)?)]);
        }
        _ => {
            reader.skip(4)?;
            return decode_actions(reader, 0);
        }
    };
    reader.end_padding()?;
    Ok(vec![action])
}

fn rank(kind: Kind) -> u8 {
    match kind {
        Kind::ApplyActions => 0,
        Kind::ClearActions => 1,
        Kind::WriteActions => 2,
        Kind::WriteMetadata => 3,
        _ => 4,
    }
}

/// Encodes a flow's list of actions as instructions.
pub(crate) fn encode_instructions(
    writer: &mut Writer,
    actions: &[Action],
) -> Result<(), EncodeError> {
    let is_instruction = |action: &Action| instruction(action).is_some();
    let applied = actions
        .iter()
        .position(is_instruction)
        .unwrap_or(actions.len());
    let (apply, others) = actions.split_at_checked(applied).unwrap_or((actions, &[]));
    if !apply.is_empty() {
        begin(writer, Kind::ApplyActions, |writer| {
            writer.zeros(4);
            encode_actions(writer, apply, 0)
        })?;
    }
    let mut last = 0;
    for action in others {
        let rule = "instructions follow the actions, each at most once, in the order clear_actions, write_actions, write_metadata, goto_table";
        let bad = EncodeError::misplaced("an action or instruction", rule);
        let kind = instruction(action)
            .filter(|kind| rank(*kind) > last)
            .ok_or(bad)?;
        last = rank(kind);
        begin(writer, kind, |writer| match action {
            Action::GotoTable(table) => {
                writer.u8(*table);
                writer.zeros(3);
                Ok(())
            }
            Action::WriteMetadata { value, mask } => {
                writer.zeros(4);
                writer.u64(*value);
                writer.u64(*mask);
                Ok(())
            }
            Action::WriteActions(actions) => {
                writer.zeros(4);
                encode_actions(writer, actions, 1)
            }
            _ => {
                writer.zeros(4);
                Ok(())
            }
        })?;
    }
    Ok(())
}

fn instruction(action: &Action) -> Option<Kind> {
    match action {
        Action::GotoTable(_) => Some(Kind::GotoTable),
        Action::WriteMetadata { .. } => Some(Kind::WriteMetadata),
        Action::WriteActions(_) => Some(Kind::WriteActions),
        Action::ClearActions => Some(Kind::ClearActions),
        _ => None,
    }
}

fn begin(
    writer: &mut Writer,
    kind: Kind,
    body: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<(), EncodeError> {
    writer.tlv("instruction", kind.number().value(), body)
}
