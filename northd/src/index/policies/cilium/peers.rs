//! Parses the peers of a rule: endpoints, entities, networks, nodes, Services or domain names.
//!
//! Networks and domain names match only the world, and never a pod or a node. An *entity* is a word
//! for a class of peers, such as `cluster`.

use ipnet::IpNet;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{
    LabelSelector as Written, LabelSelectorRequirement as Term,
};
use serde::Deserialize;
use serde_json::Value;
use weft_schema::internal::cilium::Class;
use weft_schema::internal::domain_name::Pattern;

use super::cidr_group::{CidrGroup, network};
use super::rule::{List, RuleReader};
use super::selector::{Conditions, equals, holds, terms};
use crate::index::objects::document::WrittenSelector;
use crate::index::policies::spec::{Classes, EXCEPTIONS_MAX, PEERS_MAX, Peer};
use crate::index::workloads::labels::{LabelSelector, NAME_LABEL, PodSelector};

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WrittenSet {
    cidr: Option<String>,
    cidr_group_ref: Option<String>,
    cidr_group_selector: Option<Value>,
    except: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WrittenService {
    k8s_service: Option<WrittenName>,
    k8s_service_selector: Option<WrittenSearch>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WrittenName {
    service_name: String,
    namespace: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
struct WrittenSearch {
    selector: Value,
    namespace: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase", expecting = "an object")]
struct WrittenDomain {
    match_name: Option<String>,
    match_pattern: Option<String>,
}

impl RuleReader<'_, '_> {
    /// Reads the peers of a rule, and reports its unknown fields. The inner `None` stands for a
    /// rule without peers.
    pub(super) fn peers(
        &mut self,
        field: &str,
        list: List,
        rule: &Value,
    ) -> Option<Option<Vec<Peer>>> {
        let side = if list.is_ingress { "from" } else { "to" };
        let (mut written, mut has_empty_list) = (None, false);
        for (key, value) in rule.as_object().into_iter().flatten() {
            let field = format!("{field}.{key}");
            let is_empty = value.as_array().is_some_and(Vec::is_empty);
            let kind = match (key.as_str(), key.strip_prefix(side)) {
                _ if value.is_null() => continue,
                ("toPorts" | "icmps", _) => continue,
                ("authentication", _) if !list.denies => continue,
                (_, Some("Services" | "FQDNs" | "Groups" | "Requires")) if is_empty => continue,
                (_, Some(kind @ ("Endpoints" | "Entities" | "CIDR" | "CIDRSet" | "Nodes"))) => kind,
                (_, Some(kind @ "Services")) if !list.is_ingress => kind,
                (_, Some(kind @ "FQDNs")) if !list.is_ingress && !list.denies => kind,
                (_, Some("Requires")) => {
                    let message = "is not served by weft, and does not limit other rules; add its labels to the selectors of those";
                    return self.reading.reject(field, message);
                }
                (_, Some("Groups")) => {
                    let message = "is not served by weft; name networks or endpoints instead";
                    return self.reading.reject(field, message);
                }
                _ => {
                    return self
                        .reading
                        .reject(field, "is unknown here; correct or remove it");
                }
            };
            has_empty_list |= is_empty;
            if !is_empty && written.replace((kind, field.clone(), value)).is_some() {
                let message = "is a second kind of peers in one rule, for which Cilium ignores the whole policy; write a rule for each kind";
                return self.reading.reject(field, message);
            }
        }
        let Some((kind, field, value)) = written.filter(|_| !has_empty_list) else {
            return Some(has_empty_list.then(Vec::new));
        };
        let Some(entries) = value.as_array() else {
            return (self.reading).reject(field, "is not a list; write a dash before each entry");
        };
        let mut peers = Vec::new();
        for (at, entry) in entries.iter().enumerate() {
            let Some(read) = self.entry(kind, &format!("{field}[{at}]"), entry) else {
                return self.abandon(&peers);
            };
            peers.extend(read);
            if peers.len().max(at) > PEERS_MAX {
                let message = format!("stands for more than {PEERS_MAX} peers; divide the rule");
                self.reading.refuse(field, message);
                return self.abandon(&peers);
            }
        }
        peers.sort_unstable();
        peers.dedup();
        Some(Some(peers))
    }

    /// Counts the work for the peers of a rule that has an error.
    fn abandon<T>(&mut self, peers: &[Peer]) -> Option<T> {
        self.limits.flows = self.limits.flows.saturating_add(peers.len());
        None
    }

    fn entry(&mut self, kind: &str, field: &str, entry: &Value) -> Option<Vec<Peer>> {
        match kind {
            "Endpoints" => self.endpoints(field, entry),
            "Entities" => {
                let name: String = self.reading.parse(field, entry)?;
                let message = format!(
                    "\"{name}\" is no entity; write one such as world, cluster, host, remote-node, kube-apiserver or all"
                );
                self.entity(&name)
                    .or_else(|| self.reading.reject(field, message))
            }
            "CIDR" => {
                let text: String = self.reading.parse(field, entry)?;
                Some(vec![outside(self.network(field, &text)?, Vec::new())])
            }
            "CIDRSet" => self.network_set(field, entry),
            "Nodes" => {
                let terms =
                    Vec::from_iter(terms(&self.selector(field, entry)?).map(without_source));
                Some(vec![match terms.is_empty() {
                    true => Peer::Class(Classes::Only(Class::Node)),
                    false => Peer::Nodes(all_of(terms)).of_class(Class::Node),
                }])
            }
            "Services" => self.services(field, entry),
            _ => Some(vec![Peer::Domain(self.pattern(field, entry)?)]),
        }
    }

    /// Reads a label selector without any error.
    pub(super) fn selector(&mut self, field: &str, written: &Value) -> Option<Written> {
        let selector = Written::from(self.reading.parse::<WrittenSelector>(field, written)?);
        self.reading.selector(&selector, field).map(|_| selector)
    }

    fn endpoints(&mut self, field: &str, entry: &Value) -> Option<Vec<Peer>> {
        let selector = self.selector(field, entry)?;
        let is_of_networks = |it: &Term| NETWORK_SOURCES.iter().any(|own| it.key.starts_with(own));
        if terms(&selector).any(|it| is_of_networks(&it)) {
            let message = "selects networks by Cilium's labels; name them in a CIDR rule instead";
            return self.reading.reject(field, message);
        }
        let mut conditions = Conditions::of(&selector, self.around.cluster_name);
        let mut peers = Vec::new();
        for labels in RESERVED {
            if let Some(name) = labels
                .first()
                .filter(|_| conditions.selects_reserved(labels))
            {
                peers.extend(self.entity(name)?);
            }
        }
        let own = &self.reading.id.namespace;
        if conditions.is_local() && !own.is_empty() {
            conditions.namespaces.push(equals(NAME_LABEL, own));
        }
        peers.extend(pod_selector(conditions).map(Peer::Pods));
        Some(peers)
    }

    /// `None` if there is no such entity.
    fn entity(&mut self, name: &str) -> Option<Vec<Peer>> {
        let only = |class| Peer::Class(Classes::Only(class));
        let [ipv4, ipv6] = EVERYTHING.map(|it| outside(it, Vec::new()));
        Some(match name {
            "all" => vec![Peer::Class(Classes::Cluster), only(Class::World)],
            "cluster" | "cluster-mesh" => {
                // An API server outside the cluster belongs to it too.
                let others = self.around.api_server().iter();
                let others = others.filter(|it| matches!(it, Peer::Block(..))).cloned();
                others.chain([Peer::Class(Classes::Cluster)]).collect()
            }
            "host" => vec![only(Class::Host)],
            "remote-node" => vec![only(Class::Node)],
            "kube-apiserver" => self.around.api_server().to_vec(),
            "world" => vec![only(Class::World)],
            "world-ipv4" => vec![ipv4],
            "world-ipv6" => vec![ipv6],
            "init" | "health" | "ingress" | "unmanaged" | "none" => Vec::new(),
            _ => return None,
        })
    }

    fn network(&mut self, field: &str, text: &str) -> Option<IpNet> {
        network(text).map_or_else(|message| self.reading.reject(field, message), Some)
    }

    /// Reads an entry of `fromCIDRSet` or `toCIDRSet`.
    fn network_set(&mut self, field: &str, entry: &Value) -> Option<Vec<Peer>> {
        let set: WrittenSet = self.reading.parse(field, entry)?;
        let mut except = Vec::new();
        for (at, text) in set.except.iter().flatten().enumerate() {
            except.push(self.network(&format!("{field}.except[{at}]"), text)?);
        }
        let networks = match (set.cidr, set.cidr_group_ref, set.cidr_group_selector) {
            (Some(text), None, None) => {
                let whole = self.network(&format!("{field}.cidr"), &text)?;
                if let Some(other) = except.iter().find(|it| !whole.contains(&it.addr())) {
                    let message = format!("{other} is not a part of {whole}; correct or remove it");
                    return self.reading.reject(format!("{field}.except"), message);
                }
                vec![whole]
            }
            (None, Some(name), None) => match self.around.group(&name) {
                Some(group) => self.networks_of(field, (&name, group))?.to_vec(),
                None => Vec::new(),
            },
            (None, None, Some(selector)) => self.selected_groups(field, &selector, &mut except)?,
            _ => {
                let message = "needs exactly one of cidr, cidrGroupRef and cidrGroupSelector";
                return self.reading.reject(field, message);
            }
        };
        if except.len() > EXCEPTIONS_MAX {
            let message = format!("excludes more than {EXCEPTIONS_MAX} networks; divide the entry");
            return self.reading.reject(field, message);
        }
        self.limits.flows = self.limits.flows.saturating_add(except.len());
        let networks = networks.into_iter().take(PEERS_MAX.saturating_add(1));
        let is_many = networks.len() > PEERS_MAX;
        let left = networks.filter(|whole| is_many || !except.iter().any(|it| it.contains(whole)));
        let within = |whole: IpNet| except.iter().copied().filter(move |it| whole.contains(it));
        Some(left.map(|it| outside(it, within(it).collect())).collect())
    }

    /// Returns the networks of a `cidrGroupSelector`. An address has the labels of all its groups.
    /// So a negative condition also holds for addresses of no group, and excludes some groups.
    fn selected_groups(
        &mut self,
        field: &str,
        selector: &Value,
        except: &mut Vec<IpNet>,
    ) -> Option<Vec<IpNet>> {
        let field = &format!("{field}.cidrGroupSelector");
        let terms = terms(&self.selector(field, selector)?).collect::<Vec<_>>();
        let terms = terms.into_iter().map(without_source);
        let (negative, positive): (Vec<_>, Vec<_>) = terms.partition(|it| holds(it, None));
        let is_open = positive.is_empty() && !negative.is_empty();
        let (negative, positive) = (all_of(negative), all_of(positive));
        let mut networks = Vec::from_iter(EVERYTHING.into_iter().filter(|_| is_open));
        self.count_search(field)?;
        for (name, group) in self.around.all_groups() {
            if !negative.matches(&group.labels) {
                except.extend(self.networks_of(field, (name, group))?);
            } else if !is_open && positive.matches(&group.labels) {
                networks.extend(self.networks_of(field, (name, group))?);
            }
        }
        Some(networks)
    }

    fn networks_of<'g>(
        &mut self,
        field: &str,
        (name, group): (&str, &'g CidrGroup),
    ) -> Option<&'g [IpNet]> {
        let message = || format!("the CiliumCIDRGroup {name} has an error; correct it");
        let networks = group.networks.as_deref().ok();
        networks.or_else(|| self.reading.reject(field, message()))
    }

    /// Reads an entry of `toServices`. Without a namespace, it names Services of all.
    fn services(&mut self, field: &str, entry: &Value) -> Option<Vec<Peer>> {
        let written: WrittenService = self.reading.parse(field, entry)?;
        let (namespace, name, labels) = match (written.k8s_service_selector, written.k8s_service) {
            (Some(search), _) => {
                let field = format!("{field}.k8sServiceSelector.selector");
                let selector = self.selector(&field, &search.selector)?;
                let labels = all_of(terms(&selector).map(without_source).collect());
                (search.namespace, None, labels)
            }
            (None, Some(it)) => (
                it.namespace,
                Some(it.service_name),
                LabelSelector::default(),
            ),
            (None, None) => {
                let message = "is empty; write k8sService or k8sServiceSelector";
                return self.reading.reject(field, message);
            }
        };
        let wanted = (
            namespace.as_deref().filter(|it| !it.is_empty()),
            name.as_deref(),
        );
        if wanted.0.and(wanted.1).is_none() {
            self.count_search(field)?;
        }
        let peers = self.around.behind_services(wanted, &labels);
        Some(peers.take(PEERS_MAX.saturating_add(1)).collect())
    }

    fn count_search(&mut self, field: &str) -> Option<()> {
        self.limits.searches = self.limits.searches.saturating_add(1);
        if self.limits.searches <= SEARCHES_MAX {
            return Some(());
        }
        let message = format!(
            "is beyond the {SEARCHES_MAX} searches for Services and CIDR groups that a policy may have; name them, with their namespaces"
        );
        self.reading.reject(field, message)
    }

    /// Reads an entry of `toFQDNs` or of `rules.dns`.
    pub(super) fn pattern(&mut self, field: &str, entry: &Value) -> Option<Pattern> {
        let written: WrittenDomain = self.reading.parse(field, entry)?;
        let texts = [written.match_name, written.match_pattern];
        let pattern = match texts
            .each_ref()
            .map(|it| it.as_deref().filter(|it| !it.is_empty()))
        {
            [Some(name), None] if !name.contains('*') => Pattern::of_cilium(name),
            [None, Some(pattern)] => Pattern::of_cilium(pattern.trim()),
            _ => None,
        };
        let message =
            "is no domain name; write matchName: example.com, or matchPattern: \"*.example.com\"";
        pattern.or_else(|| self.reading.reject(field, message))
    }
}

/// Returns the pods that meet the conditions. `None` if there cannot be any.
pub(super) fn pod_selector(conditions: Conditions) -> Option<PodSelector> {
    let namespaces = conditions.namespaces;
    let pods = conditions.may_match_pods.then(|| all_of(conditions.pods))?;
    // A selector of one namespace is compared with no other.
    let name = namespaces.iter().find_map(|it| match it.values.as_deref() {
        Some([name]) if it.operator == "In" => Some(name.as_str()),
        _ => None,
    });
    match name.filter(|_| namespaces.iter().all(|it| it.key == NAME_LABEL)) {
        Some(name) => {
            let is_possible = namespaces.iter().all(|it| holds(it, Some(name)));
            is_possible.then(|| PodSelector::within(&name.into(), pods))
        }
        None => {
            // Every namespace has a name.
            let is_needed = |it: &Term| it.key != NAME_LABEL || it.operator != "Exists";
            let namespaces = namespaces.into_iter().filter(is_needed).collect();
            Some(PodSelector::across(all_of(namespaces), pods))
        }
    }
}

/// Returns a selector without its invalid conditions.
pub(super) fn valid_terms(selector: &Written) -> Written {
    let is_valid = |it: &Term| LabelSelector::read(&written(vec![it.clone()])).is_ok();
    let mut valid = selector.clone();
    (valid.match_expressions.iter_mut()).for_each(|all| all.retain(is_valid));
    valid
}

/// The conditions must be valid.
fn all_of(terms: Vec<Term>) -> LabelSelector {
    LabelSelector::read(&written(terms)).unwrap_or_default()
}

fn written(terms: Vec<Term>) -> Written {
    Written {
        match_expressions: Some(terms),
        match_labels: None,
    }
}

/// Removes a prefix such as `k8s:`, for an object whose labels all have one source.
fn without_source(term: Term) -> Term {
    let key = term.key.split_once(':').map_or(&*term.key, |it| it.1);
    let key = key.to_owned();
    Term { key, ..term }
}

fn outside(network: IpNet, except: Vec<IpNet>) -> Peer {
    Peer::Block(network, except).of_class(Class::World)
}

const EVERYTHING: [IpNet; 2] = [
    IpNet::new_assert(std::net::IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED), 0),
    IpNet::new_assert(std::net::IpAddr::V6(std::net::Ipv6Addr::UNSPECIFIED), 0),
];
/// The `reserved:` labels of each sort of peers. The first is the name of their entity.
const RESERVED: [&[&str]; 5] = [
    &["host"],
    &["remote-node"],
    &["kube-apiserver"],
    &["world-ipv4", "world"],
    &["world-ipv6", "world"],
];
/// The sources of the labels that Cilium gives addresses outside the cluster.
const NETWORK_SOURCES: [&str; 3] = ["cidr:", "cidrgroup:", "fqdn:"];
const SEARCHES_MAX: usize = 250;
