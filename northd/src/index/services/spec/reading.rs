//! The state that the parsers of a Service's fields share, and the parser of addresses.

use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::core::v1 as core;

use super::{Address, is_of_a_host};
use crate::diagnostic::{Diagnostic, ObjectRef};
use crate::index::edge::pools::{Applicant, Pool};
use crate::index::settings::Settings;

/// The state of parsing one Service: its name, and the problems found so far.
pub(super) struct Reading<'a> {
    pub(super) reference: &'a ObjectRef,
    pub(super) service: &'a core::Service,
    pub(super) settings: &'a Settings,
    /// All pools, in the order in which Services try them.
    pub(super) pools: &'a [Arc<Pool>],
    /// The labels by which pools select the Service.
    pub(super) applicant: &'a Applicant,
    pub(super) problems: Vec<Diagnostic>,
}

impl<'a> Reading<'a> {
    /// Returns the value of one of the Service's annotations.
    pub(super) fn annotation(&self, key: &str) -> Option<&'a str> {
        let annotations = self.service.metadata.annotations.as_ref()?;
        annotations.get(key).map(String::as_str)
    }

    pub(super) fn problem(&mut self, field: impl Into<String>, message: impl Into<String>) {
        let problem = Diagnostic::new(self.reference.clone(), field, message);
        self.problems.push(problem);
    }

    pub(super) fn address(&mut self, field: String, text: &str) -> Option<Address> {
        let message = match text.trim().parse::<IpAddr>() {
            Ok(address) if is_of_a_host(address) => return Some(Address { address, field }),
            Ok(_) => format!("{text} is not an address of a host"),
            Err(_) => format!("\"{text}\" is not an IP address; write one such as 10.96.0.10"),
        };
        self.problem(field, message);
        None
    }

    pub(super) fn addresses<'t>(
        &mut self,
        field: &str,
        texts: impl Iterator<Item = &'t String>,
    ) -> Vec<Address> {
        let mut addresses: Vec<Address> = Vec::new();
        for (number, text) in texts.enumerate() {
            let Some(read) = self.address(format!("{field}[{number}]"), text) else {
                continue;
            };
            if !addresses.iter().any(|other| other.address == read.address) {
                addresses.push(read);
            }
        }
        addresses
    }
}
