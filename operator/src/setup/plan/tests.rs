//! A cluster in which Jobs succeed at once, unless their node is broken.

use super::*;

/// Nodes and their setup Jobs.
#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<String, SetupNode>,
    jobs: Vec<SetupJob>,
    /// Nodes on which no Job succeeds.
    broken: BTreeSet<&'static str>,
    authorities: &'static str,
    settings: &'static str,
    now: i64,
}

impl Cluster {
    fn of(names: &[&str]) -> Cluster {
        let mut cluster = Cluster {
            now: 1000,
            ..Cluster::default()
        };
        for name in names {
            cluster.join(name);
        }
        cluster
    }

    fn join(&mut self, name: &str) {
        let node = SetupNode {
            name: name.to_owned(),
            uid: format!("uid-{name}"),
            boot: "boot-1".to_owned(),
            addresses: Vec::new(),
            unready_since: None,
            has_lost_host: false,
            is_available: true,
            is_tainted: false,
            wanted: None,
            reached: None,
        };
        self.nodes.insert(name.to_owned(), node);
    }

    fn node(&mut self, name: &str) -> &mut SetupNode {
        self.nodes.get_mut(name).unwrap()
    }

    fn target<'a>(&self, version: &'a str) -> Target<'a> {
        Target {
            version,
            authorities: self.authorities,
            replaces_authorities: false,
            settings: self.settings,
            refused: const { &BTreeMap::new() },
        }
    }

    /// Takes the steps of one plan, and returns them as text.
    fn step(&mut self, version: &str) -> Vec<String> {
        let nodes = self.nodes.clone();
        let target = self.target(version);
        let plan = plan(&nodes, &target, &self.jobs, self.now);
        let mut taken = Vec::new();
        for step in plan.steps {
            match step {
                Step::Create { node, job: name } => {
                    assert!(
                        name.len() <= 57,
                        "{name} is too long: its pod's name has a suffix of six characters"
                    );
                    taken.push(format!("create {}", node.name));
                    let has_job = self.jobs.iter().any(|job| job.node == node.label());
                    assert!(!has_job, "a node has two Jobs at a time");
                    self.jobs.push(SetupJob {
                        name,
                        node: node.label(),
                        state: Some(node.state(&target)),
                        authorities: Some(target.authorities_label()),
                        boot: Some(node.boot_label()),
                        succeeded: (!self.broken.contains(&*node.name)).then_some(self.now),
                        deleted: None,
                    });
                }
                Step::Delete(name) => {
                    let node = self.jobs.iter().find(|job| job.name == name).unwrap();
                    let node = nodes.values().find(|it| it.label() == node.node);
                    let node = node.map_or("of no node", |node| &node.name);
                    taken.push(format!("delete {node}"));
                    self.jobs.retain(|job| job.name != name);
                }
            }
        }
        taken
    }

    /// Takes steps until there are none left, and returns the steps of each plan. If nodes wait,
    /// time passes once.
    fn settle(&mut self, version: &str) -> Vec<String> {
        let (mut all, mut has_waited) = (Vec::new(), false);
        loop {
            let steps = self.step(version);
            let is_waiting = |cluster: &Cluster| {
                let missing = cluster.missing(version);
                missing.iter().any(|(_, why)| *why == Missing::Waiting)
            };
            match steps.is_empty() {
                false => all.push(steps.join(", ")),
                true if !has_waited && is_waiting(self) => {
                    self.now += PROVEN_AFTER;
                    has_waited = true;
                }
                true => return all,
            }
        }
    }

    fn missing(&self, version: &str) -> Vec<(String, Missing)> {
        let plan = plan(&self.nodes, &self.target(version), &self.jobs, self.now);
        let missing = plan.missing.into_iter();
        missing.map(|(node, why)| (node.to_owned(), why)).collect()
    }
}

#[test]
fn a_node_is_set_up_once_for_each_boot_version_and_certificate() {
    let mut cluster = Cluster::of(&["n1", "n2"]);
    assert_eq!(cluster.settle("v1"), ["create n1, create n2"]);
    assert_eq!(cluster.settle("v1"), [""; 0]);

    cluster.node("n1").boot = "boot-2".to_owned();
    assert_eq!(cluster.settle("v1"), ["delete n1", "create n1"]);

    let other = ["delete n1", "create n1", "delete n2", "create n2"];
    assert_eq!(cluster.settle("v2"), other);

    let created: Vec<i64> = cluster.jobs.iter().filter_map(SetupJob::created).collect();
    cluster.now = created[0] + RENEWED_AFTER - 1;
    assert_eq!(cluster.settle("v2"), [""; 0]);
    cluster.now = created[1] + RENEWED_AFTER;
    let renewed = ["delete n1, delete n2", "create n1, create n2"];
    assert_eq!(cluster.settle("v2"), renewed);
}

