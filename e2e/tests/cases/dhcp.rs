//! DHCP, with a real client and with frames made by hand.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;
use weft_cni::link::Mac;
use weft_e2e::internal::Dhclient;
use weft_fabric::patience::scaled;
use weft_fabric::tap::{Direction, Tap};

use super::errors::output_of;
use super::inspect::{answers, answers_to, eventually};
use super::lab::{self, Lab, PATIENCE, weft};
use super::model::{joined, pod, quoted, without};
use super::packet::{BROADCAST, IPV4, contains, ethernet, udp_between};
use super::programs::{Database, Reach, Setting};

/// The MAC of `a` follows from its address, and that of `b` does not. So their flows differ.
const A: &str = "0a:58:0a:51:00:02 10.81.0.2";
const B: &str = "fa:16:3e:00:00:03 10.81.0.3";
const SERVER: &str = "server_id=10.81.0.1 server_mac=0a:00:00:00:81:01 lease_time=3600";

/// Creates a row of `DHCP_Options` that these ports name in a column, and returns its UUID.
pub(super) async fn serve(lab: &Lab, cidr: &str, options: &str, ports: &[&str]) -> Result<String> {
    let row = lab
        .nbctl(&format!("create DHCP_Options cidr={cidr:?}"))
        .await?;
    let (row, family) = (row.trim(), if cidr.contains(':') { 6 } else { 4 });
    let mut text = format!("dhcp-options-set-options {row} {options}\n");
    for port in ports {
        text += &format!("lsp-set-dhcpv{family}-options hand_{port} {row}\n");
    }
    lab.nbctl(&text).await?;
    Ok(row.to_owned())
}

/// ACLs like those of a security group that only lets its ports send.
pub(super) const SENDS_ONLY: &str = "acl-add lan to-lport 1001 ip drop
    acl-add lan from-lport 1001 ip drop
    acl-add lan from-lport 1002 ip allow-related\n";

pub(super) async fn dhclient_gets_renews_and_changes_its_lease_through_port_security_and_acls()
-> Result<()> {
    let apart = Setting::Apart(Database::Weft, Reach::Sockets);
    lab::run_as(apart, 2, "", async |lab| {
        let router = joined("r", "lan", "0a:00:00:00:81:01", "10.81.0.1/24");
        let ports = pod("lan", "a", "n1", A) + &pod("lan", "b", "n2", B);
        let name = "set Logical_Switch_Port hand_a options:hostname=alpha";
        lab.nbctl(&format!("ls-add lan\nlr-add r\n{router}{ports}{SENDS_ONLY}{name}"))
            .await?;
        let options = format!(
            "{SERVER} T1=2 router=10.81.0.1 mtu=1400 dns_server={{10.9.0.1,10.9.0.2}} \
             domain_search_list=\"a.example,b.example\" bootfile_name=\"boot.efi\" \
             next_server=10.9.0.3 classless_static_route={{10.9.0.0/16,10.81.0.9}}"
        );
        let row = serve(lab, "10.81.0.0/24", &options, &["a", "b"]).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        for pod in [a, b] {
            output_of(pod, "ip", "-4 address flush dev eth0").await?;
        }
        let mut first = Dhclient::start(a, &[], "")?;
        let learned = [
            "reason=BOUND",
            "new_ip_address=10.81.0.2",
            "new_subnet_mask=255.255.255.0",
            "new_routers=10.81.0.1",
            "new_interface_mtu=1400",
            "new_domain_name_servers=10.9.0.1 10.9.0.2",
            "new_domain_search=a.example. b.example.",
            "new_host_name=alpha",
            "new_bootfile_name=boot.efi",
            "new_next_server=10.9.0.3",
            "new_routes=16 10 9 10 81 0 9",
        ];
        first.wait(&learned).await?;

        // The second client remembers the address of the first.
        let lease = "lease { interface \"eth0\"; fixed-address 10.81.0.2; expire 1 2035/01/01 00:00:00; }";
        let mut second = Dhclient::start(b, &[], lease)?;
        second.wait(&["reason=BOUND", "new_ip_address=10.81.0.3"]).await?;
        ensure!(second.log().contains("DHCPNAK"), "{}", second.log());

        // RENEW is by unicast. The controller that replies has never seen these clients.
        lab.restart_weft()?;
        lab.nbctl(&format!("set DHCP_Options {row} options:mtu=1300")).await?;
        for client in [&mut first, &mut second] {
            client.wait(&["reason=RENEW", "new_interface_mtu=1300"]).await?;
        }
        let discover = "inport == \"hand_a\" && eth.src == 0a:58:0a:51:00:02 && eth.dst == ff:ff:ff:ff:ff:ff \
                        && ip4.dst == 255.255.255.255 && udp.src == 68 && udp.dst == 67";
        let verdict = ["Answered by the controller with DHCP, on n1"];
        answers_to(&["trace", "lan", discover], 0, &verdict).await?;
        drop((first, second));
        without(lab, &["lan"], &["r"]).await
    })
    .await
}

