//! The values of all settings, and the combinations that are refused.

use std::num::NonZeroU16;

use ipnet::IpNet;

use super::features::{Encapsulation, Features};
use crate::internal::cover::NEEDS_FULL_MODE;

/// The values of all settings. A list is empty and an option is `None` unless it was set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the rows of the table describe the fields")]
pub struct Values {
    pub cluster_cidrs: Vec<IpNet>,
    pub service_cidrs: Vec<IpNet>,
    pub join_cidrs: Vec<IpNet>,
    pub load_balancer_pools: Vec<IpNet>,
    pub external_cidrs: Vec<IpNet>,
    pub namespace_cidrs: Vec<IpNet>,
    pub migrate_from: Vec<IpNet>,
    pub node_ports: Option<String>,
    pub mtu: Option<u16>,
    pub datapath: Option<String>,
    pub api_server: Option<String>,
    pub southbound_port: Option<NonZeroU16>,
    pub authorities: String,
    pub features: Features,
}

impl Values {
    /// Checks that the settings do not exclude each other.
    ///
    /// # Errors
    /// A message for the user.
    pub fn check(&self) -> Result<(), String> {
        self.check_mode().and_then(|()| self.check_encryption())
    }

    fn check_mode(&self) -> Result<(), String> {
        let features = &self.features;
        let used = [
            ("encryption", features.ipsec == Some(true)),
            (
                "encapsulation",
                features.encapsulation != Encapsulation::Geneve,
            ),
            ("mtu", self.mtu.is_some()),
            ("loadBalancerPools", !self.load_balancer_pools.is_empty()),
            ("namespaceCIDRs", !self.namespace_cidrs.is_empty()),
            ("egressExceptions", !features.egress_exceptions.is_empty()),
            ("migrateFrom", !self.migrate_from.is_empty()),
            ("httpProxy", features.keeps_proxy),
        ];
        match used.iter().find(|it| it.1 && features.is_policy_only) {
            Some((key, _)) => Err(format!("{key} {NEEDS_FULL_MODE}; remove it")),
            None => Ok(()),
        }
    }

    /// Checks that no other setting would let plain packets pass beside encryption.
    fn check_encryption(&self) -> Result<(), String> {
        let obstacle = match self.datapath.as_deref() {
            _ if self.features.ipsec != Some(true) => return Ok(()),
            _ if self.features.encapsulation == Encapsulation::None => {
                "encapsulation: none, because only tunnels are encrypted"
            }
            _ if self.features.encapsulation == Encapsulation::Vxlan => {
                "encapsulation: vxlan, because only Geneve is encrypted"
            }
            Some("netdev") => "datapath: netdev, because only the kernel encrypts",
            _ => return Ok(()),
        };
        Err(format!(
            "encryption: ipsec does not work with {obstacle}; change one of the two"
        ))
    }
}
