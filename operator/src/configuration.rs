//! The ConfigMap `weft`: settings that the controller and node setup share.
//!
//! ```text
//!  ConfigMap ─▶ parse (pure) ─▶ fill gaps from the cluster ─▶ check ─▶ Configuration ─▶ saved in an annotation
//!                  ├─ invalid ─▶ Event; the saved configuration stays in force
//!                  └─ unknown key ─▶ Event; ignored, because a newer version of weft may know it
//! ```
//!
//! A running replica never changes its configuration. [`Settings::changed`] returns when there is a
//! new one, and the replica restarts with it.

pub(crate) mod defaults;
mod migration;
pub(crate) mod node;
mod pools;
mod remembered;
mod service_ranges;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams};
use kube::runtime::{WatchStreamExt as _, watcher};
use kube::{Api, Client, Resource as _};
use serde_json::json;
use tokio::sync::watch;
use tracing::{info, warn};
use weft_schema::internal::cover::NEEDS_FULL_MODE;
use weft_schema::internal::settings::{self, Features, Setting, Values};
use weft_stream::internal::LastingProblems;

use self::defaults::unknown_keys;
use crate::events::{warn_about, warn_of_retry, warn_of_watch};

/// A complete configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// Networks of the pods' addresses.
    pub cluster_cidrs: Vec<IpNet>,
    /// Networks of the Services' cluster IPs.
    pub service_cidrs: Vec<IpNet>,
    /// Networks of the addresses that nodes' hosts have in the cluster's network.
    pub join_cidrs: Vec<IpNet>,
    /// Networks from which Services of type `LoadBalancer` get addresses. Empty if weft allocates
    /// none.
    pub load_balancer_pools: Vec<IpNet>,
    /// Networks of the external addresses that Services specify themselves.
    pub external_cidrs: Vec<IpNet>,
    /// Networks in which namespaces may have their own subnets.
    pub namespace_cidrs: Vec<IpNet>,
    /// Range of node ports, such as `30000-32767`. `None` means Kubernetes' default.
    pub node_ports: Option<String>,
    /// Largest packet between nodes, in bytes. `None` means the MTU of each node's interface.
    pub mtu: Option<u16>,
    /// Datapath of the nodes' Open vSwitch: `auto`, `system` or `netdev`.
    pub datapath: String,
    /// URL of the API server that the controller uses. `None` means that the controller finds it.
    pub api_server: Option<String>,
    /// Any text that identifies the CAs. If it changes, new CAs are created.
    pub authorities: String,
}

/// All settings that a replica starts with.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InForce {
    /// The settings that other programs can read too.
    pub configuration: Configuration,
    /// Networks of the pods of another pod network that weft replaces; empty without a migration.
    pub migrate_from: Vec<IpNet>,
    /// The settings that northd reads as they are.
    pub features: Features,
    /// Port of the southbound view on the node's loopback address.
    pub southbound_port: Option<u16>,
}

/// Reads and watches the ConfigMap.
pub struct Settings {
    client: Client,
    maps: Api<ConfigMap>,
    check: Check,
}

/// Checks that the values of a configuration fit together. The error is a text for the user.
pub type Check = fn(&Configuration) -> Result<(), String>;

/// Content of the ConfigMap: texts by key.
type Data = BTreeMap<String, String>;

impl Settings {
    /// Uses the ConfigMap in this namespace.
    pub fn new(client: &Client, namespace: &str, check: Check) -> Self {
        Self {
            client: client.clone(),
            maps: Api::namespaced(client.clone(), namespace),
            check,
        }
    }

    /// Reports on the ConfigMap what users should know about a valid configuration. `reason` is one
    /// word in `CamelCase`.
    pub async fn notify(&self, reason: &str, notice: &str) {
        match self.maps.get_opt(NAME).await {
            Ok(Some(map)) => {
                warn_about(&self.client, &map.object_ref(&()), reason, notice).await;
            }
            _ => warn!("{notice}"),
        }
    }

    /// Returns the configuration to use. If the ConfigMap is missing or invalid, it returns the
    /// last valid one, or waits until there is one.
    pub async fn read(&self) -> Configuration {
        self.read_all().await.configuration
    }

