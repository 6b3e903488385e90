//! Random policies, for the model in [`weft_fabric::policy`].

use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};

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
