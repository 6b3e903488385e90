//! Draws the history of a seed: features, first objects, and then rounds of faults and changes.

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};

use super::addresses::{
    DNS_POD, JOIN_NETWORKS, NAMESPACES, NODES, POD_NETWORKS, SYSTEM, TENANTS, UNDERLAY_NETWORKS,
};
use super::features::{Feature, Features};
use super::history::{Fault, History, Step};
use super::state::{Change, Label, Pod, Replica, Service, State};
use crate::cases::random_policies;

pub(super) fn history(seed: u64) -> History {
    let mut draw = Draw::new(seed);
    draw.is_policy_only = seed % 5 == 3;
    let settings = draw.settings();
    let features = draw.some(&draw.served(&Feature::of_objects()));
    draw.history(settings, features)
}

/// Returns a history with all features that one cluster can have. Its pods have names that no other
/// `series` gives, but the same few owners. Its controller is never killed.
pub(super) fn with_everything(seed: u64, series: u64) -> History {
    let mut draw = Draw::new(seed);
    draw.series = Some(series);
    let settings = [Feature::DualStack, Feature::Geneve];
    let settings = Features(settings.into_iter().chain(Feature::OPTIONS).collect());
    let mut history = draw.history(settings, Feature::of_objects());
    for step in history.steps.values_mut() {
        if let Step::Begin(fault @ Fault::ControllerKilled) = step {
            *fault = Fault::ControllerFrozen;
        }
    }
    history
}

/// Returns one fault of each kind.
pub(super) fn faults(node: u8) -> [Fault; 6] {
    [
        Fault::ControllerKilled,
        Fault::ControllerFrozen,
        Fault::SwitchRestarts(node),
        Fault::LosesController(node),
        Fault::LosesPeer(node, node % 3 + 1),
        Fault::LosesEverything(node),
    ]
}

struct Draw {
    random: StdRng,
    is_policy_only: bool,
    /// A number for the names of pods, if other histories run on the same cluster.
    series: Option<u64>,
    /// The features that objects may use.
    features: Features,
    state: State,
    steps: Vec<Step>,
}

impl Draw {
    fn new(seed: u64) -> Draw {
        Draw {
            random: StdRng::seed_from_u64(seed),
            is_policy_only: false,
            series: None,
            features: Features::default(),
            state: State::default(),
            steps: Vec::new(),
        }
    }

    fn history(mut self, settings: Features, of_objects: Vec<Feature>) -> History {
        self.features = Features(of_objects.into_iter().collect());
        self.first_objects();
        for _ in 0..ROUNDS {
            self.steps.push(Step::Settle);
            self.round();
        }
        let steps = self.steps.into_iter().enumerate().collect();
        History { settings, steps }
    }

    /// Returns the name for a pod that the next step creates.
    fn new_name(&self, namespace: &str) -> String {
        let series = self.series.map(|it| format!("-{it}")).unwrap_or_default();
        format!("{namespace}/p{}{series}", self.steps.len())
    }

    fn settings(&mut self) -> Features {
        // Geneve counts twice, because only it can be encrypted.
        let encapsulation = self.one(&[&Feature::ENCAPSULATIONS[..], &[Feature::Geneve]].concat());
        let mut all = self.some(&Feature::OPTIONS);
        all.retain(|it| *it != Feature::Encryption || encapsulation == Feature::Geneve);
        all.extend([encapsulation, self.one(&Feature::FAMILIES)]);
        all.extend(self.is_policy_only.then_some(Feature::PolicyOnly));
        Features(self.served(&all).into_iter().collect())
    }

    /// Returns those of some features that the mode has.
    fn served(&self, all: &[Feature]) -> Vec<Feature> {
        let is_served = |it: &Feature| !self.is_policy_only || !Feature::OF_FULL_MODE.contains(it);
        all.iter().copied().filter(is_served).collect()
    }

    fn first_objects(&mut self) {
        let mut namespaces = vec!["shop", "shop", "shop", "office", "office"];
        if self.features.has(Feature::Tenants) {
            namespaces.extend(["red", "red", "blue"]);
        }
        for namespace in namespaces {
            self.add_pod(namespace);
        }
        if self.features.has(Feature::DomainNames) {
            let pod = Pod {
                app: "dns",
                resolves: false,
                ..self.pod()
            };
            self.change(Change::Pod(DNS_POD.to_owned(), Some(pod)));
        }
        for feature in self.features.0.clone() {
            self.put(feature);
        }
    }