    /// Like [`Settings::read`], with all settings.
    #[doc(hidden)]
    pub async fn read_all(&self) -> InForce {
        let mut reported = None;
        let problems = LastingProblems::of(format_args!("ConfigMap {NAME}"));
        loop {
            match self.try_read(&mut reported).await {
                Ok(Some(all)) => return all,
                Ok(None) => problems.set([reported.as_deref().unwrap_or(MISSING)]),
                Err(error) => warn_of_retry(format_args!("read ConfigMap {NAME}"), &error),
            }
            tokio::time::sleep(RETRY_PERIOD).await;
        }
    }

    /// Reads the ConfigMap once. Returns the last valid configuration if it is invalid, and `None`
    /// if there is no valid one.
    ///
    /// `reported` is the last error that users were informed of, so that each is reported once.
    async fn try_read(
        &self,
        reported: &mut Option<String>,
    ) -> Result<Option<InForce>, kube::Error> {
        let Some(map) = self.maps.get_opt(NAME).await? else {
            warn!("ConfigMap {NAME} {MISSING}");
            *reported = None;
            return Ok(None);
        };
        // Keys with a default that depends on the cluster's age keep their last value if missing.
        let data = remembered::data_of(&map);
        let problem = match self.check_new(&data, &map).await? {
            Ok(all) => {
                // The networks that the cluster supplied are saved too. Otherwise a change in the
                // cluster could make the saved configuration invalid.
                let complete = all.configuration.with_networks(data);
                if saved(&map).as_ref() != Some(&complete) {
                    self.save(&complete).await?;
                }
                return Ok(Some(all));
            }
            Err(problem) => problem,
        };
        let previous = match saved(&map) {
            Some(data) => self.complete_and_check(&data).await?.ok(),
            None => None,
        };
        if reported.as_ref() != Some(&problem) {
            let consequence = match previous {
                Some(_) => PREVIOUS_STAYS,
                None => "no node has a network until this is corrected",
            };
            self.report(&map, &problem, consequence).await;
            *reported = Some(problem);
        }
        Ok(previous)
    }

    /// Waits until the configuration differs from `in_force`, because the ConfigMap or the
    /// cluster's own networks changed.
    ///
    /// An invalid configuration does not count. While `leads` is true, this replica reports it, and
    /// keys that are unknown.
    pub async fn changed(&self, in_force: &Configuration, leads: &watch::Receiver<bool>) {
        let differs = |all: &InForce| all.configuration != *in_force;
        self.watch_until(differs, leads).await;
    }

    /// Like [`Settings::changed`], until `differs` returns true for the valid settings.
    #[doc(hidden)]
    pub async fn watch_until(
        &self,
        differs: impl Fn(&InForce) -> bool,
        leads: &watch::Receiver<bool>,
    ) {
        let only = watcher::Config::default().fields(&format!("metadata.name={NAME}"));
        let mut events = watcher(self.maps.clone(), only).default_backoff().boxed();
        let mut known = ConfigMap::default();
        let (mut reported, mut reported_keys) = (None, None);
        let mut polls = tokio::time::interval(POLL_PERIOD);
        let mut leads = leads.clone();
        let [of_keys, of_values, of_ranges] =
            [NAME; 3].map(|it| LastingProblems::of(format_args!("ConfigMap {it}")));
        loop {
            tokio::select! {
                event = events.try_next() => match event {
                    Ok(Some(watcher::Event::Apply(map) | watcher::Event::InitApply(map))) => known = map,
                    Ok(_) => continue,
                    Err(error) => {
                        warn_of_watch(format_args!("ConfigMap {NAME}"), &error);
                        continue;
                    }
                },
                // The cluster's own networks are not watched, so they are read again from time to
                // time.
                _ = polls.tick() => if known.metadata.name.is_none() { continue },
                Ok(()) = leads.changed() => if known.metadata.name.is_none() { continue },
            }
            let data = remembered::data_of(&known);
            let unknown = unknown_keys(&data);
            of_keys.set(&unknown);
            if *leads.borrow() && unknown != reported_keys {
                if let Some(notice) = &unknown {
                    let map = known.object_ref(&());
                    warn_about(&self.client, &map, "UnknownKey", notice).await;
                }
                reported_keys = unknown;
            }
            let checked = self.check_new(&data, &known).await;
            if let Ok(checked) = &checked {
                let problem = checked.as_ref().err();
                of_values.set(problem.map(|it| format!("{it}; {PREVIOUS_STAYS}")));
            }
            match checked {
                Ok(Ok(all)) if differs(&all) => {
                    return info!("configuration changed; this replica restarts with the new one");
                }
                Ok(Ok(InForce { configuration, .. })) => {
                    reported = None;
                    if let Ok(all) = service_ranges::list(&self.client).await {
                        of_ranges.set(service_ranges::unrouted(&all, &configuration.service_cidrs));
                    }
                    // Node setup reads its own keys from the saved configuration.
                    let complete = configuration.with_networks(data);
                    let is_due = *leads.borrow() && saved(&known).as_ref() != Some(&complete);
                    if is_due && let Err(error) = self.save(&complete).await {
                        warn_of_retry(format_args!("write to ConfigMap {NAME}"), &error);
                    }
                }
                Ok(Err(problem)) if reported.as_ref() == Some(&problem) => {}
                // Not recorded as reported: this replica may lead later, and then has to report it.
                Ok(Err(_)) if !*leads.borrow() => {}
                Ok(Err(problem)) => {
                    self.report(&known, &problem, PREVIOUS_STAYS).await;
                    reported = Some(problem);
                }
                Err(error) => warn_of_retry(format_args!("check ConfigMap {NAME}"), &error),
            }
        }
    }

