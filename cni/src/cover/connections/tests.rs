//! Needs root: each test moves its thread into a new network namespace.

use std::net::UdpSocket;
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::{thread, time::Duration};

use nix::sched::{CloneFlags, unshare};

use super::*;

const PORT_ZONE: u16 = 7;

/// A host that tracks connections, and has balanced one from a pod to a Service.
struct Host {
    table: Table,
    balanced: Entry,
    endpoint: UdpSocket,
    _pod: UdpSocket,
}

impl Host {
    fn enter() -> io::Result<Host> {
        unshare(CloneFlags::CLONE_NEWNET)?;
        let rules = "add table ip t; add chain ip t c { type nat hook output priority 0; }; \
                     add rule ip t c ip daddr 127.0.0.4 dnat to 127.0.0.3";
        let mut ip = Command::new("ip");
        assert!(ip.args(["link", "set", "lo", "up"]).status()?.success());
        assert!(Command::new("nft").arg(rules).status()?.success());
        let pod = UdpSocket::bind("127.0.0.2:4000")?;
        let endpoint = UdpSocket::bind("127.0.0.3:53")?;
        pod.send_to(b"request", "127.0.0.4:53")?;
        let table = Table::open()?;
        let balanced = table.of(&[pod.local_addr()?.ip()])?.pop();
        Ok(Host {
            table,
            balanced: balanced.ok_or(io::ErrorKind::NotFound)?,
            endpoint,
            _pod: pod,
        })
    }

    fn pod(&self) -> [IpAddr; 1] {
        [self.balanced.from.ip()]
    }

    fn reply(&self) -> io::Result<()> {
        self.endpoint.send_to(b"reply", self.balanced.from)?;
        Ok(())
    }

    /// Asserts that the pod has one entry, with the translation from the beginning.
    fn assert_is_balanced_as_before(&self) -> io::Result<()> {
        let ends = |it: &Entry| (it.zone, it.from, it.to, it.seen_from, it.endpoint);
        let entries = Vec::from_iter(self.table.of(&self.pod())?.iter().map(ends));
        assert_eq!(entries, [ends(&self.balanced)]);
        Ok(())
    }
}

#[test]
fn a_connection_returns_to_a_host_that_has_taken_its_server_for_the_client() {
    let host = Host::enter().unwrap();
    to_switch(&host.pod(), PORT_ZONE, &[]).unwrap();
    let direct = Entry {
        to: host.balanced.endpoint,
        ..host.balanced
    };
    host.table.remove(&direct).unwrap();
    host.reply().unwrap();
    to_host(&host.pod()).unwrap();
    host.assert_is_balanced_as_before().unwrap();
}

#[test]
fn a_connection_is_handed_over_in_both_directions_while_its_server_sends() {
    let host = &Host::enter().unwrap();
    thread::scope(|scope| {
        let (_until_the_end, end) = mpsc::sync_channel::<()>(0);
        scope.spawn(move || {
            while end.recv_timeout(Duration::from_micros(100)) == Err(RecvTimeoutError::Timeout) {
                host.reply().unwrap();
            }
        });
        for _ in 0..100 {
            to_switch(&host.pod(), PORT_ZONE, &[]).unwrap();
            to_host(&host.pod()).unwrap();
            host.assert_is_balanced_as_before().unwrap();
        }
    });
}
