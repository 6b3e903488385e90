//! Values that northd's index uses.

use ipnet::IpNet;

use crate::internal::AddressRange;

/// The settings that reach northd's index as they are, from the ConfigMap and from the options.
///
/// The default is the behaviour of the first release, which an upgraded cluster keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Features {
    /// True if another network carries the packets of pods, and weft only enforces policy.
    pub is_policy_only: bool,
    /// False if HTTP rules are refused, as in that mode and in a preview of it.
    pub has_proxy: bool,
    /// The blocks from which new pods get their addresses. Running pods keep theirs.
    pub pod_blocks: PodBlocks,
    /// True if broadcast and multicast reach other nodes, unless a namespace is annotated.
    pub has_multicast: bool,
    /// The parts of `loadBalancerPools` that are written as `FIRST-LAST`. Their networks are in
    /// `Values::load_balancer_pools` too.
    pub pool_ranges: Vec<AddressRange>,
    /// The way in which other machines learn which node has a load balancer address.
    pub announce: Announce,
    /// Time between the packets with which switches watch a node, in milliseconds.
    pub watch_interval: u16,
    /// The way in which packets between pods cross nodes.
    pub encapsulation: Encapsulation,
    /// The value that northd gives `NB_Global.ipsec`. `None` leaves the column to users.
    pub ipsec: Option<bool>,
    /// False if switches keep no record of connections. `None` leaves the option to users.
    pub records: Option<bool>,
    /// Namespace and name of the Service of the cluster's DNS.
    pub dns_service: (String, String),
    /// The domain of the names in the cluster's DNS.
    pub cluster_domain: String,
    /// Further destinations that pods reach without their egress address.
    pub egress_exceptions: Vec<IpNet>,
    /// True if Cilium's policies are enforced. Otherwise each is reported.
    pub enforces_cilium: bool,
    /// The name by which Cilium's selectors know this cluster.
    pub cluster_name: String,
    /// True if the HTTP proxy also runs while no rule needs it.
    pub keeps_proxy: bool,
}

impl Features {
    /// Returns whether weft announces load balancer addresses. Only then does it read the objects
    /// and annotations of MetalLB, which may otherwise run in the cluster.
    #[must_use]
    pub fn announces(&self) -> bool {
        self.announce != Announce::None && !self.is_policy_only
    }
}

/// The way in which other machines learn which node has a load balancer address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announce {
    /// Users route the addresses, or another program announces them.
    None,
    /// A node replies to ARP and neighbour discovery.
    Layer2,
    /// The replicas tell routers by BGP.
    Bgp,
}

/// The way in which packets between pods cross nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encapsulation {
    /// In Geneve tunnels.
    #[default]
    Geneve,
    /// In [VXLAN](crate::internal::vxlan) tunnels, like all other packets.
    Vxlan,
    /// On the [direct path](crate::internal::direct). All other packets stay in Geneve tunnels.
    None,
}

/// The owner of the blocks from which pods get their addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodBlocks {
    /// All namespaces share the blocks of a node, and one gateway.
    OfNode,
    /// Each namespace has a /29 with a gateway of its own on each of its nodes.
    OfNamespace,
}

impl Default for Features {
    fn default() -> Self {
        Self {
            is_policy_only: false,
            has_proxy: true,
            pod_blocks: PodBlocks::OfNamespace,
            has_multicast: true,
            pool_ranges: Vec::new(),
            announce: Announce::None,
            watch_interval: 200,
            encapsulation: Encapsulation::Geneve,
            ipsec: None,
            records: None,
            dns_service: ("kube-system".to_owned(), "kube-dns".to_owned()),
            cluster_domain: "cluster.local".to_owned(),
            egress_exceptions: Vec::new(),
            enforces_cilium: false,
            cluster_name: "default".to_owned(),
            keeps_proxy: false,
        }
    }
}
