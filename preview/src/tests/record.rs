//! Recorded connections that break.

use weft_inspect::internal::connections::{
    Connection, Connections, Coverage, End, EndKind, Transport,
};

use super::*;

/// Reads `FROM TO PORT [SERVICE] [@SECONDS]`. The port `*` is a folded one. A line with a time has
/// two connections, as from a scanner that retries, and the others have several.
pub(super) fn record(lines: &[&str]) -> Connections {
    let end = |text: &str| {
        let (kind, namespace, name) = match (text, text.split_once('/')) {
            (_, Some((namespace, name))) => (EndKind::Workload, namespace, name),
            ("nodes", _) => (EndKind::Node, "", ""),
            ("*", _) => (EndKind::Any, "", ""),
            ("own", _) => (EndKind::Node, "", "own"),
            _ => (EndKind::Outside, "", ""),
        };
        End {
            kind,
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            address: text.parse().ok(),
            ..End::default()
        }
    };
    let line = |text: &&str| {
        let (text, seconds) = text.split_once(" @").unwrap_or((text, "0"));
        let words = Vec::from_iter(text.split(' '));
        let port = words[2].parse().ok();
        Connection {
            from: end(words[0]),
            to: end(words[1]),
            protocol: port.map(|_| Transport::Tcp),
            port,
            count: if seconds == "0" { 9 } else { 2 },
            first_ms: seconds.parse::<u64>().unwrap() * 1000,
            services: words[3..].iter().map(ToString::to_string).collect(),
            ..Connection::default()
        }
    };
    Connections {
        connections: lines.iter().map(line).collect(),
        coverage: Coverage {
            since_ms: Some(0),
            ..Coverage::default()
        },
        ..Connections::default()
    }
}

fn broken(change: Change, recorded: &[&str]) -> Vec<String> {
    lines(
        &shop(""),
        change,
        &Record::Read(record(recorded).into()),
        &["breaks", "may_break"],
    )
}

#[test]
fn only_the_recorded_connections_that_a_policy_denies_break() {
    let recorded = [
        "shop/web shop/db 5432 shop/db:5432",
        "shop/backup shop/db 5432",
        "office/desk shop/web 80",
        "own shop/db 8080",
        "nodes shop/db 9100",
        "shop/web shop/db *",
        "shop/gone shop/db 1",
    ];
    let denied = "denied by NetworkPolicy shop/db, ingress";
    assert_eq!(
        broken(apply(DB), &recorded),
        [
            format!("breaks nodes > shop/db tcp:9100: {denied}"),
            format!("breaks shop/backup > shop/db tcp:5432: {denied}"),
            "may_break shop/gone > shop/db tcp:1: not compared: the manifests lack one end"
                .to_owned(),
            format!("may_break shop/web > shop/db *: {denied}"),
        ]
    );
    for (lines, exit) in [
        (&recorded[..1], 0),
        (&recorded[..2], 1),
        (&recorded[5..6], 3),
        (&recorded[6..], 3),
    ] {
        let record = Record::Read(record(lines).into());
        let answer = Preview::new(&shop(""), apply(DB)).answer(&record, Guard::default(), &[]);
        assert_eq!(answer.exit as u8, exit, "{lines:?}");
    }
}

#[test]
fn unknown_clients_may_break_if_a_rule_allows_only_some_addresses() {
    let web = policy(
        "web",
        "podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 192.0.2.0/24}}]}]",
    );
    let recorded = [
        "outside shop/web 80",
        "192.0.2.7 shop/web 80",
        "198.51.100.7 shop/web 80",
    ];
    let denied = "shop/web tcp:80: denied by NetworkPolicy shop/web, ingress";
    assert_eq!(
        broken(apply(&web), &recorded),
        [
            format!("breaks 198.51.100.7 > {denied}"),
            format!("may_break outside > {denied}")
        ]
    );
}

#[test]
fn a_deleted_service_or_receiver_breaks_its_clients_and_a_deleted_sender_nothing() {
    let recorded = [
        "shop/web shop/db 5432 shop/db:5432",
        "office/desk shop/web 80",
    ];
    assert_eq!(
        broken(delete("{kind: Service, metadata: {name: db}}"), &recorded),
        ["breaks shop/web > shop/db tcp:5432: the Service or its port is gone"]
    );
    assert_eq!(
        broken(
            delete("{kind: Deployment, metadata: {name: web}}"),
            &recorded
        ),
        ["breaks office/desk > shop/web tcp:80: the receiver is gone"]
    );
    let replaced = Change {
        applied: read(&workload("StatefulSet", "db2", "app: db")),
        ..delete("{kind: StatefulSet, metadata: {name: db}}")
    };
    assert_eq!(broken(replaced, &recorded), [""; 0]);
}

