//! Checks with packets that a system has done its work, so that a shortcut cannot win.
//!
//! A pod on the first node sends TCP SYNs to pod 0 on that node: to a port that the ACLs close, to
//! one that they open, and through a Service. Dummy datapaths have no network between them, so no
//! packet crosses a tunnel.
//!
//! Must not: send a packet again. The flows have been acknowledged, so the first one has to arrive.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::task::block_in_place;
use weft_e2e::stand_in::Node;

use super::workload::{Workload, service_ip};
use crate::network::{self, Address, OPEN_PORT};

pub(super) async fn check(workload: &Workload, node: &Node) -> Result<()> {
    let sender = workload.sender();
    let (from, to) = (workload.address(sender), workload.address(0));
    let gateway = network::gateway_mac(from.switch);
    let next_hop = if from.switch == to.switch {
        to.mac()
    } else {
        gateway
    };
    let mut probes = vec![
        (
            "a port that only ACLs close",
            next_hop,
            to.ip(),
            OPEN_PORT + 1,
            !workload.is_isolated(),
        ),
        ("an open port", next_hop, to.ip(), OPEN_PORT, true),
    ];
    if workload.services > 0 {
        probes.push(("a Service", gateway, service_ip(0), OPEN_PORT, true));
    }
    let (sender, receiver) = (network::port_name(sender), network::port_name(0));
    block_in_place(|| node.capture(&receiver));
    // The source port identifies a probe.
    let has_arrived = |source: u16| {
        let port = source.to_be_bytes();
        let frames = node.captured(&receiver);
        frames.iter().any(|it| it.get(TCP..TCP + 2) == Some(&port))
    };
    for (source, (what, mac, ip, port, is_expected)) in (SOURCE_PORT..).zip(&probes) {
        block_in_place(|| node.receive(&sender, &syn(from, source, *mac, *ip, *port)));
        let deadline = Instant::now() + PATIENCE;
        while *is_expected && !has_arrived(source) {
            ensure!(Instant::now() < deadline, "a packet to {what} was lost");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    // The switch handles packets in order, and a later one has arrived.
    ensure!(
        has_arrived(SOURCE_PORT) != workload.is_isolated(),
        "a packet has passed an ACL that drops it"
    );
    Ok(())
}

/// Returns an Ethernet frame with a TCP SYN. Connection tracking needs valid checksums.
fn syn(from: Address, source: u16, mac: [u8; 6], ip: Ipv4Addr, port: u16) -> Vec<u8> {
    let addresses = [from.ip().octets(), ip.octets()].concat();
    let mut header = [&[0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0], &addresses[..]].concat();
    let sum = checksum(&header);
    header[10..12].copy_from_slice(&sum);
    let mut tcp = [source.to_be_bytes(), port.to_be_bytes()].concat();
    tcp.extend([0, 0, 0, 1, 0, 0, 0, 0, 0x50, 0x02, 0xff, 0xff, 0, 0, 0, 0]);
    let sum = checksum(&[&addresses[..], &[0, 6, 0, 20], &tcp].concat());
    tcp[16..18].copy_from_slice(&sum);
    [&mac[..], &from.mac(), &[0x08, 0], &header, &tcp].concat()
}

/// RFC 1071, for an even number of bytes.
fn checksum(bytes: &[u8]) -> [u8; 2] {
    let words = bytes
        .as_chunks::<2>()
        .0
        .iter()
        .map(|it| u16::from_be_bytes([it[0], it[1]]));
    let sum = words.fold(0_u16, |sum, word| {
        let (sum, carry) = sum.overflowing_add(word);
        sum + u16::from(carry)
    });
    (!sum).to_be_bytes()
}

/// Offset of the TCP header in a frame.
const TCP: usize = 34;
const SOURCE_PORT: u16 = 40_000;
const PATIENCE: Duration = Duration::from_secs(10);
