//! The sessions and routes that follow from MetalLB's objects.

mod selection;

use std::time::Duration;

use weft_schema::internal::holder::ROUTED_ADDRESSES;

use super::*;
use crate::index::Row;
use crate::index::edge::bgp::{Origin, RouteTable};

/// An index with the pool 198.18.0.0/28 and a Service in it, and what its routers know.
struct Routers {
    index: Index,
    table: RouteTable,
    /// `PEER PREFIX`, and the next hops with the attributes.
    routes: BTreeMap<String, String>,
}

impl Routers {
    fn with(objects: impl IntoIterator<Item = Resource>) -> Self {
        let mut index = announcing("");
        index.apply_resource(pool("lan", json!({"addresses": ["198.18.0.0/28"]})));
        let namespace = json!({"kind": "Namespace", "metadata": {"name": "shop"}});
        index.apply(object(namespace));
        let fixed = json!({"loadBalancerIP": "198.18.0.1"});
        index.apply(object(balancer("web", 2001, fixed)));
        index.apply(endpoints("web", true));
        let mut routers = Self {
            index,
            table: RouteTable::default(),
            routes: BTreeMap::new(),
        };
        routers.apply(objects);
        routers
    }

    /// Returns the number of routes that were announced or withdrawn. All candidates are alive.
    fn apply(&mut self, objects: impl IntoIterator<Item = Resource>) -> usize {
        for object in objects {
            self.index.apply_resource(object);
        }
        self.index.translate();
        self.index.update_routes(&mut self.table);
        let rows = self.index.desired();
        let mut hops = BTreeMap::from([(IpAddr::from([198, 18, 0, 1]), BTreeSet::new())]);
        for row in rows.values() {
            let Row::HaChassisGroup(group) = row else {
                continue;
            };
            let Some(address) = group.external_ids.get(ROUTED_ADDRESSES) else {
                continue;
            };
            let nodes = group.ha_chassis.iter().map(|member| match &rows[member] {
                Row::HaChassis(it) => it.chassis_name.as_str().into(),
                other => panic!("{other:?}"),
            });
            hops.entry(address.parse().unwrap())
                .or_default()
                .extend(nodes);
        }
        for (address, nodes) in hops {
            self.table
                .set(address.into(), Origin::Pools, Vec::from_iter(nodes));
        }
        let changes = self.table.take_changes();
        let sessions = self.table.sessions().unwrap();
        (self.routes).retain(|key, _| sessions.contains_key(key.split(' ').next().unwrap()));
        for (peer, prefix, route) in &changes {
            let key = format!("{peer} {prefix}");
            let Some(route) = route else {
                self.routes.remove(&key);
                continue;
            };
            let mut words = Vec::from_iter(route.next_hops.iter().map(ToString::to_string));
            words.extend(route.local_preference.map(|it| format!("pref={it}")));
            words.extend(route.communities.iter().map(|it| format!("{it:#x}")));
            words.extend(route.large_communities.iter().map(|it| format!("{it:?}")));
            self.routes.insert(key, words.join(" "));
        }
        changes.len()
    }

    fn delete(&mut self, kind: &str, name: &str) {
        (self.index).delete(&ObjectRef::new(kind, "metallb-system", name));
        self.apply([]);
    }

    #[track_caller]
    fn check(&self, expected: &[&str]) {
        let routes = self.routes.iter().map(|(key, it)| format!("{key} {it}"));
        assert_eq!(Vec::from_iter(routes), expected);
    }
}

fn endpoints(service: &str, is_ready: bool) -> Object {
    object(
        json!({"kind": "EndpointSlice", "addressType": "IPv4", "ports": [{"port": 80}],
        "metadata": {"namespace": "shop", "name": service, "labels": {"kubernetes.io/service-name": service}},
        "endpoints": [{"addresses": ["192.0.2.99"], "conditions": {"ready": is_ready}}]}),
    )
}

