//! Clusters that keep their pod network.

use super::*;

const MODE: &str = "mode=policy-only";

fn with(cluster: &mut Cluster, network: &str) {
    daemon_set(cluster, network, 2);
    daemon_set(cluster, "kube-proxy", 2);
}

#[test]
fn the_mode_is_offered_only_beside_a_network_that_it_works_with() {
    let offer = "weft check --set mode=policy-only";
    let flannel: Change = |it| with(it, "kube-flannel-ds");
    assert_answers(&[(flannel, "", Exit::Problem, offer)]);
    let others: [Change; 2] = [|it| with(it, "cilium"), |it| with(it, "antrea-agent")];
    for change in others {
        assert!(!answer(change, "").text(Layout::default()).contains(offer));
    }
    let facts = facts(&answer(flannel, MODE));
    let values = json!({
        "config.clusterCIDRs": "10.244.0.0/16", "mode": "policy-only", "profile": "kubeadm",
    });
    assert_eq!(facts["values"], values);
    assert_eq!(facts["ports"], json!(["6640/tcp", "6653/tcp"]));
}

#[test]
fn obstacles_of_the_mode_are_named() {
    let old_kernel: Change = |it| {
        with(it, "kube-flannel-ds");
        it.nodes[1]["status"]["nodeInfo"]["kernelVersion"] = json!("5.10.0-28-amd64");
    };
    let (fine, problem) = (Exit::Fine, Exit::Problem);
    assert_answers(&[
        (|it| with(it, "kube-flannel-ds"), MODE, fine, "No problems"),
        (
            |it| with(it, "cilium"),
            MODE,
            problem,
            "cilium: its filters",
        ),
        (|it| with(it, "ovnkube-node"), MODE, problem, "br-int"),
        (|it| with(it, "rke2-multus"), MODE, problem, "CNI file"),
        (|_| {}, MODE, problem, "no pod network"),
        (|it| with(it, "kindnet"), MODE, fine, "NetworkPolicies too"),
        (|it| k3s(it, "server"), MODE, fine, "too: a part of k3s"),
        (|it| daemon_set(it, "netd", 2), MODE, fine, "No kube-proxy"),
        (old_kernel, MODE, problem, "Linux 5.14"),
        (
            |it| with(it, "netd"),
            "mode=policy-only config.blockedForPods=22",
            problem,
            "blockedForPods needs mode: full",
        ),
        (install, MODE, problem, "remove weft first"),
        (
            |it| with(it, "kube-flannel-ds"),
            "mode=policy-only config.mtu=1400",
            problem,
            "mtu needs mode: full",
        ),
    ]);
}
