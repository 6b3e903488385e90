//! The CNI plugin as a library: attaches and detaches pods, and sets nodes up.
//!
//! ```text
//!            attach                       local OVSDB (Interface row)                 controller
//!   veth pair, eth0 in the pod  ──▶ external_ids: iface-id, iface-id-ver ──▶ binds the port, installs its flows
//!   MAC, addresses, routes, up  ◀── external_ids: weft-mac, weft-addresses… ◀── answers, then ovn-installed=true
//! ```
//!
//! Invariants:
//! - A pod's interface is brought up only after `ovn-installed`, so flows exist for the pod's first
//!   packet.
//! - Every function can be repeated: it adds what is missing and removes what is left over.
//! - Nothing stays running, and the plugin uses no server but the node's own Open vSwitch.
//!
//! [`main_from`] is the program `weft-cni`: the plugin when a container runtime calls it, and
//! otherwise a small command line.
//!
//! Must not: connect to Kubernetes or to the controller, or depend on OpenFlow.
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        clippy::cast_possible_truncation
    )
)]

mod answer;
mod attach;
mod bandwidth;
mod check;
mod command;
mod cover;
mod detach;
mod error;
pub mod genetlink;
mod health;
pub mod host;
mod host_interface;
mod install;
mod legacy;
pub mod link;
mod machine;
mod netlink;
pub mod netns;
pub mod offload;
mod ovs;
mod plugin;
mod precedence;
mod problems;
mod reattach;
mod replace;
mod setup;
mod steps;

pub use answer::Answer;
pub use attach::{Attach, Attached, attach, attach_pod};
pub use bandwidth::{Bandwidth, Limit};
pub use check::{Check, check};
pub use command::{main_from, parse_ports};
pub use detach::{Collect, Detach, collect, detach};
pub use error::{Awaited, Error};
pub use host::{HostSetup, HostUninstall, set_up_host, uninstall_host};
pub use host_interface::host_interface_name;
pub use install::{PluginFiles, install_plugin, uninstall_plugin};
pub use setup::{Setup, setup};
pub use steps::Steps;

/// Items for weft's other crates. They may change in any version.
#[doc(hidden)]
pub mod internal {
    use std::net::IpAddr;

    use ipnet::IpNet;
    use weft_schema::internal::settings::Encapsulation;

    use crate::host::{HostOptions, set_up_host_with};
    use crate::machine::firewall::{Tunnels, ports};
    use crate::{Attached, Error, HostSetup};

    /// Returns the ports that the set-up opens in a firewall, each with its protocol.
    pub fn opened_ports(has_bfd: bool) -> impl Iterator<Item = (u16, &'static str)> {
        let mut tunnels = Tunnels::new(Encapsulation::Geneve, false);
        tunnels.has_bfd = has_bfd;
        ports(tunnels)
    }

    /// Like [`crate::set_up_host`], with the node's tunnel address and the networks of load
    /// balancers.
    ///
    /// # Errors
    /// The step that failed.
    pub async fn set_up_host_for(
        setup: &HostSetup,
        tunnel: IpAddr,
        external_cidrs: Vec<IpNet>,
        encapsulation: Encapsulation,
    ) -> Result<Attached, Error> {
        let options = HostOptions {
            tunnel: Some(tunnel),
            external_cidrs,
            encapsulation,
            ..HostOptions::default()
        };
        set_up_host_with(setup, &options).await
    }
}

/// Default path of the socket of a node's `ovsdb-server`.
const OVSDB: &str = "/run/openvswitch/db.sock";
