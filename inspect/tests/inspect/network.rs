//! An observer and a compiler with a small network, and the counts that its switches would report.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use weft_compiler::internal::{Pattern, Point, Transport};
use weft_compiler::{Binding, Compiler, Input, Node, NodeName, Ofport, Options};
use weft_inspect::document::Layout;
use weft_inspect::internal::connections::{
    Count, Selection, Tally, find_rules, find_rules_while, tallied,
};
use weft_inspect::{Answer, Observer, Query, Snapshot};
use weft_schema::internal::WORKLOAD;
use weft_schema::keys;
use weft_schema::nb::{
    Acl, Change, LoadBalancer, LogicalRouter, LogicalRouterPort, LogicalSwitch, LogicalSwitchPort,
    PortGroup,
};

pub(crate) struct Network {
    pub(crate) observer: Observer,
    compiler: Compiler,
    pub(crate) now_ms: u64,
    /// False if a tally leaves no time for traces.
    pub(crate) has_time: bool,
    switches: BTreeMap<String, LogicalSwitch>,
    /// By name of the port.
    places: BTreeMap<String, (NodeName, Ofport)>,
    pub(crate) inputs: Vec<Input>,
}

impl Network {
    /// Returns a replica that keeps some of the nodes n1 and n2. A router joins `shop`, `office`
    /// and the hosts. `red` is a tenant with the addresses of `shop`.
    pub(crate) fn new(kept: &[&str]) -> Network {
        let mut network = Network {
            observer: Observer::default(),
            compiler: Compiler::new(Options::default()),
            now_ms: 3_600_000,
            has_time: true,
            switches: BTreeMap::new(),
            places: BTreeMap::new(),
            inputs: Vec::new(),
        };
        network.keep(kept);
        let joined = ["shop", "office", "_join"];
        for (number, switch) in (1..).zip(joined) {
            network.join(switch, number);
        }
        let router = LogicalRouter {
            uuid: id("router"),
            ports: sorted(joined.map(|it| id(&format!("to_{it}"))).into()),
            ..LogicalRouter::default()
        };
        network.add(Change::LogicalRouter(router.uuid, Some(router.into())));
        for (number, node) in [(1, "n1"), (2, "n2")] {
            let tunnel = Node {
                encap_ip: [192, 168, 0, number].into(),
                tunnel_ofport: Ofport::new(65_000).unwrap(),
            };
            network.inputs.push(Input::Node(node.into(), Some(tunnel)));
            let mut host = port(&format!("_join_{node}"), &format!("10.0.3.{number}"), node);
            host.options.insert(keys::HOST.into(), "true".into());
            network.attach("_join", host);
        }
        network.pod("shop/web-0", "10.0.1.10", "n1");
        network.pod("shop/web-1", "10.0.1.11", "n2");
        network.pod("shop/db-0", "10.0.1.20", "n2");
        network.pod("office/desk-0", "10.0.2.10", "n1");
        network.pod("red/app-0", "10.0.1.10", "n1");
        network.pod("red/cache-0", "10.0.1.99", "n2");
        let service = LoadBalancer {
            uuid: id("service"),
            vips: texts(&[
                ("10.96.0.5:5432", "10.0.1.20:5432"),
                ("169.254.77.2:30432", "10.0.1.20:5432"),
            ]),
            external_ids: texts(&[(keys::NAMESPACE, "shop"), (keys::SERVICE, "sql")]),
            ..LoadBalancer::default()
        };
        network.add(Change::LoadBalancer(service.uuid, Some(service.into())));
        network.compile();
        for node in kept {
            network.tally(node, Vec::new());
        }
        network
    }

    pub(crate) fn keep(&mut self, kept: &[&str]) {
        let nodes = ["n1", "n2"].map(|it| (it.into(), kept.contains(&it)));
        self.observer.set_nodes(nodes.into(), self.now_ms);
    }

    fn join(&mut self, switch: &str, number: u8) {
        let name = format!("to_{switch}");
        let of_router = LogicalRouterPort {
            uuid: id(&name),
            name: name.clone(),
            mac: format!("02:00:00:00:ff:0{number}"),
            networks: [format!("10.0.{number}.254/24")].into(),
            ..LogicalRouterPort::default()
        };
        let row = LogicalSwitchPort {
            uuid: id(&format!("from_{switch}")),
            name: format!("from_{switch}"),
            kind: "router".into(),
            addresses: ["router".to_owned()].into(),
            options: texts(&[(keys::ROUTER_PORT, &name)]),
            ..LogicalSwitchPort::default()
        };
        self.add(Change::LogicalRouterPort(id(&name), Some(of_router.into())));
        self.switch(switch).ports.push(row.uuid);
        self.add(Change::LogicalSwitchPort(row.uuid, Some(row.into())));
    }

