//! The health check rows of a load balancer: which endpoints are checked, and which are offline.
//!
//! The controller probes the endpoints, and writes the offline ones into the check's row. They get
//! no new connections.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use weft_expr::Backend;
use weft_schema::health_check::{self, CheckedEndpoint, Pace};
use weft_schema::internal::held;
use weft_schema::nb;

use crate::cells::cell::{self, Reader};

/// The parsed health check rows of a load balancer.
#[derive(Default)]
pub(crate) struct CheckRows {
    /// Each row, with the endpoints that are offline.
    rows: Vec<(Arc<nb::LoadBalancerHealthCheck>, BTreeSet<SocketAddr>)>,
    /// Sorted, each endpoint once.
    pub(crate) endpoints: Vec<(CheckedEndpoint, Pace)>,
    /// Descriptions of what is wrong in the rows.
    pub(crate) problems: Vec<String>,
}

impl CheckRows {
    /// Reads the rows that a load balancer lists.
    pub(crate) fn read(reader: &mut Reader<'_>, balancer: &held::LoadBalancer) -> CheckRows {
        let mut all = CheckRows::default();
        for uuid in &balancer.health_check {
            let row = reader.read(cell::HealthCheckRow(*uuid));
            let Some(row) = row.cloned() else {
                continue;
            };
            let (endpoints, problems) = health_check::checked_endpoints(&balancer.view(), &row);
            all.problems.extend(problems);
            let pace = Pace::of(&row);
            let endpoints = endpoints.into_iter().map(|endpoint| (endpoint, pace));
            all.endpoints.extend(endpoints);
            let offline = health_check::offline(&row);
            all.rows.push((row, offline));
        }
        all.endpoints.sort();
        all.endpoints.dedup_by(|one, two| one.0 == two.0);
        all
    }

    /// The endpoints of a virtual address, written as in `vips`, without those that are offline.
    pub(crate) fn online(&self, vip: &str, endpoints: Arc<[Backend]>) -> Arc<[Backend]> {
        let is_offline = |endpoint: &Backend| {
            let port = endpoint.port.unwrap_or_default();
            let address = SocketAddr::new(endpoint.address, port);
            let mut rows = self.rows.iter();
            rows.any(|(row, offline)| {
                offline.contains(&address) && health_check::is_about(row, vip)
            })
        };
        match endpoints.iter().any(is_offline) {
            true => {
                let online = endpoints.iter().filter(|endpoint| !is_offline(endpoint));
                online.copied().collect()
            }
            false => endpoints,
        }
    }
}
