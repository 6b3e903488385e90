//! *Directives*: what a node's session has to know apart from flows, such as a DNS record or an
//! address to announce. The *session* is the controller's connection to the node's switch.
//!
//! ```text
//!   unit ─ Draft::directive(scope, …) ─▶ placement ─▶ NodeUpdate ─▶ session ─▶ a `Sender`
//! ```
//!
//! A directive is placed like a flow, and arrives together with the flows of its compilation. No
//! switch gets it. A new kind is a variant here, with its key, and one receiver in
//! `controller/src/session/packets/`.
//!
//! Must not: have a scope with thousands of nodes. Each node lists its own directives.

use std::net::IpAddr;
use std::sync::Arc;

use openflow_rs::{EncodedKey, Meter};

use crate::edge::announcement::Announcement;
use crate::edge::gateway_port::takeover::Takeover;
use crate::edge::holder::model::HeldAddress;
use crate::guest::advertisement::model::Advertisement;
use crate::guest::dns::model::DnsRecord;
use crate::pipeline::{DatapathKey, PortKey};
use crate::policy::domain_name::query::QueryRules;
use crate::policy::domain_name::rule::DomainRules;
use crate::punts::host_probe::HostProbe;
use crate::service::health_check::HealthCheck;

/// See the [module](self).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Directive {
    /// Probe an endpoint of a load balancer.
    Check(HealthCheck),
    /// Probe the node's host.
    Probe(HostProbe),
    /// Announce an address of a port or router on a physical network.
    Announce {
        /// The packet.
        announcement: Announcement,
        /// Set if other nodes can take the router over.
        takeover: Option<Takeover>,
        /// The localnet port. If it changes, the announcements start again.
        localnet: Option<PortKey>,
    },
    /// Announce an address for as long as this node holds it.
    Hold(HeldAddress),
    /// Flush the connections that this conntrack zone translates to this egress address, while
    /// another node holds it.
    Translate(u16, IpAddr),
    /// Send a port of a switch the periodic advertisements of these routers.
    Advertise(DatapathKey, PortKey, Vec<Advertisement>),
    /// Reply to the queries on a switch for a name.
    Dns(DatapathKey, DnsRecord),
    /// Allow the addresses that a port resolves its domain names to.
    Domains(DomainRules),
    /// Pass only those paused DNS queries of a port that ask for these names.
    Queries(QueryRules),
    /// Install a meter of QoS. It reaches the session among the other meters.
    Meter(Meter),
}

/// Identifies a directive on a node. A directive replaces an earlier one with the same key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum DirectiveKey {
    /// The subject of the directive. The text is only compared.
    Subject(Arc<str>),
    /// The flow that it was [derived](crate::internal::directive_of) from.
    Flow(EncodedKey),
}

impl Directive {
    /// Returns the key.
    #[must_use]
    pub fn key(&self) -> DirectiveKey {
        let subject = match self {
            Directive::Check(it) => {
                let (switch, port) = (it.datapath.get(), it.port.get());
                let (protocol, address) = (it.endpoint.protocol, it.endpoint.address);
                format!("check {switch} {port} {protocol:?} {address} {}", it.source)
            }
            Directive::Probe(it) => format!("probe {} {}", it.ofport.get(), it.source),
            Directive::Announce {
                announcement: it, ..
            } => {
                format!("announce {} {} {}", it.switch.get(), it.address, it.mac)
            }
            Directive::Hold(it) => format!("hold {}", it.address),
            Directive::Translate(_, address) => format!("translate {address}"),
            Directive::Advertise(switch, port, _) => {
                format!("advertise {} {}", switch.get(), port.get())
            }
            Directive::Dns(switch, record) => format!("dns {} {}", switch.get(), record.name),
            Directive::Domains(it) => format!("domains {:?}", it.port.numbers()),
            Directive::Queries(it) => format!("queries {:?}", it.port.numbers()),
            Directive::Meter(it) => format!("meter {}", it.id),
        };
        DirectiveKey::Subject(subject.into())
    }
}
