//! Health checks: `Load_Balancer_Health_Check` rows, and the choice of endpoints while servers stop
//! and restart.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use anyhow::{Context, ensure};
use weft_fabric::{
    patience::scaled,
    pod::Pod,
    probe::{Probe, who_answers},
    responder::{ContainerPort, Responder, Transport},
    tap::{Direction, Tap},
};

use super::{
    by_hand,
    lab::{self, Lab},
    packet::is_syn,
    programs::{Database, Reach, Setting},
};

const PODS: [&str; 3] = ["hand/x", "hand/y", "hand/z"];
const FAILURES: usize = 2;
/// Virtual addresses, each with an endpoint on the pods y and z.
const SERVICES: [(&str, Probe, &str, [&str; 2]); 4] = [
    (
        "tcp4",
        Probe::Tcp(81),
        "10.96.0.41:81",
        ["10.52.0.2:81", "10.53.0.2:81"],
    ),
    (
        "tcp6",
        Probe::Tcp(81),
        "[fd96::41]:81",
        ["[fd52::2]:81", "[fd53::2]:81"],
    ),
    (
        "udp4",
        Probe::Udp(54),
        "10.96.0.42:54",
        ["10.52.0.2:54", "10.53.0.2:54"],
    ),
    (
        "udp6",
        Probe::Udp(54),
        "[fd96::42]:54",
        ["[fd52::2]:54", "[fd53::2]:54"],
    ),
];

pub(super) async fn a_stopped_server_gets_no_new_connections_until_it_listens_again()
-> anyhow::Result<()> {
    // An external database, which keeps running without the controller.
    let setting = Setting::Apart(Database::OvsdbServer, Reach::Sockets);
    lab::run_as(setting, 2, "", async |lab| {
        lab.nb.transact(by_hand::rows()).await?;
        let [x, y, z] = &lab.pods(PODS).await?;
        let (server, _other) = (serve(y)?, serve(z)?);
        lab.nbctl(&rows()).await?;
        lab.flows_are_as_computed().await?;
        let both = ["hand/y", "hand/z"];
        for service in &SERVICES {
            // An endpoint without a result counts as online.
            expect(x, service, &both).await?;
        }
        for endpoint in SERVICES.iter().flat_map(|(_, _, _, endpoints)| endpoints) {
            lab.await_log(&["health of endpoint changed", endpoint, "is_online=true"])
                .await?;
        }

        let tap = y.tap()?;
        drop(server);
        for (name, _, _, [endpoint, _]) in SERVICES {
            await_offline(lab, name, endpoint).await?;
        }
        let probes = count_probes(&tap)?;
        // In addition to the failed probes, one may come before the server stops and one while the
        // row is written.
        ensure!(
            probes.iter().all(|count| *count <= FAILURES + 2),
            "probed {probes:?} times before it was offline"
        );
        lab.flows_are_as_computed().await?;
        for service in &SERVICES {
            expect(x, service, &both[1..]).await?;
        }

        // Without a controller there are no checks. A restarted controller knows the earlier
        // results.
        lab.kill_weft()?;
        expect(x, &SERVICES[0], &both[1..]).await?;
        lab.restart_weft()?;
        lab.flows_are_as_computed().await?;
        expect(x, &SERVICES[0], &both[1..]).await?;

        let _again = serve(y)?;
        for (name, ..) in SERVICES {
            await_offline(lab, name, "").await?;
        }
        lab.flows_are_as_computed().await?;
        for service in &SERVICES {
            expect(x, service, &both).await?;
        }
        let log = lab.weft_log();
        let mut offline = log.lines().filter(|line| line.contains("is_online=false"));
        let wrong = offline.find(|line| line.contains("hand_z"));
        ensure!(wrong.is_none(), "z was marked offline: {wrong:?}");

        // A deleted port counts as offline too.
        lab.expect("there is no switch port \"hand_y\"");
        lab.nbctl("lsp-del hand_y").await?;
        await_offline(lab, "tcp4", SERVICES[0].3[0]).await?;
        let names = SERVICES.map(|(name, ..)| format!("lb-del {name}\n"));
        lab.nbctl(&names.concat()).await?;
        lab.nb.transact(by_hand::removal()).await?;
        Ok(())
    })
    .await
}

