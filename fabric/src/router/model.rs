//! Settings and routes of a router, in the same terms for BIRD and FRR.

use std::net::IpAddr;

/// The software of a router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouterKind {
    /// BIRD 2.
    Bird,
    /// FRRouting.
    Frr,
}

/// Settings of a router. Its router ID is 198.51.100.1.
#[derive(Clone, Debug)]
pub struct RouterConfig {
    /// Its software.
    pub kind: RouterKind,
    /// Its AS number.
    pub asn: u32,
    /// The speakers that may connect.
    pub neighbours: Vec<Neighbour>,
}

/// A speaker that may connect to a router.
#[derive(Clone, Debug)]
pub struct Neighbour {
    /// Its address.
    pub address: IpAddr,
    /// Its AS number.
    pub asn: u32,
    /// Key of TCP MD5 signatures, without spaces and quotes.
    pub password: Option<String>,
    /// True if the router accepts several paths to a prefix.
    pub has_add_path: bool,
    /// True if the router keeps its routes during a restart. FRR always does.
    pub has_graceful_restart: bool,
    /// True if the router accepts IPv6 routes besides IPv4 routes.
    pub has_ipv6: bool,
    /// The router's own address, if it treats the neighbour as not directly connected.
    pub multihop_from: Option<IpAddr>,
    /// BFD, at three times one second.
    pub bfd: Option<RouterBfd>,
}

impl Neighbour {
    /// Returns a directly connected neighbour with ADD-PATH and both families.
    #[must_use]
    pub fn new(address: IpAddr, asn: u32) -> Neighbour {
        Neighbour {
            address,
            asn,
            password: None,
            has_add_path: true,
            has_graceful_restart: true,
            has_ipv6: true,
            multihop_from: None,
            bfd: None,
        }
    }
}

/// How a router reacts to a failure of BFD.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouterBfd {
    /// By its default.
    Plain,
    /// With `bfd graceful` in BIRD, and `bfd check-control-plane-failure` in FRR.
    Graceful,
}

/// A path to a prefix, as a router has received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BgpPath {
    /// Its next hop.
    pub next_hop: IpAddr,
    /// Its AS numbers.
    pub as_path: Vec<u32>,
    /// Its local preference, 100 by default.
    pub local_preference: u32,
    /// Its communities and then its large communities, such as `65000:1` and `1:2:3`.
    pub communities: Vec<String>,
}
