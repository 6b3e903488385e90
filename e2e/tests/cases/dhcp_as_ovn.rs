//! Gives weft and the real OVN the same rows and the same requests, and compares their replies
//! field by field and option by option.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

use anyhow::{Context, Result, ensure};
use weft_cni::link::Mac;
use weft_fabric::{node::Node, patience::scaled, tap::Tap};

use super::dhcp::request;
use super::lab::{self, PATIENCE};
use super::model::{attached, joined, quoted, without};
use super::ovn::{nbctl, start_central, start_controller};
use super::packet::{IPV6, ethernet, icmpv6, multicast_mac, udp_between};

const CLIENT: Mac = Mac([0xfa, 0x16, 0x3e, 0, 0, 2]);
const LINK_LOCAL: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0xf816, 0x3eff, 0xfe00, 2);

/// Every option of DHCPv4.
const OPTIONS4: &str = r#"server_id=10.81.0.1 server_mac=0a:00:00:00:81:01 lease_time=3600 T1=1000
    T2=2000 router=10.81.0.1 dns_server={10.9.0.1,10.9.0.2} log_server=10.9.0.3 lpr_server=10.9.0.4
    swap_server=10.9.0.5 policy_filter={10.9.0.0,255.255.0.0} router_solicitation=10.9.0.6
    nis_server=10.9.0.7 ntp_server=10.9.0.8 netbios_name_server=10.9.0.9 next_server=10.9.0.10
    classless_static_route={169.254.169.254/32,10.81.0.9,0.0.0.0/0,10.81.0.1}
    ms_classless_static_route={10.8.0.0/15,10.81.0.9} ip_forward_enable=0 router_discovery=1
    ethernet_encap=1 default_ttl=60 tcp_ttl=61 mtu=1400 arp_cache_timeout=62
    tcp_keepalive_interval=63 netbios_node_type=2 wpad="http://proxy/" bootfile_name="script"
    bootfile_name_alt="ipxe" path_prefix="/boot" tftp_server_address=10.9.0.11 hostname="vm"
    domain_name="a.example" broadcast_address=10.81.0.255 tftp_server=10.9.0.12
    domain_search_list="a.example,b.test""#;
/// OVN 23.03 sends a name with dots as one label, and knows no further options.
const OPTIONS6: &str =
    r#"server_id=0a:00:00:00:81:01 dns_server={fd09::1,fd09::2} domain_search="example""#;
const ADVERTISED: &str = "router_preference=HIGH mtu=1400 rdnss=fd09::1 dnssl=a.example,b.test \
                          route_info=HIGH-fd91::/48,LOW-fd92::/96";
const MODES: [&str; 3] = ["slaac", "dhcpv6_stateless", "dhcpv6_stateful"];

/// The fields and options of replies, by request and name.
type Replies = BTreeMap<String, Vec<u8>>;

pub(super) async fn replies_and_advertisements_equal_those_of_ovn() -> Result<()> {
    let mut of_weft = Replies::new();
    lab::run(1, "", async |lab| {
        lab.nbctl(&(rows() + &attached("a", "n1"))).await?;
        let [pod] = &lab.pods(["hand/a"]).await?;
        for mode in MODES {
            lab.nbctl(&set_mode(mode)).await?;
            lab.flows_are_as_computed().await?;
            ask(&pod.tap()?, mode, &mut of_weft).await?;
        }
        without(lab, &["lan"], &["r"]).await
    })
    .await?;

    let mut of_ovn = Replies::new();
    let ovn = start_ovn().await?;
    nbctl(&ovn, &rows()).await?;
    nbctl(&ovn, "wait-until Logical_Switch_Port hand_a up=true").await?;
    for mode in MODES {
        nbctl(&ovn, &set_mode(mode)).await?;
        // The switch's cache may still have the previous flow.
        lab::flush_datapath(&ovn).await?;
        ask(&Tap::open(ovn.netns(), "vm")?, mode, &mut of_ovn).await?;
    }

    let names = of_weft.keys().chain(of_ovn.keys());
    let differing = names.filter(|name| of_weft.get(*name) != of_ovn.get(*name));
    let values = |name: &String| {
        format!(
            "weft {:02x?}, OVN {:02x?}",
            of_weft.get(name),
            of_ovn.get(name)
        )
    };
    let mut differences = BTreeMap::from_iter(differing.map(|name| (name.as_str(), values(name))));
    // The manual lists these.
    let known = [
        "foreign: option 54",
        "foreign: addresses",
        "ipxe: siaddr",
        "inform: siaddr",
    ];
    differences.retain(|name, _| !known.contains(name) && !name.ends_with("option 253"));
    ensure!(differences.is_empty(), "{differences:#?}");
    ensure!(of_ovn.len() > 150, "{of_ovn:02x?}");
    Ok(())
}

fn rows() -> String {
    let options = |column: &str, text: &str| {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        String::from_iter(pairs.map(|(key, value)| format!(" {column}:{key}={value:?}")))
    };
    let addresses = quoted(&format!("{CLIENT} 10.81.0.2 fd81::2"));
    let router = joined("r", "lan", "0a:00:00:00:81:01", "10.81.0.1/24 fd81::1/64");
    format!(
        "ls-add lan\nlr-add r\n{router}lsp-add lan hand_a\n\
         lsp-set-addresses hand_a {addresses}\nlsp-set-port-security hand_a {addresses}\n\
         --id=@four create DHCP_Options cidr=10.81.0.0/24{}\n\
         --id=@six create DHCP_Options cidr=\"fd81::/64\"{}\n\
         set Logical_Switch_Port hand_a dhcpv4_options=@four dhcpv6_options=@six\n\
         set Logical_Router_Port r-lan ipv6_ra_configs:address_mode=slaac{}\n",
        options("options", OPTIONS4),
        options("options", OPTIONS6),
        options("ipv6_ra_configs", ADVERTISED),
    )
}