#[test]
fn another_version_reaches_one_node_first_and_then_a_tenth_of_the_nodes_at_a_time() {
    let names: Vec<String> = (0..30).map(|number| format!("n{number:02}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut cluster = Cluster::of(&names);
    cluster.settle("v1");
    let steps = cluster.settle("v2");
    let sizes: Vec<usize> = steps.iter().map(|step| step.split(", ").count()).collect();
    let mut expected = vec![1, 1];
    expected.extend([3; 18]);
    expected.extend([2, 2]);
    assert_eq!(sizes, expected, "{steps:#?}");
    assert_eq!(cluster.missing("v2"), []);
}

#[test]
fn a_version_that_fails_on_the_first_node_reaches_no_other() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    cluster.broken.insert("n1");
    assert_eq!(cluster.settle("v2"), ["delete n1", "create n1"]);
    cluster.now += 10 * AWAITED_MAX;
    assert_eq!(cluster.settle("v2"), [""; 0]);
    let [n1, n2, n3] = ["n1", "n2", "n3"].map(str::to_owned);
    let expected = [
        (n1, Missing::Stuck),
        (n2, Missing::Waiting),
        (n3, Missing::Waiting),
    ];
    assert_eq!(cluster.missing("v2"), expected);
    // The next version begins elsewhere, so a node that fails for its own reasons holds up no
    // other.
    let steps = cluster.settle("v3");
    let expected =
        ["n2", "n3", "n1"].map(|node| [format!("delete {node}"), format!("create {node}")]);
    assert_eq!(steps, expected.concat());
    assert_eq!(cluster.missing("v3"), [("n1".to_owned(), Missing::Begun)]);
}

#[test]
fn the_first_node_must_work_for_a_while_before_others_follow() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    assert_eq!(cluster.step("v2"), ["delete n1"]);
    assert_eq!(cluster.step("v2"), ["create n1"]);
    cluster.now += PROVEN_AFTER - 1;
    assert_eq!(cluster.step("v2"), [""; 0]);
    // Its host has stopped answering.
    cluster.node("n1").unready_since = Some(cluster.now);
    assert_eq!(cluster.settle("v2"), [""; 0]);
    cluster.node("n1").unready_since = None;
    assert_eq!(cluster.step("v2"), ["delete n2"]);
}

#[test]
fn the_first_node_must_work_for_a_while_even_if_its_setup_took_longer() {
    let mut cluster = Cluster::of(&["n1", "n2"]);
    cluster.settle("v1");
    cluster.broken.insert("n1");
    assert_eq!(cluster.settle("v2"), ["delete n1", "create n1"]);
    cluster.now += 10 * PROVEN_AFTER;
    cluster.jobs[1].succeeded = Some(cluster.now);
    assert_eq!(cluster.step("v2"), [""; 0]);
    cluster.now += PROVEN_AFTER;
    assert_eq!(cluster.step("v2"), ["delete n2"]);
}

#[test]
fn a_node_that_restarts_waits_for_its_turn() {
    let mut cluster = Cluster::of(&["n1", "n2"]);
    cluster.settle("v1");
    cluster.broken.insert("n1");
    assert_eq!(cluster.settle("v2"), ["delete n1", "create n1"]);
    cluster.node("n2").unready_since = Some(cluster.now);
    cluster.now += DOWN_AFTER - 1;
    assert_eq!(cluster.step("v2"), [""; 0]);
    cluster.now += 1;
    assert_eq!(cluster.step("v2"), ["delete n2"]);
}

#[test]
fn another_configuration_reaches_all_nodes_at_once() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    cluster.settings = "other node ports";
    let steps = cluster.settle("v2");
    let expected = [
        "delete n1, delete n2, delete n3",
        "create n1, create n2, create n3",
    ];
    assert_eq!(steps, expected);
}

