//! The router that uses the [direct path](crate::tunnel::direct).

use ipnet::IpNet;
use uuid::Uuid;

/// A router, and the packets that it sends without a tunnel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DirectRouter {
    pub(crate) router: Uuid,
    /// Source and destination of a packet must be in the same one of these networks.
    pub(crate) networks: Vec<IpNet>,
}