fn peer(name: &str, more: Value) -> Resource {
    let mut spec = json!({"myASN": 64512, "peerASN": 64513, "peerAddress": "192.0.2.254"});
    merge(&mut spec, more);
    metallb("BGPPeer", json!({"name": name}), spec)
}

fn rule(name: &str, spec: Value) -> Resource {
    metallb("BGPAdvertisement", json!({"name": name}), spec)
}

fn rule_for(what: &str) -> Resource {
    let metadata = json!({"name": "more", "annotations": {"weft.dev/advertise": what}});
    metallb("BGPAdvertisement", metadata, Value::Null)
}

fn in_zone(zone: &str) -> Value {
    json!({"nodeSelectors": [{"matchLabels": {"topology.kubernetes.io/zone": zone}}]})
}

const THROUGH_ALL: &str = "core 198.18.0.1/32 192.0.2.1 192.0.2.2 192.0.2.3";

#[test]
fn an_address_of_an_advertised_pool_is_routed_to_its_candidates_and_no_node_answers_arp() {
    let mut routers = Routers::with([peer("core", json!({})), rule("all", Value::Null)]);
    routers.check(&[THROUGH_ALL]);
    assert_eq!(messages(&routers.index), [""; 0]);
    let groups = |index: &Index| {
        let names = index.desired().values().filter_map(|row| match row {
            Row::HaChassisGroup(group) => Some(group.name.clone()),
            _ => None,
        });
        Vec::from_iter(BTreeSet::from_iter(names)).join(" ")
    };
    assert_eq!(groups(&routers.index), "_route:198.18.0.1");
    routers.apply([advertisement("all", Value::Null)]);
    let both = "_address:198.18.0.1 _route:198.18.0.1";
    assert_eq!(groups(&routers.index), both);
    routers.delete("BGPAdvertisement", "all");
    routers.check(&[]);
    assert_eq!(groups(&routers.index), "_address:198.18.0.1");
}

#[test]
fn an_address_has_at_most_eight_next_hops_among_the_nodes_that_its_peers_select() {
    let mut routers = Routers::with([peer("core", json!({})), rule("all", Value::Null)]);
    let more = (4..40).map(|it| {
        let zone = if it < 38 { "a" } else { "edge" };
        Resource::from_object(node(&format!("n{it}"), zone, &format!("192.0.2.{it}")))
    });
    routers.apply(more);
    assert_eq!(routers.routes["core 198.18.0.1/32"].split(' ').count(), 8);
    routers.apply([peer("core", in_zone("edge"))]);
    routers.check(&["core 198.18.0.1/32 192.0.2.38 192.0.2.39"]);
}

#[test]
fn each_peer_gets_the_prefixes_and_attributes_of_its_advertisements() {
    let aliases = json!({"communities": [{"name": "stay", "value": "65535:65281"}]});
    let exact =
        json!({"peers": ["core"], "localPref": 200, "communities": ["stay", "large:1:2:3"]});
    let mut routers = Routers::with([
        peer("core", json!({})),
        peer("far", json!({"peerAddress": "198.51.101.1"})),
        metallb("Community", json!({"name": "names"}), aliases),
        rule("exact", exact),
        // It cannot be shorter than the pool.
        rule("whole", json!({"aggregationLength": 24})),
    ]);
    routers.apply([Resource::from_object(node("n3", "a", "192.0.2.33"))]);
    routers.check(&[
        "core 198.18.0.0/28 192.0.2.1 192.0.2.2 192.0.2.33",
        "core 198.18.0.1/32 192.0.2.1 192.0.2.2 192.0.2.33 pref=200 0xffffff01 [1, 2, 3]",
        "far 198.18.0.0/28 192.0.2.1 192.0.2.2 192.0.2.33",
    ]);
    // Without the community, the route would spread.
    routers.delete("Community", "names");
    assert!(!routers.routes.contains_key("core 198.18.0.1/32"));
    let [message] = messages(&routers.index).try_into().unwrap();
    assert!(message.contains("\"stay\" is unknown"), "{message}");
}

