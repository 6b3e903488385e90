//! Random policies, for the model in [`weft_fabric::policy`].

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use weft_fabric::policy::Request;

/// The label that stands for a pod's service account, in the model and in selectors.
pub(super) const ACCOUNT: &str = "io.cilium.k8s.policy.serviceaccount";

/// Requests that the entries of [`with_http`] tell apart. Only `{}` allows the last one.
pub(super) const REQUESTS: [Request; 5] = [
    request("GET", "/a", "web", &[]),
    request("POST", "/b/c", "web:80", &[("X-Team", "x")]),
    request("GET", "/a?b", "api", &[("x-team", "y")]),
    request("PUT", "/b", "web", &[]),
    request("DELETE", "/c/a", "Web", &[]),
];

const fn request(
    method: &'static str,
    target: &'static str,
    host: &'static str,
    headers: &'static [(&'static str, &'static str)],
) -> Request {
    Request {
        method,
        target,
        host,
        headers,
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Random policies for pods with the labels `app`, in namespaces with the label `team`. `networks`:
/// CIDRs that contain some of them.
pub(super) fn random(random: &mut StdRng, namespaces: &[&str], networks: &[String]) -> Vec<Value> {
    let mut policies = Vec::new();
    for number in 0..random.random_range(1..5) {
        let types = [
            json!(["Ingress"]),
            json!(["Egress"]),
            json!(["Ingress", "Egress"]),
        ];
        let mut spec = json!({"podSelector": selector(random, "app")});
        spec["policyTypes"] = types.choose(random).cloned().unwrap_or_default();
        for (direction, side) in [("ingress", "from"), ("egress", "to")] {
            let rules = (0..random.random_range(0..3)).map(|_| {
                let peers = (0..random.random_range(0..3)).map(|_| peer(random, networks));
                let peers: Vec<Value> = peers.collect();
                let ports = (0..random.random_range(0..3)).map(|_| port(random));
                json!({side: peers, "ports": ports.collect::<Vec<Value>>()})
            });
            let rules: Vec<Value> = rules.collect();
            let is_limited = list(&spec["policyTypes"]).iter().any(|it| {
                it.as_str()
                    .is_some_and(|it| it.eq_ignore_ascii_case(direction))
            });
            if is_limited {
                spec[direction] = rules.into();
            }
        }
        policies.push(json!({
            "kind": "NetworkPolicy",
            "metadata": {"name": format!("p{number}"), "namespace": namespaces.choose(random)},
            "spec": spec,
        }));
    }
    for number in 0..random.random_range(0..3) {
        let tier = ["Admin", "Baseline"].choose(random);
        // The older kind of the same tier.
        let old = random.random_bool(0.3).then_some(match tier {
            Some(&"Admin") => "AdminNetworkPolicy",
            _ => "BaselineAdminNetworkPolicy",
        });
        let mut spec = json!({
            "tier": tier,
            "priority": number * 10,
            "subject": {"pods": {"namespaceSelector": selector(random, "team"), "podSelector": selector(random, "app")}},
        });
        for (direction, side) in [("ingress", "from"), ("egress", "to")] {
            let rules = (0..random.random_range(0..4)).map(|_| {
                let mut peers = vec![json!({"namespaces": selector(random, "team")})];
                if direction == "egress" && random.random_bool(0.3) {
                    peers = vec![json!({"networks": [networks.choose(random)]})];
                }
                let protocols = match old {
                    None => [
                        json!([]),
                        json!([{"tcp": {"destinationPort": {"number": 80}}}]),
                        json!([{"tcp": {"destinationPort": {"range": {"start": 70, "end": 90}}}}, {"udp": {}}]),
                        json!([{"destinationNamedPort": "http"}]),
                    ],
                    Some(_) => [
                        json!([]),
                        json!([{"portNumber": {"protocol": "TCP", "port": 80}}]),
                        json!([{"portRange": {"protocol": "TCP", "start": 70, "end": 90}}, {"portNumber": {"protocol": "UDP", "port": 53}}]),
                        json!([{"namedPort": "http"}]),
                    ],
                };
                let protocols = match peers[0].get("networks") {
                    Some(_) => &protocols[..3],
                    None => &protocols[..],
                };
                let allow = if old.is_some() { "Allow" } else { "Accept" };
                let action = [allow, "Deny", "Pass"].choose(random).copied();
                let ports = if old.is_some() { "ports" } else { "protocols" };
                json!({"action": action, side: peers, ports: protocols.choose(random)})
            });
            spec[direction] = rules.collect::<Vec<Value>>().into();
        }
        let metadata = json!({"name": format!("c{number}")});
        let kind = old.unwrap_or("ClusterNetworkPolicy");
        policies.push(json!({"kind": kind, "metadata": metadata, "spec": spec}));
    }
    policies
}

/// Like [`random`], for Cilium's two kinds. No policy has a problem.
pub(super) fn of_cilium(
    random: &mut StdRng,
    namespaces: &[&str],
    networks: &[String],
) -> Vec<Value> {
    let policies = (0..random.random_range(1..4)).map(|number| {
        let mut policy = json!({"kind": "CiliumClusterwideNetworkPolicy", "metadata": {"name": format!("c{number}")}});
        if random.random_bool(0.7) {
            policy["kind"] = json!("CiliumNetworkPolicy");
            policy["metadata"]["namespace"] = json!(namespaces.choose(random));
        }
        let specs = (0..random.random_range(1..3)).map(|_| cilium_spec(random, namespaces, networks));
        match &Vec::from_iter(specs)[..] {
            [spec] => policy["spec"] = spec.clone(),
            specs => policy["specs"] = json!(specs),
        }
        policy
    });
    policies.collect()
}

fn cilium_spec(random: &mut StdRng, namespaces: &[&str], networks: &[String]) -> Value {
    let mut spec = json!({"endpointSelector": selector(random, "app")});
    let directions = [("ingress", "from"), ("egress", "to")];
    for (direction, side) in &directions[one(random, &[0..1, 1..2, 0..2])] {
        for (list, counts) in [
            (direction.to_string(), 1..4),
            (format!("{direction}Deny"), 0..2),
        ] {
            let mut rules = Vec::new();
            for _ in 0..random.random_range(counts) {
                let mut rule = cilium_ports(random);
                let (kind, peers) =
                    cilium_peers(random, namespaces, networks, list == "ingressDeny");
                if !peers.is_null() {
                    rule[format!("{side}{kind}")] = peers;
                }
                rules.push(rule);
            }
            if list == *direction && random.random_bool(0.3) {
                spec["enableDefaultDeny"][direction] = json!(false);
                // Without any ACL, the policy would not count as selecting the pod.
                rules.push(json!({format!("{side}CIDR"): ["203.0.113.0/24", "2001:db8:f::/64"]}));
            }
            spec[list] = rules.into();
        }
    }
    spec
}

/// Returns a kind of peers with its list, or with null for none. weft reports a rule that denies
/// the packets of a pod's own host, so `spares_host` avoids these.
fn cilium_peers(
    random: &mut StdRng,
    namespaces: &[&str],
    networks: &[String],
    spares_host: bool,
) -> (&'static str, Value) {
    let entities = [
        "world",
        "world-ipv6",
        "remote-node",
        "host",
        "cluster",
        "cluster",
        "all",
    ];
    let key = one(
        random,
        &[
            "app",
            "k8s:app",
            "any:app",
            "k8s:io.cilium.k8s.namespace.labels.team",
            ACCOUNT,
        ],
    );
    let mut pods = selector(random, key);
    let part = one(random, networks);
    let whole = if part.contains(':') {
        "::/0"
    } else {
        "0.0.0.0/0"
    };
    match random.random_range(usize::from(spares_host)..9) {
        0 => ("", Value::Null),
        1 | 2 => (
            "Entities",
            json!([one(random, &entities[..if spares_host { 3 } else { 7 }])]),
        ),
        3 => (
            "CIDR",
            json!([networks.choose(random), networks.choose(random)]),
        ),
        4 => ("CIDRSet", json!([{"cidr": whole, "except": [part]}])),
        5 | 6 => {
            pods["matchLabels"]["io.kubernetes.pod.namespace"] = json!(namespaces.choose(random));
            ("Endpoints", json!([pods, selector(random, "app")]))
        }
        _ => ("Endpoints", json!([pods])),
    }
}

fn cilium_ports(random: &mut StdRng) -> Value {
    let ports = [
        json!({"port": "80", "protocol": "TCP"}),
        json!({"port": "HTTP"}),
        json!({"port": "50", "endPort": 80}),
        json!({"port": "53", "protocol": "ANY"}),
        json!({"port": "0", "protocol": "UDP"}),
    ];
    let types = [
        json!({"type": 8}),
        json!({"type": "EchoRequest", "family": "IPv6"}),
        json!({"type": 13}),
    ];
    match random.random_range(0..6) {
        0 | 1 => json!({}),
        2 => json!({"icmps": [{"fields": [one(random, &types), one(random, &types)]}]}),
        3 => {
            json!({"toPorts": [{"ports": [one(random, &ports)]}, {"ports": [one(random, &ports)]}]})
        }
        _ => json!({"toPorts": [{"ports": [one(random, &ports)]}]}),
    }
}

/// Like [`of_cilium`], with rules that are mostly HTTP rules for port 80, and that often overlap.
///
/// The names of the policies contain `version`. With a new one, all rules get new tickets, so a
/// proxy that has not read them yet waits instead of applying older entries.
pub(super) fn with_http(
    random: &mut StdRng,
    namespaces: &[&str],
    networks: &[String],
    version: usize,
) -> Vec<Value> {
    let policies = (0..random.random_range(2..4)).map(|number| {
        let mut policy = json!({
            "kind": "CiliumClusterwideNetworkPolicy",
            "metadata": {"name": format!("h{version}-{number}")},
            "spec": http_spec(random, namespaces, networks),
        });
        if random.random_bool(0.5) {
            policy["kind"] = json!("CiliumNetworkPolicy");
            policy["metadata"]["namespace"] = json!(namespaces.choose(random));
        }
        policy
    });
    policies.collect()
}

fn http_spec(random: &mut StdRng, namespaces: &[&str], networks: &[String]) -> Value {
    let mut spec = json!({"endpointSelector": selector(random, "app")});
    let directions = [("ingress", "from"), ("egress", "to")];
    for (direction, side) in &directions[one(random, &[0..1, 1..2, 0..2, 0..2])] {
        let with_peers = |mut rule: Value, (kind, peers): (&str, Value)| {
            if !peers.is_null() {
                rule[format!("{side}{kind}")] = peers;
            }
            rule
        };
        let mut rules = Vec::new();
        for _ in 0..random.random_range(1..3) {
            let ports = (0..one(random, &[1, 1, 1, 2])).map(|_| http_ports(random));
            let rule = json!({"toPorts": Vec::from_iter(ports)});
            let peers = match random.random_bool(0.4) {
                true => ("Entities", json!([one(random, &["cluster", "all"])])),
                false => cilium_peers(random, namespaces, networks, false),
            };
            rules.push(with_peers(rule, peers));
        }
        let plain = |random: &mut StdRng| {
            let pods = ("Endpoints", json!([selector(random, "app")]));
            (random.random_bool(0.25)).then(|| with_peers(cilium_ports(random), pods))
        };
        rules.extend(plain(random));
        spec[direction] = rules.into();
        spec[format!("{direction}Deny")] = Vec::from_iter(plain(random)).into();
        if random.random_bool(0.3) {
            spec["enableDefaultDeny"][direction] = json!(false);
        }
    }
    spec
}

/// Returns an element of `toPorts`.
fn http_ports(random: &mut StdRng) -> Value {
    let ports = [
        json!({"port": "80", "protocol": "TCP"}),
        json!({"port": "80", "protocol": "TCP"}),
        json!({"port": "http", "protocol": "TCP"}),
        json!({"port": "70", "endPort": 90, "protocol": "TCP"}),
        json!({"port": "81", "protocol": "TCP"}),
    ];
    let entries = [
        json!({"method": "GET"}),
        json!({"method": "POST|PUT"}),
        json!({"path": "/a"}),
        json!({"path": "/a.*"}),
        json!({"method": "POST", "path": "/b.*"}),
        json!({"path": "/b"}),
        json!({"host": "web"}),
        json!({"host": "web:.*|api"}),
        json!({"headers": ["X-Team"]}),
        json!({"method": "GET", "headers": ["X-Team: y"]}),
        json!({"headerMatches": [{"name": "X-Team", "value": "x"}]}),
    ];
    let http = match random.random_range(0..16) {
        0 => json!([]),
        1 => json!([{}]),
        2..6 => json!([one(random, &entries), one(random, &entries)]),
        _ => json!([one(random, &entries)]),
    };
    json!({"ports": [one(random, &ports)], "rules": {"http": http}})
}

fn one<T: Clone>(random: &mut StdRng, all: &[T]) -> T {
    all[random.random_range(..all.len())].clone()
}

fn selector(random: &mut StdRng, key: &str) -> Value {
    let value = ["x", "y", "z"].choose(random);
    let all = [
        json!({}),
        json!({"matchLabels": {key: value}}),
        json!({"matchLabels": {key: value}}),
        json!({"matchExpressions": [{"key": key, "operator": "In", "values": ["x", value]}]}),
        json!({"matchExpressions": [{"key": key, "operator": "NotIn", "values": [value]}]}),
        json!({"matchExpressions": [{"key": "other", "operator": "DoesNotExist"}]}),
        json!({"matchExpressions": [{"key": "other", "operator": "Exists"}]}),
    ];
    all.choose(random).cloned().unwrap_or_default()
}

fn peer(random: &mut StdRng, networks: &[String]) -> Value {
    let (cidr, except) = (&networks[0], networks.choose(random));
    let except: Vec<&String> = except
        .into_iter()
        .filter(|it| *it != cidr && !it.contains(':'))
        .collect();
    match random.random_range(0..5) {
        0 => json!({"ipBlock": {"cidr": cidr, "except": except}}),
        1 => json!({"ipBlock": {"cidr": networks.choose(random)}}),
        2 => json!({"namespaceSelector": selector(random, "team")}),
        3 => {
            json!({"namespaceSelector": selector(random, "team"), "podSelector": selector(random, "app")})
        }
        _ => json!({"podSelector": selector(random, "app")}),
    }
}

fn port(random: &mut StdRng) -> Value {
    let all = [
        json!({"port": 80}),
        json!({"port": "http"}),
        json!({"port": 70, "endPort": 90}),
        json!({"protocol": "UDP", "port": 53}),
        json!({"protocol": "UDP"}),
    ];
    all.choose(random).cloned().unwrap_or_default()
}
