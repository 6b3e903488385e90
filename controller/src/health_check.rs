//! Results of health checks: writes offline endpoints to
//! `Load_Balancer_Health_Check.external_ids:weft-offline`.
//!
//! ```text
//! results of the nodes, ports that are down ─▶ offline endpoints of each check − row ─▶ one mutation of the row ─▶ compiler, users
//! ```
//!
//! `session/packets/health_checks.rs` sends the probes. Until an endpoint is checked, it keeps the
//! state in its row. So a restart of the controller changes nothing.
//!
//! Must not: check endpoints itself. Only ports that are down count as offline without a check.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_ovsdb::Operation;
use weft_schema::Table;
use weft_schema::health_check::{self, Endpoint};
use weft_schema::internal::held;
use weft_schema::nb::{LoadBalancer, LoadBalancerHealthCheck};

use crate::maps::SetOrRemove as _;

/// See the [module](self).
#[derive(Debug, Default)]
pub(crate) struct Results {
    /// Load balancers with health checks.
    balancers: BTreeMap<Uuid, LoadBalancer>,
    checks: BTreeMap<Uuid, Arc<LoadBalancerHealthCheck>>,
    /// Load balancers, by the logical switch ports of their checked endpoints.
    of_port: BTreeMap<String, BTreeSet<Uuid>>,
    /// Results: true if the endpoint is online.
    found: BTreeMap<Endpoint, bool>,
    /// Load balancers with checks that may need an update.
    stale: BTreeSet<Uuid>,
}

impl Results {
    pub(crate) fn set_balancer(&mut self, uuid: Uuid, row: Option<&Arc<held::LoadBalancer>>) {
        let row = row.filter(|row| !row.health_check.is_empty());
        let before = self.endpoints(uuid);
        if row.is_none() && !self.balancers.contains_key(&uuid) {
            return;
        }
        self.balancers.set_or_remove(uuid, row.map(|it| it.view()));
        self.update_endpoints(uuid, &before);
    }

    pub(crate) fn set_check(&mut self, uuid: Uuid, row: Option<&Arc<LoadBalancerHealthCheck>>) {
        // A search is cheap, because few load balancers have checks.
        let balancers = self.balancers.iter();
        let of = balancers.filter(|(_, balancer)| balancer.health_check.contains(&uuid));
        let of: Vec<Uuid> = of.map(|(balancer, _)| *balancer).collect();
        let before: Vec<_> = of.iter().map(|uuid| self.endpoints(*uuid)).collect();
        self.checks.set_or_remove(uuid, row.cloned());
        for (balancer, before) in of.into_iter().zip(before) {
            self.update_endpoints(balancer, &before);
        }
    }

    /// Stores the result of a check.
    pub(crate) fn set_result(&mut self, endpoint: Endpoint, is_online: bool) {
        self.touch(&endpoint.port);
        self.found.insert(endpoint, is_online);
    }

    /// Marks the checks of a port that came up or went down.
    pub(crate) fn touch(&mut self, port: &str) {
        let of = self.of_port.get(port).into_iter().flatten();
        self.stale.extend(of);
    }

    /// Returns the operations for outdated rows. Returns them again until the rows have changed.
    pub(crate) fn write_back(&mut self, is_down: impl Fn(&str) -> bool) -> Vec<Operation> {
        let mut operations = Vec::new();
        let stale = std::mem::take(&mut self.stale);
        for uuid in stale {
            let count = operations.len();
            let Some(balancer) = self.balancers.get(&uuid) else {
                continue;
            };
            for check in &balancer.health_check {
                if let Some(check) = self.checks.get(check) {
                    let mut wanted = LoadBalancerHealthCheck::clone(check);
                    let offline = self.offline(balancer, check, &is_down);
                    health_check::set_offline(&mut wanted, &offline);
                    operations.extend(wanted.update_from(check));
                }
            }
            if operations.len() > count {
                self.stale.insert(uuid);
            }
        }
        operations
    }

    fn offline(
        &self,
        balancer: &LoadBalancer,
        check: &LoadBalancerHealthCheck,
        is_down: impl Fn(&str) -> bool,
    ) -> BTreeSet<SocketAddr> {
        let written = health_check::offline(check);
        let is_offline = |endpoint: &Endpoint| {
            is_down(&endpoint.port)
                || match self.found.get(endpoint) {
                    Some(is_online) => !is_online,
                    None => written.contains(&endpoint.address),
                }
        };
        let (checked, _reported_by_the_compiler) = health_check::checked_endpoints(balancer, check);
        let endpoints = checked.into_iter().map(|checked| checked.endpoint);
        let offline = endpoints.filter(is_offline);
        offline.map(|endpoint| endpoint.address).collect()
    }

