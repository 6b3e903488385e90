//! The Services and load balancers, by virtual address.
//!
//! A switch counts a connection to a Service by address and port. This index gives the record of
//! connections the Service's name for them.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use rustc_hash::FxHashMap;
use uuid::Uuid;
use weft_schema::internal::held::LoadBalancer;
use weft_schema::internal::{Protocol, RowUpdate};
use weft_schema::service;

use crate::connections::Transport;
use crate::directory::{balancer_name, socket_of};

#[derive(Debug, Default)]
pub(super) struct Services {
    rows: FxHashMap<Uuid, Arc<LoadBalancer>>,
    /// A virtual address without a port serves all ports.
    addresses: BTreeSet<((IpAddr, Option<u16>), Uuid)>,
}

impl Services {
    pub(super) fn apply(&mut self, change: &RowUpdate) {
        let RowUpdate::LoadBalancer(uuid, new) = change else {
            return;
        };
        if let Some(old) = self.rows.remove(uuid) {
            for address in old.vips.keys().filter_map(socket_of) {
                self.addresses.remove(&(address, *uuid));
            }
        }
        if let Some(new) = new {
            let addresses = new.vips.keys().filter_map(socket_of);
            self.addresses.extend(addresses.map(|it| (it, *uuid)));
            self.rows.insert(*uuid, Arc::clone(new));
        }
    }

    /// Returns the name of a Service that has this virtual address.
    pub(super) fn with_address(&self, address: IpAddr) -> Option<String> {
        let mut later = self.addresses.range(((address, None), Uuid::nil())..);
        let (_, uuid) = later.next().filter(|it| it.0.0 == address)?;
        Some(balancer_name(self.rows.get(uuid)?))
    }

    /// Returns `shop/db:5432`, and true if each node uses only its own endpoints. `None` if no row
    /// has the address, or if rows of different names do.
    pub(super) fn find(
        &self,
        address: SocketAddr,
        protocol: Option<Transport>,
    ) -> Option<(String, bool)> {
        let rows = |port| {
            let key = (address.ip(), port);
            let found = self
                .addresses
                .range((key, Uuid::nil())..=(key, Uuid::max()));
            found.filter_map(|it| self.rows.get(&it.1))
        };
        let mut found = Vec::from_iter(rows(Some(address.port())));
        found.retain(|row| protocol.is_none_or(|it| it.name() == Protocol::of(row).name()));
        if found.is_empty() {
            found.extend(rows(None));
        }
        let name = balancer_name(found.first()?);
        let is_local = found.iter().any(|it| it.options.is_true(service::LOCAL));
        let is_unique = found.iter().all(|it| balancer_name(it) == name);
        is_unique.then(|| match address.port() {
            0 => (name, is_local),
            port => (format!("{name}:{port}"), is_local),
        })
    }
}
