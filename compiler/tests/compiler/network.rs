//! Networks for tests, which a compiler can receive at once or change by change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use uuid::Uuid;
use weft_compiler::internal::{Directive, whole_update};
use weft_compiler::pipeline::TUNNEL_OFPORT;
use weft_compiler::{
    Binding, Compilation, Compiler, FlowChange, GroupChange, Input, Node, NodeName, Ofport, Options,
};
use weft_schema::RowId;
use weft_schema::nb::{
    Acl, AddressSet, Change, GatewayChassis, HaChassis, HaChassisGroup, LoadBalancer,
    LoadBalancerGroup, LoadBalancerHealthCheck, LogicalRouter, LogicalRouterPort,
    LogicalRouterStaticRoute, LogicalSwitch, LogicalSwitchPort, Nat, PortGroup, StaticMacBinding,
};

/// The current state of all inputs of a compiler.
#[derive(Clone, Default, Debug)]
pub(crate) struct Network {
    pub switches: BTreeMap<Uuid, LogicalSwitch>,
    pub ports: BTreeMap<Uuid, LogicalSwitchPort>,
    pub routers: BTreeMap<Uuid, LogicalRouter>,
    pub router_ports: BTreeMap<Uuid, LogicalRouterPort>,
    pub routes: BTreeMap<Uuid, LogicalRouterStaticRoute>,
    pub balancers: BTreeMap<Uuid, LoadBalancer>,
    pub balancer_groups: BTreeMap<Uuid, LoadBalancerGroup>,
    pub health_checks: BTreeMap<Uuid, LoadBalancerHealthCheck>,
    pub nats: BTreeMap<Uuid, Nat>,
    pub gateway_chassis: BTreeMap<Uuid, GatewayChassis>,
    pub ha_chassis: BTreeMap<Uuid, HaChassis>,
    pub ha_chassis_groups: BTreeMap<Uuid, HaChassisGroup>,
    pub mac_bindings: BTreeMap<Uuid, StaticMacBinding>,
    pub address_sets: BTreeMap<Uuid, AddressSet>,
    pub groups: BTreeMap<Uuid, PortGroup>,
    pub acls: BTreeMap<Uuid, Acl>,
    pub nodes: BTreeMap<NodeName, Node>,
    pub bindings: BTreeMap<Arc<str>, Binding>,
    /// Localnet ports that are connected to their physical network on a node.
    pub plugs: BTreeMap<(NodeName, Arc<str>), Ofport>,
}

pub(crate) fn node_name(number: usize) -> NodeName {
    NodeName::from(format!("n{number}"))
}

pub(crate) fn set<const N: usize>(texts: [&str; N]) -> BTreeSet<String> {
    texts.into_iter().map(str::to_owned).collect()
}

impl Network {
    pub(crate) fn node(&mut self, number: usize) {
        let [high, low] = u16::try_from(number).expect("few nodes").to_be_bytes();
        let encap_ip = IpAddr::V4(Ipv4Addr::new(172, 30, high, low));
        let tunnel_ofport = Ofport::new(TUNNEL_OFPORT).expect("in range");
        self.nodes.insert(
            node_name(number),
            Node {
                encap_ip,
                tunnel_ofport,
            },
        );
    }

    pub(crate) fn switch(&mut self, name: &str) -> Uuid {
        let uuid = RowId::<LogicalSwitch>::derived(name).uuid();
        let row = LogicalSwitch {
            uuid,
            name: name.to_owned(),
            ..LogicalSwitch::default()
        };
        self.switches.insert(uuid, row);
        uuid
    }

    pub(crate) fn switch_named(&self, name: &str) -> Uuid {
        RowId::<LogicalSwitch>::derived(name).uuid()
    }

    pub(crate) fn router(&mut self, name: &str) -> Uuid {
        let uuid = RowId::<LogicalRouter>::derived(name).uuid();
        let row = LogicalRouter {
            uuid,
            name: name.to_owned(),
            ..LogicalRouter::default()
        };
        self.routers.insert(uuid, row);
        uuid
    }

    /// Adds a port with port security for its addresses. Binds it to a node, unless `node` is 0.
    pub(crate) fn port(
        &mut self,
        switch: Uuid,
        name: &str,
        addresses: &str,
        node: usize,
        ofport: u16,
    ) -> Uuid {
        let uuid = self.loose_port(switch, name, addresses, node, ofport);
        self.ports.get_mut(&uuid).expect("just made").port_security = set([addresses]);
        uuid
    }

