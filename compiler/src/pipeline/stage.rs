//! The stages of the logical pipelines, as a table.
//!
//! Packets pass the stages of a pipeline in the order of the rows. A stage with the same job as one
//! of OVN's has its name. Its number only selects an OpenFlow table, and any free one will do. Open
//! vSwitch allows a packet 64 jumps to a lower table, so prefer a number between its neighbours'.
//!
//! Must not: change the number of a stage. An upgrade would replace its flows on every node.

use std::fmt;

use weft_expr::{Action, Pipeline};

use super::table::TableId;

/// Kind of a datapath.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum DatapathKind {
    /// A logical switch.
    Switch,
    /// A logical router.
    Router,
}

impl DatapathKind {
    /// Returns the first OpenFlow table of a pipeline: that of stage 0.
    #[must_use]
    pub const fn first_table(self, pipeline: Pipeline) -> TableId {
        TableId::new(self.tables(pipeline).0)
    }

    /// Returns the first and last OpenFlow table of a pipeline.
    pub(super) const fn tables(self, pipeline: Pipeline) -> (u8, u8) {
        match (self, pipeline) {
            (DatapathKind::Switch, Pipeline::Ingress) => (8, 39),
            (DatapathKind::Router, Pipeline::Ingress) => (40, 63),
            (DatapathKind::Switch, Pipeline::Egress) => (72, 95),
            (DatapathKind::Router, Pipeline::Egress) => (96, 111),
        }
    }
}

macro_rules! stages {
    ($($variant:ident $kind:ident $pipeline:ident $number:literal $name:literal $job:literal;)*) => {
        /// A stage of a logical pipeline.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Stage {
            $(#[doc = concat!("`", $name, "`: ", $job)] $variant,)*
        }

        impl Stage {
            /// Every stage, in the order of the table.
            pub const ALL: &'static [Stage] = &[$(Stage::$variant),*];

            /// Returns the name, as `lflow-list` prints it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Stage::$variant => $name,)* }
            }

            /// Returns a description of the stage's job.
            #[must_use]
            pub const fn job(self) -> &'static str {
                match self { $(Stage::$variant => $job,)* }
            }

            /// Returns the number of the stage in its pipeline.
            #[must_use]
            pub const fn number(self) -> u8 {
                match self { $(Stage::$variant => $number,)* }
            }

            /// Returns the kind of datapath that has the stage.
            #[must_use]
            pub const fn kind(self) -> DatapathKind {
                match self { $(Stage::$variant => DatapathKind::$kind,)* }
            }

            /// Returns the pipeline that the stage belongs to.
            #[must_use]
            pub const fn pipeline(self) -> Pipeline {
                match self { $(Stage::$variant => Pipeline::$pipeline,)* }
            }
        }
    };
}

