//! Assignment: which address a port gets or keeps, and why it does not have the one that it should
//! have.
//!
//! First, addresses that are no longer wanted are released. Then ports get theirs in an order in
//! which no pod takes what belongs to another: pods that had an address before, pods that ask for
//! one, and all others, each by name.
//!
//! If pods store their addresses in annotations, they keep them as long as they live: the
//! interfaces exist, and kubelets know the pods by these addresses.
//!
//! Only one replica assigns. The others (`Records::Others`) only take the addresses that it has
//! *stored* in these annotations. A *single* address is one outside any block (`domain.rs`), and a
//! *tenant* is a namespace with its own router.
//!
//! Must not: take an address from a port that may keep it.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::domain::SINGLE;
use super::space::{Held, Space};
use super::{Addresses, Unassigned};
use crate::index::config::Records;
use crate::index::ipam::addressing::MacText;
use crate::index::ipam::record::Allocation;
use crate::index::objects::annotations::{self, ADDRESSES, MAC};
use crate::index::objects::id::PortId;
use crate::index::settings::display_list;
use crate::index::topology::hosts::Hosts;
use crate::index::workloads::identity::Identity;
use crate::index::workloads::labels::Labels;
use crate::index::workloads::pods::{Interface, Pods, Request};

impl Addresses {
    /// Assigns addresses to ports that need one. Returns every port that it looked at, with the
    /// reason if the port does not have what it should have.
    pub(crate) fn assign(
        &mut self,
        pods: &Pods,
        hosts: &Hosts,
        labels: &Labels,
    ) -> Vec<(PortId, Result<(), Unassigned>)> {
        let mut dirty = BTreeSet::from_iter(std::mem::take(&mut self.dirty));
        if std::mem::take(&mut self.has_released) {
            dirty.append(&mut self.waiting);
        }
        for port in &dirty {
            if !self.is_kept(port, pods, hosts) {
                self.release(port);
            }
        }
        if std::mem::take(&mut self.has_released) {
            dirty.append(&mut self.waiting);
        }
        let mut order: [Vec<PortId>; 5] = Default::default();
        for port in dirty {
            let interface = pods.interface(&port);
            let request = interface.and_then(|it| it.request.as_ref().ok());
            let asks = request.is_some_and(|it| !it.addresses.is_empty());
            let [recorded, of_tenants, running, asking, others] = &mut order;
            let had = interface.and_then(|it| self.address_before(&port, it));
            let class = match had.is_some() {
                // The pod may have got this address on another network, before its namespace became
                // a tenant. So pods that had their address on this network come first.
                true if pods.is_first_of_tenant(&port) => of_tenants,
                true => recorded,
                false if interface.is_some_and(|it| self.address_in_status(it).is_some()) => {
                    running
                }
                false if asks => asking,
                false => others,
            };
            class.push(port);
        }
        let [_, _, running, ..] = &order;
        let with_singles = self.nodes_with_singles(running, pods);
        let results = order.into_iter().flatten().map(|port| {
            let result = self.assign_port(&port, (pods, hosts, labels), &with_singles);
            match result {
                Ok(()) => self.waiting.remove(&port),
                Err(_) => self.waiting.insert(port.clone()),
            };
            (port, result)
        });
        let results = results.collect();
        self.records.clear();
        self.identities.clear();
        results
    }

    fn assign_port(
        &mut self,
        port: &PortId,
        (pods, hosts, labels): (&Pods, &Hosts, &Labels),
        nodes_with_singles: &BTreeSet<Arc<str>>,
    ) -> Result<(), Unassigned> {
        let Some(interface) = pods.interface(port) else {
            return Ok(());
        };
        if self.settings.features.is_policy_only {
            // The port has a row for as long as its network exists.
            self.touched.push(port.clone());
            let network = self.networks.get(&port.network);
            return network.map(drop).ok_or(Unassigned::NoNetwork);
        }
        if self.held(port).is_some() {
            return self.check_request(port, interface);
        }
        let asked = || (interface.request.clone()).map_err(|it| Unassigned::Refused(*it));
        let mut request = match self.request_before(port, interface) {
            Some(request) => request,
            None => asked()?,
        };
        let had = self.address_before(port, interface);
        let length = nodes_with_singles.contains(&request.node).then_some(SINGLE);
        let had = had.or_else(|| Some((self.address_in_status(interface)?, length)));
        if !hosts.has_node(&request.node) {
            let message = hosts.describe_missing(&request.node);
            let problem = port.interface.problem("spec.nodeName", message);
            return Err(Unassigned::Refused(problem));
        }
        let Some(space) = self.networks.get_mut(&port.network) else {
            return Err(Unassigned::NoNetwork);
        };
        let Some(domain) = self.domains.get_mut(&space.spec.router) else {
            return Err(Unassigned::NoNetwork);
        };
        let check_mac = |space: &Space, request: &Request| {
            let checked = space.check_mac(&port.interface, request);
            checked.map_err(Unassigned::Refused)
        };
        check_mac(space, &request)?;
        let again = had.and_then(|had| space.take_again(domain, &request.node, had));
        let place = match again {
            Some(place) => place,
            None if self.settings.records == Records::Others => return Err(Unassigned::NotStored),
            None => {
                request = asked()?;
                check_mac(space, &request)?;
                let taken = space.take(domain, &port.interface, &request, &self.settings);
                taken.map_err(Unassigned::Refused)?
            }
        };
        let uuid = port.interface.port_uuid();
        let pod = &port.interface.pod;
        // An *identity* is a number for the pods of a network with the same labels, which policies
        // match. A pod that keeps its address also keeps its identity.
        let identity = match (again, &interface.stored) {
            (Some(_), Some(stored)) => stored.labels.map(Identity::OfLabels),
            (Some(_), None) => self
                .identities
                .remove(&uuid)
                .map(|it| Identity::OfRow(it.into())),
            // Routers reach subnets that span nodes, and the pods of tenants, by switching. Such
            // packets carry no identity.
            (None, _) if place.block_length.is_none() || pods.is_tenant(&pod.namespace) => None,
            (None, _) if port.interface.name.is_some() => None,
            (None, _) => labels.digest_of(pod).map(Identity::OfLabels),
        };
        let held = Held {
            request,
            place,
            identity,
            port: uuid,
            is_stored: self.settings.records == Records::Rows,
        };
        space.held.insert(port.interface.clone(), Box::new(held));
        match self.settings.records {
            Records::Rows => self.touched.push(port.clone()),
            Records::Annotations | Records::Others => _ = self.unstored.insert(port.clone()),
        }
        self.check_request(port, interface)
    }

