//! Finds the pod, port or Service that a user means, or the names that are nearest to it.
//!
//! Must not: choose among similar names.

use std::collections::BTreeSet;
use std::net::IpAddr;

use weft_schema::internal::PortRow;
use weft_schema::internal::held::LoadBalancer;
use weft_schema::{keys, service};

use super::{Directory, addresses_of, balancer_name, name_of, service_of};
use crate::query::Name;
use crate::shared::Failure;
use crate::words::list;

/// The receiver of a packet.
pub(crate) enum Named<'a> {
    Port(&'a PortRow),
    /// The rows of a Service, or one load balancer. Never empty.
    Service(Vec<&'a LoadBalancer>),
    Address(IpAddr),
}

impl Name {
    /// Reads `web.shop.svc`, or `db-0.db.shop.svc` for a pod of a StatefulSet, with or without the
    /// cluster's domain.
    fn in_dns(&self) -> Option<Name> {
        let text = match Vec::from_iter(self.text.split('.'))[..] {
            [name, namespace, "svc", ..] => format!("svc/{namespace}/{name}"),
            [name, _, namespace, "svc", ..] => format!("pod/{namespace}/{name}"),
            _ => return None,
        };
        Some(Name::new(&text, &self.namespace))
    }

    /// `namespace/name`, and whether that may be a Service.
    pub(crate) fn object(&self) -> (String, bool) {
        let name = self.in_dns().unwrap_or_else(|| self.clone());
        let [_, object] = name.qualified(&[&POD[..], &SERVICE[..]].concat());
        (object, !POD.iter().any(|kind| name.text.starts_with(kind)))
    }

    /// `namespace/name`, without a kind. The text alone is tried first, because a namespace may be
    /// named `service`.
    fn qualified(&self, kinds: &[&str]) -> [String; 2] {
        let bare = kinds.iter().find_map(|kind| self.text.strip_prefix(kind));
        [self.text.as_str(), bare.unwrap_or(&self.text)].map(|text| match text.contains('/') {
            true => text.to_owned(),
            false => format!("{}/{text}", self.namespace),
        })
    }
}

impl Directory {
    /// Finds a pod, a node's host or a port: by name, by address, or by the outside address that a
    /// `NAT` row translates to it.
    pub(crate) fn find_port(&self, name: &Name) -> Result<&PortRow, Failure> {
        let Ok(address) = name.text.parse::<IpAddr>() else {
            let unknown = || self.unknown(name, "pod or port", Vec::new());
            return self.port_named(name).ok_or_else(unknown);
        };
        let none = || {
            let port = self.router_port_with(address);
            match port.and_then(|it| Some((&it.name, &self.router_of(it)?.name))) {
                Some((port, router)) => format!("{address} is port {port} of router {router}."),
                None => format!("No pod or port has the address {address}."),
            }
        };
        let port = self.port_with(address)?;
        Ok(port
            .or_else(|| self.port_behind(address))
            .ok_or_else(none)?)
    }

    /// The port with an address. Fails if there are several.
    pub(crate) fn port_with(&self, address: IpAddr) -> Result<Option<&PortRow>, Failure> {
        let ports = self.ports.values();
        match Vec::from_iter(ports.filter(|port| addresses_of(port).any(|it| it.1 == address)))[..]
        {
            [port] => Ok(Some(port)),
            [] => Ok(None),
            ref several => {
                let names = list(BTreeSet::from_iter(several.iter().map(|it| name_of(it))));
                Err(format!("Several networks use {address}; name one of {names}.").into())
            }
        }
    }

    /// Finds a receiver. If a pod and a Service have the same name, a `port` means the Service.
    pub(crate) fn find_receiver(
        &self,
        name: &Name,
        port: Option<u16>,
    ) -> Result<Named<'_>, Failure> {
        let (pod, service) = (
            || self.port_named(name).map(Named::Port),
            || self.service_named(name),
        );
        let found = match port {
            Some(_) => service().or_else(pod),
            None => pod().or_else(service),
        };
        if let (None, Some(service)) = (&found, name.in_dns()) {
            return self.find_receiver(&service, port);
        }
        found.ok_or_else(|| {
            let services = self.balancers.values().map(|row| balancer_name(row));
            self.unknown(name, "pod, port or Service", services.collect())
        })
    }

    /// Finds a load balancer, or the first one of a Service.
    pub(crate) fn find_service(&self, name: &Name) -> Result<&LoadBalancer, Failure> {
        if let Some(Named::Service(rows)) = self.service_named(name)
            && let Some(first) = rows.first()
        {
            return Ok(first);
        }
        let services = self.balancers.values().map(|row| balancer_name(row));
        Err(self.unknown(name, "Service", services.collect()))
    }

    /// For a pod with several ports, returns the one with the default route.
    pub(crate) fn port_named(&self, name: &Name) -> Option<&PortRow> {
        let of_pod = |pod: &String| {
            let first = self.port(&pod.replacen('/', "_", 1))?;
            // A port with `weft-peers` has no default route. The pod's first secondary interface
            // has it.
            let next = first.options.get(keys::PEERS);
            let next = next.and_then(|_| first.external_ids.get(keys::SECONDARY));
            let next = next.and_then(|list| list.split([' ', '=']).nth(1));
            next.and_then(|next| self.port(next)).or(Some(first))
        };
        self.port(&name.text)
            .or_else(|| name.qualified(&POD).iter().find_map(of_pod))
            .or_else(|| self.port(&service::host_port(name.text.strip_prefix("node/")?)))
    }

    fn service_named(&self, name: &Name) -> Option<Named<'_>> {
        name.qualified(&SERVICE).iter().find_map(|wanted| {
            let rows = self.balancers.values().map(AsRef::as_ref);
            let is_it = |row: &&LoadBalancer| {
                *row.name == *name.text || service_of(row) == wanted.split_once('/')
            };
            let mut rows: Vec<&LoadBalancer> = rows.filter(is_it).collect();
            rows.sort_by_key(|row| &row.name);
            (!rows.is_empty()).then_some(Named::Service(rows))
        })
    }

    /// The failure for a namespace or switch that does not exist. An empty name stands for all.
    pub(crate) fn missing_switch(&self, name: &str) -> Option<Failure> {
        let known = || self.switches.values().map(|it| it.name.as_str());
        (!name.is_empty() && known().all(|it| it != name)).then(|| Failure {
            nearest: near(name, known()),
            ..format!("No namespace or switch is named {name}.").into()
        })
    }

    fn unknown(&self, name: &Name, kinds: &str, others: Vec<String>) -> Failure {
        let [_, wanted] = name.qualified(&[&POD[..], &SERVICE[..]].concat());
        let short = wanted.rsplit('/').next().unwrap_or_default();
        let ports = self.ports.values().filter(|port| port.kind.is_empty());
        let rate = |known: String| {
            let (typed, last) = match known.rsplit_once('/') {
                Some((_, last)) if name.text.contains('/') => ((&*wanted, &*known), last),
                Some((_, last)) => ((short, last), last),
                None => ((&*name.text, &*known), &*known),
            };
            let edits = edits_if_near(typed.0, typed.1);
            // The pods of a Deployment start with its name.
            let is_start = known.starts_with(&wanted) || last == short;
            Some((edits.or(is_start.then_some(EDITS))?, known))
        };
        let names = ports.map(|port| name_of(port)).chain(others);
        let nearest: BTreeSet<(usize, String)> = names.filter_map(rate).collect();
        let is_host = |port: &PortRow| port.options.contains_key(keys::HOST);
        let hint = match name.text.starts_with("node/") {
            true if !self.ports.values().any(|it| is_host(it)) => {
                " Nodes have ports only if weft runs with --hosts."
            }
            false if kinds.starts_with("pod") && self.is_beside() => {
                " weft knows a pod only after the pod network has assigned its address."
            }
            _ => "",
        };
        Failure {
            message: format!("No {kinds} is named {}.{hint}", name.text),
            nearest: nearest.into_iter().take(3).map(|it| it.1).collect(),
            unknown: Some(wanted),
        }
    }
}

