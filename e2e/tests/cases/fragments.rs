//! Datagrams that are longer than a packet, in ACLs and load balancers.

use std::net::SocketAddr;

use anyhow::{Context, ensure};
use weft_fabric::{node::Datapath, patience::scaled, pod::Pod, probe::Family};

use super::{
    lab::{self, Lab},
    lan::{self, Client, STAGES, balancer, port_of, set_acls},
    packet::contains,
    policies::settle,
};

pub(super) async fn acls_judge_fragments_by_the_ports_of_their_datagram() -> anyhow::Result<()> {
    lan::run(async |lab, [a, b, _]| {
        for stage in STAGES {
            let (pings, rest) = ((stage, "allow", "icmp"), (stage, "drop", "ip"));
            let stateless = (stage, "allow-stateless", "udp.dst==7||udp.src==7");
            for acls in [
                &[(stage, "allow-related", "udp.dst==7"), pings, rest][..],
                &[stateless, pings, rest],
                &[(stage, "drop", "udp.dst==8")],
            ] {
                set_acls(lab, acls).await?;
                for family in Family::ALL {
                    let (client, what) = (Client::new(a, LONG)?, || format!("{acls:?}"));
                    client
                        .is_echoed(port_of(b, family, 7)?)
                        .await
                        .with_context(what)?;
                    client
                        .is_dropped(port_of(b, family, 8)?, b)
                        .await
                        .with_context(what)?;
                }
            }
            // A new denial ends a connection that has only fragments, and its removal revives it.
            let (client, target) = (Client::new(a, LONG)?, port_of(b, Family::Ipv4, 7)?);
            client.is_echoed(target).await.context(stage)?;
            set_acls(lab, &[(stage, "drop", "udp.dst==7")]).await?;
            client.is_dropped(target, b).await.context(stage)?;
            set_acls(lab, &[(stage, "drop", "udp.dst==8")]).await?;
            client.is_echoed(target).await.context(stage)?;
        }
        no_fragment_waits(lab).await
    })
    .await
}

pub(super) async fn fragments_open_connections_to_balancers_of_switches_and_routers()
-> anyhow::Result<()> {
    lan::run(async |lab, [a, b, c]| {
        let others = balancer(lab, "udp", 70, &[b, c]).await?;
        let [_, itself] = balancer(lab, "udp", 71, &[a]).await?;
        let reach_others = async || {
            for target in others.repeat(12) {
                let client = Client::new(a, LONG)?;
                client.is_echoed(target).await.context("a new connection")?;
                client
                    .is_echoed(target)
                    .await
                    .context("a known connection")?;
            }
            anyhow::Ok(())
        };
        lab.nbctl("ls-lb-add lan udp-70\nls-lb-add lan udp-71")
            .await?;
        // With an endpoint on the client's node, this takes all recirculations of the userspace
        // datapath.
        allow_only_echoes(lab).await?;
        reach_others().await.context("by the switch")?;
        for target in others {
            Client::new(a, 10 * LONG)?
                .is_echoed(target)
                .await
                .context("thirty fragments")?;
        }
        reaches_itself(a, itself).await?;
        lab.nbctl(
            "acl-del lan\nls-lb-del lan\nlr-lb-add r udp-70
            set Logical_Router r options:chassis=n2 options:lb_force_snat_ip=router_ip",
        )
        .await?;
        settle(lab).await?;
        reach_others().await.context("by the router")?;

        // With its own source, the client gets the answer past the router.
        lab.nbctl("set Load_Balancer udp-70 options:skip_snat=true")
            .await?;
        settle(lab).await?;
        let (client, tap, token) = (Client::new(a, LONG)?, a.tap()?, lab::token());
        client.send(others[0], &token).await?;
        let is_direct = |frame: &[u8]| {
            contains(frame, &token) && [b, c].iter().any(|it| frame[6..12] == it.attached().mac.0)
        };
        let answer = tap.receive(scaled(lab::PATIENCE), is_direct).await;
        answer.context("skip_snat has no effect")?;
        no_fragment_waits(lab).await
    })
    .await
}

pub(super) async fn ipv4_fragments_return_to_their_sender_through_a_balancer() -> anyhow::Result<()>
{
    lan::run(async |lab, [a, ..]| {
        let [itself, _] = balancer(lab, "udp", 71, &[a]).await?;
        lab.nbctl("ls-lb-add lan udp-71").await?;
        allow_only_echoes(lab).await?;
        reaches_itself(a, itself).await
    })
    .await
}

async fn allow_only_echoes(lab: &Lab) -> anyhow::Result<()> {
    let [_, sent, received] = STAGES;
    let acls = [sent, received].map(|it| [(it, "allow", "udp.dst==7"), (it, "drop", "ip")]);
    set_acls(lab, acls.as_flattened()).await
}

async fn reaches_itself(pod: &Pod, service: SocketAddr) -> anyhow::Result<()> {
    let client = Client::new(pod, LONG)?;
    client.is_echoed(service).await.context("a new hairpin")?;
    client.is_echoed(service).await.context("a known hairpin")
}

/// Fails if a userspace datapath still holds fragments. It has room for only 1,000.
async fn no_fragment_waits(lab: &Lab) -> anyhow::Result<()> {
    for node in lab.fabric.nodes() {
        if node.datapath() != Datapath::Kernel {
            let status = node.appctl("dpctl/ipf-get-status", &[]).await?;
            ensure!(status.contains("num frag: 0\n"), "{status}");
        }
    }
    Ok(())
}

/// Bytes of a datagram in three fragments.
const LONG: usize = 4_000;