    /// Adds a port that may send from any address. Binds it to a node, unless `node` is 0.
    pub(crate) fn loose_port(
        &mut self,
        switch: Uuid,
        name: &str,
        addresses: &str,
        node: usize,
        ofport: u16,
    ) -> Uuid {
        let uuid = RowId::<LogicalSwitchPort>::derived(name).uuid();
        let row = LogicalSwitchPort {
            uuid,
            name: name.to_owned(),
            addresses: set([addresses]),
            ..LogicalSwitchPort::default()
        };
        self.ports.insert(uuid, row);
        let switch = self.switches.get_mut(&switch).expect("a switch");
        if !switch.ports.contains(&uuid) {
            switch.ports.push(uuid);
        }
        if node != 0 {
            let ofport = Ofport::new(ofport).expect("in range");
            self.bindings.insert(
                Arc::from(name),
                Binding {
                    node: node_name(node),
                    ofport,
                    enforced_mtu: None,
                },
            );
        }
        uuid
    }

    /// Adds a port in a VLAN on another port's interface.
    pub(crate) fn nested_port(
        &mut self,
        switch: Uuid,
        name: &str,
        addresses: &str,
        parent: &str,
        tag: i64,
    ) -> Uuid {
        let uuid = self.loose_port(switch, name, addresses, 0, 0);
        let row = self.ports.get_mut(&uuid).expect("just made");
        row.parent_name = Some(parent.to_owned());
        row.tag = Some(tag);
        uuid
    }

    /// Adds a localnet port that accepts packets to unknown MACs.
    pub(crate) fn localnet(
        &mut self,
        switch: Uuid,
        name: &str,
        network: &str,
        tag: Option<i64>,
    ) -> Uuid {
        let uuid = self.loose_port(switch, name, "unknown", 0, 0);
        let row = self.ports.get_mut(&uuid).expect("just made");
        row.kind = "localnet".to_owned();
        row.options = BTreeMap::from([("network_name".to_owned(), network.to_owned())]);
        row.tag = tag;
        uuid
    }

    /// Connects a localnet port to its physical network on a node.
    pub(crate) fn plug(&mut self, node: usize, name: &str, ofport: u16) {
        let ofport = Ofport::new(ofport).expect("in range");
        self.plugs
            .insert((node_name(node), Arc::from(name)), ofport);
    }

    /// Removes a port and its binding.
    pub(crate) fn remove_port(&mut self, port: Uuid) {
        if let Some(row) = self.ports.remove(&port) {
            self.bindings.remove(row.name.as_str());
        }
        for switch in self.switches.values_mut() {
            switch.ports.retain(|listed| *listed != port);
        }
    }

    /// Joins a router to a switch with the ports `lrp-SWITCH` and `rtr-SWITCH`. Returns the
    /// router's port.
    pub(crate) fn join<const N: usize>(
        &mut self,
        router: Uuid,
        switch: Uuid,
        mac: &str,
        networks: [&str; N],
    ) -> Uuid {
        let name = self.switches[&switch].name.clone();
        self.join_as(&name, (router, switch), mac, networks)
    }

    /// Like [`Network::join`], with the ports `lrp-NAME` and `rtr-NAME`.
    pub(crate) fn join_as<const N: usize>(
        &mut self,
        name: &str,
        (router, switch): (Uuid, Uuid),
        mac: &str,
        networks: [&str; N],
    ) -> Uuid {
        let router_port = self.router_port(router, &format!("lrp-{name}"), mac, networks);
        let side = format!("rtr-{name}");
        let uuid = RowId::<LogicalSwitchPort>::derived(&side).uuid();
        let row = LogicalSwitchPort {
            uuid,
            name: side,
            kind: "router".to_owned(),
            addresses: set(["router"]),
            options: BTreeMap::from([("router-port".to_owned(), format!("lrp-{name}"))]),
            ..LogicalSwitchPort::default()
        };
        self.ports.insert(uuid, row);
        self.switches
            .get_mut(&switch)
            .expect("a switch")
            .ports
            .push(uuid);
        router_port
    }

    pub(crate) fn router_port<const N: usize>(
        &mut self,
        router: Uuid,
        name: &str,
        mac: &str,
        networks: [&str; N],
    ) -> Uuid {
        let uuid = RowId::<LogicalRouterPort>::derived(name).uuid();
        let row = LogicalRouterPort {
            uuid,
            name: name.to_owned(),
            mac: mac.to_owned(),
            networks: set(networks),
            ..LogicalRouterPort::default()
        };
        self.router_ports.insert(uuid, row);
        self.routers
            .get_mut(&router)
            .expect("a router")
            .ports
            .push(uuid);
        uuid
    }

