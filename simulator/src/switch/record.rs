//! Traffic, as far as the record of connections sees it (`compiler/src/policy/record.rs`): reports
//! of first packets, and entries whose counters rise.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::LazyLock;
use std::time::Instant;

use openflow_rs::{Field, Match, Message, NO_BUFFER, PacketIn2};
use weft_compiler::internal::{Kind, Pattern};

/// Returns the report of a SYN that is delivered to an OpenFlow port.
pub(crate) fn report(ofport: u16, from: Ipv4Addr, to: SocketAddrV4) -> Message {
    let packet = [
        &[2; 12][..],
        &[8, 0, 0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0],
        &from.octets(),
        &to.ip().octets(),
        &[200, 0],
        &to.port().to_be_bytes(),
        &[0, 0, 0, 0, 0, 0, 0, 0, 0x50, 2, 0, 0, 0, 0, 0, 0],
    ];
    Message::PacketIn2(Box::new(PacketIn2 {
        packet: packet.concat().into(),
        full_length: None,
        buffer_id: NO_BUFFER,
        table: Pattern::TABLE,
        cookie: 0,
        reason: 1,
        metadata: Match::new().exact(OUTPUT_PORT, ofport),
        userdata: Kind::Connection.userdata(&[]).into(),
        continuation: None,
    }))
}

/// Returns the counter of a flow. That of an entry rises by one each second.
pub(super) fn packets(table: u8, priority: u16) -> u64 {
    static FIRST_READING: LazyLock<Instant> = LazyLock::new(Instant::now);
    match Pattern::is_entry(table, priority) {
        true => FIRST_READING.elapsed().as_secs() + 1,
        false => 0,
    }
}

const OUTPUT_PORT: Field = Field::Reg(13);