#[test]
fn a_record_that_is_missing_or_incomplete_is_no_good_news() {
    let mut incomplete = record(&[]);
    incomplete.coverage.absent_nodes.insert("n1".to_owned());
    let (mut missed, mut displaced) = (record(&[]), record(&[]));
    (missed.coverage.missed, displaced.coverage.displaced) = (1, 1);
    let records =
        [Connections::default(), incomplete, missed, displaced].map(|it| Record::Read(it.into()));
    for record in records
        .into_iter()
        .chain([Record::Unreadable("no reply".to_owned())])
    {
        let answer = Preview::new(&shop(""), apply(DB)).answer(&record, Guard::default(), &[]);
        assert_eq!(answer.exit as u8, 3, "{record:?}");
    }
}

#[test]
fn a_gap_or_a_filter_matters_only_if_it_can_hide_a_connection_that_closes() {
    let only_desk = "{kind: NetworkPolicy, metadata: {name: desk, namespace: office}, spec: {podSelector: {},
        ingress: [{from: [{namespaceSelector: {}, podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [web]}]}}]}]}}";
    for (gap, namespace, exit) in [
        ("shop/db", "office", 0),
        ("shop/web", "office", 3),
        ("office/desk", "office", 3),
        ("shop/*", "office", 3),
        ("not/here", "office", 3),
        ("shop/db", "shop", 3),
    ] {
        let mut record = record(&[]);
        record.coverage.gaps = Some([(gap.to_owned(), 0)].into());
        record.coverage.namespaces = Some([namespace.to_owned()].into());
        let answer = Preview::new(&shop(""), apply(only_desk)).answer(
            &Record::Read(record.into()),
            Guard::default(),
            &[],
        );
        assert_eq!(
            answer.exit as u8,
            exit,
            "{gap} {namespace}: {}",
            answer.text(Layout::default())
        );
    }
}

#[test]
fn a_connection_that_the_record_has_not_seen_begin_may_need_any_service() {
    let mut old = record(&["shop/web shop/db 5432"]);
    old.connections[0].is_ongoing = true;
    let change = delete("{kind: Service, metadata: {name: db}}");
    assert_eq!(
        lines(
            &shop(""),
            change,
            &Record::Read(old.into()),
            &["breaks", "may_break"]
        ),
        ["may_break shop/web > shop/db tcp:5432: the Service or its port is gone"]
    );
}

#[test]
fn staging_a_policy_is_like_deleting_it() {
    let staged = DB.replace(
        "name: db",
        "name: db, annotations: {weft.dev/staged: 'true'}",
    );
    assert_eq!(possible(&shop(""), apply(&staged)), [""; 0]);
    assert_eq!(
        possible(&shop(DB), apply(&staged)),
        possible(&shop(DB), delete(DB))
    );
    assert_eq!(
        possible(&shop(&staged), apply(DB)),
        possible(&shop(""), apply(DB))
    );
}

#[test]
fn what_closes_for_a_workload_that_is_older_than_the_record_is_not_known() {
    let answer = |older: &str, age_ms| {
        let mut record = record(&[]);
        (record.coverage.older, record.coverage.age_ms) = ([older.to_owned()].into(), age_ms);
        let record = Record::Read(record.into());
        let answer = Preview::new(&shop(""), apply(DB)).answer(&record, Guard::default(), &[]);
        (
            answer.exit as u8,
            answer.text(weft_inspect::document::Layout::default()),
        )
    };
    let (exit, text) = answer("shop/db", 0);
    assert!(
        exit == 3 && text.contains("lack old connections of shop/db"),
        "{text}"
    );
    let (exit, text) = answer("office/desk", 90 * 86_400_000);
    assert!(
        exit == 0 && text.contains("! The record ended 90 d"),
        "{text}"
    );
}

