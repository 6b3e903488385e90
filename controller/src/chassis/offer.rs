//! The offer of a node to a cloud management system: physical networks, options, and its kinds of
//! datapath and tunnel. The southbound view shows it. Routers avoid a node with a dead network.
//!
//! Must not: pass on a mapping that Neutron cannot parse. Neutron reads the mappings of all nodes
//! in one loop, so one bad entry would stop it from placing any gateway.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use weft_schema::keys;

use super::{Rows, host, patch};

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Offer {
    /// The usable entries of `ovn-bridge-mappings`.
    pub(crate) mappings: Box<str>,
    /// `ovn-cms-options`, such as `enable-chassis-as-gw`.
    pub(crate) options: Box<str>,
    /// True if the integration bridge has the datapath in userspace.
    pub(crate) is_userspace: bool,
    /// `geneve` or `vxlan`.
    pub(crate) tunnel: Box<str>,
    /// The physical networks that have [no link](super::link).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) dead_networks: BTreeSet<String>,
}

impl Offer {
    /// Returns whether the node maps a physical network to a bridge.
    pub(crate) fn has_network(&self, network: &str) -> bool {
        let mut entries = self.mappings.split(',').filter_map(|it| it.split_once(':'));
        entries.any(|(name, _)| name == network)
    }
}

pub(super) fn read(rows: &Rows) -> Offer {
    let integration = rows.integration_name();
    let mut bridges = BTreeSet::new();
    let networks = patch::networks(rows, integration, &mut BTreeSet::new());
    let text = rows.external_id(keys::OVN_BRIDGE_MAPPINGS);
    let is_bounded = text.is_some_and(|it| it.len() <= TEXT_MAX);
    let dead = networks
        .iter()
        .filter(|it| is_bounded && rows.is_dead(it.1));
    let dead_networks = dead.map(|it| (*it.0).to_owned()).collect();
    let mappings: Vec<String> = networks
        .into_iter()
        .filter(|(_, bridge)| !bridge.contains(':') && bridges.insert(*bridge))
        .map(|(network, bridge)| format!("{network}:{bridge}"))
        .collect();
    let bounded = |text: &str| Box::from(if text.len() <= TEXT_MAX { text } else { "" });
    let bridge = rows.bridge(integration);
    Offer {
        mappings: bounded(&mappings.join(",")),
        options: bounded(rows.external_id(CMS_OPTIONS).unwrap_or_default()),
        is_userspace: bridge.is_some_and(|bridge| bridge.datapath_type == "netdev"),
        tunnel: host::tunnel_kind(rows).into(),
        dead_networks,
    }
}

/// Key of `Open_vSwitch.external_ids`, and of `Chassis.other_config`.
pub(crate) const CMS_OPTIONS: &str = "ovn-cms-options";
/// Longest value, in bytes. A longer one is left out.
const TEXT_MAX: usize = 8192;
