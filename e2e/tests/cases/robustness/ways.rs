//! The ways that probes take: from each pod, host and outside client to all that it might reach.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use weft_fabric::{policy::Request, probe::Probe};

use super::addresses::{self, DNS_POD, NODES, OUTSIDE, SERVICE_PORT, host, like, tenant_of};
use super::features::Feature;
use crate::cases::{lab::underlay, random_policies::REQUESTS};

/// The first packet of a connection, or a request on a new connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Way {
    /// A key of the [`Directory`].
    pub from: String,
    pub source: IpAddr,
    pub to: IpAddr,
    pub probe: Probe,
    /// `None` for a single packet.
    pub request: Option<Request>,
}

impl Way {
    /// Returns the ways of the requests that are sent if this one has HTTP rules.
    pub(super) fn requests(&self) -> [Way; 2] {
        [REQUESTS[0], REQUESTS[1]].map(|it| Way {
            request: Some(it),
            ..self.clone()
        })
    }
}

impl fmt::Display for Way {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(request) = self.request {
            write!(out, "{} {} over ", request.method, request.target)?;
        }
        write!(
            out,
            "{} from {} ({}) to {}",
            self.probe, self.from, self.source, self.to
        )
    }
}

/// A receiver, and the source address that it sees.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Arrival {
    pub at: String,
    pub source: IpAddr,
}

impl Arrival {
    /// Stands for the reply 403 to a request. That reply shows neither a receiver nor a source.
    pub(super) fn forbidden() -> Arrival {
        Arrival {
            at: "a proxy that replies 403".to_owned(),
            source: Ipv4Addr::UNSPECIFIED.into(),
        }
    }
}

/// The hosts, the outside machine, and all pods that have ever run, by name.
pub(super) type Directory = BTreeMap<String, Addresses>;

#[derive(Clone, Debug)]
pub(super) struct Addresses {
    /// On its own router.
    pub own: Vec<IpAddr>,
    /// On the cluster's router. They differ only for the pod of a tenant, which its own router
    /// reaches at both.
    pub shown: Vec<IpAddr>,
}

impl Addresses {
    pub(super) fn has(&self, address: IpAddr) -> bool {
        self.own.contains(&address) || self.shown.contains(&address)
    }
}

/// Returns the ways between these entries of the directory, and to Services of these numbers and
/// kinds.
pub(super) fn all(
    directory: &Directory,
    ends: &[&String],
    services: &BTreeSet<(u8, Feature)>,
) -> BTreeSet<Way> {
    let is_host = |name: &str| NODES.into_iter().any(|it| host(it) == name);
    let ends = || ends.iter().copied().filter(|it| *it != DNS_POD);
    let mut ways = BTreeSet::new();
    for from in ends() {
        let own = &directory[from].own;
        let mut add = |targets: &[IpAddr], probes: &[Probe]| {
            for &to in targets.iter().filter(|it| !directory[from].has(**it)) {
                let Some(source) = like(own, to) else {
                    continue;
                };
                ways.extend(probes.iter().map(|&probe| Way {
                    from: from.clone(),
                    source,
                    to,
                    probe,
                    request: None,
                }));
            }
        };
        // The outside machine has no route to pods, and hosts reach it without weft.
        for to in ends().filter(|it| from != OUTSIDE && !is_host(it)) {
            // No protocol crosses between routers, so one stands for all.
            let probes = if tenant_of(from) == tenant_of(to) {
                &PROBES
            } else {
                &PROBES[2..]
            };
            match tenant_of(from) {
                Some(_) => {
                    add(&directory[to].own, probes);
                    add(&directory[to].shown, probes);
                }
                None if to == OUTSIDE && is_host(from) => {}
                None => add(&directory[to].shown, probes),
            }
        }
        let both = |port| [Probe::Tcp(port), Probe::Udp(port)];
        for &(number, kind) in services {
            if from != OUTSIDE {
                add(&addresses::cluster_ips(number), &both(SERVICE_PORT));
            } else if kind != Feature::ClusterIp {
                add(
                    NODES.map(underlay).as_flattened(),
                    &both(addresses::node_port(number)),
                );
            }
            match kind {
                Feature::LoadBalancer => add(&addresses::pool_ips(number), &both(SERVICE_PORT)),
                Feature::ExternalIps => add(&addresses::external_ips(number), &both(SERVICE_PORT)),
                _ => {}
            }
        }
    }
    ways
}

const PROBES: [Probe; 3] = [Probe::Icmp, Probe::Tcp(80), Probe::Udp(53)];
