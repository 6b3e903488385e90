//! The words of `weft changes`: for the port groups of policies, and for no change.

use std::collections::BTreeMap;
use std::{sync::Arc, time::Duration};

use uuid::Uuid;
use weft_compiler::{Compilation, Input};
use weft_inspect::document::Layout;
use weft_inspect::{Answer, Observer, Query, Snapshot};
use weft_schema::keys;
use weft_schema::nb::{Acl, Change, LogicalSwitchPort, PortGroup};

fn ids(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|it| (it.0.into(), it.1.into())).collect()
}

fn pod(number: u128) -> Change {
    let row = LogicalSwitchPort {
        uuid: Uuid::from_u128(number),
        name: format!("shop_web-{number}"),
        external_ids: ids(&[(keys::POD, "true")]),
        ..LogicalSwitchPort::default()
    };
    Change::LogicalSwitchPort(row.uuid, Some(Arc::new(row)))
}

fn acl() -> Change {
    let row = Acl {
        uuid: Uuid::from_u128(ACL),
        external_ids: ids(&[
            (keys::POLICY, "NetworkPolicy/db"),
            (keys::NAMESPACE, "shop"),
        ]),
        ..Acl::default()
    };
    Change::Acl(row.uuid, Some(Arc::new(row)))
}

/// Returns a group of northd, or with the key `by-hand` one of a user.
fn group(key: &str, ports: &[u128], acls: &[u128]) -> Change {
    let row = PortGroup {
        uuid: Uuid::from_u128(200),
        name: "web".to_owned(),
        ports: ports.iter().copied().map(Uuid::from_u128).collect(),
        acls: acls.iter().copied().map(Uuid::from_u128).collect(),
        external_ids: ids(&[(key, "{<all>}: <all>")]),
    };
    Change::PortGroup(row.uuid, Some(Arc::new(row)))
}

#[test]
fn a_change_of_a_port_group_names_the_pods_and_the_policies() {
    let mut observer = Observer::default();
    observer.compiling(&[Input::Node("n1".into(), None)], 0);
    let mut now = 0;
    let mut check = |changes: Vec<Change>, expected: &[&str]| {
        now += 1;
        observer.compiling(&Vec::from_iter(changes.into_iter().map(Input::Nb)), now);
        let all = observer
            .answer(&Query::Changes(99, String::new()), None, now)
            .changes;
        let latest = all.iter().filter(|it| it.at_ms == now);
        assert_eq!(Vec::from_iter(latest.map(|it| it.text.as_str())), expected);
    };
    let selected = |ports, acls| group(keys::SELECTOR, ports, acls);
    check(vec![selected(&[], &[])], &[]);
    // The group may come before the rows that it refers to.
    check(
        vec![selected(&[1], &[]), pod(1)],
        &[
            "pod shop/web-1 added",
            "pod shop/web-1: now selected as a peer of a policy",
        ],
    );
    check(
        vec![selected(&[1], &[ACL]), acl(), pod(2)],
        &["NetworkPolicy shop/db: rules added", "pod shop/web-2 added"],
    );
    check(
        vec![selected(&[2], &[ACL])],
        &["pod shop/web-2: now selected by NetworkPolicy shop/db; \
           pod shop/web-1: no longer selected by NetworkPolicy shop/db"],
    );
    let removal = Change::LogicalSwitchPort(Uuid::from_u128(2), None);
    check(
        vec![selected(&[], &[ACL]), removal],
        &["pod shop/web-2 removed"],
    );
    check(
        vec![group("by-hand", &[1], &[ACL])],
        &["port group web changed"],
    );
}

#[test]
fn a_search_without_a_result_names_the_time_that_all_replicas_remember() {
    let query = Query::Changes(9, "web-1".to_owned());
    let replica = |started_ms| {
        let mut observer = Observer::default();
        let inputs = [Input::Node("n1".into(), None), Input::Nb(pod(1))];
        observer.compiling(&inputs, started_ms);
        observer.compiled(&Compilation::default(), Duration::ZERO);
        observer.answer(&query, None, 60_000)
    };
    for starts in [[0, 48_000], [48_000, 0]] {
        let merged = Snapshot::merge(starts.map(replica).into()).unwrap();
        let text = Answer::new(&query, &merged, 60_000).text(Layout::default());
        assert!(
            text.starts_with("? No such change is known from the last 12 s."),
            "{text}"
        );
    }
}

const ACL: u128 = 100;