    fn round(&mut self) {
        // Only pods that have run are removed, so the model knows the addresses of all pods.
        let mut old = Vec::from_iter(self.state.pods.clone());
        old.retain(|it| it.0 != DNS_POD);
        old.shuffle(&mut self.random);
        let mut is_fault = [
            true,
            self.random.random_bool(0.5),
            false,
            false,
            false,
            false,
        ];
        is_fault.shuffle(&mut self.random);
        for is_fault in is_fault {
            if is_fault {
                let node = self.one(&NODES);
                let fault = self.one(&faults(node));
                self.steps.push(Step::Begin(fault));
            } else {
                self.any_change(old.pop());
            }
            if self.random.random_bool(0.5) {
                self.steps.push(Step::Wait(500));
            }
        }
        // The second time outlasts a watch, and the third one a session.
        let time = self.one(&[1_000, 4_000, 9_000]);
        self.steps.push(Step::Wait(time));
    }

    fn any_change(&mut self, old: Option<(String, Pod)>) {
        let (namespace, label) = (self.one(&self.namespaces()), self.one(&LABELS));
        let features = Vec::from_iter(self.features.0.clone());
        let feature = features.choose(&mut self.random).copied();
        match (self.random.random_range(0..10), old, feature) {
            (0 | 1, Some((name, _)), _) => {
                self.change(Change::Pod(name, None));
                self.add_pod(namespace);
            }
            (2 | 3, Some((name, pod)), _) => {
                self.change(Change::Pod(name, Some(Pod { app: label, ..pod })));
            }
            (4..8, _, Some(feature)) => self.put(feature),
            (8, ..) => self.remove_any(),
            _ => self.change(Change::Team(namespace, label)),
        }
    }

    /// Creates or replaces an object of a feature.
    fn put(&mut self, feature: Feature) {
        match feature {
            Feature::EgressIp => {
                let (nodes, number) = (self.some(&NODES), self.one(&[1, 2]));
                let app = self.one(&LABELS);
                self.change(Change::Assignable(nodes));
                self.change(Change::Egress(number, Some(app)));
            }
            Feature::DomainNames => {
                let policies = self.domain_policies();
                self.change(Change::Policies(feature, Some(policies)));
            }
            Feature::Http => {
                if !self.is_policy_only {
                    self.put_replicas();
                }
                let policies = self.policies(feature);
                self.change(Change::Policies(feature, Some(policies)));
            }
            _ if feature == Feature::Cilium || Feature::POLICIES.contains(&feature) => {
                let policies = self.policies(feature);
                self.change(Change::Policies(feature, Some(policies)));
            }
            Feature::ClusterIp => self.put_service(1, feature, &NAMESPACES),
            Feature::NodePort => self.put_service(2, feature, &NAMESPACES),
            Feature::LoadBalancer => self.put_service(3, feature, &NAMESPACES),
            Feature::ExternalIps => self.put_service(4, feature, &NAMESPACES),
            Feature::Tenants => self.put_service(5, Feature::ClusterIp, &TENANTS[..1]),
            // A traffic policy has no object, so a Service changes its type instead.
            _ => {
                let kind = self.one(&self.served(&Feature::SERVICES));
                self.put_service(1, kind, &NAMESPACES);
            }
        }
    }

    /// Creates the missing replicas of the proxy, and replaces some of the others.
    fn put_replicas(&mut self) {
        for direction in ["ingress", "egress"] {
            if !self.state.replicas.contains_key(direction) || self.random.random_bool(0.3) {
                let (name, node) = (self.new_name(SYSTEM), self.one(&NODES));
                self.change(Change::Replica(direction, Replica { name, node }));
            }
        }
    }

    fn remove_any(&mut self) {
        let policies = self
            .state
            .policies
            .keys()
            .map(|it| Change::Policies(*it, None));
        let services = self
            .state
            .services
            .keys()
            .map(|it| Change::Service(*it, None));
        let egress = self.state.egress.keys().map(|it| Change::Egress(*it, None));
        let all = Vec::from_iter(policies.chain(services).chain(egress));
        if let Some(change) = all.choose(&mut self.random) {
            self.change(change.clone());
        }
    }

    fn add_pod(&mut self, namespace: &str) {
        let (name, mut pod) = (self.new_name(namespace), self.pod());
        // An address that one pod has resolved must stay closed for another on the same node.
        if let [Step::Change(Change::Pod(_, Some(first)))] = &self.steps[..]
            && self.features.has(Feature::DomainNames)
        {
            (pod.node, pod.resolves) = (first.node, !first.resolves);
        }
        self.change(Change::Pod(name, Some(pod)));
    }

