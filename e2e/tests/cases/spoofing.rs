//! Protection against spoofing: hosts without an address, neighbour discovery, and unassigned
//! addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use anyhow::ensure;
use weft_cni::link::Mac;
use weft_fabric::{probe::Family, tap::Direction};

use super::{
    l2::{PODS, lan, v4, v6},
    lab::{self, Watch, gateway},
    packet::{
        ARP, BROADCAST, IPV4, IPV6, arp, ethernet, icmpv6, multicast_mac, neighbour,
        parse_advertisement, parse_arp, solicitation, solicited_node, udp, udp_between,
    },
};

const UNKNOWN: Mac = Mac([0x0a, 0x58, 0xde, 0xad, 0xbe, 0xef]);
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const SOLICITATION: u8 = 135;
const ADVERTISEMENT: u8 = 136;
const SOURCE: u8 = 1;
const TARGET: u8 = 2;

fn link_local(Mac([a, b, c, d, e, f]): Mac) -> Ipv6Addr {
    let low = u64::from_be_bytes([a ^ 2, b, c, 0xff, 0xfe, d, e, f]);
    Ipv6Addr::from_bits(0xfe80 << 112 | u128::from(low))
}

pub(super) async fn packets_that_a_host_sends_before_it_has_an_address_pass() -> anyhow::Result<()>
{
    lab::run(3, &lan(), async |lab| {
        let [a, b, c, d, x, y] = lab.pods(PODS).await?;
        let pings = [(&*a, &*b), (&*a, &*c), (&*a, &*d), (&*x, &*y)];
        let own = a.attached().mac;
        let (none4, none6) = (Ipv4Addr::UNSPECIFIED, Ipv6Addr::UNSPECIFIED);
        let all = IpAddr::V4(Ipv4Addr::BROADCAST);
        let discover = |source: Mac, to: IpAddr, ports: (u16, u16)| {
            let packet = udp_between(none4.into(), to, 64, ports, b"discover");
            ethernet(source, BROADCAST, IPV4, &packet)
        };
        let all_routers = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0x16);
        let listener_report = icmpv6(none6.into(), all_routers.into(), 1, 143, &[0; 4]);
        let probe = |source: Mac, sha: Mac| {
            let target = Ipv4Addr::new(10, 1, 0, 210);
            ethernet(
                source,
                BROADCAST,
                ARP,
                &arp(1, sha, none4, Mac([0; 6]), target),
            )
        };
        for (what, frame, arrives) in [
            ("DHCP", discover(own, all, (68, 67)), 1),
            (
                "DHCP from another's MAC",
                discover(UNKNOWN, all, (68, 67)),
                0,
            ),
            ("not DHCP", discover(own, all, (68, 68)), 0),
            (
                "DHCP to one pod",
                discover(own, v4(&c)?.into(), (68, 67)),
                0,
            ),
            ("a probe for duplicates", probe(own, own), 1),
            ("a probe with another's MAC", probe(own, UNKNOWN), 0),
            (
                "a probe for duplicates over IPv6",
                solicitation(none6, own, "fd01::210".parse()?),
                1,
            ),
            (
                "a listener's report",
                ethernet(own, multicast_mac(all_routers), IPV6, &listener_report),
                1,
            ),
            (
                "data without a source address",
                ethernet(
                    own,
                    multicast_mac(ALL_NODES),
                    IPV6,
                    &udp(none6.into(), ALL_NODES.into(), 1, 9, b"data"),
                ),
                0,
            ),
        ] {
            // Pods on the other nodes receive it; the sender and other tenants do not.
            let watch = Watch::pods(&[&b, &c, &d, &a, &x])?;
            a.tap()?.send(&frame).await?;
            let is_it = |seen: &[u8]| seen == frame.as_slice();
            let seen = watch.after(&pings, Direction::In, is_it).await?;
            let counts: Vec<_> = seen.iter().map(Vec::len).collect();
            ensure!(
                counts == [arrives, arrives, arrives, 0, 0],
                "{what}: received {counts:?}"
            );
        }
        Ok(())
    })
    .await
}