/// Up to three names that a mistyped one may stand for.
pub(crate) fn near<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> Vec<String> {
    let rated = BTreeSet::from_iter(known.filter_map(|it| Some((edits_if_near(typed, it)?, it))));
    rated.iter().take(3).map(|it| it.1.to_owned()).collect()
}

/// The number of typing errors between two names, if it is at most [`EDITS`].
fn edits_if_near(typed: &str, known: &str) -> Option<usize> {
    may_be_near(typed.as_bytes(), known.as_bytes())
        .then(|| strsim::osa_distance(typed, known))
        .filter(|edits| *edits <= EDITS)
}

/// Rules out most names faster than their distance does: each letter that is not near its place
/// takes an edit.
fn may_be_near(typed: &[u8], known: &[u8]) -> bool {
    let around = |at: usize| {
        known
            .iter()
            .take(at + EDITS + 1)
            .skip(at.saturating_sub(EDITS))
    };
    let mut missing = typed
        .iter()
        .enumerate()
        .filter(|(at, letter)| around(*at).all(|it| it != *letter));
    typed.len().abs_diff(known.len()) <= EDITS && missing.nth(EDITS).is_none()
}

const POD: [&str; 2] = ["pod/", "pods/"];
const SERVICE: [&str; 3] = ["svc/", "service/", "services/"];
/// Most typing errors in a name that is suggested.
const EDITS: usize = 2;