#[test]
fn a_removed_domain_name_closes_and_breaks_only_its_own_connections() {
    let names = |names: &str| {
        format!(
            "{{kind: ClusterNetworkPolicy, metadata: {{name: out}}, spec: {{tier: Admin, priority: 1,
              subject: {{namespaces: {{matchLabels: {{kubernetes.io/metadata.name: office}}}}}},
              egress: [{{action: Accept, to: [{{domainNames: [{names}]}}]}},
                       {{action: Deny, to: [{{networks: [0.0.0.0/0]}}]}}]}}}}"
        )
    };
    let dns = "{kind: Service, metadata: {name: kube-dns, namespace: kube-system}, spec: {ports: [{port: 53}]}}";
    let cluster = shop(&format!(
        "{dns}\n---\n{}",
        names("'*.a.example', b.example")
    ));
    let mut recorded = record(&[
        "office/desk 192.0.2.1 443",
        "office/desk 192.0.2.2 443",
        "office/desk 192.0.2.3 443",
    ]);
    for (line, name) in (recorded.connections.iter_mut()).zip(["www.a.example", "b.example"]) {
        line.to.domains.insert(name.to_owned());
    }
    let lists = ["breaks", "may_break", "closes", "opens"];
    let change = apply(&names("b.example"));
    let denied = "denied by ClusterNetworkPolicy out, egress[1]";
    assert_eq!(
        lines(&cluster, change, &Record::Read(recorded.into()), &lists),
        [
            format!("breaks office/desk > www.a.example (192.0.2.1) tcp:443: {denied}"),
            format!("closes office/desk > *.a.example tcp,udp,sctp,icmp: {denied}"),
            format!("may_break office/desk > 192.0.2.3 tcp:443: {denied}"),
        ]
    );
}

/// Returns the exit status and the text of a preview.
fn judged(cluster: &Cluster, change: Change, record: &Connections) -> (u8, String) {
    let record = Record::Read(record.clone().into());
    let answer = Preview::new(cluster, change).answer(&record, Guard::default(), &[]);
    (answer.exit as u8, answer.text(Layout::default()))
}

#[test]
fn an_old_pool_may_need_the_service_of_its_server() {
    let status = |older: &str| {
        let mut record = record(&[]);
        record.coverage.older.insert(older.to_owned());
        judged(
            &shop(""),
            delete("{kind: Service, metadata: {name: db}}"),
            &record,
        )
        .0
    };
    assert_eq!(["shop/db", "shop/web"].map(status), [3, 0]);
}

#[test]
fn a_deleted_job_may_run_again_until_it_is_left_out() {
    let cluster = cluster_with(SHOP, IPV4, Origin::ApiServer);
    let mut record = record(&["shop/migrate shop/db 5432"]);
    assert_eq!(judged(&cluster, apply(DB), &record).0, 0);
    record.connections[0].from.owner = "Job".to_owned();
    let (exit, text) = judged(&cluster, apply(DB), &record);
    assert!(exit == 3 && text.contains("shop/migrate"), "{text}");
    record.start_at(1);
    assert_eq!(judged(&cluster, apply(DB), &record).0, 0);
}

#[test]
fn datagrams_to_an_undeclared_port_may_be_replies() {
    let mut record = record(&["shop/db shop/web 5060"]);
    let warning = "! Datagrams to shop/web udp:5060 may be replies";
    assert!(
        !judged(&shop(""), apply(DB), &record)
            .1
            .contains("Datagrams")
    );
    record.connections[0].protocol = Some(Transport::Udp);
    assert!(judged(&shop(""), apply(DB), &record).1.contains(warning));
}

#[test]
fn a_change_removes_what_a_server_side_apply_has_written() {
    let on_server =
        |more: &str| cluster_with(&format!("{SHOP}\n---\n{more}"), IPV4, Origin::ApiServer);
    let staged = DB.replace(
        "name: db",
        "name: db, annotations: {weft.dev/staged: 'true'}",
    );
    assert_eq!(
        possible(&on_server(&staged), apply(DB)),
        possible(&shop(""), apply(DB))
    );
    let closed = |manager: &str| {
        let fields = "{'f:metadata': {'f:labels': {'f:team': {}}}}";
        let office = format!(
            "{DB}\n---\n{{kind: Namespace, metadata: {{name: office, labels: {{team: data}},
               managedFields: [{{manager: {manager}, fieldsV1: {fields}}}]}}}}"
        );
        possible(
            &on_server(&office),
            apply("{kind: Namespace, metadata: {name: office}}"),
        )
        .len()
    };
    assert_eq!(["helm", "kubectl-label"].map(closed), [1, 0]);
}