pub(super) async fn neighbour_discovery_may_only_contain_the_senders_own_addresses()
-> anyhow::Result<()> {
    lab::run(3, &lan(), async |lab| {
        let [a, b, c, d, x, y] = lab.pods(PODS).await?;
        let pings = [(&*a, &*b), (&*a, &*c), (&*a, &*d), (&*x, &*y)];
        let (own, a6, b6) = (a.attached().mac, v6(&a)?, v6(&b)?);
        let IpAddr::V6(router) = gateway(&a, Family::Ipv6)? else {
            anyhow::bail!("the gateway is not IPv6")
        };
        let (own_link_local, foreign_link_local) = (link_local(own), link_local(b.attached().mac));
        let unknown: Ipv6Addr = "fd01::99".parse()?;
        let solicit = |from: Ipv6Addr, options: &[(u8, Mac)]| {
            let way = (from, solicited_node(unknown));
            neighbour(own, way, SOLICITATION, unknown, options)
        };
        let advertise = |from: Ipv6Addr, target: Ipv6Addr, options: &[(u8, Mac)]| {
            neighbour(own, (from, ALL_NODES), ADVERTISEMENT, target, options)
        };
        for (what, mut frame, arrives) in [
            ("solicitation", solicit(a6, &[(SOURCE, own)]), 1),
            (
                "solicitation from the link-local address",
                solicit(own_link_local, &[(SOURCE, own)]),
                1,
            ),
            ("solicitation without option", solicit(a6, &[]), 1),
            (
                "solicitation from another's address",
                solicit(b6, &[(SOURCE, own)]),
                0,
            ),
            (
                "solicitation from another's link-local address",
                solicit(foreign_link_local, &[(SOURCE, own)]),
                0,
            ),
            (
                "solicitation from the router's address",
                solicit(router, &[(SOURCE, own)]),
                0,
            ),
            (
                "solicitation with another's MAC",
                solicit(a6, &[(SOURCE, UNKNOWN)]),
                0,
            ),
            (
                "solicitation with two MACs",
                solicit(a6, &[(SOURCE, own), (SOURCE, UNKNOWN)]),
                0,
            ),
            (
                "solicitation with another's MAC twice",
                solicit(a6, &[(SOURCE, UNKNOWN), (SOURCE, UNKNOWN)]),
                0,
            ),
            (
                "solicitation with another's MAC last",
                solicit(a6, &[(TARGET, own), (SOURCE, UNKNOWN)]),
                0,
            ),
            ("advertisement", advertise(a6, a6, &[(TARGET, own)]), 1),
            (
                "advertisement of the link-local address",
                advertise(own_link_local, own_link_local, &[(TARGET, own)]),
                1,
            ),
            ("advertisement without option", advertise(a6, a6, &[]), 1),
            (
                "advertisement of another's address",
                advertise(a6, b6, &[(TARGET, own)]),
                0,
            ),
            (
                "advertisement of another's address without option",
                advertise(a6, b6, &[]),
                0,
            ),
            (
                "advertisement of another's link-local address",
                advertise(a6, foreign_link_local, &[(TARGET, own)]),
                0,
            ),
            (
                "advertisement of the router's address",
                advertise(a6, router, &[(TARGET, own)]),
                0,
            ),
            (
                "advertisement from the router's address",
                advertise(router, router, &[(TARGET, own)]),
                0,
            ),
            (
                "advertisement of the unspecified address",
                advertise(a6, Ipv6Addr::UNSPECIFIED, &[(TARGET, own)]),
                0,
            ),
            (
                "advertisement with another's MAC",
                advertise(a6, a6, &[(TARGET, UNKNOWN)]),
                0,
            ),
            (
                "advertisement with two MACs",
                advertise(a6, a6, &[(TARGET, own), (TARGET, UNKNOWN)]),
                0,
            ),
        ] {
            // A flow label distinguishes the frame from the announcements of the pod's own kernel.
            frame[17] = 1;
            let watch = Watch::pods(&[&c, &d])?;
            a.tap()?.send(&frame).await?;
            let is_it = |seen: &[u8]| seen == frame.as_slice();
            let seen = watch.after(&pings, Direction::In, is_it).await?;
            let counts: Vec<_> = seen.iter().map(Vec::len).collect();
            ensure!(counts == [arrives, arrives], "{what}: received {counts:?}");
        }
        // The same with ARP, for the router's address.
        let IpAddr::V4(router) = gateway(&a, Family::Ipv4)? else {
            anyhow::bail!("the gateway is not IPv4")
        };
        for operation in [1, 2] {
            let frame = ethernet(
                own,
                BROADCAST,
                ARP,
                &arp(operation, own, router, BROADCAST, router),
            );
            let watch = Watch::pods(&[&b, &c, &d])?;
            a.tap()?.send(&frame).await?;
            let is_it = |seen: &[u8]| seen == frame.as_slice();
            let seen = watch.after(&pings, Direction::In, is_it).await?;
            ensure!(
                seen.iter().all(Vec::is_empty),
                "ARP {operation} as the router: {seen:02x?}"
            );
        }
        Ok(())
    })
    .await
}

pub(super) async fn no_pod_answers_for_an_unassigned_address() -> anyhow::Result<()> {
    lab::run(3, &lan(), async |lab| {
        let [a, b, c, d, x, y] = lab.pods(PODS).await?;
        let pings = [(&*a, &*b), (&*a, &*c), (&*a, &*d), (&*x, &*y)];
        let (own, a4, a6) = (a.attached().mac, v4(&a)?, v6(&a)?);
        // An unassigned address of the subnet, one of another tenant, and one outside all subnets.
        let targets4 = [
            Ipv4Addr::new(10, 1, 0, 200),
            v4(&x)?,
            Ipv4Addr::new(203, 0, 113, 9),
        ];
        let targets6: [Ipv6Addr; 3] = ["fd01::200".parse()?, v6(&x)?, "2001:db8::9".parse()?];
        let (sender, tenant) = (Watch::pods(&[&a])?, Watch::pods(&[&x, &y])?);
        for target in targets4 {
            let request = arp(1, own, a4, Mac([0; 6]), target);
            a.tap()?
                .send(&ethernet(own, BROADCAST, ARP, &request))
                .await?;
        }
        for target in targets6 {
            a.tap()?.send(&solicitation(a6, own, target)).await?;
        }
        let about = |frame: &[u8]| {
            parse_arp(frame).is_some_and(|(_, _, spa, _)| targets4.contains(&spa))
                || parse_advertisement(frame)
                    .is_some_and(|(_, target, _)| targets6.contains(&target))
        };
        let answers = sender.after(&pings, Direction::In, about).await?;
        ensure!(answers[0].is_empty(), "answered: {answers:02x?}");
        let of_sender = |frame: &[u8]| frame[6..12] == own.0;
        let received = tenant.after(&[], Direction::In, of_sender).await?;
        ensure!(
            received.iter().all(Vec::is_empty),
            "another tenant received {received:02x?}"
        );
        Ok(())
    })
    .await
}
