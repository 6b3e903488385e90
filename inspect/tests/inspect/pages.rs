//! The pages of a large network in which every name is hostile.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use uuid::Uuid;
use weft_compiler::{Compilation, Input};
use weft_inspect::exam::TunnelTraffic;
use weft_inspect::page::{Source, render};
use weft_inspect::{Observer, Query, Snapshot};
use weft_schema::keys;
use weft_schema::nb::{Change, LogicalSwitch, LogicalSwitchPort};

use crate::HOSTILE;

struct Network(Observer);

impl Source for Network {
    async fn ask(&self, query: &Query) -> Result<Snapshot, String> {
        let mut snapshot = self.0.answer(query, None, 0);
        snapshot.nodes.get_mut(&name(7)).unwrap().trouble = Some(HOSTILE.to_owned());
        snapshot.nodes.get_mut(&name(8)).unwrap().flows_refused = 1;
        snapshot.nodes.get_mut(&name(7)).unwrap().state_ms = 60_000;
        snapshot.exam.traffic.push(TunnelTraffic {
            from: name(7),
            to: name(8),
            bytes: 34_000,
            idle_ms: 5_000,
        });
        Ok(snapshot)
    }
}

fn name(number: u128) -> String {
    match number {
        // The search divides its text at white space.
        999 => "<script>".to_owned(),
        _ => format!("{HOSTILE}{number}"),
    }
}

#[test]
fn pages_of_a_thousand_nodes_stay_small_and_show_names_as_text() {
    let ports = (0..5_000).map(|number| {
        let (uuid, options) = (
            Uuid::from_u128(number),
            [(keys::REQUESTED_CHASSIS.to_owned(), name(number % 1_000))].into(),
        );
        let row = LogicalSwitchPort {
            uuid,
            name: name(number),
            options,
            ..LogicalSwitchPort::default()
        };
        Change::LogicalSwitchPort(uuid, Some(Arc::new(row)))
    });
    let switches = (0..200).map(|number| {
        let (uuid, ports) = (
            Uuid::from_u128(number),
            (number * 25..).take(25).map(Uuid::from_u128).collect(),
        );
        let row = LogicalSwitch {
            uuid,
            name: name(number),
            ports,
            ..LogicalSwitch::default()
        };
        Change::LogicalSwitch(uuid, Some(Arc::new(row)))
    });
    let mut observer = Observer::default();
    observer.set_nodes(
        (0..1_000)
            .map(|number| (name(number).into(), true))
            .collect(),
        0,
    );
    observer.compiling(&Vec::from_iter(ports.chain(switches).map(Input::Nb)), 0);
    observer.compiled(&Compilation::default(), Duration::ZERO);
    let network = Network(observer);
    let parameters = format!("name={0}&from={0}&q={0}", name(7));
    for (path, part) in [
        ("/", "998 nodes"),
        ("/", "8: 34 kB</title>"),
        ("/node", "It has forwarded since"),
        ("/", "190 more"),
        ("/nodes", "998 of 1000"),
        ("/node", "unreachable"),
        ("/find", "Not known"),
        ("/pod", "unreachable"),
        ("/pods", "the first 100"),
        ("/path", "Trace"),
        ("/reach", "other 190"),
    ] {
        let page = render(path, &parameters, &network, 0)
            .now_or_never()
            .flatten()
            .unwrap();
        assert!(
            page.contains(part) && page.contains("&lt;script&gt;"),
            "{path}: {page}"
        );
        assert!(
            !page.contains("<script>") && !page.contains(char::is_control),
            "{path}: {page}"
        );
        assert!(page.len() < 50_000, "{path}: {} bytes", page.len());
    }
    let mistyped = format!("namespace={0}x&from={0}x&to={0}&q=<script>x", name(7));
    for (path, link) in [
        ("/pods", "Namespace <a"),
        ("/reach", "Namespace <a"),
        ("/find", "Node <a"),
    ] {
        let page = render(path, &mistyped, &network, 0)
            .now_or_never()
            .flatten()
            .unwrap();
        assert!(
            page.contains(link) && !page.contains("<script>"),
            "{path}: {page}"
        );
    }
}
