//! Valid and invalid nodes files, and files that change.

use std::time::Duration;

use super::*;

fn parse_text(text: &str) -> Result<Nodes, String> {
    parse(Path::new("nodes.yaml"), text).map_err(|error| error.to_string())
}

#[test]
fn a_node_needs_a_name_and_an_ovsdb_address_and_derives_the_rest() {
    let nodes = parse_text(
        "nodes:\n- {name: n1, ovsdb: 'unix:/run/n1/db.sock'}\n- {name: n2, ovsdb: 'tcp:[2001:db8::2]:6640', encapIp: 192.0.2.2}\n\
         - {name: n3, ovsdb: 'tcp:host:6640', openflow: 'tcp:host:7000'}\n- {name: n4, ovsdb: 'ssl:192.0.2.4:6640'}\n\
         - {name: A_1, ovsdb: 'unix:/x'}\n- {name: n5, ovsdb: 'pssl:6640:192.0.2.9'}\n- {name: n6, ovsdb: 'pssl:6640:192.0.2.9'}\n",
    )
    .unwrap();
    let of = |name: &str| nodes[&NodeName::from(name)].openflow("br-int").to_string();
    assert_eq!(of("n1"), "unix:/run/n1/br-int.mgmt");
    assert_eq!(of("n2"), "tcp:[2001:db8::2]:6653");
    assert_eq!(of("n3"), "tcp:host:7000");
    assert_eq!(of("n4"), "ssl:192.0.2.4:6653");
    let listens = |name: &str| nodes[&NodeName::from(name)].controller_target();
    assert_eq!(listens("n1"), None);
    let target = |name: &str| listens(name).and_then(|controller| controller.target);
    assert_eq!(target("n2").as_deref(), Some("ptcp:6653:[2001:db8::2]"));
    assert_eq!(target("n3").as_deref(), Some("ptcp:7000"));
    assert_eq!(target("n4").as_deref(), Some("pssl:6653:192.0.2.4"));
    assert_eq!(of("n5"), "pssl:6653:192.0.2.9");
    assert_eq!(target("n5"), None);
    assert_eq!(listens("n6").map(|controller| controller.port), Some(6653));
    assert_eq!(
        nodes[&NodeName::from("n2")].encap_ip,
        Some("192.0.2.2".parse().unwrap())
    );
    assert_eq!(nodes[&NodeName::from("n1")].encap_ip, None);
}

#[test]
fn an_empty_list_of_nodes_is_valid_and_a_missing_list_is_not() {
    assert!(parse_text("nodes: []\n").unwrap().is_empty());
    for text in ["", "# none yet\n", "nodes:\n", "{}"] {
        let error = parse_text(text).unwrap_err();
        assert!(error.starts_with("nodes.yaml:1: "), "{text:?}: {error}");
    }
}