#[test]
fn a_node_that_joins_boots_or_lost_its_job_does_not_wait_for_its_turn() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3", "n4"]);
    cluster.settle("v1");
    cluster.broken.insert("n1");
    cluster.settle("v2");
    cluster.join("n5");
    cluster.node("n2").boot = "boot-2".to_owned();
    let deleted = cluster.nodes["n3"].label();
    cluster.jobs.retain(|job| job.node != deleted);
    let steps = cluster.settle("v2");
    assert_eq!(steps, ["create n3, create n5, delete n2", "create n2"]);
    assert_eq!(
        cluster.missing("v2")[1],
        ("n4".to_owned(), Missing::Waiting)
    );
}

#[test]
fn nodes_do_not_wait_for_one_that_is_down_or_joins() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    cluster.node("n1").unready_since = Some(cluster.now - DOWN_AFTER);
    cluster.broken.insert("n1");
    let steps = cluster.settle("v2");
    let expected = [
        "delete n1, delete n2",
        "create n1, create n2",
        "delete n3",
        "create n3",
    ];
    assert_eq!(steps, expected);
    assert_eq!(cluster.missing("v2"), [("n1".to_owned(), Missing::Stuck)]);
}

#[test]
fn a_node_that_its_setup_cuts_off_delays_the_others_for_an_hour() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    for _ in 0..2 {
        cluster.step("v2");
    }
    // Its Job has succeeded, and then the node no longer reports.
    cluster.now += 40;
    cluster.node("n1").unready_since = Some(cluster.now);
    assert_eq!(cluster.settle("v2"), [""; 0]);
    cluster.now += AWAITED_MAX;
    // No node is known to work with this version, so one node is next.
    assert_eq!(cluster.step("v2"), ["delete n2"]);
}

#[test]
fn repairs_of_a_host_that_another_version_has_broken_do_not_release_the_next_node() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    for _ in 0..2 {
        cluster.step("v2");
    }
    cluster.now += 40;
    let (now, node) = (cluster.now, cluster.node("n1"));
    (node.unready_since, node.has_lost_host) = (Some(now), true);
    let label = node.label();
    for _ in 0..3 {
        cluster.now += 120;
        cluster.jobs.retain(|job| job.node != label);
        assert_eq!(cluster.settle("v2"), ["create n1"]);
    }
    cluster.now += AWAITED_MAX;
    assert_eq!(cluster.step("v2"), ["delete n2"]);
}

#[test]
fn a_node_whose_setup_fails_does_not_keep_the_others_from_new_authorities() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    cluster.authorities = "old and new";
    cluster.broken.insert("n1");
    assert_eq!(cluster.settle("v2"), ["delete n1", "create n1"]);
    cluster.now += AWAITED_MAX;
    assert_eq!(cluster.settle("v2").len(), 4);
    assert_eq!(cluster.missing("v2"), [("n1".to_owned(), Missing::Stuck)]);
}

#[test]
fn a_node_with_a_refused_job_does_not_keep_the_others_from_new_authorities() {
    let mut cluster = Cluster::of(&["n1", "n2"]);
    cluster.settle("v1");
    cluster.authorities = "old and new";
    assert_eq!(cluster.step("v2"), ["delete n1"]);
    let target = Target {
        refused: &[("n1".to_owned(), cluster.now)].into(),
        ..cluster.target("v2")
    };
    for (wait, expected) in [
        (AWAITED_MAX - 1, [Missing::Begun, Missing::Waiting]),
        (AWAITED_MAX, [Missing::Stuck, Missing::Begun]),
    ] {
        let plan = plan(&cluster.nodes, &target, &cluster.jobs, cluster.now + wait);
        assert_eq!(Vec::from_iter(plan.missing.into_values()), expected);
    }
}

#[test]
fn a_host_that_has_answered_counts_as_lost_also_after_a_boot() {
    for (status, reason, message, expected) in [
        ("True", "WeftHostSilent", "", true),
        (
            "True",
            "WeftHostMissing",
            "; its host has answered before",
            true,
        ),
        ("True", "WeftHostMissing", "", false),
        ("False", "WeftHostAnswers", "", false),
    ] {
        let condition = serde_json::json!({"type": "NetworkUnavailable", "status": status, "reason": reason, "message": message});
        let node = serde_json::json!({"status": {"conditions": [condition]}});
        let node = SetupNode::of(&serde_json::from_value(node).unwrap());
        assert_eq!(node.has_lost_host, expected, "{condition}");
    }
}

