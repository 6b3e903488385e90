//! Routes that refuse the packets for a network while it has no other route.
//!
//! They belong to no interface, so they stay when an interface loses its routes or is deleted.
//! Every other route to the same network has a lower metric. The metric also identifies them.
//!
//! Must not: replace or remove a route with another metric.

use std::io;

use ipnet::IpNet;
use rtnetlink::packet_route::route::{RouteAttribute, RouteMessage, RouteProtocol, RouteType};

use super::{
    Links,
    route::{network, to_network},
};
use crate::error::{Error, io_error, link_failed};

impl Links {
    /// Adds the routes for these networks, and removes those for others.
    pub(crate) async fn set_unreachable(&self, networks: &[IpNet]) -> Result<(), Error> {
        self.add_unreachable(networks).await?;
        for route in self.routes().await?.into_iter().filter(is_own) {
            if let Some(stale) = network(&route).filter(|to| !networks.contains(to)) {
                let removed = self.handle.route().del(route).execute().await;
                removed.map_err(|error| failed(stale, io_error(error)))?;
            }
        }
        Ok(())
    }

    /// Adds the routes that are missing. Skips IPv6 networks if the kernel has no IPv6.
    pub(crate) async fn add_unreachable(&self, networks: &[IpNet]) -> Result<(), Error> {
        for to in networks {
            let mut route = to_network(to.trunc());
            route.header.kind = RouteType::Unreachable;
            // Network managers delete routes that belong neither to them nor to the kernel.
            route.header.protocol = RouteProtocol::Kernel;
            route.attributes.push(RouteAttribute::Priority(METRIC));
            let added = self.handle.route().add(route).execute().await;
            match added.map_err(io_error) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) if to.addr().is_ipv6() && lacks_ipv6(&error) => {}
                Err(error) => return Err(failed(*to, error)),
            }
        }
        Ok(())
    }
}

fn is_own(route: &RouteMessage) -> bool {
    route.header.kind == RouteType::Unreachable
        && route.attributes.contains(&RouteAttribute::Priority(METRIC))
}

/// Returns whether the kernel was built or started without IPv6, or has it switched off.
fn lacks_ipv6(error: &io::Error) -> bool {
    use nix::libc::{EACCES, EAFNOSUPPORT, EOPNOTSUPP};
    matches!(
        error.raw_os_error(),
        Some(EACCES | EAFNOSUPPORT | EOPNOTSUPP)
    )
}

fn failed(network: IpNet, source: io::Error) -> Error {
    link_failed(format!("route \"unreachable {network}\""), "lo", source)
}

/// The letters `weft` as a number.
const METRIC: u32 = 0x7765_6674;
