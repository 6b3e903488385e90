//! What `status` says about single ports: unknown names in their options, and floods.

use std::collections::BTreeSet;

use uuid::Uuid;
use weft_compiler::{Input, Ofport};
use weft_inspect::document::Layout;
use weft_inspect::exam::Exam;
use weft_inspect::internal::dropped_requests;
use weft_inspect::snapshot::{Counters, DropReason};
use weft_inspect::{Answer, Query, Snapshot};
use weft_schema::nb::{Change, LogicalSwitchPort};

use crate::network::Network;

fn add(network: &mut Network, name: &str, kind: &str, (key, value): (&str, &str)) {
    let row = LogicalSwitchPort {
        uuid: Uuid::new_v5(&Uuid::nil(), name.as_bytes()),
        name: name.to_owned(),
        kind: kind.to_owned(),
        addresses: BTreeSet::from_iter((kind == "localnet").then(|| "unknown".to_owned())),
        options: [(key.to_owned(), value.to_owned())].into(),
        ..LogicalSwitchPort::default()
    };
    let change = Change::LogicalSwitchPort(row.uuid, Some(row.into()));
    network.inputs.push(Input::Nb(change));
}

fn problems(network: &mut Network) -> Vec<String> {
    network.observe();
    let problems = network.ask(&Query::Status).problems.into_iter();
    let lines = problems.map(|it| format!("{}: {}", it.object, it.message));
    let mut lines = Vec::from_iter(lines);
    lines.sort();
    lines
}

#[test]
fn unknown_names_are_reported_until_their_objects_exist() {
    let mut network = Network::new(&["n1", "n2"]);
    let before = problems(&mut network);
    add(&mut network, "a", "localnet", ("network_name", "physnet"));
    add(&mut network, "b", "", ("requested-chassis", "rack-2"));
    add(&mut network, "c", "virtual", ("virtual-parents", "b, d"));
    let mut found = problems(&mut network);
    found.retain(|it| !before.contains(it));
    let starts = [
        "a: options: no node is connected to the network \"physnet\"",
        "b: options: the port cannot be on \"rack-2\"",
        "c: options: no port is named \"d\"",
    ];
    assert_eq!(found.len(), starts.len(), "{found:?}");
    for (line, start) in found.iter().zip(starts) {
        assert!(line.contains(start), "{line}");
    }
    // The network may be on a node of the other replica.
    network.keep(&["n1"]);
    assert_eq!(problems(&mut network).len(), before.len() + 2);
    network.keep(&["n1", "n2"]);

    add(&mut network, "d", "", ("requested-chassis", "n1"));
    network.inputs.extend([
        Input::Plug("n1".into(), "a".into(), Ofport::new(99)),
        Input::SystemId("n2".into(), Some("rack-2".into())),
    ]);
    assert_eq!(problems(&mut network), before);
}

#[test]
fn a_flood_of_requests_is_reported_with_its_port_while_it_lasts() {
    let (mut leader, mut network) = (Network::new(&["n1"]), Network::new(&["n2"]));
    let (node, ofport) = network.place("shop_db-0");
    let calm = network.place("shop_web-1").1.get();
    for (round, dropped, is_reported) in [(0, 5, false), (1, 65, true), (2, 65, false)] {
        let mut counters = Counters::default();
        counters.add_dropped(DropReason::RequestLimit, dropped + 7);
        network.observer.counted(&node, counters, round * 60_000);
        let requests = [(ofport.get(), dropped), (calm, 7)].into();
        dropped_requests(&mut network.observer, &node, requests);
        let all = vec![network.ask(&Query::Status), leader.ask(&Query::Status)];
        let all = Snapshot::merge(all).unwrap();
        let text = |query| Answer::new(&query, &all, 0).text(Layout::default());
        let status = text(Query::Status);
        let line = "requests come from shop/db-0 on n2.";
        assert_eq!(status.contains(line), is_reported, "{status}");
        let sample = text(Query::Exam(Exam::Drops {
            node: None,
            sample: Some(3),
        }));
        let line = "n2 drops 60 packets per minute";
        assert_eq!(sample.contains(line), is_reported, "{sample}");
    }
}