fn serve(pod: &Pod) -> anyhow::Result<Responder> {
    let ports = [(Transport::Tcp, 81), (Transport::Udp, 54)]
        .map(|(transport, port)| ContainerPort { transport, port });
    Ok(Responder::start(pod.netns(), pod.name(), &ports)?)
}

/// Returns the rows. Probes to y come from an unused address, those to z from its router's address.
fn rows() -> String {
    let mut text = String::new();
    // Longer on a slow machine, where a healthy server may need more than a second.
    let second = scaled(Duration::from_secs(1)).as_secs();
    for (name, probe, vip, endpoints) in SERVICES {
        let protocol = probe.protocol();
        text += &format!(
            "lb-add {name} {vip} {} {protocol}\nls-lb-add left {name}\n\
             set Load_Balancer {name} ip_port_mappings:\"10.52.0.2\"=\"hand_y:10.52.0.250\"\n\
             set Load_Balancer {name} ip_port_mappings:\"10.53.0.2\"=\"hand_z:10.53.0.1\"\n\
             set Load_Balancer {name} ip_port_mappings:\"fd52::2\"=\"hand_y:[fd52::250]\"\n\
             set Load_Balancer {name} ip_port_mappings:\"fd53::2\"=\"hand_z:[fd53::1]\"\n\
             --id=@{name} create Load_Balancer_Health_Check vip=\"{vip}\" external_ids:of={name} \
             options:interval={second} options:timeout={second} options:failure_count={FAILURES}\n\
             add Load_Balancer {name} health_check @{name}\n",
            endpoints.join(",")
        );
    }
    text
}

/// Waits until a health check lists `expected` as its offline endpoints.
async fn await_offline(lab: &Lab, name: &str, expected: &str) -> anyhow::Result<()> {
    let get = format!("get Load_Balancer {name} health_check");
    let check = lab.nbctl(&get).await?;
    let check = check.trim().trim_matches(['[', ']']);
    let condition = match expected {
        "" => format!("external_ids={{of={name}}}"),
        endpoint => format!("external_ids:weft-offline=\"{endpoint}\""),
    };
    let wait = format!("wait-until Load_Balancer_Health_Check {check} {condition}");
    let waited = lab.nbctl(&wait).await;
    waited
        .map(drop)
        .with_context(|| format!("{name}: the offline endpoints are not {expected:?}"))
}

/// Counts the connection attempts that a tap has received, in each family.
fn count_probes(tap: &Tap) -> anyhow::Result<[usize; 2]> {
    let seen = tap.pending()?;
    let attempts = seen
        .iter()
        .filter(|frame| frame.direction == Direction::In && is_syn(&frame.bytes));
    let of = |kind: [u8; 2]| {
        attempts
            .clone()
            .filter(|frame| frame.bytes[12..14] == kind)
            .count()
    };
    Ok([of([0x08, 0x00]), of([0x86, 0xdd])])
}

async fn expect(
    from: &Pod,
    (name, probe, vip, _): &(&str, Probe, &str, [&str; 2]),
    expected: &[&str],
) -> anyhow::Result<()> {
    let vip: SocketAddr = vip.parse()?;
    let mut found = BTreeSet::new();
    for _ in 0..CONNECTIONS {
        let answer = who_answers(from, 0, *probe, vip).await;
        found.insert(answer.with_context(|| format!("{name}: a connection was not answered"))?);
    }
    let expected: BTreeSet<String> = expected.iter().map(|&name| name.to_owned()).collect();
    ensure!(
        found == expected,
        "{name}: answered by {found:?}, not {expected:?}"
    );
    Ok(())
}

/// With this many connections, the chance to miss one of two endpoints is one in a million.
const CONNECTIONS: usize = 21;
