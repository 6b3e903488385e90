//! The pods of the HTTP proxy.

use super::*;
use crate::index::Records;

#[test]
fn the_pods_of_the_proxy_have_their_groups_and_no_policy() {
    let replica = |namespace: &str, account: &str, metadata: &str, status: &str| {
        format!(
            "{{kind: Pod, metadata: {{name: a, namespace: {namespace}, uid: a{metadata}}}, spec: {{nodeName: n1, serviceAccountName: {account}}}, status: {{{status}}}}}"
        )
    };
    let (own, account) = ("weft-system", Direction::Egress.proxy());
    let (all, ready) = (
        Direction::Egress.replicas(),
        Direction::Egress.ready_replicas(),
    );
    let ends = ", deletionTimestamp: '2025-01-01T00:00:00Z'";
    let policy = cilium("ingress: [{}]").replace("CiliumNetwork", "CiliumClusterwideNetwork");
    let mut index = cluster_with(Features::of_new_cluster(), &policy);
    for (pod, expected, selected) in [
        (replica(own, account, "", ""), &[all, ready][..], 1),
        (
            replica(
                own,
                account,
                "",
                "conditions: [{type: Ready, status: 'False'}]",
            ),
            &[all],
            1,
        ),
        (replica(own, account, ends, ""), &[all], 1),
        (replica(own, "other", "", ""), &[], 2),
        (replica("shop", account, "", ""), &[], 3),
        (replica(own, account, "", ""), &[all, ready], 2),
    ] {
        apply(&mut index, &pod);
        let (of_proxy, others): (Vec<_>, Vec<_>) = groups(&index)
            .into_values()
            .partition(|it| it.name.starts_with("weft_"));
        assert_eq!(
            Vec::from_iter(of_proxy.iter().map(|it| &it.name)),
            expected,
            "{pod}"
        );
        assert!(of_proxy.iter().all(|it| it.ports.len() == 1));
        assert_eq!(others[0].ports.len(), selected, "{pod}");
        assert_eq!(
            needs(&mut index).ready.len(),
            usize::from(expected.len() == 2)
        );
    }
    index.delete(&ObjectRef::pod(own, "a"));
    index.translate();
    assert_eq!(groups(&index).len(), 1);
}

#[test]
fn in_a_cluster_a_replica_is_ready_only_after_the_kubelet_has_reported_it() {
    let config = Config {
        records: Records::Annotations,
        ..Config::default()
    };
    let mut index = Index::new(config).unwrap();
    index.set_nodes(["n1"]);
    let text = "{kind: Pod, metadata: {name: a, namespace: weft-system, uid: a}, spec: {nodeName: n1, serviceAccountName: weft-proxy-ingress}, status: {}}";
    let started = text.replace("status: {}", "status: {podIPs: [{ip: 10.128.0.2}]}");
    for (text, count) in [(text, 1), (&started, 2)] {
        let pod: k8s_openapi::api::core::v1::Pod = serde_saphyr::from_str(text).unwrap();
        index.apply(pod.into());
        for note in index.translate().notes {
            index.noted(&note);
        }
        index.translate();
        assert_eq!(groups(&index).len(), count, "{:?}", messages(&index));
    }
}

#[test]
fn no_pod_gets_a_mac_address_of_the_proxy() {
    for (mac, is_refused) in [
        ("0e:76", false),
        ("0e:77", true),
        ("0E:79", true),
        ("0e:7a", false),
    ] {
        let read = crate::index::objects::annotations::mac(&format!("{mac}:00:00:00:01"));
        assert_eq!(read.is_err(), is_refused, "{mac}");
    }
}
