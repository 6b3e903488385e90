//! The table `inet weft-migration`, which exists while weft runs beside another pod network.
//!
//! Both networks masquerade packets that leave them. The kernel translates a connection's source
//! only once, by the first rule that matches. So this table comes before all others, and translates
//! the source of a packet between two pods to itself.
//!
//! | packet | source |
//! | --- | --- |
//! | from weft's pods and hosts to an old pod, unless it leaves by the uplink | kept |
//! | from an old pod to a pod of weft, directly or by a cluster address | kept |
//! | any other that kube-proxy has sent to a pod of weft, and wants to masquerade | the host's, with a port that marks it as forwarded, so that policies apply to it |
//!
//! The old network's addresses may be those of the nodes' own network, as in a VPC. Packets to
//! other machines there leave by the uplink, and are masqueraded as always.
//!
//! Must not: change a rule of the old network or of kube-proxy.

use ipnet::IpNet;
use weft_schema::service::FORWARDED;

use super::{FAMILIES, INTERFACE, set_of};

/// The old network on this node.
#[derive(Clone, Debug)]
pub(crate) struct OldNetwork {
    /// Networks of its pods.
    pub cidrs: Vec<IpNet>,
    /// Name of the interface with the node's address.
    pub uplink: String,
}

/// Returns the commands that create the table. `own` are the networks of weft's pods and hosts.
pub(super) fn text(old: &OldNetwork, own: &[IpNet], services: &[IpNet]) -> String {
    let mut text = format!(
        "add table inet {TABLE}\nadd chain inet {TABLE} sources {{ type nat hook postrouting priority {PRIORITY}; }}\n"
    );
    let uplink = old.uplink.replace('"', "");
    for family in FAMILIES {
        let (Some(old), Some(own)) = (set_of(family, &old.cidrs), set_of(family, own)) else {
            continue;
        };
        let keep = format!("snat {family} to {family} saddr");
        let direct = "ct status & dnat == 0";
        let inward = format!("oifname \"{INTERFACE}\" {family} daddr {own}");
        let from_old = format!("{inward} {family} saddr {old}");
        let by_service = set_of(family, services).map(|services| {
            format!("{from_old} meta mark & {MASQUERADE:#x} == 0 ct original {family} daddr {services} {keep}")
        });
        // Tunnel packets would inherit the mark, and be masqueraded too.
        let masquerade = format!(
            "meta l4proto {{ tcp, udp, sctp }} meta mark set meta mark & {:#x} masquerade to :{FORWARDED}-65535",
            !MASQUERADE
        );
        let rules = [
            format!(
                "oifname != \"{uplink}\" {family} saddr {own} {family} daddr {old} {direct} {keep}"
            ),
            format!("{from_old} {direct} {keep}"),
        ];
        let forwarded = [
            // A node port: the client may be on another node, and its replies would bypass this
            // one.
            format!("{from_old} {masquerade}"),
            format!("{inward} meta mark & {MASQUERADE:#x} != 0 {masquerade}"),
        ];
        for rule in rules.into_iter().chain(by_service).chain(forwarded) {
            text += &format!("add rule inet {TABLE} sources fib saddr type != local {rule}\n");
        }
    }
    text
}

pub(super) const TABLE: &str = "weft-migration";
/// Before `srcnat`, which is 100.
const PRIORITY: i32 = 80;
/// The bit of a packet's mark by which kube-proxy asks for a masquerade, by default.
const MASQUERADE: u32 = 0x4000;