    /// Returns the checked endpoints of a load balancer.
    fn endpoints(&self, balancer: Uuid) -> BTreeSet<Endpoint> {
        let Some(balancer) = self.balancers.get(&balancer) else {
            return BTreeSet::new();
        };
        let checks = balancer.health_check.iter();
        let checks = checks.filter_map(|check| self.checks.get(check));
        let checked = checks.flat_map(|check| health_check::checked_endpoints(balancer, check).0);
        checked.map(|checked| checked.endpoint).collect()
    }

    /// Updates the indexes after a load balancer's checked endpoints have changed.
    fn update_endpoints(&mut self, balancer: Uuid, before: &BTreeSet<Endpoint>) {
        let now = self.endpoints(balancer);
        for endpoint in before.difference(&now) {
            if let Some(of) = self.of_port.get_mut(&endpoint.port) {
                of.remove(&balancer);
                if of.is_empty() {
                    self.of_port.remove(&endpoint.port);
                }
            }
            // If the endpoint returns, it keeps the state in its row until it is checked again.
            self.found.remove(endpoint);
        }
        for endpoint in &now {
            let of = self.of_port.entry(endpoint.port.clone()).or_default();
            of.insert(balancer);
        }
        self.stale.insert(balancer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn balancer(endpoints: &str) -> Arc<held::LoadBalancer> {
        Arc::new(held::LoadBalancer::of(&LoadBalancer {
            uuid: BALANCER,
            vips: BTreeMap::from([("10.96.0.1:80".to_owned(), endpoints.to_owned())]),
            health_check: vec![CHECK],
            ip_port_mappings: [("10.0.0.1", "p1:10.0.0.9"), ("10.0.0.2", "p2:10.0.0.9")]
                .map(|(address, value)| (address.to_owned(), value.to_owned()))
                .into(),
            ..LoadBalancer::default()
        }))
    }

    fn check(offline: &str) -> Arc<LoadBalancerHealthCheck> {
        let mut check = LoadBalancerHealthCheck {
            uuid: CHECK,
            vip: "10.96.0.1:80".to_owned(),
            ..LoadBalancerHealthCheck::default()
        };
        let offline = offline.split_whitespace();
        let offline = offline.map(|address| address.parse().expect("an address"));
        health_check::set_offline(&mut check, &offline.collect());
        Arc::new(check)
    }

    fn endpoint(number: u8) -> Endpoint {
        Endpoint {
            port: format!("p{number}"),
            protocol: health_check::Protocol::Tcp,
            address: SocketAddr::from(([10, 0, 0, number], 80)),
        }
    }

    /// Writes the row, checks that no operation is left, and returns the offline endpoints in the
    /// row.
    fn written(results: &mut Results, down: &[&str]) -> String {
        let is_down = |port: &str| down.contains(&port);
        let operations = results.write_back(is_down);
        let balancer = results.balancers[&BALANCER].clone();
        let old = Arc::clone(&results.checks[&CHECK]);
        let mut new = LoadBalancerHealthCheck::clone(&old);
        health_check::set_offline(&mut new, &results.offline(&balancer, &old, is_down));
        assert_eq!(operations, new.update_from(&old));
        // The operations are returned again until the row has changed.
        assert_eq!(results.write_back(is_down), operations);
        results.set_check(CHECK, Some(&Arc::new(new.clone())));
        assert_eq!(results.write_back(is_down), []);
        new.external_ids
            .remove(health_check::OFFLINE)
            .unwrap_or_default()
    }

    #[test]
    fn a_row_lists_offline_endpoints_and_keeps_those_that_are_not_checked_yet() {
        let mut results = Results::default();
        results.set_check(CHECK, Some(&check("10.0.0.2:80")));
        results.set_balancer(BALANCER, Some(&balancer("10.0.0.1:80,10.0.0.2:80")));
        assert_eq!(written(&mut results, &[]), "10.0.0.2:80");
        results.set_result(endpoint(1), false);
        assert_eq!(written(&mut results, &[]), "10.0.0.1:80 10.0.0.2:80");
        results.set_result(endpoint(2), true);
        results.set_result(endpoint(1), true);
        assert_eq!(written(&mut results, &[]), "");
        results.touch("p1");
        assert_eq!(written(&mut results, &["p1"]), "10.0.0.1:80");
        results.touch("p1");
        assert_eq!(written(&mut results, &[]), "");
        // A removed endpoint is removed from all indexes.
        results.set_result(endpoint(1), false);
        assert_eq!(written(&mut results, &[]), "10.0.0.1:80");
        results.set_balancer(BALANCER, Some(&balancer("10.0.0.2:80")));
        assert_eq!(written(&mut results, &[]), "");
        assert_eq!(results.of_port.len(), 1);
        results.set_balancer(BALANCER, None);
        results.set_check(CHECK, None);
        assert!(results.of_port.is_empty() && results.found.is_empty());
        assert_eq!(results.write_back(|_| false), []);
    }

    const BALANCER: Uuid = Uuid::from_u128(1);
    const CHECK: Uuid = Uuid::from_u128(2);
}
