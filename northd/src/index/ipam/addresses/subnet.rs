//! The addresses of one network with subnets, at most one subnet per family.
//!
//! All addresses of an interface follow from one 32-bit number, its *index*. With IPv4 that is the
//! IPv4 address. Without IPv4, the *domain* (the router's address space) counts indices from 2 for
//! all such subnets together, because MAC addresses follow from them and must differ on one router.
//! The gateway is the first address of a host: `10.0.0.1`, and the IPv6 address that belongs to it.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{Domain, Pool};
use crate::index::ipam::addressing::{Addressing, ipv4_span};

/// The addresses of one network with subnets.
#[derive(Clone, Debug)]
pub(super) struct SubnetPool {
    pub(super) subnets: Vec<IpNet>,
    pub(super) addressing: Addressing,
    gateway: u32,
    /// `None` without IPv4: the domain counts indices.
    pool: Option<Pool>,
}

/// Why an address is not available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SubnetError {
    /// None is left.
    Full,
    /// Not in the subnet, or not an address that a host can have.
    Outside,
    /// It is the gateway's.
    Gateway,
    /// Another port has it.
    Taken,
}

impl SubnetPool {
    /// A pool over at most one subnet of each family, IPv4 at most /30 and IPv6 at most /96 long.
    /// `None` without any subnet.
    #[must_use]
    pub(super) fn new(subnets: &[IpNet]) -> Option<Self> {
        let addressing = Addressing::of(subnets);
        let (gateway, pool) = match ipv4_span(subnets) {
            Some(subnet) => {
                let gateway = subnet.first().checked_add(1)?;
                let last = subnet.last().checked_sub(1)?;
                (gateway, Some(Pool::new(gateway.checked_add(1)?, last)))
            }
            None => (1, None),
        };
        (!subnets.is_empty()).then(|| Self {
            subnets: subnets.to_vec(),
            addressing,
            gateway,
            pool,
        })
    }

    /// Takes an address.
    ///
    /// # Errors
    /// [`SubnetError::Full`].
    pub(super) fn take(&mut self, domain: &mut Domain) -> Result<u32, SubnetError> {
        match &mut self.pool {
            Some(pool) => pool.take(),
            None => domain.take_counted(),
        }
        .ok_or(SubnetError::Full)
    }

    /// Takes this address.
    ///
    /// # Errors
    /// It is outside, the gateway's, or taken.
    pub(super) fn claim(&mut self, domain: &mut Domain, index: u32) -> Result<(), SubnetError> {
        let inside = self
            .addressing
            .addresses(index)
            .all(|address| self.subnets.iter().any(|subnet| subnet.contains(&address)));
        if !inside {
            return Err(SubnetError::Outside);
        }
        if index == self.gateway {
            return Err(SubnetError::Gateway);
        }
        let is_claimed = match &mut self.pool {
            Some(pool) => pool.claim(index),
            None => index > self.gateway && domain.claim_counted(index),
        };
        match (is_claimed, &self.pool) {
            (true, _) => Ok(()),
            (false, Some(pool)) if pool.is_taken(index) => Err(SubnetError::Taken),
            (false, None) if index > self.gateway => Err(SubnetError::Taken),
            _ => Err(SubnetError::Outside),
        }
    }

    /// Releases an address.
    pub(super) fn give_back(&mut self, domain: &mut Domain, index: u32) {
        match &mut self.pool {
            Some(pool) => pool.give_back(index),
            None => domain.give_back_counted(index),
        }
    }

    /// The index that an address stands for, if it is in the subnet of its family.
    #[must_use]
    pub(super) fn index(&self, address: IpAddr) -> Option<u32> {
        self.addressing
            .index(address)
            .filter(|_| self.subnets.iter().any(|subnet| subnet.contains(&address)))
    }

    /// The addresses of an index with the subnets' lengths, IPv4 first.
    pub(super) fn prefixed(&self, index: u32) -> impl Iterator<Item = String> {
        self.addressing.addresses(index).map(|address| {
            let subnet = self.subnets.iter().find(|subnet| subnet.contains(&address));
            format!("{address}/{}", subnet.map_or(0, IpNet::prefix_len))
        })
    }

    /// Index of the gateway.
    #[must_use]
    pub(super) fn gateway(&self) -> u32 {
        self.gateway
    }
}