    /// Like [`Settings::complete_and_check`], for the present content of `map`. New pools are also
    /// compared with the nodes.
    async fn check_new(
        &self,
        data: &Data,
        map: &ConfigMap,
    ) -> Result<Result<InForce, String>, kube::Error> {
        let checked = self.complete_and_check(data).await?;
        // The pods and the nodes would keep what the first mode has given them.
        if let (Ok(all), Some(Ok(before))) = (&checked, saved(map).as_ref().map(parse))
            && all.features.is_policy_only != before.features.is_policy_only
        {
            return Ok(Err(OTHER_MODE.to_owned()));
        }
        // A pool that weft does not announce may have a node's address, as with kube-vip.
        if let Ok(all) = &checked
            && all.features.announces()
            && saved(map).unwrap_or_default().get(pools::KEY) != data.get(pools::KEY)
            && let Some(problem) =
                pools::check(&self.client, &all.configuration.load_balancer_pools).await?
        {
            return Ok(Err(problem));
        }
        Ok(checked)
    }

    /// Builds a configuration from the ConfigMap's content. The inner error describes an invalid
    /// one to the user.
    async fn complete_and_check(
        &self,
        data: &Data,
    ) -> Result<Result<InForce, String>, kube::Error> {
        let values = match parse(data) {
            Ok(values) => values,
            Err(problem) => return Ok(Err(problem)),
        };
        let mut configuration = Configuration::of(values.clone());
        self.fill_from_cluster(&mut configuration).await?;
        fill_join_cidrs(&mut configuration);
        let checked = (self.check)(&configuration);
        let checked = checked.and_then(|()| migration::check(&values.migrate_from, &configuration));
        Ok(checked.map(|migrate_from| InForce {
            configuration,
            migrate_from,
            features: values.features,
            southbound_port: values.southbound_port.map(Into::into),
        }))
    }

    /// Fills in missing pod and Service networks from the cluster, or with the defaults if it does
    /// not specify them.
    async fn fill_from_cluster(
        &self,
        configuration: &mut Configuration,
    ) -> Result<(), kube::Error> {
        let is_complete =
            !configuration.cluster_cidrs.is_empty() && !configuration.service_cidrs.is_empty();
        if is_complete {
            return Ok(());
        }
        let system = Api::<ConfigMap>::namespaced(self.client.clone(), "kube-system");
        let kubeadm = system.get_opt("kubeadm-config").await?;
        let kubeadm = kubeadm.and_then(|map| map.data?.remove("ClusterConfiguration"));
        let mut ranges = Vec::new();
        if configuration.service_cidrs.is_empty() {
            ranges = service_ranges::list(&self.client).await?;
        }
        defaults::fill(configuration, &kubeadm.unwrap_or_default(), &ranges);
        Ok(())
    }