    /// Adds a pod. Its name up to the last hyphen is that of its Deployment, and of its identity.
    pub(crate) fn pod(&mut self, name: &str, address: &str, node: &str) {
        let (namespace, _) = name.split_once('/').unwrap();
        self.attach(namespace, pod_port(name, address, node));
    }

    /// Gives a pod another identity, as a change of its labels does.
    pub(crate) fn relabel(&mut self, name: &str, address: &str, node: &str) {
        let mut row = pod_port(name, address, node);
        let other = format!("{:012x}", identity(name));
        row.external_ids.insert(keys::IDENTITY.into(), other);
        self.add(Change::LogicalSwitchPort(row.uuid, Some(row.into())));
    }

    fn attach(&mut self, switch: &str, row: LogicalSwitchPort) {
        let binding = Binding {
            node: row.options[keys::REQUESTED_CHASSIS].as_str().into(),
            ofport: Ofport::new(u16::try_from(self.places.len()).unwrap() + 1).unwrap(),
            enforced_mtu: None,
        };
        let place = (binding.node.clone(), binding.ofport);
        self.places.insert(row.name.clone(), place);
        self.switch(switch).ports.push(row.uuid);
        let name = row.name.as_str().into();
        self.add(Change::LogicalSwitchPort(row.uuid, Some(row.into())));
        self.inputs.push(Input::Binding(name, Some(binding)));
    }

    pub(crate) fn remove(&mut self, port: &str) {
        for switch in self.switches.values_mut() {
            switch.ports.retain(|it| *it != id(port));
        }
        self.add(Change::LogicalSwitchPort(id(port), None));
        self.inputs.push(Input::Binding(port.into(), None));
    }

    pub(crate) fn remove_switch(&mut self, name: &str) {
        let switch = self.switches.remove(name).unwrap();
        self.add(Change::LogicalSwitch(switch.uuid, None));
    }

    /// Sets the only ACL of the NetworkPolicy `shop/NAME`, which is about packets to `shop/db-0`.
    pub(crate) fn policy(&mut self, name: &str, action: &str, matches: &str) {
        let row = Acl {
            uuid: id(name),
            direction: "to-lport".into(),
            priority: 1_000,
            match_expression: format!("outport == \"shop_db-0\" && {matches}"),
            action: action.into(),
            external_ids: texts(&[
                (keys::POLICY, &format!("NetworkPolicy/{name}")),
                (keys::NAMESPACE, "shop"),
            ]),
            ..Acl::default()
        };
        self.switch("shop").acls.push(row.uuid);
        self.add(Change::Acl(row.uuid, Some(row.into())));
    }

    /// Stages the NetworkPolicy `shop/staged`, which denies some packets to `shop/db-0`.
    pub(crate) fn stage(&mut self, matches: &str) {
        let mut row = Acl {
            uuid: id("staged"),
            direction: "to-lport".into(),
            match_expression: format!("outport == @db && {matches}"),
            action: "drop".into(),
            external_ids: texts(&[
                (keys::POLICY, "NetworkPolicy/staged"),
                (keys::NAMESPACE, "shop"),
            ]),
            ..Acl::default()
        };
        let mut held = weft_schema::internal::AclRow::of(&row);
        weft_schema::internal::staged::stage(&mut held);
        row = held.view();
        let group = PortGroup {
            uuid: id("group"),
            name: "db".into(),
            ports: vec![id("shop_db-0")],
            acls: vec![row.uuid],
            ..PortGroup::default()
        };
        self.add(Change::Acl(row.uuid, Some(row.into())));
        self.add(Change::PortGroup(group.uuid, Some(group.into())));
        self.compile();
    }

    fn switch(&mut self, name: &str) -> &mut LogicalSwitch {
        let new = || LogicalSwitch {
            uuid: id(name),
            name: name.to_owned(),
            ..LogicalSwitch::default()
        };
        self.switches.entry(name.to_owned()).or_insert_with(new)
    }

    fn add(&mut self, change: Change) {
        self.inputs.push(Input::Nb(change));
    }

    pub(crate) fn compile(&mut self) {
        let inputs = self.observe();
        inputs.into_iter().for_each(|it| self.compiler.apply(it));
        let compilation = self.compiler.compile();
        self.observer.compiled(&compilation, Duration::ZERO);
    }

    /// Gives the changes only to the observer, and returns them.
    pub(crate) fn observe(&mut self) -> Vec<Input> {
        for mut switch in self.switches.clone().into_values() {
            (switch.ports, switch.acls) = (sorted(switch.ports), sorted(switch.acls));
            self.add(Change::LogicalSwitch(switch.uuid, Some(Arc::new(switch))));
        }
        self.observer.compiling(&self.inputs, self.now_ms);
        std::mem::take(&mut self.inputs)
    }

    pub(crate) fn place(&self, port: &str) -> (NodeName, Ofport) {
        self.places[port].clone()
    }

