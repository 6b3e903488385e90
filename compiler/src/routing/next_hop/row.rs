//! Validates `BFD` rows, and gives the nodes of their router port a watch.
//!
//! A *watch* is a port on which Open vSwitch runs BFD (`edge/holder.rs`), here with a next hop. The
//! controller writes the result into the row's `status`. Routes with the row apply only while that
//! is `up`.
//!
//! Must not: withdraw a route because its row is invalid. No session could ever bring it back.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use weft_schema::nb;

use super::model::{Ends, Session, watch_name};
use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::node::NodeName;
use crate::network::topology::residence::homes_of_port;
use crate::output::compilation::unit::Unit;

/// Parses a row. `None` if there is none.
pub(crate) fn parse(reader: &mut Reader<'_>, uuid: Uuid) -> Option<Arc<Session>> {
    let row = reader.read(cell::BfdRow(uuid)).cloned()?;
    let (ends, nodes) = match read(reader, &row) {
        Ok(found) => found,
        Err((column, message)) => {
            let message = format!("the next hop is not watched, and keeps its routes: {message}");
            report(reader, &row, column, message);
            return Some(Arc::default());
        }
    };
    // Open vSwitch has one interval here. BFD allows both ends to ask for a longer one.
    let ms = [row.min_tx, row.min_rx].map(|it| it.unwrap_or(INTERVAL_MS));
    let (wanted, column) = (ms[0], "min_tx").max((ms[1], "min_rx"));
    let ms = wanted.clamp(LEAST_MS, MOST_MS);
    if ms != wanted {
        let message = format!("the interval is {ms} ms; write {LEAST_MS} to {MOST_MS}");
        report(reader, &row, column, message);
    }
    let name = watch_name(uuid);
    reader.put(
        cell::WatchIntervals(name.clone()),
        Duration::from_millis(ms.unsigned_abs()),
    );
    reader.demand(cell::Gateway(name.clone()));
    reader.demand(cell::CompiledUnit(Unit::NextHop(uuid)));
    for node in &nodes {
        reader.put(cell::WatchedBy(node.clone()), name.clone());
        reader.demand(cell::Watches(node.clone()));
    }
    let ends = Some(ends);
    Some(Arc::new(Session { ends, nodes }))
}

/// Returns whether a route with this row has to be left out.
pub(crate) fn is_down(reader: &mut Reader<'_>, uuid: Uuid) -> bool {
    let session = reader.read(cell::NextHopSession(uuid));
    session.is_some_and(|it| it.ends.is_some()) && {
        let row = reader.read(cell::BfdRow(uuid));
        row.is_some_and(|it| it.status.as_deref() != Some("up"))
    }
}

/// Returns the next hops of those rows that are down.
pub(crate) fn down_hops(reader: &mut Reader<'_>, rows: &BTreeSet<Uuid>) -> Vec<IpAddr> {
    let down = rows.iter().filter_map(|row| {
        let peer = reader.read(cell::NextHopSession(*row))?.ends?.peer;
        is_down(reader, *row).then_some(peer)
    });
    down.collect()
}

fn read(
    reader: &mut Reader<'_>,
    row: &nb::Bfd,
) -> Result<(Ends, Vec<NodeName>), (&'static str, &'static str)> {
    let port = reader.first(cell::RouterPortsNamed(Arc::from(row.logical_port.as_str())));
    let router_port = port.and_then(|it| reader.read(cell::RouterPort(it)).cloned());
    let (port, router_port) = port
        .zip(router_port)
        .ok_or(("logical_port", "no router has this port; correct the name"))?;
    let peer = row.dst_ip.parse::<IpAddr>();
    let peer = peer.map_err(|_| {
        (
            "dst_ip",
            "this is no address; write the address of that router",
        )
    })?;
    let networks = reader
        .read(cell::Connected(port))
        .cloned()
        .unwrap_or_default();
    let networks = networks.iter().copied().chain(router_port.link_scope());
    let near = networks.filter(|it| it.contains(&peer));
    let own = near.map(|it| it.addr()).find(|own| *own != peer);
    let own = own.ok_or(("dst_ip", "write another host in a network of the port"))?;
    let nodes = homes_of_port(reader, &router_port);
    if nodes.is_empty() {
        let remedy = "the port is on every node; make it a gateway port";
        return Err(("logical_port", remedy));
    }
    Ok((Ends { port, own, peer }, nodes))
}

fn report(reader: &mut Reader<'_>, row: &nb::Bfd, column: &'static str, message: String) {
    let name = format!("{} {}", row.logical_port, row.dst_ip);
    reader.diagnose(Diagnostic::of(row, &name, column, message));
}

/// OVN's default, and the limits, in milliseconds.
const INTERVAL_MS: i64 = 1_000;
const LEAST_MS: i64 = 50;
const MOST_MS: i64 = 60_000;
