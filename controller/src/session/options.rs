//! The switch's map from Geneve options to `tun_metadata` fields. It must be set before any flow
//! that uses such a field.

use openflow_rs::{Message, TlvCommand, TlvMapping, TlvTableMod};
use weft_compiler::pipeline;

/// State of the switch's map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The mapping exists.
    Good,
    /// The mapping must be added.
    Missing,
    /// The map must be cleared first, because the option or the field has another mapping.
    Conflict,
}

/// Checks the mappings of the switch.
pub(super) fn compare(mappings: &[TlvMapping]) -> Verdict {
    let wanted = wanted();
    let overlaps = |mapping: &&TlvMapping| {
        mapping.index == wanted.index
            || (mapping.class == wanted.class && mapping.kind == wanted.kind)
    };
    match mappings.iter().find(overlaps) {
        None => Verdict::Missing,
        Some(mapping) if *mapping == wanted => Verdict::Good,
        Some(_) => Verdict::Conflict,
    }
}

pub(super) fn add() -> Message {
    Message::TlvTableMod(TlvTableMod {
        command: TlvCommand::Add,
        mappings: vec![wanted()],
    })
}

pub(super) fn clear() -> Message {
    Message::TlvTableMod(TlvTableMod {
        command: TlvCommand::Clear,
        mappings: Vec::new(),
    })
}

fn wanted() -> TlvMapping {
    TlvMapping {
        class: pipeline::OPTION_CLASS,
        kind: pipeline::OPTION_TYPE,
        length: pipeline::OPTION_LENGTH,
        index: u16::from(pipeline::OPTION_FIELD),
    }
}