    /// Reports one TCP connection at a port. `SOURCE DESTINATION PORT` may have `*` for each.
    pub(crate) fn count(&mut self, port: &str, point: Point, entry: &str) {
        self.count_with(port, point, entry, |_| {});
    }

    pub(crate) fn count_with(
        &mut self,
        port: &str,
        point: Point,
        entry: &str,
        change: impl FnOnce(&mut Count),
    ) {
        let (node, ofport) = self.place(port);
        let words = Vec::from_iter(entry.split(' '));
        let [source, destination] = [0, 1].map(|it| words[it].parse::<IpAddr>().ok());
        let pattern = Pattern {
            ofport,
            point,
            is_ipv6: false,
            identity: None,
            source,
            destination,
            protocol: Some(Transport::Tcp),
            port: words[2].parse().ok(),
            service: words.get(3).map(|it| it.parse().unwrap()),
        };
        let mut count = Count {
            pattern,
            rise: 1,
            idle: Duration::ZERO,
            is_inherited: false,
        };
        change(&mut count);
        self.tally(node.as_str(), vec![count]);
    }

    /// Reports that a port had no room to note a connection of an identity.
    pub(crate) fn gap(&mut self, port: &str, point: Point, identity: u64) {
        let (node, ofport) = self.place(port);
        let pattern = Pattern {
            ofport,
            point,
            is_ipv6: false,
            identity: Some(identity),
            source: None,
            destination: None,
            protocol: None,
            port: None,
            service: None,
        };
        let tally = Tally {
            recorded_for: Some(Duration::ZERO),
            gaps: vec![Count {
                pattern,
                rise: 1,
                idle: Duration::ZERO,
                is_inherited: false,
            }],
            ..Tally::default()
        };
        tallied(&mut self.observer, &node, &tally, self.now_ms);
    }

    fn tally(&mut self, node: &str, counts: Vec<Count>) {
        let tally = Tally {
            recorded_for: Some(Duration::ZERO),
            counts,
            ..Tally::default()
        };
        tallied(&mut self.observer, &node.into(), &tally, self.now_ms);
        find_rules_while(
            &mut self.observer,
            None,
            &mut self.compiler,
            self.now_ms,
            || self.has_time,
        );
    }

    /// Answers as a replica does, through JSON.
    pub(crate) fn ask(&mut self, query: &Query) -> Snapshot {
        let (observer, compiler) = (&mut self.observer, &mut self.compiler);
        find_rules(observer, Some(query), compiler, self.now_ms);
        let snapshot = observer.answer(query, Some(compiler), self.now_ms);
        serde_json::from_value(serde_json::to_value(snapshot).unwrap()).unwrap()
    }
}

/// Returns the lines that `weft connections` prints for some replicas, with single spaces.
pub(crate) fn printed(replicas: &mut [&mut Network], selection: Selection) -> Vec<String> {
    let query = Query::Connections(selection);
    let merged = Snapshot::merge(replicas.iter_mut().map(|it| it.ask(&query)).collect());
    let text = Answer::new(&query, &merged.unwrap(), 0).text(Layout::default());
    let line = |it: &str| Vec::from_iter(it.split_whitespace()).join(" ");
    text.lines().map(line).collect()
}

pub(crate) fn identity(workload: &str) -> u64 {
    id(workload).as_u64_pair().1 >> 16 | 1 << 40
}

fn pod_port(name: &str, address: &str, node: &str) -> LogicalSwitchPort {
    let (namespace, pod) = name.split_once('/').unwrap();
    let (workload, _) = pod.rsplit_once('-').unwrap();
    let mut row = port(&keys::pod_port(namespace, pod), address, node);
    let identity = identity(&format!("{namespace}/{workload}"));
    row.external_ids = texts(&[
        (keys::POD, pod),
        (WORKLOAD, &format!("Deployment/{workload}")),
        (keys::IDENTITY, &format!("{identity:012x}")),
    ]);
    row
}

fn port(name: &str, address: &str, node: &str) -> LogicalSwitchPort {
    let [.., a, b, c] = id(name).into_bytes();
    LogicalSwitchPort {
        uuid: id(name),
        name: name.to_owned(),
        addresses: [format!("02:00:00:{a:02x}:{b:02x}:{c:02x} {address}")].into(),
        options: texts(&[(keys::REQUESTED_CHASSIS, node)]),
        ..LogicalSwitchPort::default()
    }
}

fn id(name: &str) -> Uuid {
    weft_schema::RowId::<LogicalSwitch>::derived(name).uuid()
}

fn sorted(mut rows: Vec<Uuid>) -> Vec<Uuid> {
    rows.sort_unstable();
    rows.dedup();
    rows
}

fn texts(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|it| (it.0.into(), it.1.into())).collect()
}
