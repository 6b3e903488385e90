//! Random HTTP rules that overlap: the ACL that decides has exactly the rules that match.

use std::net::Ipv4Addr;

use proptest::prelude::*;
use proptest::sample::select;
use weft_expr::{Constant, Packet, PortSymbol, Sets, Symbol};
use weft_schema::internal::cilium::Class;

use super::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn rules_add_up_in_any_order(policies in prop::collection::vec(any_policy(), 2..7)) {
        let policies = policies.iter().enumerate();
        let policies = Vec::from_iter(policies.map(|(at, it)| it.replace("NAME", &format!("p{at}"))));
        let mut expected: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for policy in &policies {
            for (packet, rules) in verdicts(&with([policy])) {
                expected.entry(packet).or_default().extend(rules);
            }
        }
        let mut index = with(&policies);
        prop_assert_eq!(messages(&index), [""; 0]);
        prop_assert_eq!(verdicts(&index), expected);

        // Another history: the reverse order, with a policy that comes and goes.
        let passing = policies[0].replace("name: p0", "name: passing");
        let mut other = with([&passing].into_iter().chain(policies.iter().rev()));
        other.delete(&ObjectRef::new("CiliumNetworkPolicy", "shop", "passing"));
        other.delete(&ObjectRef::new("CiliumClusterwideNetworkPolicy", "", "passing"));
        other.translate();
        prop_assert_eq!(other.rows(), index.rows());
        let document = document(&mut index);
        prop_assert_eq!(&document, &super::document(&mut other));
        for acl in detours(&index) {
            let names = Vec::from_iter(rules_of(acl).into_iter().map(|it| it.name));
            prop_assert_eq!(&document.tickets[&ticket(acl)], &names);
        }
    }
}

fn any_policy() -> impl Strategy<Value = String> {
    let kinds = select(&["Network", "ClusterwideNetwork"][..]);
    let sides = select(&[("ingress", "from"), ("ingress", "from"), ("egress", "to")][..]);
    let parts = (
        kinds,
        sides,
        select(&PODS[..]),
        select(&PEERS[..]),
        select(&PORTS[..]),
    );
    parts.prop_map(|(kind, (list, side), pods, peers, ports)| {
        let peers = peers.replace("SIDE", side);
        let rule = format!("{peers} toPorts: [{{ports: [{ports}], rules: {{http: [{{path: /NAME}}]}}}}]");
        format!(
            "{{kind: Cilium{kind}Policy, metadata: {{name: NAME}}, spec: {{endpointSelector: {pods}, {list}: [{{{rule}}}]}}}}"
        )
    })
}

/// Returns a cluster that has translated these policies one by one.
fn with<'a>(policies: impl IntoIterator<Item = &'a String>) -> Index {
    let office = "{kind: Namespace, metadata: {name: office, labels: {team: x}}}";
    let mut index = cluster_with(Features::of_new_cluster(), office);
    index.apply(pod("shop", "db", "db", 80));
    index.apply(pod("office", "web", "web", 80));
    index.translate();
    for policy in policies {
        apply(&mut index, policy);
    }
    index
}

/// Returns the names of the rules for each packet that goes to the proxy.
fn verdicts(index: &Index) -> BTreeMap<String, BTreeSet<String>> {
    let acls = detours(index).into_iter();
    let acls = Vec::from_iter(acls.map(|it| (it, parse_match(&it.match_expression).unwrap())));
    let sets = Members(index);
    let mut all = BTreeMap::new();
    for (name, packet) in packets(index) {
        let matching = acls.iter().filter(|it| it.1.holds(&packet, &sets));
        let matching = Vec::from_iter(matching.map(|it| it.0));
        let highest = matching.iter().map(|it| it.priority).max();
        let deciding = matching.iter().filter(|it| Some(it.priority) == highest);
        let deciding = BTreeMap::from_iter(deciding.map(|it| (ticket(it), rules_of(it))));
        assert!(
            deciding.len() <= 1,
            "{name} has several tickets: {deciding:?}"
        );
        for rules in deciding.into_values() {
            all.insert(name.clone(), rules.into_iter().map(|it| it.name).collect());
        }
    }
    all
}

