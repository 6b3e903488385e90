//! Read access to the sub-indexes that Services, policies and rows build on.
//!
//! A *sub-index* is a field of `Index` that stores one aspect of the cluster. Borrowing these
//! fields one by one leaves the others free to be changed.

use super::ipam::addresses::Addresses;
use super::settings::Settings;
use super::topology::hosts::Hosts;
use super::topology::migration::Migration;
use super::topology::networks::Networks;
use super::workloads::labels::Labels;
use super::workloads::machines::Machines;
use super::workloads::pods::Pods;

/// The cluster without its Services.
#[derive(Clone, Copy)]
pub(crate) struct Cluster<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) labels: &'a Labels,
    pub(crate) hosts: &'a Hosts,
    pub(crate) migration: &'a Migration,
    pub(crate) machines: &'a Machines,
    pub(crate) pods: &'a Pods,
    pub(crate) networks: &'a Networks,
    pub(crate) addresses: &'a Addresses,
}