    /// Saves the configuration in force in an annotation of the ConfigMap.
    async fn save(&self, data: &Data) -> Result<(), kube::Error> {
        let text = serde_json::to_string(data).unwrap_or_default();
        let patch = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": NAME, "annotations": {IN_FORCE: text}},
        });
        let params = PatchParams::apply("weft").force();
        let patch = Patch::Apply(patch);
        self.maps.patch_metadata(NAME, &params, &patch).await?;
        Ok(())
    }

    async fn report(&self, map: &ConfigMap, problem: &str, consequence: &str) {
        let note = format!("{problem}; {consequence}");
        warn_about(&self.client, &map.object_ref(&()), "NotUsed", &note).await;
    }
}

impl Configuration {
    fn of(values: Values) -> Self {
        Self {
            cluster_cidrs: values.cluster_cidrs,
            service_cidrs: values.service_cidrs,
            join_cidrs: values.join_cidrs,
            load_balancer_pools: values.load_balancer_pools,
            external_cidrs: values.external_cidrs,
            namespace_cidrs: values.namespace_cidrs,
            node_ports: values.node_ports,
            mtu: values.mtu,
            datapath: values.datapath.unwrap_or_else(|| "auto".to_owned()),
            api_server: values.api_server,
            authorities: values.authorities,
        }
    }

    /// Returns the ConfigMap's content with the networks that were filled in, and without unknown
    /// keys.
    fn with_networks(&self, mut data: Data) -> Data {
        data.retain(|key, _| Setting::find(key).is_some());
        for (key, networks) in [
            ("clusterCIDRs", &self.cluster_cidrs),
            ("serviceCIDRs", &self.service_cidrs),
            ("joinCIDRs", &self.join_cidrs),
        ] {
            data.insert(key.to_owned(), text(networks));
        }
        data
    }

    /// Returns the networks of load balancers and `others`, as the value of an environment
    /// variable. A network that is a part of another is left out.
    pub(crate) fn external_networks(&self, others: &[IpNet]) -> String {
        let mut all = [&self.load_balancer_pools[..], &self.external_cidrs].concat();
        for other in others {
            if !all.iter().any(|it| it.contains(other)) {
                all.retain(|it| !other.contains(it));
                all.push(*other);
            }
        }
        text(&all)
    }

    /// Environment variables for node setup: name and value.
    pub(crate) fn variables(&self) -> [(&'static str, String); 6] {
        let pods = [&self.cluster_cidrs[..], &self.namespace_cidrs];
        let services = [
            &self.service_cidrs[..],
            &self.load_balancer_pools,
            &self.external_cidrs,
        ];
        [
            ("CLUSTER_CIDRS", text(&pods.concat())),
            ("SERVICE_CIDRS", text(&services.concat())),
            ("JOIN_CIDRS", text(&self.join_cidrs)),
            ("DATAPATH", self.datapath.clone()),
            ("NODE_PORTS", self.node_ports.clone().unwrap_or_default()),
            (
                "MTU",
                self.mtu.map(|mtu| mtu.to_string()).unwrap_or_default(),
            ),
        ]
    }
}

/// Returns the last valid configuration, which [`Settings::save`] has written.
fn saved(map: &ConfigMap) -> Option<Data> {
    let annotations = map.metadata.annotations.as_ref()?;
    serde_json::from_str(annotations.get(IN_FORCE)?).ok()
}

/// Parses the known keys. The error is a text for the user.
fn parse(data: &Data) -> Result<Values, String> {
    let mut values = Values::default();
    for (key, text) in data {
        if let Some(setting) = Setting::find(key) {
            let read = setting.read(&mut values, text);
            read.map_err(|problem| format!("{key}: {problem}"))?;
        }
    }
    values.check()?;
    // `Values` lacks this key, which only the set-up of nodes reads.
    let blocked = data.get("blockedForPods");
    if values.features.is_policy_only && blocked.is_some_and(|it| !it.trim().is_empty()) {
        return Err(format!("blockedForPods {NEEDS_FULL_MODE}; remove it"));
    }
    Ok(values)
}

/// Returns whether a text is the URL of an API server: `https://HOST` or `https://HOST:PORT`,
/// without a path.
#[must_use]
pub fn is_api_server(url: &str) -> bool {
    settings::is_api_server(url)
}

/// Sets missing networks for nodes' hosts to the defaults. Hosts get the address families that pods
/// have.
fn fill_join_cidrs(configuration: &mut Configuration) {
    if !configuration.join_cidrs.is_empty() {
        return;
    }
    let defaults = DEFAULT_JOIN.iter();
    let defaults = defaults.filter_map(|text| text.parse::<IpNet>().ok());
    let cluster = &configuration.cluster_cidrs;
    let is_of_cluster = |network: &IpNet| {
        let is_ipv4 = network.addr().is_ipv4();
        cluster
            .iter()
            .any(|other| other.addr().is_ipv4() == is_ipv4)
    };
    configuration.join_cidrs = defaults.filter(is_of_cluster).collect();
}

pub(crate) fn text(networks: &[IpNet]) -> String {
    let networks: Vec<String> = networks.iter().map(ToString::to_string).collect();
    networks.join(",")
}

pub(crate) const NAME: &str = "weft";
/// Annotation of the ConfigMap that holds the last valid configuration.
const IN_FORCE: &str = "weft.dev/in-force";
/// Networks of hosts if the ConfigMap specifies none.
const DEFAULT_JOIN: [&str; 2] = ["100.64.0.0/16", "fd77:6566:7400:1::/64"];
const OTHER_MODE: &str = "mode: it cannot change while weft is installed; remove weft first";
const PREVIOUS_STAYS: &str = "the previous configuration stays in force";
const MISSING: &str = "is missing; apply weft's manifests again";
const RETRY_PERIOD: Duration = Duration::from_secs(5);
/// Longest time until a change of the cluster's own networks is noticed.
const POLL_PERIOD: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    fn data(pairs: &[(&str, &str)]) -> Data {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect()
    }