fn packets(index: &Index) -> Vec<(String, Packet)> {
    let pods = Vec::from_iter(index.rows().keys().filter_map(|it| Members(index).pod(it)));
    assert_eq!(pods.len(), 3);
    let others = [
        (Ipv4Addr::new(192, 0, 2, 1), Class::Node),
        (Ipv4Addr::new(203, 0, 113, 1), Class::World),
        (Ipv4Addr::new(203, 0, 113, 100), Class::World),
        (Ipv4Addr::new(203, 0, 113, 200), Class::World),
        (Ipv4Addr::new(198, 51, 100, 1), Class::World),
    ];
    let peers = Vec::from_iter(pods.iter().map(|it| (it.1, Class::Pod)).chain(others));
    let mut all = Vec::new();
    for (side, address) in [
        (PortSymbol::Outport, Symbol::Ip4Src),
        (PortSymbol::Inport, Symbol::Ip4Dst),
    ] {
        for ((pod, _), (peer, class)) in pods.iter().flat_map(|a| peers.iter().map(move |b| (a, b)))
        {
            for port in [80, 81, 8080] {
                let mut packet = Packet::new();
                packet.set_port(side, *pod);
                packet.set(Symbol::EthType, 0x800);
                packet.set(Symbol::IpProto, 6);
                packet.set(Symbol::TcpDst, port);
                packet.set(Symbol::Reg0.bit(class.bit()), 1);
                packet.set(address, *peer);
                all.push((format!("{side:?} {pod} {peer} {port}"), packet));
            }
        }
    }
    all
}

struct Members<'a>(&'a Index);

impl<'a> Members<'a> {
    /// Returns the name and the IPv4 address of a pod's port.
    fn pod(&self, uuid: &Uuid) -> Option<(&'a str, Ipv4Addr)> {
        let NbRow::LogicalSwitchPort(port) = &self.0.rows()[uuid] else {
            return None;
        };
        let address = port
            .addresses
            .first()?
            .split(' ')
            .find_map(|it| it.parse().ok());
        Some((port.name.as_str(), address?)).filter(|it| !it.0.starts_with('_'))
    }

    fn of(&self, group: &str) -> Option<impl Iterator<Item = (&'a str, Ipv4Addr)>> {
        let group = *groups(self.0).get(group)?;
        Some(group.ports.iter().filter_map(|it| self.pod(it)))
    }
}

impl Sets for Members<'_> {
    fn address_set(&self, name: &str, width: u8) -> Option<Vec<Constant>> {
        let members = self.of(name.rsplit_once('_')?.0)?.filter(|_| width == 32);
        Some(members.map(|it| it.1.into()).collect())
    }

    fn port_group(&self, name: &str) -> Option<Vec<Arc<str>>> {
        Some(self.of(name)?.map(|it| it.0.into()).collect())
    }
}

const PODS: [&str; 5] = [
    "{}",
    "{}",
    "{matchLabels: {app: web}}",
    "{matchExpressions: [{key: app, operator: NotIn, values: [web]}]}",
    "{matchLabels: {io.cilium.k8s.namespace.labels.team: x}}",
];
const PEERS: [&str; 11] = [
    "",
    "SIDEEndpoints: [{}],",
    "SIDEEndpoints: [{matchLabels: {app: web}}, {matchLabels: {app: db}}],",
    "SIDEEndpoints: [{matchLabels: {io.cilium.k8s.namespace.labels.team: x}}],",
    "SIDEEntities: [cluster],",
    "SIDEEntities: [all],",
    "SIDEEntities: [world, remote-node],",
    "SIDENodes: [{matchExpressions: [{key: zone, operator: DoesNotExist}]}],",
    "SIDECIDR: [203.0.113.0/25, 198.51.100.0/24],",
    "SIDECIDRSet: [{cidr: 203.0.113.0/24, except: [203.0.113.0/26]}],",
    "SIDECIDRSet: [{cidr: 0.0.0.0/0, except: [198.51.100.0/24]}],",
];
const PORTS: [&str; 5] = [
    "{port: '80', protocol: TCP}",
    "{port: '80', endPort: 81, protocol: TCP}",
    "{port: '81', protocol: TCP}, {port: http, protocol: TCP}",
    "{port: http, protocol: TCP}",
    "{port: '0', protocol: TCP}",
];