stages! {
    LsInCheckPortSec  Switch Ingress 0  "ls_in_check_port_sec"  "drops frames with a VLAN tag, a multicast source, or a source MAC that the port may not use; reports packets that are too long for tunnels";
    LsInMirror        Switch Ingress 7  "ls_in_mirror"          "entered from the stage before: copies the packet for each mirror of its port, and returns";
    LsInIpPortSec     Switch Ingress 1  "ls_in_ip_port_sec"     "drops IP and ARP packets with a source address that the port may not use";
    LsInNdPortSec     Switch Ingress 2  "ls_in_nd_port_sec"     "drops neighbour discovery messages with a MAC or target address that the port may not use";
    LsInPreAcl        Switch Ingress 3  "ls_in_pre_acl"         "sends packets of ports with ACLs before load balancing through connection tracking; marks packets that a node's own host sends";
    LsInAcl           Switch Ingress 4  "ls_in_acl"             "evaluates the ACLs before load balancing (from-lport)";
    LsInPreLb         Switch Ingress 5  "ls_in_pre_lb"          "stores the number of the switch's set of load balancers; learns the MACs of neighbours on physical networks";
    LsInPreStateful   Switch Ingress 6  "ls_in_pre_stateful"    "sends packets to a virtual address through connection tracking; returns answers to a hairpin address to their sender";
    LsInLb            Switch Ingress 12 "ls_in_lb"              "selects an endpoint for each new connection to a virtual address";
    LsInLbSnat        Switch Ingress 14 "ls_in_lb_snat"         "packets from a node's host through a load balancer: replaces the client's address with the host's own";
    LsInHairpin       Switch Ingress 15 "ls_in_hairpin"         "packets through a load balancer to their own sender: replaces the source with the hairpin address, and returns them by their ingress port";
    LsInPoliced       Switch Ingress 16 "ls_in_policed"         "finds the ports that have ACLs; packets of all others skip the next stages";
    LsInTrack         Switch Ingress 17 "ls_in_track"           "sends packets through connection tracking, unless load balancing has done so";
    LsInAclAfterLb    Switch Ingress 18 "ls_in_acl_after_lb"    "evaluates the ACLs after load balancing (from-lport, apply-after-lb)";
    LsInStateful      Switch Ingress 19 "ls_in_stateful"        "keeps allowed connections, and ends those that are denied now";
    LsInQos           Switch Ingress 13 "ls_in_qos"             "applies a QoS rule (from-lport)";
    LsInArpRsp        Switch Ingress 20 "ls_in_arp_rsp"         "answers ARP requests and neighbour solicitations for the addresses of ports";
    LsInDhcpOptions   Switch Ingress 22 "ls_in_dhcp_options"    "sends DHCP requests to the controller";
    LsInDnsLookup     Switch Ingress 23 "ls_in_dns_lookup"      "sends DNS queries to the controller, if the switch has records";
    LsInL2Lkup        Switch Ingress 26 "ls_in_l2_lkup"         "finds the egress port by destination MAC";
    LsInLocate        Switch Ingress 27 "ls_in_locate"          "entered from a router: finds the egress port by destination address";
    LsInOwn           Switch Ingress 28 "ls_in_own"             "entered from other stages: lets a packet pass if the MAC and address in the registers belong to the port";
    LsInOwnThen       Switch Ingress 29 "ls_in_own_then"        "after ls_in_own: checks the sender that an ARP or neighbour discovery message contains, then continues after the stage that asked";
    LsInPortLkup      Switch Ingress 30 "ls_in_port_lkup"       "entered from other stages: finds the port that has the address in the registers";
    LsInPortThen      Switch Ingress 31 "ls_in_port_then"       "after ls_in_port_lkup: sends the packet to that port, or answers the sender that asked for its MAC";
    LrInAdmission     Router Ingress 0  "lr_in_admission"       "drops frames with a VLAN tag or a multicast MAC; checks the length of packets into a port with gateway_mtu";
    LrInQos           Router Ingress 1  "lr_in_qos"             "applies a QoS rule of the previous switch (to-lport), because packets to a router skip the egress pipeline";
    LrInIpInput       Router Ingress 3  "lr_in_ip_input"        "drops packets with addresses that cannot be routed; finds packets to the router itself";
    LrInUnsnat        Router Ingress 4  "lr_in_unsnat"          "answers to connections with a translated source: restores the original address as destination";
    LrInDefrag        Router Ingress 5  "lr_in_defrag"          "sends packets to a virtual address through connection tracking";
    LrInDnat          Router Ingress 7  "lr_in_dnat"            "translates destinations; selects an endpoint for each new connection to a virtual address";
    LrInIpRouting     Router Ingress 11 "lr_in_ip_routing"      "finds the next hop and egress port, or the node of the destination, by the longest prefix";
    LrInIpTtl         Router Ingress 12 "lr_in_ip_ttl"          "drops packets with an expired TTL and reports them to their sender; decrements the TTL of all others";
    LrInPolicy        Router Ingress 17 "lr_in_policy"          "evaluates the policies of the router";
    LrInIpRoutingEcmp Router Ingress 13 "lr_in_ip_routing_ecmp" "several routes for one prefix, or several next hops of a policy: sends the packet to the next hop that was selected";
    LrInChkPktLen     Router Ingress 14 "lr_in_chk_pkt_len"     "checks the length of packets out of a port with gateway_mtu";
    LrInLargerPkts    Router Ingress 15 "lr_in_larger_pkts"     "reports packets that are too long to their sender";
    LrInArpResolve    Router Ingress 16 "lr_in_arp_resolve"     "finds the MAC of the next hop";
    LrInLocal         Router Ingress 20 "lr_in_local"           "entered from other stages, by packets to the router itself: answers pings, and refuses TCP and UDP";
    LsOutUnsnat       Switch Egress  0  "ls_out_unsnat"         "answers to a host's own address: restores the address of the client as destination; translates routed hairpins";
    LsOutPreLb        Switch Egress  1  "ls_out_pre_lb"         "sends possible answers of endpoints through connection tracking, which restores the virtual address as source";
    LsOutPoliced      Switch Egress  2  "ls_out_policed"        "finds the ports that have ACLs; packets to all others skip the next stages";
    LsOutTrack        Switch Egress  3  "ls_out_track"          "sends packets through connection tracking, unless load balancing has done so";
    LsOutAcl          Switch Egress  4  "ls_out_acl"            "evaluates the ACLs (to-lport)";
    LsOutStateful     Switch Egress  5  "ls_out_stateful"       "keeps allowed connections, and ends those that are denied now";
    LsOutQos          Switch Egress  7  "ls_out_qos"            "applies a QoS rule (to-lport)";
    LsOutCheckPortSec Switch Egress  9  "ls_out_check_port_sec" "drops packets that the port may not receive";
    LsOutMirror       Switch Egress  8  "ls_out_mirror"         "the same as ls_in_mirror";
    LsOutApplyPortSec Switch Egress  10 "ls_out_apply_port_sec" "sends the packet out of the port";
    LrOutLocate       Router Egress  0  "lr_out_locate"         "packets without an egress port: finds the port on this node that has the destination address";
    LrOutUndnat       Router Egress  1  "lr_out_undnat"         "answers to connections with a translated destination: restores the address that the client used as source";
    LrOutSnat         Router Egress  3  "lr_out_snat"           "translates sources";
    LrOutDelivery     Router Egress  6  "lr_out_delivery"       "sends the packet out of the router's port";
}