#[test]
fn blocks_of_pods_and_egress_addresses_are_announced_only_on_request() {
    let pod = |name: &str, node| Resource::from_object(pod(name, node, json!({})));
    let mut routers = Routers::with([pod("a", "n1"), rule("all", Value::Null)]);
    routers.apply([peer("core", json!({}))]);
    let egress = "203.0.113.9/32".parse().unwrap();
    routers.table.set(egress, Origin::Egress, vec!["n3".into()]);
    routers.apply([]);
    routers.check(&[THROUGH_ALL]);
    routers.apply([rule_for("pods, egress")]);
    assert_eq!(routers.apply([pod("b", "n2")]), 1);
    assert_eq!(routers.apply([pod("c", "n2")]), 0);
    routers.check(&[
        "core 10.128.0.0/24 192.0.2.1",
        "core 10.128.1.0/24 192.0.2.2",
        THROUGH_ALL,
        "core 203.0.113.9/32 192.0.2.3",
    ]);
    routers.index.delete(&ObjectRef::node("n2"));
    routers.apply([rule_for("pods")]);
    routers.check(&[
        "core 10.128.0.0/24 192.0.2.1",
        "core 198.18.0.1/32 192.0.2.1 192.0.2.3",
    ]);
}

#[test]
fn a_node_without_an_address_of_a_family_is_no_next_hop_in_it_and_is_reported() {
    let addresses =
        ["192.0.2.1", "2001:db8::1"].map(|it| json!({"type": "InternalIP", "address": it}));
    let both =
        json!({"kind": "Node", "metadata": {"name": "n1"}, "status": {"addresses": addresses}});
    let pods = [pod("a", "n1", json!({})), pod("b", "n2", json!({}))];
    let mut routers = Routers::with(
        pods.into_iter()
            .chain([object(both)])
            .map(Resource::from_object),
    );
    let dual = json!({"dualStackAddressFamily": true});
    routers.apply([
        peer("core", dual),
        rule_for("pods"),
        advertisement("all", Value::Null),
    ]);
    routers.check(&[
        "core 10.128.0.0/24 192.0.2.1",
        "core 10.128.1.0/24 192.0.2.2",
        "core fd77:6566:7400::a80:0/120 2001:db8::1",
    ]);
    let found = messages(&routers.index);
    let is_about_ipv6 = found.iter().all(|it| it.contains("has no IPv6 address"));
    assert!(found.len() == 2 && is_about_ipv6, "{found:?}");
    routers.delete("BGPPeer", "core");
    let [message] = messages(&routers.index).try_into().unwrap();
    assert!(message.contains("no valid BGPPeer"), "{message}");
}

#[test]
fn a_node_for_egress_addresses_that_no_peer_selects_is_reported() {
    let labels = json!({"k8s.ovn.org/egress-assignable": ""});
    let gateway = json!({"kind": "Node", "metadata": {"name": "n1", "labels": labels},
        "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.1"}]}});
    let gateway = Resource::from_object(object(gateway));
    let mut routers = Routers::with([
        gateway,
        peer("core", in_zone("a")),
        rule_for("pools,egress"),
    ]);
    let [message] = messages(&routers.index).try_into().unwrap();
    assert!(message.starts_with("Node n1") && message.contains("does not announce"));
    routers.apply([peer("core", json!({}))]);
    assert_eq!(messages(&routers.index), [""; 0]);
}

#[test]
fn peers_of_single_nodes_share_one_session_with_their_router() {
    let of_zone = |zone, source| {
        let mut spec = in_zone(zone);
        merge(&mut spec, json!({"sourceAddress": source}));
        peer(zone, spec)
    };
    let routers = Routers::with([
        Resource::from_object(node("n2", "b", "192.0.2.2")),
        Resource::from_object(node("n3", "c", "192.0.2.3")),
        of_zone("a", "192.0.2.1"),
        of_zone("b", "192.0.2.2"),
        rule("all", Value::Null),
    ]);
    routers.check(&["a 198.18.0.1/32 192.0.2.1 192.0.2.2"]);
    assert_eq!(routers.table.sessions().unwrap()["a"].peer.source, None);
    assert_eq!(messages(&routers.index), [""; 0]);
}

