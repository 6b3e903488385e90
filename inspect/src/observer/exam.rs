//! Names in examinations: finds the node and the object of a query, and names the objects behind
//! flows and packets.
//!
//! An *examination* is a query to switches, such as `weft flows` or `weft capture`. A *sample*
//! describes dropped packets by their addresses and OpenFlow ports.
//!
//! Must not: name a pod by an address that several pods have.

use std::collections::BTreeMap;
use std::net::IpAddr;

use weft_compiler::{NodeName, Subject};

use super::Observer;
use crate::directory::{balancer_title, ips_of, name_of, policy_of, title_of};
use crate::exam::{Capture, Exam, Examined, Flows, Sample, Step};
use crate::shared::Failure;

impl Observer {
    /// Returns the object behind a flow, as users know it. `None` for flows that every network has.
    #[must_use]
    pub fn title(&self, subject: &Subject) -> Option<String> {
        let Subject::Row(owner, name) = subject else {
            return (*subject != Subject::Everything).then(|| subject.to_string());
        };
        let (rows, uuid) = (&self.directory, &owner.uuid);
        let title = (rows.ports.get(uuid).map(|it| title_of(it)))
            .or_else(|| rows.balancers.get(uuid).map(|it| balancer_title(it)))
            .or_else(|| rows.acls.get(uuid).map(|it| policy_of(it)))
            .or_else(|| rows.titles.get(uuid).cloned());
        Some(title.unwrap_or_else(|| match name.is_empty() {
            true => subject.to_string(),
            false => format!("{} {name}", owner.table),
        }))
    }

    /// Returns the tunnel address of a node.
    #[must_use]
    pub fn address_of(&self, node: &str) -> Option<IpAddr> {
        self.directory.node_addresses.get(node).copied()
    }

    /// Returns the facts that need no switch.
    pub(super) fn prepare(&self, exam: &Exam) -> Result<Examined, Failure> {
        let mut facts = Examined::default();
        match exam {
            Exam::Drops { node, .. } => facts.node.clone_from(node),
            Exam::Flows(flows) => self.select(flows, &mut facts)?,
            Exam::Capture(_, step, capture) => {
                if *step != Step::Close {
                    self.check(capture)?;
                }
                facts.node = Some(capture.node.clone());
            }
            Exam::Doctor(..) | Exam::Traffic(_) => {}
            Exam::Identify(samples) => facts.samples = self.identify(samples.clone()),
        }
        match facts.node.as_deref() {
            Some(node) if !self.nodes.contains_key(&NodeName::from(node)) => {
                let mut nearest = Vec::from_iter(self.nodes.keys().map(ToString::to_string));
                let start = String::from_iter(node.chars().take(NODE_NAME_MAX));
                nearest.sort_by_cached_key(|known| strsim::osa_distance(known, &start));
                nearest.truncate(3);
                Err(Failure {
                    nearest,
                    ..format!("No node is named {node}.").into()
                })
            }
            _ => Ok(facts),
        }
    }

    fn select(&self, flows: &Flows, facts: &mut Examined) -> Result<(), Failure> {
        facts.node.clone_from(&flows.node);
        if let Some(name) = &flows.pod {
            let port = self.directory.find_port(name)?;
            facts.object = Some(title_of(port));
            facts.node = facts.node.take().or_else(|| self.directory.node_of(port));
        }
        if let Some(name) = &flows.service {
            facts.object = Some(balancer_title(self.directory.find_service(name)?));
        }
        match facts.node {
            Some(_) => Ok(()),
            None => Err("The pod is on no node; name a node.".to_owned().into()),
        }
    }

    /// Fails unless the port still has its interface. Another pod may get the same OpenFlow port.
    fn check(&self, capture: &Capture) -> Result<(), Failure> {
        let name = capture.port.as_str();
        let (port, binding) = (
            self.directory.port(name),
            self.directory.by_name.binding(name),
        );
        if port.is_some_and(|it| it.parent_name.as_ref().is_some_and(|it| !it.is_empty())) {
            return Err(format!("Port {name} is nested, and has no interface of its own.").into());
        }
        match binding {
            Some(it) if it.node.as_str() == capture.node && it.ofport.get() == capture.ofport => {
                Ok(())
            }
            _ => Err(format!("Port {name} was detached.").into()),
        }
    }

    fn identify(&self, mut samples: Vec<Sample>) -> Vec<Sample> {
        let addresses = samples
            .iter()
            .flat_map(|it| [it.from.address, it.to.address]);
        let mut holders: BTreeMap<IpAddr, Vec<_>> =
            addresses.flatten().map(|it| (it, Vec::new())).collect();
        let mut attached = BTreeMap::new();
        for port in self.directory.ports.values() {
            for address in ips_of(port) {
                holders.entry(address).and_modify(|it| it.push(port));
            }
            if let (Some(binding), None) = (self.directory.binding_of(port), &port.parent_name) {
                attached.insert((binding.node.as_str(), binding.ofport.get()), port);
            }
        }
        for sample in &mut samples {
            for end in [&mut sample.from, &mut sample.to] {
                let by_port = end
                    .ofport
                    .and_then(|it| attached.get(&(sample.node.as_str(), it)));
                let by_address = || {
                    holders
                        .get(&end.address?)
                        .filter(|it| it.len() == 1)?
                        .first()
                };
                end.name = by_port.or_else(by_address).map(|it| name_of(it));
            }
        }
        samples
    }
}

const NODE_NAME_MAX: usize = 253;
