//! Tables of clusters, and what the check answers for each.

mod beside;
mod blocks;
mod memory;
mod surroundings;

use serde_json::{Value, json};
use weft_inspect::document::Layout;
use weft_inspect::{Answer, Exit};

use super::cluster::Cluster;
use super::{answer::of_cluster, profile, read::PERMISSIONS, values};

/// A change of the cluster that [`answer`] starts with.
type Change = fn(&mut Cluster);

/// Checks a new kubeadm cluster with the nodes n1 and n2, after a change. `set` has the arguments
/// of `--set`.
fn answer(change: Change, set: &str) -> Answer {
    let node = |name, address, role| {
        json!({
            "metadata": {"name": name, "labels": {format!("node-role.kubernetes.io/{role}"): ""}},
            "status": {"addresses": [{"type": "InternalIP", "address": address}]},
        })
    };
    let networking = "networking: {podSubnet: 10.244.0.0/16, serviceSubnet: 10.96.0.0/16}";
    let mut cluster = Cluster {
        version: "v1.32.4".to_owned(),
        nodes: vec![
            node("n1", "192.0.2.1", "control-plane"),
            node("n2", "192.0.2.2", "worker"),
        ],
        api_service: json!({"spec": {"clusterIP": "10.96.0.1"}}),
        kubeadm: json!({
            "metadata": {"name": "kubeadm-config"},
            "data": {"ClusterConfiguration": networking},
        }),
        ..Cluster::default()
    };
    change(&mut cluster);
    let given = set.split_whitespace().map(|it| values::parse(it).unwrap());
    of_cluster(&cluster, &given.collect())
}

fn facts(answer: &Answer) -> Value {
    serde_json::from_str(&answer.json()).unwrap()
}

/// Asserts the exit status, and a part of the text, for each change and `--set`.
fn assert_answers(table: &[(Change, &str, Exit, &str)]) {
    for (change, set, exit, part) in table {
        let answer = answer(*change, set);
        let text = answer.text(Layout::default());
        assert!(
            answer.exit == *exit && text.contains(part),
            "{exit:?}, {part}:\n{text}"
        );
    }
}

fn label(cluster: &mut Cluster, key: &str) {
    cluster.nodes[1]["metadata"]["labels"][key] = json!("true");
}

fn system(cluster: &mut Cluster, name: &str) {
    cluster.nodes[1]["status"]["nodeInfo"]["osImage"] = json!(name);
}

fn address(cluster: &mut Cluster, kind: &str, address: &str) {
    cluster.nodes[1]["status"]["addresses"] = json!([{"type": kind, "address": address}]);
}

fn daemon_set(cluster: &mut Cluster, name: &str, pods: u32) {
    cluster.daemon_sets.push(json!({
        "metadata": {"namespace": "kube-system", "name": name},
        "status": {"observedGeneration": 1, "desiredNumberScheduled": pods},
    }));
}

/// Makes it a cluster of another distribution, with this address of the Service `kubernetes`.
fn other(cluster: &mut Cluster, version: &str, service: &str) {
    cluster.version = version.to_owned();
    cluster.kubeadm = Value::Null;
    cluster.api_service["spec"]["clusterIP"] = json!(service);
}

fn k3s(cluster: &mut Cluster, arguments: &str) {
    other(cluster, "v1.32.4+k3s1", "10.43.0.1");
    let server = json!(Vec::from_iter(arguments.split(' '))).to_string();
    cluster.nodes[0]["metadata"]["annotations"]["k3s.io/node-args"] = json!(server);
    cluster.nodes[1]["metadata"]["annotations"]["k3s.io/node-args"] = json!("[\"agent\"]");
}

/// Adds objects of the released manifest, as an installation without weft's Open vSwitch has them.
fn install(cluster: &mut Cluster) {
    let mut objects = manifests().into_iter();
    cluster.setup = objects.find(|it| it["kind"] == "CronJob").unwrap();
    cluster.settings = json!({"data": {"mtu": "1400"}});
}