    /// Returns whether a port keeps its address. Also true if it has none.
    fn is_kept(&self, port: &PortId, pods: &Pods, hosts: &Hosts) -> bool {
        let (Some(interface), Some(held)) = (pods.interface(port), self.held(port)) else {
            return true;
        };
        let is_same_pod = match &interface.request {
            Ok(request) if self.settings.records == Records::Rows => *request == held.request,
            // An invalid request does not take the address away. If addresses are stored in
            // annotations, no new request does.
            _ => interface.spec.is_of(&held.request),
        };
        is_same_pod
            && hosts.has_node(&held.request.node)
            && (self.settings.records != Records::Others || self.is_stored(port, pods))
    }

    /// The address that a port had, with the length of its block.
    fn address_before(&self, port: &PortId, interface: &Interface) -> Option<(IpAddr, Option<u8>)> {
        if let Some(stored) = &interface.stored {
            return Some((stored.address, stored.block_length));
        }
        let record = self.records.get(port)?;
        let is_wanted = match &interface.request {
            Ok(request) => {
                request.addresses.is_empty() || request.addresses.contains(&record.address)
            }
            Err(_) => true,
        };
        let is_same_pod = record.uid == interface.spec.uid();
        (is_wanted && is_same_pod).then_some((record.address, record.block_length))
    }

    /// The request with which a port gets its previous address again: any address, and the previous
    /// MAC address. `None` if the port had no address, or if its pod's own request applies.
    fn request_before(&self, port: &PortId, interface: &Interface) -> Option<Arc<Request>> {
        self.address_before(port, interface)?;
        let mac = match &interface.stored {
            Some(Allocation { mac: Some(mac), .. }) => match mac {
                MacText::Other(text)
                    if !annotations::is_derived(text) && !annotations::is_of_proxy(text) =>
                {
                    Some(text.clone())
                }
                MacText::Other(_) | MacText::OfIndex(_) => None,
            },
            Some(_) => interface
                .request
                .as_ref()
                .ok()
                .and_then(|it| it.mac.clone()),
            None if interface.request.is_ok() => return None,
            None => None,
        };
        if mac.is_none() {
            return Some(Arc::clone(&interface.spec.any_address));
        }
        let request = Request {
            mac,
            ..Request::clone(&interface.spec.any_address)
        };
        let equal = interface
            .request
            .as_ref()
            .ok()
            .filter(|it| ***it == request);
        Some(equal.map_or_else(|| Arc::new(request), Arc::clone))
    }

    /// Reports what a pod asks for and does not have.
    fn check_request(&self, port: &PortId, interface: &Interface) -> Result<(), Unassigned> {
        let Some(held) = self.held(port) else {
            return Ok(());
        };
        let request = match &interface.request {
            Ok(request) => request,
            Err(problem) => return Err(Unassigned::Refused(*problem.clone())),
        };
        if request.addresses.is_empty() && request.mac.is_none() {
            return Ok(());
        }
        let has = self.addresses_of(port);
        let other = request.addresses.iter().find(|it| !has.contains(it));
        let (annotation, asked, has) = match (other, &request.mac) {
            (Some(other), _) => (ADDRESSES, other.to_string(), display_list(has)),
            (None, Some(mac)) if MacText::from(&**mac) != held.mac() => {
                (MAC, mac.to_string(), held.mac().to_string())
            }
            _ => return Ok(()),
        };
        let message = format!(
            "{asked}: the pod has {has} and keeps it as long as it exists; recreate the pod to change it"
        );
        let field = annotations::field(annotation);
        Err(Unassigned::Refused(port.interface.problem(field, message)))
    }
}