#[test]
fn an_error_names_the_file_the_node_and_the_field() {
    for (text, expected) in [
        (
            "nodes: [{name: a, ovsdb: 'tls:x:1'}]",
            "nodes.yaml:1: nodes[0] \"a\": ovsdb: \"tls:x:1\" is no remote",
        ),
        (
            "nodes: [{name: A_1, ovsdb: 'ssl:x:1'}]",
            "nodes.yaml:1: nodes[0] \"A_1\": name: \"A_1\" cannot be the name in a certificate",
        ),
        (
            "nodes: [{name: A_1, ovsdb: 'unix:/x', openflow: 'ssl:x:1'}]",
            "name: \"A_1\" cannot be the name in a certificate",
        ),
        (
            "nodes: [{name: a, ovsdb: 'tcp:h:x'}]",
            "nodes.yaml:1: nodes[0] \"a\": ovsdb: \"tcp:h:x\" has no port from 1",
        ),
        (
            "nodes: [{name: a, ovsdb: 'tcp:h:0'}]",
            "\"tcp:h:0\" has no port from 1",
        ),
        ("nodes: [{name: a, ovsdb: 'unix:'}]", "write unix:PATH"),
        (
            "nodes: [{name: a, ovsdb: 'ptcp:6640'}]",
            "\"ptcp:6640\" cannot identify the peer",
        ),
        (
            "nodes: [{name: a, ovsdb: 'pssl:6653'}]",
            "port 6653 is used for OpenFlow",
        ),
        (
            "nodes: [{name: A_1, ovsdb: 'pssl:6640'}]",
            "\"A_1\" cannot be the name in a certificate",
        ),
        ("nodes: [{name: a, ovsdb: 'tcp:6640'}]", "has no port"),
        ("nodes: [{name: '', ovsdb: 'unix:/x'}]", "name: is empty"),
        (
            "nodes: [{name: a, ovsdb: 'unix:/x', encapIp: here}]",
            "encapIp: \"here\" is not an IP address",
        ),
        (
            "nodes: [{name: a, ovsdb: 'unix:/x', openflow: x}]",
            "openflow: \"x\" is no remote",
        ),
        (
            "nodes: [{name: a, ovsdb: 'unix:/x'}, {name: a, ovsdb: 'unix:/y'}]",
            "nodes[1] \"a\": name: is used twice",
        ),
        (
            "nodes:\n- name: a\n  ovsdb: unix:/x\n- name: b\n  ovsdb: unix:/x\n",
            "nodes.yaml:5: nodes[1] \"b\": ovsdb: is already used by node \"a\"",
        ),
        (
            "nodes:\n- {name: a, ovsdb: 'unix:/x', encapIp: 192.0.2.1}\n- {name: b, ovsdb: 'unix:/y', encapIp: 192.0.2.1}\n",
            "nodes.yaml:3: nodes[1] \"b\": encapIp: is already used by node \"a\"",
        ),
        (
            "nodes:\n- name: a\n  ovsdb: unix:/x\n  encapIp: 192.0.2.300\n",
            "nodes.yaml:4: nodes[0] \"a\": encapIp: \"192.0.2.300\"",
        ),
        ("nodes:\n- name: a\n", "nodes.yaml:2: "),
        ("nodes:\n- name: a\n", "`ovsdb`"),
        (
            "nodes:\n- name: a\n  ovsdb: unix:/x\n  colour: red\n",
            "nodes.yaml:4: ",
        ),
        (
            "nodes:\n- name: a\n  ovsdb: unix:/x\n  colour: red\n",
            "`colour`",
        ),
        ("nodes:\n- name: a\n  ovsdb: [unix:/x]\n", "nodes.yaml:3: "),
        ("nodes:\n- name: [\n", "nodes.yaml:"),
    ] {
        let error = parse_text(text).unwrap_err();
        assert!(
            error.contains(expected),
            "{text}\n  error:    {error}\n  expected: {expected}"
        );
    }
}

#[tokio::test]
async fn a_changed_file_is_published_unless_it_is_invalid() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("nodes.yaml");
    let write = |text: &str| {
        // Replaces the file, like editors and ConfigMap mounts.
        let next = directory.path().join("next");
        std::fs::write(&next, text).unwrap();
        std::fs::rename(&next, &path).unwrap();
    };
    write("nodes: [{name: a, ovsdb: 'unix:/a'}]");
    let mut nodes = watch(&path).unwrap();
    assert_eq!(nodes.borrow_and_update().len(), 1);
    write("nodes: [{name: a, ovsdb: 'unix:/a'}");
    write("nodes: [{name: a, ovsdb: 'unix:/a'}, {name: b, ovsdb: 'unix:/b'}]");
    await_names(&mut nodes, &["a", "b"]).await;
    // Writes to the existing file, like a shell.
    std::fs::write(&path, "nodes: [{name: c, ovsdb: 'unix:/c'}]").unwrap();
    await_names(&mut nodes, &["c"]).await;
}

async fn await_names(nodes: &mut watch::Receiver<Nodes>, expected: &[&str]) {
    let are_those = |nodes: &Nodes| {
        nodes
            .keys()
            .map(NodeName::as_str)
            .eq(expected.iter().copied())
    };
    let seen = tokio::time::timeout(Duration::from_secs(10), nodes.wait_for(are_those)).await;
    assert!(
        seen.is_ok_and(|seen| seen.is_ok()),
        "{expected:?} were not published"
    );
}