    fn pod(&mut self) -> Pod {
        Pod {
            node: self.one(&NODES),
            app: self.one(&LABELS),
            resolves: self.random.random_bool(0.7),
            names_port: self.random.random_bool(0.7),
            has_owner: self.series.is_some(),
        }
    }

    fn put_service(&mut self, number: u8, kind: Feature, namespaces: &[&'static str]) {
        let [is_internal_local, is_external_local] =
            [Feature::InternalLocal, Feature::ExternalLocal]
                .map(|it| self.features.has(it) && self.random.random_bool(0.6));
        let service = Service {
            kind,
            namespace: namespaces[usize::from(number + 1) % namespaces.len()],
            app: self.one(&[None, None, Some("x"), Some("y")]),
            is_internal_local,
            is_external_local: is_external_local && kind != Feature::ClusterIp,
        };
        self.change(Change::Service(number, Some(service)));
    }

    /// Returns one or two policies of a kind.
    fn policies(&mut self, kind: Feature) -> Vec<Value> {
        let parts = ["10.128.0.0/24", "172.30.0.210/32"];
        let networks = [
            ["0.0.0.0/0", "::/0"],
            POD_NETWORKS,
            JOIN_NETWORKS,
            UNDERLAY_NETWORKS,
            parts,
        ];
        let networks = Vec::from_iter(networks.into_iter().flatten().map(str::to_owned));
        let (namespaces, mut all) = (self.namespaces(), Vec::new());
        if kind == Feature::Cilium {
            all = random_policies::of_cilium(&mut self.random, &namespaces, &networks);
        } else if kind == Feature::Http {
            let version = self.steps.len();
            all = random_policies::with_http(&mut self.random, &namespaces, &networks, version);
        }
        while all.is_empty() {
            all = random_policies::random(&mut self.random, &namespaces, &networks);
            all.retain(|it| it["kind"] == format!("{kind:?}"));
        }
        all.truncate(2);
        // Policies of the same priority have no order.
        for priority in all
            .iter_mut()
            .filter_map(|it| it.pointer_mut("/spec/priority"))
        {
            *priority = json!(priority.as_u64().map(|it| it + kind as u64));
        }
        all
    }

    /// Returns policies that allow DNS and one name, and deny the rest of the underlay.
    fn domain_policies(&mut self) -> Vec<Value> {
        let name = self.one(&["api.example.com", "*.example.com", "*.example.org"]);
        let ports = self.one(&[
            json!([]),
            json!([{"tcp": {"destinationPort": {"number": 80}}}]),
        ]);
        let namespace = |it: &[&str]| json!({"namespaces": {"matchExpressions": [{"key": NAME, "operator": "In", "values": it}]}});
        let clients = json!({
            "tier": "Admin", "priority": 1, "subject": namespace(&["shop", self.one(&NAMESPACES)]),
            "egress": [
                {"action": "Accept", "to": [namespace(&["kube-system"])]},
                {"action": "Accept", "to": [{"domainNames": [name]}], "protocols": ports},
                {"action": "Deny", "to": [{"networks": UNDERLAY_NETWORKS}]},
            ],
        });
        let server = json!({
            "tier": "Admin", "priority": 0, "subject": namespace(&["kube-system"]),
            "ingress": [{"action": "Accept", "from": [{"namespaces": {}}]}],
        });
        let policy = |name, spec| json!({"kind": "ClusterNetworkPolicy", "metadata": {"name": name}, "spec": spec});
        vec![policy("names", clients), policy("dns", server)]
    }

    fn namespaces(&self) -> Vec<&'static str> {
        let tenant = self.features.has(Feature::Tenants).then_some(TENANTS[0]);
        NAMESPACES.into_iter().chain(tenant).collect()
    }

    fn change(&mut self, change: Change) {
        self.state.apply(&change);
        self.steps.push(Step::Change(change));
    }

    fn one<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.random.random_range(..all.len())].clone()
    }

    fn some<T: Copy>(&mut self, all: &[T]) -> Vec<T> {
        all.iter()
            .copied()
            .filter(|_| self.random.random_bool(0.65))
            .collect()
    }
}

const NAME: &str = "kubernetes.io/metadata.name";
const ROUNDS: usize = 3;
/// The values that random policies select.
const LABELS: [Label; 3] = ["x", "y", "z"];