#[test]
fn a_peer_has_its_timers_its_profile_and_graceful_restart() {
    let spec = json!({"holdTime": "1m30s", "keepaliveTime": "0s", "bfdProfile": "quick",
        "password": "sesame", "peerPort": 1179, "passwordSecret": {}});
    let profile = json!({"receiveInterval": 50});
    let profile = metallb("BFDProfile", json!({"name": "quick"}), profile);
    let routers = Routers::with([peer("core", spec), profile, rule("all", Value::Null)]);
    let peer = &routers.table.sessions().unwrap()["core"].peer;
    assert_eq!(peer.address.to_string(), "192.0.2.254:1179");
    assert_eq!((peer.hold_time.as_secs(), peer.keepalive_time), (90, None));
    assert!(peer.password.is_some() && peer.restart_time.is_some());
    let interval = peer.bfd.map(|it| it.receive_interval);
    assert_eq!(interval, Some(Duration::from_millis(50)));
    assert!(!format!("{:?}", routers.index.desired()).contains("sesame"));
}

#[test]
fn a_wrong_object_is_reported_and_the_others_stay_in_force() {
    let other = |mut more: Value| {
        more["peerAddress"] = more
            .get("peerAddress")
            .cloned()
            .unwrap_or(json!("192.0.2.9"));
        peer("other", more)
    };
    let secret = json!({"password": "a", "passwordSecret": {"name": "b"}});
    let elsewhere = json!({"name": "other", "namespace": "shop"});
    let services =
        json!({"serviceSelectors": [{"matchExpressions": [{"key": "a", "operator": "Near"}]}]});
    for (object, expected) in [
        (
            other(json!({"peerAddress": "router"})),
            "spec.peerAddress: \"router\"",
        ),
        (
            other(json!({"peerAddress": "0.0.0.0"})),
            "address of a router",
        ),
        (other(json!({"peerAddress": "fe80::1"})), "is link-local"),
        (other(json!({"password": 918_273})), "password: is no text"),
        (other(json!({"peerASN": 0})), "spec.peerASN: is missing"),
        (other(json!({"myASN": -1})), "spec.myASN: "),
        (other(json!({"holdTime": "2s"})), "from 3s to"),
        (other(json!({"holdTime": "-9s"})), "from 3s to"),
        (
            other(json!({"keepaliveTime": "2m"})),
            "shorter than holdTime",
        ),
        (other(json!({"sourceAddress": "::1"})), "another family"),
        (other(json!({"vrf": "red"})), "spec.vrf: is not supported"),
        (other(json!({"password": "x".repeat(81)})), "81 bytes"),
        (other(secret), "exclude each other"),
        (
            peer("other", json!({"peerASN": 1})),
            "BGPPeer core has it too",
        ),
        (
            metallb("BGPPeer", elsewhere, json!({})),
            "in this namespace",
        ),
        (
            rule("other", json!({"peers": ["gone"]})),
            "no valid BGPPeer \"gone\"",
        ),
        (
            rule("other", json!({"ipAddressPools": ["x"]})),
            "no IPAddressPool \"x\"",
        ),
        (
            rule("other", json!({"communities": ["1:70000"]})),
            "is unknown",
        ),
        (
            rule("other", json!({"aggregationLength": 33})),
            "from 1 to 32",
        ),
        (
            rule("other", services),
            "spec.serviceSelectors[0].matchExpressions",
        ),
        (rule_for("nodes"), "write pools, pods or egress"),
    ] {
        let good = [peer("core", json!({})), rule("all", Value::Null)];
        let mut routers = Routers::with(good.into_iter().chain([object.clone()]));
        routers.check(&[THROUGH_ALL]);
        let found = messages(&routers.index);
        assert!(
            found.len() == 1 && found[0].contains(expected),
            "{expected}: {found:?}"
        );
        routers.index.delete(&object.reference());
        routers.apply([]);
        assert_eq!(messages(&routers.index), [""; 0]);
    }
}