    pub(crate) fn route(&mut self, router: Uuid, prefix: &str, nexthop: &str) -> Uuid {
        self.route_by(router, None, prefix, nexthop)
    }

    /// Adds a route with a `policy`.
    pub(crate) fn route_by(
        &mut self,
        router: Uuid,
        policy: Option<&str>,
        prefix: &str,
        nexthop: &str,
    ) -> Uuid {
        let name = format!("{router} {prefix} {nexthop} {}", policy.unwrap_or_default());
        let uuid = RowId::<LogicalRouterStaticRoute>::derived(&name).uuid();
        let row = LogicalRouterStaticRoute {
            uuid,
            ip_prefix: prefix.to_owned(),
            nexthop: nexthop.to_owned(),
            policy: policy.map(str::to_owned),
            ..LogicalRouterStaticRoute::default()
        };
        self.routes.insert(uuid, row);
        let routes = &mut self
            .routers
            .get_mut(&router)
            .expect("a router")
            .static_routes;
        if !routes.contains(&uuid) {
            routes.push(uuid);
        }
        uuid
    }

    /// Restricts a route to one node.
    pub(crate) fn only_on(&mut self, route: Uuid, node: usize) {
        let row = self.routes.get_mut(&route).expect("a route");
        let node = node_name(node).to_string();
        row.options.insert("weft-node".to_owned(), node);
    }

    /// Adds a NAT row to a router.
    pub(crate) fn nat(&mut self, router: Uuid, kind: &str, external: &str, logical: &str) -> Uuid {
        let uuid = RowId::<Nat>::derived(&format!("{router} {kind} {external} {logical}")).uuid();
        let row = Nat {
            uuid,
            kind: kind.to_owned(),
            external_ip: external.to_owned(),
            logical_ip: logical.to_owned(),
            ..Nat::default()
        };
        self.nats.insert(uuid, row);
        let nats = &mut self.routers.get_mut(&router).expect("a router").nat;
        if !nats.contains(&uuid) {
            nats.push(uuid);
        }
        uuid
    }

    /// Adds a node that a router port may be bound to.
    pub(crate) fn gateway(&mut self, port: &str, chassis: &str, priority: i64) {
        let name = format!("{port}-{chassis}");
        let uuid = RowId::<GatewayChassis>::derived(&name).uuid();
        let row = GatewayChassis {
            uuid,
            name,
            chassis_name: chassis.to_owned(),
            priority,
            ..GatewayChassis::default()
        };
        self.gateway_chassis.insert(uuid, row);
        let mut ports = self.router_ports.values_mut();
        let port = ports.find(|row| row.name == port).expect("a port");
        port.gateway_chassis.push(uuid);
    }

    /// Moves the nodes that a router port may be bound to into an HA chassis group.
    pub(crate) fn group_gateways(&mut self, port: &str) {
        let mut ports = self.router_ports.values_mut();
        let port = ports.find(|row| row.name == port).expect("a port");
        let group = RowId::<HaChassisGroup>::derived(&port.name).uuid();
        let mut row = HaChassisGroup {
            uuid: group,
            name: port.name.clone(),
            ..HaChassisGroup::default()
        };
        for uuid in std::mem::take(&mut port.gateway_chassis) {
            let gateway = self.gateway_chassis.remove(&uuid).expect("a row");
            let member = HaChassis {
                uuid,
                chassis_name: gateway.chassis_name,
                priority: gateway.priority,
                ..HaChassis::default()
            };
            self.ha_chassis.insert(uuid, member);
            row.ha_chassis.push(uuid);
        }
        self.ha_chassis_groups.insert(group, row);
        port.ha_chassis_group = Some(group);
    }

    pub(crate) fn address_set(&mut self, name: &str, addresses: &[&str]) -> Uuid {
        let uuid = RowId::<AddressSet>::derived(name).uuid();
        let row = AddressSet {
            uuid,
            name: name.to_owned(),
            addresses: addresses.iter().map(|&text| text.to_owned()).collect(),
            ..AddressSet::default()
        };
        self.address_sets.insert(uuid, row);
        uuid
    }

    /// Returns a port group, and adds it with these ports if it is new.
    pub(crate) fn group(&mut self, name: &str, ports: &[Uuid]) -> Uuid {
        let uuid = RowId::<PortGroup>::derived(name).uuid();
        self.groups.entry(uuid).or_insert_with(|| PortGroup {
            uuid,
            name: name.to_owned(),
            ports: ports.to_vec(),
            ..PortGroup::default()
        });
        uuid
    }

    /// Adds an ACL to a port group.
    pub(crate) fn list_rule(&mut self, group: &str, rule: Uuid) {
        let group = self.group(group, &[]);
        self.groups
            .get_mut(&group)
            .expect("a group")
            .acls
            .push(rule);
    }

