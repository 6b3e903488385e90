//! Detects changes of flows by other programs, with a flow monitor (OFPMP_FLOW_MONITOR, OpenFlow
//! 1.5 §7.3.5.17; Open vSwitch `struct ofp14_flow_monitor_request`).
//!
//! The switch reports every change of a flow. It abbreviates changes by this connection, without
//! the flow. So any complete report means that another program has changed flows, and the switch is
//! read again. There is no monitor for groups and meters, but the switch can forward requests of
//! other connections that change them (OFPT_REQUESTFORWARD, §7.4.7).
//!
//! Flows that the switch learns by itself, for client affinity, are in separate tables and are
//! ignored.

use bytes::BytesMut;
use openflow_rs::{
    ALL_TABLES, ANY_GROUP, ASYNC_REQUEST_FORWARD_MASTER, AsyncConfig, Message, MultipartReply,
    MultipartRequest, PortNo,
};

use weft_compiler::pipeline::table;

use super::request::multipart;

/// Returns the request to monitor all flows.
pub(super) fn watch() -> Message {
    let mut body = BytesMut::new();
    body.extend_from_slice(&MONITOR.to_be_bytes());
    body.extend_from_slice(&PortNo::ANY.0.to_be_bytes());
    body.extend_from_slice(&ANY_GROUP.to_be_bytes());
    body.extend_from_slice(&(ADDED | REMOVED | MODIFIED).to_be_bytes());
    body.extend_from_slice(&[ALL_TABLES, COMMAND_ADD]);
    // A match of every flow: type OXM, length 4, padding.
    body.extend_from_slice(&[0, 1, 0, 4, 0, 0, 0, 0]);
    multipart(MultipartRequest::Unknown {
        kind: FLOW_MONITOR,
        body: body.freeze(),
    })
}

/// Returns the request to forward changes of groups and meters by other connections.
pub(super) fn watch_groups() -> Message {
    let masks = vec![(ASYNC_REQUEST_FORWARD_MASTER, GROUPS | METERS)];
    Message::SetAsync(AsyncConfig { masks })
}

/// Returns whether a message reports that another connection has changed a group or a meter.
pub(super) fn is_forwarded_request(message: &Message) -> bool {
    matches!(
        message,
        Message::Unknown {
            kind: REQUEST_FORWARD,
            ..
        }
    )
}

/// Returns whether a reply of the flow monitor reports changes by another program. `None` for other
/// replies.
pub(super) fn reports_change(reply: &MultipartReply) -> Option<bool> {
    let MultipartReply::Unknown {
        kind: FLOW_MONITOR,
        body,
    } = reply
    else {
        return None;
    };
    let mut rest: &[u8] = body;
    while let [high, low, _, event, ..] = *rest {
        let is_learnt = rest.get(4).copied().is_some_and(table::is_learnt);
        if event != EVENT_ABBREVIATED && event != EVENT_RESUMED && !is_learnt {
            return Some(true);
        }
        let length = usize::from(u16::from_be_bytes([high, low])).max(ENTRY_LENGTH_MIN);
        rest = rest.get(length..).unwrap_or_default();
    }
    Some(false)
}

/// `OFPT_REQUESTFORWARD`
const REQUEST_FORWARD: u8 = 32;
/// Bits for `OFPRFR_GROUP_MOD` and `OFPRFR_METER_MOD`.
const GROUPS: u32 = 1;
const METERS: u32 = 2;
const FLOW_MONITOR: u16 = 16;
/// ID of the session's only monitor.
const MONITOR: u32 = 1;
const COMMAND_ADD: u8 = 0;
/// `OFPFMF14_ADD`, `OFPFMF14_REMOVED`, `OFPFMF14_MODIFY`; not `INITIAL`, which would send every
/// flow once more.
const ADDED: u16 = 1 << 1;
const REMOVED: u16 = 1 << 2;
const MODIFIED: u16 = 1 << 3;
/// `OFPFME_ABBREV`: a change by this connection.
const EVENT_ABBREVIATED: u8 = 4;
/// `OFPFME_RESUMED`. The preceding `OFPFME_PAUSED` already counts as a change, because reports are
/// missing after it.
const EVENT_RESUMED: u8 = 6;
const ENTRY_LENGTH_MIN: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_reports_are_changes_by_another_program() {
        let own = [0, 8, 0, 4, 0, 0, 0, 7];
        let added: &[u8] = &[
            0, 32, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 4, 0,
            0, 0, 0,
        ];
        for (body, expected) in [
            (vec![], false),
            (own.to_vec(), false),
            ([own, own].concat(), false),
            (added.to_vec(), true),
            ([&added[..4], &[65], &added[5..]].concat(), false),
            ([&own[..], added].concat(), true),
            (vec![0, 8, 0, 5, 0, 0, 0, 0], true),
            (vec![0, 0, 0, 4], false),
            (vec![0xff, 0xff, 0, 4], false),
            (vec![0, 8, 0], false),
        ] {
            let reply = MultipartReply::Unknown {
                kind: FLOW_MONITOR,
                body: body.clone().into(),
            };
            assert_eq!(reports_change(&reply), Some(expected), "{body:?}");
        }
        assert_eq!(reports_change(&MultipartReply::Flows(Vec::new())), None);
    }
}
