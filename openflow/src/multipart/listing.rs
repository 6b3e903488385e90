//! Parts of a dump of flows or groups, split into entries that are not decoded yet.
//!
//! Many switches list the same entries. A controller that recognizes their bytes decodes each once.
//!
//! Must not: accept a message that [`Message::decode`](crate::Message::decode) reads differently.

use super::{FLOW_DESC, FlowDesc, GROUP_DESC, decode_header};
use crate::error::DecodeError;
use crate::group::{Group, decode_group_desc};
use crate::header::{Header, VERSION};
use crate::message::kind;
use crate::wire::Reader;

/// One part of a dump.
#[derive(Debug)]
pub struct Listing<'a> {
    /// True if the entries are flows, and false if they are groups.
    pub has_flows: bool,
    /// True if another part follows.
    pub more: bool,
    /// The entries.
    pub entries: Vec<Listed<'a>>,
}

/// The bytes of one flow or group in a dump.
#[derive(Clone, Copy, Debug)]
pub struct Listed<'a> {
    bytes: &'a [u8],
    /// The bytes before and after the counters, which are the same in each dump.
    pub lasting: [&'a [u8]; 2],
}

impl<'a> Listing<'a> {
    /// Splits a complete message. `None` if it is no part of such a dump, or if its lengths are
    /// invalid.
    #[must_use]
    pub fn of(message: &'a [u8]) -> Option<Listing<'a>> {
        let mut reader = Reader::new("dump", message);
        let header = Header::decode(&mut reader).ok()?;
        if header.version != VERSION || header.kind != kind::MULTIPART_REPLY {
            return None;
        }
        let (has_flows, more) = match decode_header(&mut reader).ok()? {
            (FLOW_DESC, more) => (true, more),
            (GROUP_DESC, more) => (false, more),
            _ => return None,
        };
        let mut entries = Vec::new();
        while !reader.is_empty() {
            let bytes = reader.take(length_at(reader.clone().rest(), 0)?).ok()?;
            let lasting = match has_flows {
                true => without_counters(bytes)?,
                false => [bytes, &[]],
            };
            entries.push(Listed { bytes, lasting });
        }
        Some(Listing {
            has_flows,
            more,
            entries,
        })
    }
}

impl Listed<'_> {
    /// Decodes an entry of a dump of flows.
    ///
    /// # Errors
    /// If the bytes are no valid flow.
    pub fn flow(&self) -> Result<FlowDesc, DecodeError> {
        FlowDesc::decode(&mut Reader::new("dump", self.bytes))
    }

    /// Decodes an entry of a dump of groups.
    ///
    /// # Errors
    /// If the bytes are no valid group.
    pub fn group(&self) -> Result<Group, DecodeError> {
        decode_group_desc(&mut Reader::new("dump", self.bytes))
    }
}

/// Returns the bytes of a flow from its table to the end of its match, and its instructions.
fn without_counters(flow: &[u8]) -> Option<[&[u8]; 2]> {
    // Both the match and the counters have their length at offset 2, and are padded.
    let end = |start: usize| {
        let length = length_at(flow, start.checked_add(2)?)?;
        start.checked_add(length.next_multiple_of(8))
    };
    let counters = end(MATCH_START)?;
    Some([flow.get(4..counters)?, flow.get(end(counters)?..)?])
}

/// Reads a length. `None` if it is too short for any structure, so that no loop can be endless.
fn length_at(bytes: &[u8], offset: usize) -> Option<usize> {
    let length = Reader::new("length", bytes.get(offset..)?).u16().ok()?;
    (length >= 4).then_some(length.into())
}

/// Offset of the match in a flow's entry.
const MATCH_START: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FlowStats, Message, MultipartReply, Part};

    fn listed(text: &str, packets: Option<u64>) -> FlowDesc {
        FlowDesc {
            flow: text.parse().expect("a flow"),
            idle_timeout: 0,
            hard_timeout: 0,
            flags: 0,
            importance: 0,
            stats: FlowStats {
                packets,
                ..FlowStats::default()
            },
        }
    }

    fn dump() -> (Vec<FlowDesc>, bytes::Bytes) {
        let flows = vec![
            listed("table=8,ip,actions=output:1", None),
            listed("table=8,ip,actions=output:1", Some(7)),
            listed("table=8,ip,actions=output:2", Some(7)),
            listed("table=9,ip,actions=output:1", Some(7)),
        ];
        let part = Part::last(MultipartReply::Flows(flows.clone()));
        let message = Message::MultipartReply(part).encode(1);
        (flows, message.expect("it fits"))
    }

    #[test]
    fn lasting_bytes_differ_by_everything_but_counters() {
        let (flows, message) = dump();
        let entries = Listing::of(&message).expect("a dump").entries;
        let decoded: Result<Vec<_>, _> = entries.iter().map(Listed::flow).collect();
        assert_eq!(decoded, Ok(flows));
        let same = entries.iter().map(|it| it.lasting == entries[0].lasting);
        assert_eq!(Vec::from_iter(same), [true, true, false, false]);
    }

    #[test]
    fn a_dump_that_is_cut_inside_an_entry_is_refused() {
        let (flows, message) = dump();
        let whole = (0..message.len()).filter(|cut| Listing::of(&message[..*cut]).is_some());
        assert_eq!(whole.count(), flows.len(), "one cut before each entry");
    }
}