fn manifests() -> Vec<Value> {
    serde_saphyr::from_multiple(include_str!("../../../manifests/weft.yaml")).unwrap()
}

#[test]
fn a_new_kubeadm_cluster_has_no_problems_and_gets_its_commands() {
    let expected = "\
✓ No problems (kubeadm, Kubernetes v1.32.4, 2 nodes)

  pods      10.244.0.0/16
  Services  10.96.0.0/16
  hosts     100.64.0.0/16
  firewall  security groups and other firewalls must allow UDP 6081, TCP 6640 and TCP 6653 between the nodes

Install from the sources:
  make install REGISTRY=YOUR-REGISTRY VALUES=profile=kubeadm
Or with Helm:
  helm upgrade --install weft manifests/chart --namespace kube-system \\
      --set profile=kubeadm
";
    let answer = answer(|_| (), "");
    assert_eq!(answer.text(Layout::default()), expected);
    assert_eq!(facts(&answer)["verdict"], "fine");
}

#[test]
fn the_firewall_has_to_admit_what_the_settings_send() {
    for (set, expected) in [
        ("config.encapsulation=vxlan", "allow UDP 4789, TCP 6640"),
        ("config.encapsulation=none", "addresses of pods"),
        ("config.encryption=ipsec", "UDP 6081, UDP 500, ESP,"),
    ] {
        let text = answer(|_| (), set).text(Layout::default());
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn every_kind_of_cluster_is_recognized() {
    let table: [(&str, Change); 12] = [
        ("kind", |it| {
            it.nodes[0]["spec"]["providerID"] = json!("kind://docker/a/n1")
        }),
        ("rke2", |it| it.version += "+rke2r1"),
        ("k3s", |it| it.version += "+k3s1"),
        ("microk8s", |it| label(it, "microk8s.io/cluster")),
        ("talos", |it| system(it, "Talos (v1.10.2)")),
        ("openshift", |it| label(it, "node.openshift.io/os_id")),
        ("eks", |it| it.version += "-eks-5d4a308"),
        ("aks", |it| label(it, "kubernetes.azure.com/cluster")),
        ("gke", |it| it.version += "-gke.1106000"),
        ("hosted", |it| drop(it.nodes.remove(0))),
        ("kubeadm", |_| ()),
        ("generic", |it| it.kubeadm = Value::Null),
    ];
    assert!(
        profile::all()
            .iter()
            .map(|it| &it.name)
            .eq(table.iter().map(|it| it.0))
    );
    for (name, change) in table {
        assert_eq!(facts(&answer(change, ""))["values"]["profile"], name);
        assert_eq!(facts(&answer(change, "profile=eks"))["profile"], "eks");
        let text = answer(change, "").text(Layout::default());
        assert!(
            !text.contains("unknown and ignored") && !text.contains("invalid"),
            "{text}"
        );
    }
}

#[test]
fn versions_permissions_and_gaps_are_reported() {
    assert_answers(&[
        (
            |it| it.version = "v1.29.15".into(),
            "",
            Exit::Problem,
            "v1.29.15 is too old",
        ),
        (
            |it| it.version = "v1.30.0".into(),
            "",
            Exit::Fine,
            "✓ No problems",
        ),
        (
            |it| it.version = "\x1b[2J".into(),
            "",
            Exit::Unknown,
            "is not a number",
        ),
        (
            |it| it.denied.push("create roles".into()),
            "",
            Exit::Problem,
            "may not create roles.",
        ),
        (
            |it| it.gaps.push("forbidden".into()),
            "",
            Exit::Unknown,
            "? No known problems",
        ),
        (|it| it.nodes.clear(), "", Exit::Unknown, "has no nodes"),
        (
            |it| it.nodes = vec![json!(7)],
            "",
            Exit::Problem,
            "InternalIP",
        ),
        (
            |_| (),
            "config.mtu=9",
            Exit::Problem,
            "A setting is invalid: mtu",
        ),
        (
            |_| (),
            "config.nodePorts=80",
            Exit::Problem,
            "A setting is invalid: nodePorts",
        ),
        (
            |_| (),
            "config.mut=1400",
            Exit::Fine,
            "! config.mut: unknown",
        ),
    ]);
}

#[test]
fn another_network_and_kube_proxy_are_problems_outside_a_migration() {
    let both: Change = |it| {
        daemon_set(it, "calico-node", 2);
        daemon_set(it, "kube-proxy", 2);
    };
    let ready: Change = |it| {
        it.nodes[1]["spec"]["podCIDRs"] = json!(["10.42.1.0/24"]);
        it.nodes[1]["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]);
        it.kubeadm = Value::Null;
    };
    let migration = "config.migrateFrom=10.244.0.0/16";
    assert_answers(&[
        (both, "", Exit::Problem, "✗ 2 problems"),
        (
            both,
            "config.migrateFrom=calico",
            Exit::Problem,
            "invalid: migrateFrom",
        ),
        (
            both,
            "",
            Exit::Problem,
            "--set config.migrateFrom=10.244.0.0/16",
        ),
        (
            both,
            "",
            Exit::Problem,
            "Keep it until a migration has ended (docs/guide/migration.md",
        ),
        (
            both,
            migration,
            Exit::Fine,
            "--set config.clusterCIDRs=10.128.0.0/14",
        ),
        (
            |it| it.pods = vec![json!({"status": {"podIPs": [{"ip": "10.245.0.7"}]}})],
            migration,
            Exit::Problem,
            "migrateFrom, 10.244.0.0/16, lacks 10.245.0.7",
        ),
        (
            both,
            "config.migrateFrom=10.244.0.0/16 config.externalCIDRs=192.0.2.2/32",
            Exit::Problem,
            "externalCIDRs, 192.0.2.2/32, overlaps",
        ),
        (ready, "", Exit::Problem, "a CNI configuration on n2"),
        (ready, "", Exit::Problem, "migrateFrom=10.42.0.0/16"),
        (
            |it| daemon_set(it, "kube-proxy", 2),
            "",
            Exit::Problem,
            "kube-proxy --cleanup",
        ),
        (
            |it| daemon_set(it, "kube-proxy", 0),
            "",
            Exit::Fine,
            "✓ No problems",
        ),
        (
            |it| daemon_set(it, "ovnkube-node", 2),
            migration,
            Exit::Problem,
            "owns the bridge",
        ),
        (
            |it| {
                it.proxy_pods
                    .push(json!({"metadata": {"name": "kube-proxy-n1"}}))
            },
            "",
            Exit::Problem,
            "static pods such as kube-proxy-n1",
        ),
        (
            |it| k3s(it, "server"),
            "",
            Exit::Problem,
            "pod network: a part of k3s on n1.",
        ),
        (
            |it| {
                k3s(
                    it,
                    "server --flannel-backend=none --disable-kube-proxy=false",
                )
            },
            "",
            Exit::Problem,
            "✗ 1 problem, 1 warning (k3s, Kubernetes v1.32.4+k3s1, 2 nodes)\n✗ kube-proxy runs",
        ),
        (
            |it| k3s(it, "server --disable-kube-proxy --flannel-backend none"),
            "",
            Exit::Fine,
            "--set config.serviceCIDRs=10.43.0.0/16",
        ),
    ]);
}

#[test]
fn weft_announces_no_address_beside_a_program_that_does() {
    let metallb: Change = |it| daemon_set(it, "metallb-speaker", 2);
    for (change, set, expected) in [
        (metallb, "", true),
        (|it| daemon_set(it, "kube-vip-ds", 2), "", true),
        (|it| daemon_set(it, "speaker", 2), "", false),
        (metallb, "config.announce=layer2", false),
    ] {
        let text = answer(change, set).text(Layout::default());
        assert_eq!(text.contains("config.announce=none"), expected, "{text}");
    }
}

#[test]
fn a_pool_may_be_in_the_subnet_of_the_nodes_and_may_not_contain_a_node() {
    let set = |range| format!("config.loadBalancerPools={range},198.51.100.0/28");
    assert_answers(&[
        (|_| {}, &set("192.0.2.3-192.0.2.9"), Exit::Fine, "✓"),
        (
            |_| {},
            &set("192.0.2.2-192.0.2.9"),
            Exit::Problem,
            "(node n2)",
        ),
        (|_| {}, &set("10.96.0.0/28"), Exit::Problem, "10.96.0.0/28"),
    ]);
}

#[test]
fn nodes_need_an_address_and_selinux_needs_a_command() {
    let cloud: Change = |it| {
        address(it, "Hostname", "n2");
        let taint = json!({"key": "node.cloudprovider.kubernetes.io/uninitialized"});
        it.nodes[1]["spec"]["taints"] = json!([taint]);
    };
    let rocky: Change = |it| system(it, "Rocky Linux 9.5 (Blue Onyx)");
    let own_switch = "openvswitch.install=false";
    assert_answers(&[
        (cloud, "", Exit::Problem, "✗ 1 problem (kubeadm"),
        (
            cloud,
            "",
            Exit::Problem,
            "cloud controller to get an address: n2.",
        ),
        (
            cloud,
            "",
            Exit::Problem,
            "--node-ip=ADDRESS. Or run the cloud controller",
        ),
        (
            |it| address(it, "InternalIP", "127.0.0.1"),
            "",
            Exit::Problem,
            "can reach: n2.",
        ),
        (
            |it| address(it, "ExternalIP", "203.0.113.2"),
            "",
            Exit::Fine,
            "✓ No problems",
        ),
        (
            rocky,
            "",
            Exit::Fine,
            "✓ No problems (kubeadm, Kubernetes v1.32.4, 2 nodes, RHEL",
        ),
        (
            rocky,
            own_switch,
            Exit::Fine,
            "semanage port -m -t openvswitch_port_t -p tcp 6653",
        ),
        (rocky, "profile=openshift", Exit::Fine, "semanage"),
        (
            rocky,
            "config.firewall=manual",
            Exit::Fine,
            "firewall-cmd --permanent",
        ),
        (|_| (), own_switch, Exit::Fine, "✓ No problems"),
        (
            |it| system(it, "Talos"),
            own_switch,
            Exit::Problem,
            "Leave hostPaths",
        ),
    ]);
}

#[test]
fn a_default_network_that_is_taken_is_replaced_and_a_named_one_is_a_problem() {
    let in_join: Change = |it| address(it, "InternalIP", "100.64.3.7");
    let gke: Change = |it| {
        other(it, "v1.32.4-gke.1", "34.118.224.1");
        address(it, "InternalIP", "10.128.0.2");
    };
    let ipv6: Change = |it| {
        other(it, "v1.33.0", "fd00:96::1");
        it.service_cidrs = vec![json!({"spec": {"cidrs": ["fd00:96::/112"]}})];
    };
    assert_answers(&[
        (
            in_join,
            "",
            Exit::Fine,
            "--set config.joinCIDRs=100.88.0.0/16",
        ),
        (
            in_join,
            "config.joinCIDRs=100.64.0.0/16",
            Exit::Problem,
            "100.64.3.7 (node n2).",
        ),
        (
            gke,
            "",
            Exit::Fine,
            "--set config.clusterCIDRs=10.40.0.0/14",
        ),
        (
            gke,
            "",
            Exit::Fine,
            "--set config.serviceCIDRs=34.118.224.0/20",
        ),
        (ipv6, "", Exit::Fine, "pods      fd77:6566:7400:100::/56\n"),
        (
            |it| address(it, "InternalIP", "10.96.0.9"),
            "",
            Exit::Problem,
            "✗ serviceCIDRs, 10.96",
        ),
        (
            |_| (),
            "config.clusterCIDRs=10.96.0.0/14",
            Exit::Problem,
            "10.96.0.0/16 (Services)",
        ),
        (
            |it| other(it, "v1.32.0", "172.21.0.1"),
            "",
            Exit::Problem,
            "Set config.serviceCIDRs",
        ),
        (
            |_| (),
            "config.clusterCIDRs={10.8.0.0/14,fd08::/56}",
            Exit::Fine,
            "--set 'config.clusterCIDRs={10.8.0.0/14,fd08::/56}'",
        ),
    ]);
}

#[test]
fn the_values_for_an_installed_weft_keep_its_settings() {
    let moved: Change = |it| {
        install(it);
        let setup = it.setup.to_string();
        it.setup = serde_json::from_str(&setup.replace("/run/openvswitch", "/run/ovs")).unwrap();
    };
    let expected = json!({
        "config.mtu": "1400",
        "hostPaths.openvswitchRun": "/run/ovs",
        "openvswitch.install": "false",
        "profile": "kubeadm",
    });
    assert_eq!(facts(&answer(moved, ""))["values"], expected);
    let taken: Change = |it| {
        install(it);
        address(it, "InternalIP", "100.64.3.7");
    };
    assert_answers(&[
        (
            install,
            "config.mtu=1300",
            Exit::Fine,
            "--set config.mtu=1300",
        ),
        (
            taken,
            "",
            Exit::Problem,
            "✗ joinCIDRs, 100.64.0.0/16, overlaps",
        ),
    ]);
}

#[test]
fn a_profile_changes_nothing_of_an_installed_weft_and_no_migration_begins_again() {
    let with_switch: Change = |it| {
        install(it);
        let metadata = json!({"namespace": "weft-system", "name": "openvswitch"});
        it.daemon_sets.push(json!({"metadata": metadata}));
    };
    for (profile, name, value) in [
        ("kind", "config.datapath", "auto"),
        ("talos", "hostPaths.openvswitchDatabase", "/etc/openvswitch"),
        ("openshift", "openvswitch.install", "true"),
    ] {
        let facts = facts(&answer(with_switch, &format!("profile={profile}")));
        assert_eq!(facts["values"][name], value, "{profile}");
        let helm = facts["commands"]["helm"].as_str().unwrap();
        assert!(helm.contains("--set config.migrateFrom= "), "{helm}");
    }
}

#[test]
fn clusters_on_which_weft_cannot_start_or_route_are_problems() {
    fn taint(cluster: &mut Cluster, node: usize, key: &str) {
        cluster.nodes[node]["spec"]["taints"] = json!([{"key": key, "effect": "NoSchedule"}]);
    }
    let both: Change = |it| (0..2).for_each(|node| taint(it, node, "dedicated"));
    let one: Change = |it| {
        taint(it, 0, "node-role.kubernetes.io/etcd");
        taint(it, 1, "dedicated");
    };
    assert_answers(&[
        (both, "", Exit::Problem, "off every node: dedicated."),
        (
            both,
            "controller.tolerations[0].operator=Exists",
            Exit::Fine,
            "VALUES=profile=kubeadm",
        ),
        (one, "", Exit::Fine, "✓ No problems"),
        (
            |it| address(it, "InternalIP", "192.0.2.1"),
            "",
            Exit::Problem,
            "share their address: n1",
        ),
        (
            |it| address(it, "InternalIP", "2001:db8::2"),
            "",
            Exit::Problem,
            "IPv6 first: n2.",
        ),
        (
            |_| (),
            "config.clusterCIDRs=fd00:1::/56",
            Exit::Problem,
            "cannot reach Services",
        ),
        (
            |it| daemon_set(it, "kube-proxy-worker", 2),
            "",
            Exit::Problem,
            "kube-proxy runs",
        ),
    ]);
}

#[test]
fn the_check_knows_the_tolerations_of_the_controller() {
    let mut objects = manifests().into_iter();
    let controller = objects.find(|it| it["kind"] == "Deployment").unwrap();
    let all = super::cluster::items(&controller, "/spec/template/spec/tolerations").iter();
    let lasting = all.filter(|it| it["tolerationSeconds"].is_null());
    let keys = Vec::from_iter(lasting.filter_map(|it| it["key"].as_str()));
    assert_eq!(keys, super::taints::TOLERATED);
}

#[test]
fn the_permissions_cover_every_kind_of_the_manifests() {
    for object in manifests() {
        let kind = object["kind"].as_str().unwrap().to_lowercase();
        let group = object["apiVersion"].as_str().unwrap().split_once('/');
        let plural = kind
            .strip_suffix('y')
            .map_or(format!("{kind}s"), |it| format!("{it}ies"));
        let permission = ("create", group.unwrap_or_default().0, plural.as_str());
        assert!(
            PERMISSIONS.contains(&permission),
            "add {permission:?} to PERMISSIONS"
        );
    }
}

#[test]
fn a_wrong_argument_of_set_is_refused() {
    for word in [
        "talos",
        "profile=k4s",
        "mtu=1",
        "hostPaths.x=/x",
        "hostPaths.openvswitchRun=run",
        "openvswitch.install=no",
        "controller.replica=3",
        "images.controller=x",
    ] {
        assert!(values::parse(word).is_err(), "{word}");
    }
    for word in ["controller.tolerations[0].key=x", "images.setup=x"] {
        assert!(values::parse(word).is_ok(), "{word}");
    }
}

#[test]
fn a_migration_with_enforced_http_rules_gets_a_warning_with_the_further_step() {
    const MIGRATE: &str = "config.migrateFrom=10.244.0.0/16 config.clusterCIDRs=10.128.0.0/14";
    fn spec(direction: &str, rules: &Value) -> Value {
        let ports = json!([{"ports": [{"port": "80", "protocol": "TCP"}], "rules": rules}]);
        json!({"endpointSelector": {}, direction: [{"toPorts": ports}]})
    }
    fn plain(cluster: &mut Cluster) {
        cluster.cilium.push(json!({
            "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy",
            "metadata": {"name": "plain", "namespace": "shop"},
            "spec": spec("ingress", &json!({"http": []})),
        }));
    }
    fn http(cluster: &mut Cluster) {
        plain(cluster);
        let rules = json!({"http": [{"method": "GET"}]});
        cluster.cilium.push(json!({
            "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy",
            "metadata": {"name": "web", "namespace": "shop"}, "spec": spec("ingress", &rules),
        }));
        cluster.cilium.push(json!({
            "apiVersion": "cilium.io/v2", "kind": "CiliumClusterwideNetworkPolicy",
            "metadata": {"name": "all"}, "specs": [spec("egress", &rules)],
        }));
    }
    let remedy = "rollout restart -n weft-system deployment weft-proxy-ingress weft-proxy-egress";
    assert_answers(&[
        (
            http,
            MIGRATE,
            Exit::Fine,
            "HTTP rules of shop/web, all need a proxy",
        ),
        (http, MIGRATE, Exit::Fine, remedy),
    ]);
    let reported = format!("{MIGRATE} config.ciliumPolicies=report");
    let without: [(Change, &str); 3] = [(http, ""), (http, &reported), (plain, MIGRATE)];
    for (change, set) in without {
        let text = answer(change, set).text(Layout::default());
        assert!(!text.contains("need a proxy"), "{set}:\n{text}");
    }
}

#[test]
fn dns_rules_with_names_for_tcp_get_a_warning() {
    fn policies(cluster: &mut Cluster) {
        let all = [
            ("any", "ANY", "*.a"),
            ("udp", "UDP", "*.a"),
            ("open", "ANY", "*"),
        ];
        cluster.cilium.extend(all.map(|(name, protocol, pattern)| {
            let ports = json!([{"port": "53", "protocol": protocol}]);
            let entry = json!({"ports": ports, "rules": {"dns": [{"matchPattern": pattern}]}});
            json!({
                "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy",
                "metadata": {"name": name, "namespace": "shop"},
                "spec": {"endpointSelector": {}, "egress": [{"toPorts": [entry]}]},
            })
        }));
    }
    assert_answers(&[(policies, "", Exit::Fine, "DNS rules of shop/any allow")]);
}