pub(super) async fn a_flood_of_requests_and_a_bad_row_harm_no_other_port() -> Result<()> {
    lab::run(1, "", async |lab| {
        lab.expect("mtu=\"large\" is ignored");
        // Counters are read every three intervals.
        let interval = scaled(Duration::from_secs(2)).as_secs().to_string();
        lab.programs
            .set_controller_options(&["--probe-interval", &interval]);
        lab.restart_weft()?;
        let ports = pod("lan", "a", "n1", A) + &pod("lan", "b", "n1", B);
        let nested = quoted("fa:16:3e:00:00:04 10.81.0.4");
        let nested = format!("lsp-add lan hand_c hand_b 7\nlsp-set-addresses hand_c {nested}");
        lab.nbctl(&format!("ls-add lan\n{ports}{nested}")).await?;
        let bad = serve(lab, "10.81.0.0/24", &format!("{SERVER} mtu=large"), &["a"]).await?;
        serve(lab, "10.81.0.0/24", SERVER, &["b", "c"]).await?;
        let [a, b] = &lab.pods(["hand/a", "hand/b"]).await?;
        answers("status", 0, &[&bad, "from 68 to 65535"]).await?;
        let (flooding, asking, began) = (a.tap()?, b.tap()?, Instant::now());
        let flood = discover("0a:58:0a:51:00:02".parse()?, *b"loud");
        let mut offers = 0;
        for round in 0..5 {
            for _ in 0..200 {
                flooding.send(&flood).await?;
            }
            let id = [b'o', b'w', b'n', round];
            asking
                .send(&discover("fa:16:3e:00:00:03".parse()?, id))
                .await?;
            offer(&asking, id, [10, 81, 0, 3]).await?;
            let frames = flooding.pending()?.into_iter();
            let received = Vec::from_iter(frames.filter(|it| it.direction == Direction::In));
            ensure!(
                !received.iter().any(|it| contains(&it.bytes, b"own")),
                "a request was flooded"
            );
            offers += received
                .iter()
                .filter(|it| contains(&it.bytes, b"loud"))
                .count();
        }
        // The burst, and the meter's rate for as long as the flood took.
        let most = 20 * (usize::try_from(began.elapsed().as_secs())? + 3);
        ensure!(
            (1..=most).contains(&offers),
            "{offers} offers, {most} allowed"
        );

        eventually(async || {
            // More than the burst, however long the command takes.
            for _ in 0..50 {
                flooding.send(&flood).await?;
            }
            let status = Command::from(weft(&["status"])).output().await?.stdout;
            let warning = b"Too many DHCP or DNS requests come from hand/a on n1.";
            ensure!(
                contains(&status, warning),
                "{}",
                String::from_utf8_lossy(&status)
            );
            Ok(())
        })
        .await?;

        let mut tagged = discover("fa:16:3e:00:00:04".parse()?, *b"nest");
        tagged.splice(12..12, [0x81, 0, 0, 7]);
        asking.send(&tagged).await?;
        offer(&asking, *b"nest", [10, 81, 0, 4]).await?;
        without(lab, &["lan"], &[]).await
    })
    .await
}

/// Waits for the reply in a transaction, and checks its address.
async fn offer(tap: &Tap, id: [u8; 4], address: [u8; 4]) -> Result<()> {
    let offer = tap.receive(scaled(PATIENCE), |it| contains(it, &id)).await;
    let offer = offer.with_context(|| format!("no offer of {address:?}"))?;
    ensure!(offer[58..62] == address, "{offer:02x?}");
    Ok(())
}

fn discover(mac: Mac, id: [u8; 4]) -> Vec<u8> {
    request(mac, id, &[53, 1, 1])
}

/// Builds the broadcast of a client without an address.
pub(super) fn request(mac: Mac, id: [u8; 4], options: &[u8]) -> Vec<u8> {
    let mut message = [&[1, 1, 6, 0], &id[..], &[0; 20], &mac.0].concat();
    message.resize(236, 0);
    message.extend([&[99, 130, 83, 99], options, &[255]].concat());
    let (from, to) = (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::BROADCAST.into());
    ethernet(
        mac,
        BROADCAST,
        IPV4,
        &udp_between(from, to, 64, (68, 67), &message),
    )
}