    #[tokio::test]
    async fn a_missing_config_map_is_a_lasting_problem_while_a_replica_waits_for_it() {
        let server = tower::service_fn(|_: http::Request<kube::client::Body>| async {
            let status =
                r#"{"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404}"#;
            let body = kube::client::Body::from(status.as_bytes().to_vec());
            http::Response::builder().status(404).body(body)
        });
        let settings = Settings::new(&Client::new(server, "weft-system"), "weft-system", |_| {
            Ok(())
        });
        let is_listed = || {
            let all = weft_stream::internal::lasting_problems();
            all.iter()
                .any(|(owner, message)| owner.name == "ConfigMap weft" && message == MISSING)
        };
        let listed = async {
            while !is_listed() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            configuration = settings.read() => panic!("{configuration:?}"),
            listed = tokio::time::timeout(Duration::from_secs(60), listed) => listed.unwrap(),
        }
        assert!(!is_listed());
    }

    #[tokio::test]
    async fn a_new_pool_with_the_address_of_a_node_is_refused() {
        let server = tower::service_fn(|request: http::Request<kube::client::Body>| async move {
            let node = json!({"metadata": {"name": "n1"},
                "status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.5"}]}});
            let page = match request.uri().to_string().contains("continue=next") {
                false => json!({"metadata": {"continue": "next"}, "items": []}),
                true => json!({"metadata": {}, "items": [node]}),
            };
            http::Response::builder().body(kube::client::Body::from(page.to_string().into_bytes()))
        });
        let client = Client::new(server, "weft-system");
        let settings = Settings::new(&client, "weft-system", |_| Ok(()));
        for (pool, announce, before, is_refused) in [
            ("192.0.2.5-192.0.2.9", "layer2", "192.0.2.6/32", true),
            ("192.0.2.6-192.0.2.9", "layer2", "", false),
            ("192.0.2.5/32", "none", "", false),
            // A node that joins later does not invalidate the configuration in force.
            ("192.0.2.5/32", "layer2", "192.0.2.5/32", false),
        ] {
            let saved = json!({pools::KEY: before}).to_string();
            let map = json!({"metadata": {"annotations": {IN_FORCE: saved}}});
            let given = data(&[
                (pools::KEY, pool),
                ("announce", announce),
                ("clusterCIDRs", "10.0.0.0/16"),
                ("serviceCIDRs", "10.96.0.0/16"),
            ]);
            let map = serde_json::from_value(map).unwrap();
            let error = settings.check_new(&given, &map).await.unwrap().err();
            let names_node = error.map(|it| it.contains("192.0.2.5 of node n1"));
            assert_eq!(names_node, is_refused.then_some(true), "{pool} {announce}");
        }
    }

    #[test]
    fn hosts_get_the_address_families_of_the_pods_by_default() {
        let empty = parse(&data(&[("clusterCIDRs", ""), ("datapath", "auto")])).unwrap();
        assert_eq!(empty.cluster_cidrs, []);
        for (cluster, hosts) in [("10.0.0.0/16", 1), ("10.0.0.0/16, fd00::/64", 2)] {
            let mut parsed = Configuration::of(parse(&data(&[("clusterCIDRs", cluster)])).unwrap());
            fill_join_cidrs(&mut parsed);
            assert_eq!(
                (parsed.cluster_cidrs.len(), parsed.join_cidrs.len()),
                (hosts, hosts)
            );
        }
    }

    #[test]
    fn the_error_for_an_invalid_value_names_its_key() {
        for (key, value, expected) in [
            ("clusterCIDRs", "10.0.0.0", "clusterCIDRs: \"10.0.0.0\""),
            ("datapath", "fast", "datapath: \"fast\""),
            ("datapath", "", "datapath: \"\""),
            (
                "podBlocks",
                "yes",
                "podBlocks: \"yes\" is not valid; write node or namespace",
            ),
            ("multicast", "yes", "multicast: \"yes\""),
            ("announce", "arp", "announce: \"arp\""),
            ("watchInterval", "1s", "watchInterval: \"1s\""),
            ("watchInterval", "10001", "watchInterval: \"10001\""),
            ("nodePorts", "80", "nodePorts: expected"),
            ("cniBinDir", "bin", "cniBinDir: \"bin\""),
            ("cniConfDir", "/etc/cni net", "cniConfDir: \"/etc/cni net\""),
            ("firewall", "off", "firewall: \"off\""),
            ("mtu", "900", "mtu: \"900\""),
            ("dnsService", "kube-dns", "dnsService: \"kube-dns\""),
            (
                "egressExceptions",
                "10.0.0.0",
                "egressExceptions: \"10.0.0.0\"",
            ),
            ("blockedForPods", "22623,ssh", "blockedForPods: "),
            ("apiServer", "10.0.0.1:6443", "apiServer: \"10.0.0.1:6443\""),
        ] {
            let error = parse(&data(&[(key, value)])).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }

    #[test]
    fn nodes_get_each_external_address_in_one_network() {
        let given = [("externalCIDRs", "192.0.2.0/24,198.51.100.0/28")];
        let configuration = Configuration::of(parse(&data(&given)).unwrap());
        let pools = settings::networks("192.0.2.8/29,198.51.100.0/24,203.0.113.7/32").unwrap();
        assert_eq!(
            configuration.external_networks(&pools),
            "192.0.2.0/24,198.51.100.0/24,203.0.113.7/32"
        );
    }

    #[test]
    fn an_unknown_key_is_reported_and_changes_nothing() {
        let known = data(&[("mtu", "1400"), ("clusterCIDRs", "10.0.0.0/16")]);
        let mut with_another = known.clone();
        with_another.insert("fromTheFuture".to_owned(), "yes".to_owned());
        let parsed = parse(&with_another).unwrap();
        assert_eq!(parsed, parse(&known).unwrap());
        let notice = unknown_keys(&with_another).unwrap();
        assert!(notice.starts_with("fromTheFuture: unknown"), "{notice}");
        assert_eq!(unknown_keys(&known), None);
        // Versions that refuse unknown keys can still use the saved configuration after a rollback.
        let saved = Configuration::of(parsed).with_networks(with_another);
        assert!(!saved.contains_key("fromTheFuture"), "{saved:?}");
    }

    #[test]
    fn a_saved_configuration_is_complete_without_the_cluster() {
        let given = data(&[("mtu", "1400"), ("clusterCIDRs", "")]);
        let mut in_force = Configuration::of(parse(&given).unwrap());
        in_force.cluster_cidrs = settings::networks("10.0.0.0/16,fd00::/64").unwrap();
        in_force.service_cidrs = settings::networks("10.96.0.0/16").unwrap();
        fill_join_cidrs(&mut in_force);
        assert_eq!(
            parse(&in_force.with_networks(given)).map(Configuration::of),
            Ok(in_force)
        );
    }
}