fn set_mode(mode: &str) -> String {
    format!("set Logical_Router_Port r-lan ipv6_ra_configs:address_mode={mode}")
}

/// Sends a router solicitation and all DHCP requests, and adds their replies.
async fn ask(tap: &Tap, mode: &str, replies: &mut Replies) -> Result<()> {
    let to = |group: &str, packet: &dyn Fn(Ipv6Addr) -> Vec<u8>| {
        let group = group.parse().expect("an address");
        ethernet(CLIENT, multicast_mac(group), IPV6, &packet(group))
    };
    let four = |options: &[u8]| request(CLIENT, *b"same", options);
    let six = |kind: u8, more: &[u8]| {
        let client = [0, 1, 0, 10, 0, 3, 0, 1, 0xfa, 0x16, 0x3e, 0, 0, 2];
        let message = [&[kind, 1, 2, 3], &client[..], more].concat();
        let datagram = |it| udp_between(LINK_LOCAL.into(), IpAddr::V6(it), 1, (546, 547), &message);
        to("ff02::1:2", &datagram)
    };
    let address = [0, 3, 0, 12, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0];
    let mut deaf = four(&[53, 1, 1]);
    // No checksum, and the flag for a broadcast.
    deaf[40..42].fill(0);
    deaf[52] = 0x80;
    let requests = [
        (
            mode,
            to("ff02::2", &|it| {
                icmpv6(LINK_LOCAL.into(), it.into(), 255, 133, &[0; 4])
            }),
        ),
        ("discover", four(&[53, 1, 1])),
        ("broadcast", deaf),
        ("ipxe", four(&[53, 1, 1, 175, 1, 0])),
        ("request", four(&[53, 1, 3, 50, 4, 10, 81, 0, 2])),
        ("foreign", four(&[53, 1, 3, 50, 4, 10, 81, 0, 3])),
        ("inform", four(&[53, 1, 8])),
        ("solicit", six(1, &address)),
        ("request6", six(3, &address)),
        ("information", six(11, &[])),
    ];
    // DHCP does not depend on the mode.
    let count = if mode == MODES[0] { requests.len() } else { 1 };
    for (name, frame) in requests.into_iter().take(count) {
        tap.send(&frame).await?;
        let reply = tap.receive(scaled(PATIENCE), is_reply).await;
        let parts = parts(&reply.with_context(|| format!("no reply to {name}"))?);
        for (part, bytes) in parts {
            let all = replies.entry(format!("{name}: {part}")).or_default();
            all.extend(bytes);
        }
    }
    Ok(())
}

/// Returns true for a datagram or an advertisement to the client. ARP and ND reach it too.
fn is_reply(frame: &[u8]) -> bool {
    let is_of_kind = || match frame[12..14] {
        [8, 0] => frame[23] == 17,
        [0x86, 0xdd] => frame[20] == 17 || frame[54] == 134,
        _ => false,
    };
    frame.starts_with(&CLIENT.0) && is_of_kind()
}

/// Splits a reply. Lengths, checksums and padding are left out.
fn parts(frame: &[u8]) -> Vec<(String, Vec<u8>)> {
    // The places of the IP addresses, of the other fields, and of the first option.
    let (addresses, fields, start) = match (frame[14] >> 4, frame[20]) {
        (4, _) => (26..34, vec![34..38, 42..62, 66..282], 282),
        (_, 17) => (22..54, vec![54..58, 62..66], 66),
        _ => (21..54, vec![54..56, 58..70], 70),
    };
    let mut parts = vec![
        ("ethernet".to_owned(), frame[..14].to_vec()),
        ("addresses".to_owned(), frame[addresses].to_vec()),
        (
            "fields".to_owned(),
            fields
                .into_iter()
                .flat_map(|it| frame[it].to_vec())
                .collect(),
        ),
    ];
    parts.extend((start == 282).then(|| ("siaddr".to_owned(), frame[62..66].to_vec())));
    let mut rest = &frame[start..];
    loop {
        let (code, length) = match (start, rest) {
            (282, [code @ 1..=254, length, ..]) => (code, 2 + usize::from(*length)),
            (66, [0, code, 0, length, ..]) => (code, 4 + usize::from(*length)),
            (70, [code, length @ 1..=255, ..]) => (code, 8 * usize::from(*length)),
            _ => return parts,
        };
        parts.push((format!("option {code}"), rest[..length].to_vec()));
        rest = &rest[length..];
    }
}

/// Starts OVN on a switch of its own, with the interface `vm` on the port `hand_a`.
async fn start_ovn() -> Result<Node> {
    let node = Node::start_scratch("ovn").await?;
    let link = "ip link add vm type veth peer name port; ip link set vm addrgenmode none
        ip link set vm up; ip link set port up";
    lab::sh(node.netns(), link)?;
    let rows = "add-br br-int -- set Bridge br-int datapath_type=netdev fail_mode=secure \
        -- add-port br-int port -- set Interface port external_ids:iface-id=hand_a \
        -- set Open_vSwitch . external_ids:system-id=ovn external_ids:ovn-encap-ip=192.0.2.1";
    node.vsctl(&Vec::from_iter(rows.split(' '))).await?;
    start_central(&node).await?;
    start_controller(&node, &node).await?;
    Ok(node)
}
