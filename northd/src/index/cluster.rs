//! Read access to the sub-indexes that Services and rows build on.

use super::addresses::Addresses;
use super::hosts::Hosts;
use super::labels::Labels;
use super::machines::Machines;
use super::migration::Migration;
use super::networks::Networks;
use super::pods::Pods;
use super::settings::Settings;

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