    /// Adds an ACL with priority 1000 that no group or switch lists yet.
    pub(crate) fn rule(&mut self, direction: &str, matches: &str, action: &str) -> Uuid {
        let uuid = RowId::<Acl>::derived(&format!("{direction} {matches}")).uuid();
        let row = Acl {
            uuid,
            priority: 1000,
            direction: direction.to_owned(),
            match_expression: matches.to_owned(),
            action: action.to_owned(),
            ..Acl::default()
        };
        self.acls.insert(uuid, row);
        uuid
    }

    /// Adds a static MAC binding.
    pub(crate) fn mac_binding(&mut self, port: &str, ip: &str, mac: &str) -> Uuid {
        let uuid = RowId::<StaticMacBinding>::derived(&format!("{port} {ip}")).uuid();
        let row = StaticMacBinding {
            uuid,
            logical_port: port.to_owned(),
            ip: ip.to_owned(),
            mac: mac.to_owned(),
            ..StaticMacBinding::default()
        };
        self.mac_bindings.insert(uuid, row);
        uuid
    }

    /// Adds a load balancer that no switch or router lists yet.
    pub(crate) fn balancer(&mut self, name: &str, protocol: &str, vips: &[(&str, &str)]) -> Uuid {
        let uuid = RowId::<LoadBalancer>::derived(name).uuid();
        let text = |(vip, endpoints): &(&str, &str)| ((*vip).to_owned(), (*endpoints).to_owned());
        let row = LoadBalancer {
            uuid,
            name: name.to_owned(),
            protocol: (protocol != "tcp").then(|| protocol.to_owned()),
            vips: vips.iter().map(text).collect(),
            ..LoadBalancer::default()
        };
        self.balancers.insert(uuid, row);
        uuid
    }

    pub(crate) fn balancer_group(&mut self, name: &str, balancers: &[Uuid]) -> Uuid {
        let uuid = RowId::<LoadBalancerGroup>::derived(name).uuid();
        let row = LoadBalancerGroup {
            uuid,
            name: name.to_owned(),
            load_balancer: balancers.to_vec(),
        };
        self.balancer_groups.insert(uuid, row);
        uuid
    }

    /// Returns the inputs that turn `before` into this network.
    pub(crate) fn changes_since(&self, before: &Network) -> Vec<Input> {
        fn differing<K: Ord + Clone, V: PartialEq + Clone>(
            old: &BTreeMap<K, V>,
            new: &BTreeMap<K, V>,
            make: impl Fn(K, Option<V>) -> Input,
        ) -> Vec<Input> {
            let keys: BTreeSet<&K> = old.keys().chain(new.keys()).collect();
            keys.into_iter()
                .filter(|key| old.get(key) != new.get(key))
                .map(|key| make(key.clone(), new.get(key).cloned()))
                .collect()
        }
        let mut all = differing(&before.nodes, &self.nodes, Input::Node);
        all.extend(differing(&before.bindings, &self.bindings, Input::Binding));
        all.extend(differing(
            &before.plugs,
            &self.plugs,
            |(node, port), ofport| Input::Plug(node, port, ofport),
        ));
        all.extend(differing(&before.ports, &self.ports, |uuid, row| {
            Input::Nb(Change::LogicalSwitchPort(uuid, row.map(Arc::new)))
        }));
        all.extend(differing(&before.switches, &self.switches, |uuid, row| {
            Input::Nb(Change::LogicalSwitch(uuid, row.map(Arc::new)))
        }));
        all.extend(differing(
            &before.router_ports,
            &self.router_ports,
            |uuid, row| Input::Nb(Change::LogicalRouterPort(uuid, row.map(Arc::new))),
        ));
        all.extend(differing(&before.routers, &self.routers, |uuid, row| {
            Input::Nb(Change::LogicalRouter(uuid, row.map(Arc::new)))
        }));
        all.extend(differing(
            &before.balancers,
            &self.balancers,
            |uuid, row| Input::Nb(Change::LoadBalancer(uuid, row.map(Arc::new))),
        ));
        all.extend(differing(
            &before.balancer_groups,
            &self.balancer_groups,
            |uuid, row| Input::Nb(Change::LoadBalancerGroup(uuid, row.map(Arc::new))),
        ));
        all.extend(differing(
            &before.health_checks,
            &self.health_checks,
            |uuid, row| Input::Nb(Change::LoadBalancerHealthCheck(uuid, row.map(Arc::new))),
        ));
        let (old, new) = (&before.address_sets, &self.address_sets);
        all.extend(differing(old, new, |uuid, row| {
            Input::Nb(Change::AddressSet(uuid, row.map(Arc::new)))
        }));
        all.extend(differing(&before.groups, &self.groups, |uuid, row| {
            Input::Nb(Change::PortGroup(uuid, row.map(Arc::new)))
        }));
        all.extend(differing(&before.acls, &self.acls, |uuid, row| {
            Input::Nb(Change::Acl(uuid, row.map(Arc::new)))
        }));
        let (old, new) = (&before.ha_chassis, &self.ha_chassis);
        all.extend(differing(old, new, |uuid, row| {
            Input::Nb(Change::HaChassis(uuid, row.map(Arc::new)))
        }));
        let (old, new) = (&before.ha_chassis_groups, &self.ha_chassis_groups);
        all.extend(differing(old, new, |uuid, row| {
            Input::Nb(Change::HaChassisGroup(uuid, row.map(Arc::new)))
        }));
        let (old, new) = (&before.gateway_chassis, &self.gateway_chassis);
        all.extend(differing(old, new, |uuid, row| {
            Input::Nb(Change::GatewayChassis(uuid, row.map(Arc::new)))
        }));
        all.extend(differing(&before.nats, &self.nats, |uuid, row| {
            Input::Nb(Change::Nat(uuid, row.map(Arc::new)))
        }));
        all.extend(differing(
            &before.mac_bindings,
            &self.mac_bindings,
            |uuid, row| Input::Nb(Change::StaticMacBinding(uuid, row.map(Arc::new))),
        ));
        all.extend(differing(&before.routes, &self.routes, |uuid, row| {
            Input::Nb(Change::LogicalRouterStaticRoute(uuid, row.map(Arc::new)))
        }));
        all
    }

