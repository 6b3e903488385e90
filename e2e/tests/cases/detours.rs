//! Connections that return to their sender, or pass a port in only one direction.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};

use super::gateways::ips;
use super::lab::{Watch, flush_datapath, sh, token};
use super::lan::{self, STAGES, set_acls};
use super::model::quoted;
use super::packet::{IPV4, ethernet, tcp};
use super::witness::{Over, Witness, is_seen};

/// The ACLs allow only requests to the load balancer's port, so replies have to be recognized.
pub(super) async fn a_port_with_stateful_acls_reaches_each_of_its_addresses_through_a_balancer()
-> Result<()> {
    lan::run(async |lab, [a, ..]| {
        let all = quoted("0a:00:00:00:91:02 10.91.0.2 fd91::2 10.91.0.64/26 fd91::70 10.91.0.9");
        let mut rows = format!("lsp-set-port-security hand_a {all}\n");
        sh(
            a.netns(),
            "ip address add 10.91.0.70/24 dev eth0; ip address add fd91::70/64 dev eth0 nodad",
        )?;
        let own = ips(["10.91.0.2", "fd91::2", "10.91.0.70", "fd91::70"]);
        let balanced = ips(["10.96.0.2", "fd96::2", "10.96.0.70", "fd96::70"]);
        for (own, balanced) in own.into_iter().zip(balanced) {
            let gateway = if own.is_ipv4() {
                "10.91.0.1"
            } else {
                "fd91::1"
            };
            sh(
                a.netns(),
                &format!("ip route add {balanced} via {gateway} src {own}"),
            )?;
            let [from, to] = [(balanced, 2222), (own, 8080)].map(SocketAddr::from);
            rows += &format!("lb-add tcp {from} {to} tcp\nlb-add udp {from} {to} udp\n");
        }
        lab.nbctl(&(rows + "ls-lb-add lan tcp\nls-lb-add lan udp"))
            .await?;
        let acls = [
            (STAGES[0], "allow-related", "tcp.dst==2222||udp.dst==2222"),
            (STAGES[0], "drop", "ip"),
        ];
        set_acls(lab, &acls).await?;
        let _witness = Witness::start_at(a.netns(), "a", 8080, &own)?;
        for over in [Over::Tcp, Over::Udp] {
            is_seen(a.netns(), over, (balanced, 2222), balanced).await?;
        }
        // The source is now another address of the port than the endpoint.
        sh(
            a.netns(),
            "ip address add 10.91.0.9/24 dev eth0
            ip route replace 10.96.0.2 via 10.91.0.1 src 10.91.0.9
            ip route replace fd96::2 via fd91::1 src fd91::70
            ip route replace fd96::70 via fd91::1 src fd91::2",
        )?;
        let crossed = ips(["10.96.0.2", "fd96::2", "fd96::70"]);
        for over in [Over::Tcp, Over::Udp] {
            is_seen(a.netns(), over, (crossed, 2222), crossed).await?;
        }
        Ok(())
    })
    .await
}

/// The endpoints are in no port's `addresses`. One pair is on two ports, and one is in a prefix.
pub(super) async fn a_port_reaches_an_address_that_others_may_have_through_a_balancer() -> Result<()>
{
    lan::run(async |lab, [a, b, c]| {
        let (own, balanced) = (
            ips(["10.91.0.50", "fd91::50", "10.91.0.70", "fd91::70"]),
            ips(["10.96.0.50", "fd96::50", "10.96.0.70", "fd96::70"]),
        );
        let mut rows = String::new();
        for (name, host) in [("a", 2), ("b", 3)] {
            let pairs = "10.91.0.50 fd91::50 10.91.0.64/26 fd91::60/123";
            let all = format!("0a:00:00:00:91:0{host} 10.91.0.{host} fd91::{host} {pairs}");
            rows += &format!("lsp-set-port-security hand_{name} {}\n", quoted(&all));
        }
        for (own, balanced) in own.into_iter().zip(balanced) {
            let (length, rest) = match own.is_ipv4() {
                true => (32, ""),
                false => (128, "nodad preferred_lft 0"),
            };
            let add = format!("ip address add {own}/{length} dev eth0 {rest}");
            sh(a.netns(), &add)?;
            let [from, to] = [(balanced, 2222), (own, 8080)].map(SocketAddr::from);
            rows += &format!("lb-add tcp {from} {to} tcp\nlb-add udp {from} {to} udp\n");
        }
        lab.nbctl(&(rows + "ls-lb-add lan tcp\nls-lb-add lan udp"))
            .await?;
        let _witness = Witness::start_at(a.netns(), "a", 8080, &own)?;
        let stateful = [
            (STAGES[0], "allow-related", "tcp.dst==2222||udp.dst==2222"),
            (STAGES[0], "drop", "ip"),
            (STAGES[2], "allow-related", "tcp.dst==8080||udp.dst==8080"),
            (STAGES[2], "drop", "ip"),
        ];
        for acls in [&[][..], &stateful] {
            set_acls(lab, acls).await?;
            for over in [Over::Tcp, Over::Udp] {
                is_seen(a.netns(), over, (balanced, 2222), balanced).await?;
                for (client, host) in [(b, 3), (c, 4)] {
                    let (four, six) = (format!("10.91.0.{host}"), format!("fd91::{host}"));
                    let kept = ips([&four, &six, &four, &six]);
                    is_seen(client.netns(), over, (balanced, 2222), kept).await?;
                }
            }
        }
        // Without port security.
        lab.nbctl_with(&["--wait=hv"], "lsp-set-port-security hand_a")
            .await?;
        is_seen(a.netns(), Over::Tcp, (balanced, 2222), balanced).await
    })
    .await
}

pub(super) async fn a_reply_without_its_request_passes_unless_a_rule_is_stateful_or_matches()
-> Result<()> {
    lan::run(async |lab, [a, b, _]| {
        // The reset for an earlier packet may count as a connection, to which a later one replies.
        let mut port = 50_000;
        for stage in STAGES {
            for (action, matches, expected) in [
                ("drop", "tcp.src==81", 1),
                ("drop", "tcp.src==80", 0),
                ("allow-related", "tcp", 0),
            ] {
                set_acls(lab, &[(stage, action, matches)]).await?;
                // The datapaths may still have the verdict on the previous packet.
                tokio::try_join!(flush_datapath(a.node()), flush_datapath(b.node()))?;
                port += 1;
                let (watch, token) = (Watch::pods(&[b])?, token());
                let packet = tcp(ips(["10.91.0.2", "10.91.0.3"]), (80, port), SYN_ACK, &token);
                let frame = ethernet(a.attached().mac, b.attached().mac, IPV4, &packet);
                a.tap()?.send(&frame).await?;
                let arrived = watch
                    .count_received(&[(a, b)], &token)
                    .await
                    .context(stage)?;
                ensure!(
                    arrived == [expected],
                    "{stage} {action} {matches}: {arrived:?}"
                );
            }
        }
        Ok(())
    })
    .await
}

const SYN_ACK: u8 = 0x12;