#[test]
fn a_job_that_cannot_be_deleted_because_its_node_is_down_leaves_no_steps() {
    let mut cluster = Cluster::of(&["n1", "n2"]);
    cluster.settle("v1");
    cluster.node("n1").unready_since = Some(cluster.now);
    cluster.jobs[0].deleted = Some(cluster.now);
    assert_eq!(cluster.settle("v2"), ["delete n2", "create n2"]);
    assert_eq!(cluster.missing("v2"), [("n1".to_owned(), Missing::Stuck)]);
    // The node returns, and its kubelet ends the pod of the old Job. Another version may be current
    // by now.
    cluster.jobs.remove(0);
    assert_eq!(cluster.step("v3"), ["create n1", "delete n2"]);
}

#[test]
fn jobs_of_an_earlier_release_are_replaced_in_turn() {
    let mut cluster = Cluster::of(&["n1", "n2", "n3"]);
    cluster.settle("v1");
    for job in &mut cluster.jobs {
        (job.state, job.authorities) = (None, None);
    }
    assert_eq!(cluster.step("v2"), ["delete n1"]);
}

#[test]
fn the_job_of_a_removed_node_is_deleted() {
    let mut cluster = Cluster::of(&["n1", "n2"]);
    cluster.settle("v1");
    cluster.nodes.remove("n2");
    assert_eq!(cluster.settle("v1"), ["delete of no node"]);
    assert_eq!(cluster.jobs.len(), 1);
}

#[test]
fn a_node_without_a_boot_id_gets_no_job() {
    let mut cluster = Cluster::of(&["n1"]);
    cluster.node("n1").boot.clear();
    assert_eq!(cluster.settle("v1"), [""; 0]);
}

#[test]
fn a_node_is_ready_if_its_kubelet_says_so_and_its_host_answers() {
    let node = |ready: &str, unavailable: &str| {
        let node = serde_json::json!({"status": {"conditions": [
            {"type": "NetworkUnavailable", "status": unavailable, "lastTransitionTime": "1970-01-01T00:00:50Z"},
            {"type": "Ready", "status": ready, "lastTransitionTime": "1970-01-01T00:01:00Z"},
        ]}});
        SetupNode::of(&serde_json::from_value(node).unwrap()).unready_since
    };
    let found = ["True", "False", "Unknown"].map(|ready| node(ready, "False"));
    assert_eq!(found, [None, Some(60), Some(60)]);
    assert_eq!(node("True", "True"), Some(50));
    assert_eq!(node("False", "True"), Some(50));
    assert_eq!(SetupNode::of(&core::Node::default()).unready_since, Some(0));
}

#[test]
fn an_external_address_counts_only_on_a_node_without_an_internal_one() {
    let node = |addresses: &[(&str, &str)]| {
        let address = |(kind, it): &(&str, &str)| serde_json::json!({"type": kind, "address": it});
        let addresses = Vec::from_iter(addresses.iter().map(address));
        let node = serde_json::json!({"status": {"addresses": addresses}});
        SetupNode::of(&serde_json::from_value(node).expect("a node"))
    };
    let internal = ("InternalIP", "192.0.2.1");
    let [old, new] = ["203.0.113.1", "203.0.113.2"].map(|it| ("ExternalIP", it));
    assert!(!node(&[old]).has_setup_of(&node(&[new])));
    assert!(node(&[old, internal]).has_setup_of(&node(&[new, internal])));
}

#[test]
fn a_label_moves_one_node_at_once_and_its_stage_follows_the_set_up() {
    use weft_schema::internal::migration::Stage::{Installing, Old, Weft};
    let mut cluster = Cluster::of(&["n1", "n2"]);
    let stage_of_n1 = |cluster: &mut Cluster| {
        let plan = plan(
            &cluster.nodes,
            &cluster.target("1"),
            &cluster.jobs,
            cluster.now,
        );
        let stage = crate::setup::migration::reached(&cluster.nodes["n1"], &plan);
        cluster.node("n1").reached = stage;
        stage
    };
    cluster.node("n1").wanted = Some(Old);
    cluster.node("n2").wanted = Some(Old);
    assert_eq!(stage_of_n1(&mut cluster), Some(Installing));
    assert_eq!(cluster.step("1"), ["create n1", "create n2"]);
    for (before, wanted) in [(Old, Weft), (Weft, Old)] {
        assert_eq!(stage_of_n1(&mut cluster), Some(before));
        cluster.node("n1").wanted = Some(wanted);
        assert_eq!(stage_of_n1(&mut cluster), Some(before));
        assert_eq!(cluster.step("1"), ["delete n1"]);
        assert_eq!(cluster.step("1"), ["create n1"]);
    }
    cluster.node("n1").wanted = None;
    assert_eq!(stage_of_n1(&mut cluster), None);
}