    /// Compiles the whole network at once.
    pub(crate) fn compile_with(&self, options: Options) -> (Compiler, Compilation) {
        let mut compiler = Compiler::new(options);
        for input in self.changes_since(&Network::default()) {
            compiler.apply(input);
        }
        let compilation = compiler.compile();
        (compiler, compilation)
    }

    pub(crate) fn compile(&self) -> Compiler {
        self.compile_with(Options::default()).0
    }
}

/// Returns a node's flows and groups as text, sorted, one per line.
pub(crate) fn dump(compiler: &Compiler, node: &NodeName) -> String {
    let Some(state) = compiler.desired(node) else {
        return "no such node\n".to_owned();
    };
    let mut flows: Vec<_> = state.flows().map(|flow| flow.flow()).collect();
    flows.sort_by(|one, two| {
        let key = |flow: &openflow_rs::Flow| (flow.table, std::cmp::Reverse(flow.priority));
        key(one)
            .cmp(&key(two))
            .then_with(|| one.matches.cmp(&two.matches))
    });
    let mut text = String::new();
    for group in state.groups().values() {
        let _ = writeln!(text, "{}", group.group());
    }
    for flow in flows {
        let _ = writeln!(text, "{flow}");
    }
    text
}

/// Flows and groups of every node, built from changes alone as in a node's session.
#[derive(Default)]
pub(crate) struct Switches {
    pub flows: BTreeMap<NodeName, BTreeMap<openflow_rs::FlowKey, openflow_rs::Flow>>,
    pub groups: BTreeMap<NodeName, BTreeMap<u32, openflow_rs::Group>>,
}

impl Switches {
    pub(crate) fn apply(&mut self, compilation: &Compilation) {
        for (node, delta) in &compilation.changed {
            let flows = self.flows.entry(node.clone()).or_default();
            for change in &delta.flows {
                match change {
                    FlowChange::Put(flow) => drop(flows.insert(flow.key().decode(), flow.flow())),
                    FlowChange::Remove(key) => {
                        assert!(
                            flows.remove(&key.decode()).is_some(),
                            "removed a flow that {node} does not have: {key:?}"
                        );
                    }
                }
            }
            let groups = self.groups.entry(node.clone()).or_default();
            for change in &delta.groups {
                match change {
                    GroupChange::Put(group) => drop(groups.insert(group.id, group.group())),
                    GroupChange::Remove(id) => {
                        assert!(
                            groups.remove(id).is_some(),
                            "removed a group that {node} does not have: {id}"
                        );
                    }
                }
            }
        }
    }
}

/// Returns the directives for the session of a node.
pub(crate) fn directives(compiler: &Compiler, node: usize) -> impl Iterator<Item = Directive> {
    let all = whole_update(compiler.desired(&node_name(node)).expect("a node")).directives;
    all.into_iter()
        .filter_map(|it| it.1.map(Arc::unwrap_or_clone))
}
