//! Gratuitous ARP requests (RFC 5227 §2.3), which show a physical network where an address is now.
//!
//! Each flow of [`table::ANNOUNCE`] matches one such request, and sends it to its network. So a
//! session creates the packet from the flow alone.

use std::net::Ipv4Addr;

use etherparse::EtherType;
use openflow_rs::{Action, Field, Match};
use weft_expr::Mac;

use crate::CompiledFlow;
use crate::lowering::resubmit;
use crate::packet::arp_request;
use crate::pipeline::{DatapathKey, table};

/// An address on a switch with a physical network.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Announcement {
    pub(crate) switch: DatapathKey,
    pub(crate) mac: Mac,
    pub(crate) address: Ipv4Addr,
}

impl Announcement {
    /// Returns the announcement that a flow sends. `None` for all other flows.
    #[must_use]
    pub fn of(flow: &CompiledFlow) -> Option<Announcement> {
        let matches = flow.announces().then(|| flow.flow().matches)?;
        let value = |field| matches.exact_value(field);
        Some(Announcement {
            switch: DatapathKey::new(value(Field::Metadata)?.try_into().ok()?)?,
            mac: Mac::from_bits(value(Field::ArpSha)?.try_into().ok()?),
            address: Ipv4Addr::from_bits(value(Field::ArpSpa)?.try_into().ok()?),
        })
    }

    pub(crate) fn matches(self) -> Match {
        Match::new()
            .exact(Field::Metadata, self.switch.get())
            .exact(Field::EthType, EtherType::ARP.0)
            .exact(Field::ArpSha, self.mac.to_bits())
            .exact(Field::ArpSpa, self.address.to_bits())
    }

    /// Returns the frame.
    #[must_use]
    pub fn frame(self) -> Vec<u8> {
        arp_request((self.mac, self.address), self.address)
    }

    /// Returns the actions that send the frame.
    #[must_use]
    pub fn actions(self) -> Vec<Action> {
        vec![
            Action::set(Field::Metadata, self.switch.get()),
            resubmit(table::ANNOUNCE),
        ]
    }
}