impl Stage {
    /// Returns the OpenFlow table of the stage.
    #[must_use]
    pub const fn table(self) -> TableId {
        let first = self.kind().tables(self.pipeline()).0;
        TableId::new(first.saturating_add(self.number()))
    }

    /// Returns true if packets do not pass the stage on their way through the pipeline. They enter
    /// it by an action that names it, or from another such stage.
    #[must_use]
    pub const fn is_called(self) -> bool {
        matches!(
            self,
            Stage::LsInMirror
                | Stage::LsOutMirror
                | Stage::LsInLocate
                | Stage::LsInOwn
                | Stage::LsInOwnThen
                | Stage::LsInPortLkup
                | Stage::LsInPortThen
                | Stage::LrInLocal
        )
    }

    /// Returns the stage that `next` continues in. `None` if no stage follows.
    #[must_use]
    pub fn following(self) -> Option<Stage> {
        let mut all = Stage::of(self.kind(), self.pipeline());
        all.find(|stage| *stage > self && (self.is_called() || !stage.is_called()))
    }

    /// Returns the table that `next` continues in. For the last stage, returns its own.
    pub(crate) fn next_table(self) -> TableId {
        self.following().unwrap_or(self).table()
    }

    /// Returns the first stage of a pipeline.
    #[must_use]
    pub fn first(kind: DatapathKind, pipeline: Pipeline) -> Option<Stage> {
        Stage::of(kind, pipeline).next()
    }

    /// Returns the stage with this number. `None` if there is none.
    #[must_use]
    pub fn find(kind: DatapathKind, pipeline: Pipeline, number: u8) -> Option<Stage> {
        Stage::of(kind, pipeline).find(|stage| stage.number() == number)
    }

    /// Returns the action that continues in this stage.
    pub(crate) const fn enter(self) -> Action {
        Action::next_stage(self.pipeline(), self.number())
    }

    fn of(kind: DatapathKind, pipeline: Pipeline) -> impl Iterator<Item = Stage> {
        let all = Stage::ALL.iter().copied();
        all.filter(move |stage| stage.kind() == kind && stage.pipeline() == pipeline)
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
