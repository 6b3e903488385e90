//! Policies and tracked connections: feeds from a server, connections of a pod to itself, and
//! connections with a pod that has ended.

use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    time::timeout,
};
use weft_fabric::{patience::scaled, pod::Pod, probe::Family};

use super::{
    faults::expect_a_partition,
    inspect::eventually,
    lab::{self, Lab, PATIENCE, sh},
    policies::{SHOP, settle},
    policy_changes::connect,
    policy_model::forget_cached_flows,
    programs::Setting,
};

pub(super) async fn a_feed_from_a_server_stops_at_a_denial_and_continues_when_it_is_allowed_again()
-> anyhow::Result<()> {
    lab::run(2, &format!("{SHOP}---{SERVICE}"), async |lab: &mut Lab| {
        let [a, b, _] = &lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let mut policies = Policies::default();
        policies.set(lab, &[CLOSED, FROM_API, TO_DB]).await?;
        let (server, mut feeds, mut streams) = (bind(b, PORT)?, Vec::new(), Vec::new());
        for (family, vip) in Family::ALL.into_iter().zip(VIPS) {
            let direct = SocketAddr::new(lab::address(b, family)?, PORT);
            feeds.push(Feed::subscribe(a, direct, &server).await?);
            feeds.push(Feed::subscribe(a, vip.parse()?, &server).await?);
            streams.push(connect(a, b, family).await?);
        }
        let other_peer = FROM_API.replace("app: api", "app: web");
        let other_port = TO_DB.replace("port: 7000", "port: 7001");
        let denials = [
            &[CLOSED, TO_DB][..],
            &[CLOSED, &other_peer, TO_DB],
            &[CLOSED, FROM_API, &other_port],
        ];
        for (round, denial) in denials.into_iter().enumerate() {
            policies.set(lab, denial).await?;
            // A watch waits twice as long before each retransmission, so one denial is enough.
            let streams = if round == 0 {
                &mut streams[..]
            } else {
                &mut []
            };
            for (client, server) in &mut *streams {
                server.write_u8(1).await?;
                ensure!(!is_read(client, QUIET).await, "a watch continues");
            }
            must_arrive(&feeds, false).await.context(denial.concat())?;
            policies.set(lab, &[CLOSED, FROM_API, TO_DB]).await?;
            must_arrive(&feeds, true).await.context(denial.concat())?;
            for (client, _) in streams {
                ensure!(is_read(client, PATIENCE).await, "a watch stands");
            }
        }
        // No ACL changes, only the members of a set.
        for (app, arrives) in [("app: old", false), ("app: api", true)] {
            let shop = SHOP.replace("app: api", app);
            policies
                .set_with(lab, &shop, &[CLOSED, FROM_API, TO_ANY])
                .await?;
            must_arrive(&feeds, arrives).await.context(app)?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn policies_of_administrators_apply_to_a_pod_that_reaches_itself_through_a_service()
-> anyhow::Result<()> {
    lab::run(2, &format!("{SHOP}---{SERVICE}"), async |lab: &mut Lab| {
        let [_, b, _] = &lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let (mut policies, server) = (Policies::default(), bind(b, PORT)?);
        let rule = |tier: &str, action: &str, (direction, side): (&str, &str)| {
            let all = "{namespaces: {}}";
            format!(
                "\nkind: ClusterNetworkPolicy\nmetadata: {{name: own}}\nspec: {{tier: {tier}, priority: 1, subject: {all}, {direction}: [{{action: {action}, {side}: [{all}]}}]}}\n"
            )
        };
        let (ingress, egress) = (("ingress", "from"), ("egress", "to"));
        let mut feeds = Vec::new();
        for (rule, closed, passes) in [
            (rule("Admin", "Pass", ingress), true, true),
            (rule("Admin", "Deny", ingress), false, false),
            (rule("Admin", "Accept", egress), true, true),
            (rule("Admin", "Deny", egress), true, false),
            (rule("Baseline", "Deny", egress), true, true),
            (rule("Baseline", "Deny", ingress), false, false),
        ] {
            let all = [&rule, CLOSED];
            policies.set(lab, &all[..=usize::from(closed)]).await?;
            must_arrive(&feeds, passes).await.context(rule.clone())?;
            for vip in VIPS {
                let client = bind(b, 0)?;
                client.connect(vip).await?;
                client.send(b"?").await?;
                let asked = receive(&server, if passes { PATIENCE } else { QUIET }).await;
                ensure!(asked.is_some() == passes, "{vip}: {asked:?} under {rule}");
                let server = &server;
                feeds.extend(asked.map(|to| Feed { server, to, client }));
            }
            let status = i32::from(!passes);
            let parts: &[&str] = if passes { &[] } else { &["ClusterNetworkPolicy"] };
            super::inspect::answers("trace shop/b shop/db:70", status, parts).await?;
        }
        Ok(())
    })
    .await
}

pub(super) async fn a_pod_does_not_inherit_the_connections_of_an_ended_pod_with_its_address()
-> anyhow::Result<()> {
    lab::run(2, SHOP, async |lab: &mut Lab| {
        let [a, b, _] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let mut policies = Policies::default();
        policies.set(lab, &[CLOSED, FROM_ANY, TO_ANY]).await?;
        // Only b accepts packets, and a has asked it.
        let (server, addresses) = (bind(&b, PORT)?, b.addresses());
        let mut clients = Vec::new();
        for address in &addresses {
            let feed = Feed::subscribe(&a, SocketAddr::new(*address, PORT), &server).await?;
            clients.push((feed.client, feed.to));
        }
        let asks = format!("annotations: {{weft.dev/addresses: {}}}", addresses[0]);
        let shop = SHOP.replace("name: b,", &format!("name: heir, {asks},"));
        drop((server, b));
        policies
            .set_with(lab, &shop, &[CLOSED, FROM_ANY, TO_ANY])
            .await?;
        let [_, heir, _] = &lab.pods(["shop/a", "shop/heir", "shop/c"]).await?;
        ensure!(heir.addresses() == addresses, "{:?}", heir.addresses());
        await_forgotten(&a, &addresses).await?;
        let server = &bind(heir, PORT)?;
        let feeds = clients.into_iter();
        let feeds = Vec::from_iter(feeds.map(|(client, to)| Feed { server, to, client }));
        must_arrive(&feeds, false).await?;
        for feed in &feeds {
            feed.client.send(b"?").await?;
            receive(server, PATIENCE).await.context("no request")?;
        }
        must_arrive(&feeds, true).await
    })
    .await
}

pub(super) async fn a_node_that_was_cut_off_forgets_the_connections_of_a_reused_address()
-> anyhow::Result<()> {
    // Without a Service, because a change of its endpoints would flush the connections too.
    let shop = [SHOP, CLOSED, FROM_ANY, TO_ANY].join("---");
    lab::run_as(Setting::Remote, 2, &shop, async |lab: &mut Lab| {
        expect_a_partition(lab);
        let [a, b, _] = lab.pods(["shop/a", "shop/b", "shop/c"]).await?;
        let (server, addresses) = (bind(&b, PORT)?, b.addresses());
        for address in &addresses {
            Feed::subscribe(&a, SocketAddr::new(*address, PORT), &server).await?;
        }
        drop((server, b));

        // In one direction only, so that the controller still hears the switch.
        let cut = "add table inet cut; add chain inet cut input { type filter hook input priority 0; }; \
                   add rule inet cut input tcp dport 6653 drop";
        sh(a.node().netns(), &format!("nft '{cut}'"))?;
        let asks = format!("annotations: {{weft.dev/addresses: {}}}", addresses[0]);
        let shop = shop.replace("name: b,", &format!("name: heir, {asks},"));
        lab.write("case", Some(&shop))?;
        ensure!(lab.await_pod("shop/heir").await?.addresses() == addresses);
        eventually(async || {
            let logs = a.node().logs();
            ensure!(logs.contains("|rconn|ERR|"), "the switch keeps its session");
            Ok(())
        })
        .await?;
        sh(a.node().netns(), "nft delete table inet cut")?;
        lab.await_log(&["openflow{node=n1}", "switch disconnected"])
            .await?;
        lab.pods(["shop/a", "shop/heir", "shop/c"]).await?;
        await_forgotten(&a, &addresses).await
    })
    .await
}

/// Waits until a pod's node tracks no UDP connection with these addresses.
async fn await_forgotten(pod: &Pod, addresses: &[IpAddr]) -> anyhow::Result<()> {
    // Shorter than the life of an idle connection.
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let known = pod.node().appctl("dpctl/dump-conntrack", &[]).await?;
        let mut known = known.lines().filter(|line| line.starts_with("udp"));
        let has = |line: &&str| addresses.iter().any(|it| line.contains(&format!("={it},")));
        let Some(left) = known.find(has) else {
            return Ok(());
        };
        ensure!(Instant::now() < deadline, "still tracked: {left}");
    }
}

/// Replaces the policies of a lab.
#[derive(Default)]
struct Policies {
    round: u32,
}

impl Policies {
    async fn set(&mut self, lab: &Lab, policies: &[&str]) -> anyhow::Result<()> {
        self.set_with(lab, SHOP, policies).await
    }

    /// Also replaces the pods. Returns when all nodes enforce the policies.
    async fn set_with(&mut self, lab: &Lab, pods: &str, policies: &[&str]) -> anyhow::Result<()> {
        self.round += 1;
        let round = self.round;
        // Its group shows that weft has read this file.
        let marker = format!(
            "\nkind: NetworkPolicy\nmetadata: {{name: marker, namespace: shop}}\nspec: {{podSelector: {{matchLabels: {{round: r{round}}}}}}}\n"
        );
        let all = [&[pods, SERVICE, &marker], policies].concat();
        lab.write("case", Some(&all.join("---")))?;
        lab.await_group(&format!("shop: round=r{round}")).await?;
        settle(lab).await?;
        forget_cached_flows(lab).await
    }
}

/// A UDP connection on which the client has sent one datagram.
struct Feed<'a> {
    server: &'a UdpSocket,
    /// The client's address, as the server sees it.
    to: SocketAddr,
    client: UdpSocket,
}

impl<'a> Feed<'a> {
    async fn subscribe(pod: &Pod, at: SocketAddr, server: &'a UdpSocket) -> anyhow::Result<Self> {
        let client = bind(pod, 0)?;
        client.connect(at).await?;
        client.send(b"?").await?;
        let to = receive(server, PATIENCE).await;
        let to = to.with_context(|| format!("no request to {at}"))?;
        let feed = Feed { server, to, client };
        must_arrive(std::slice::from_ref(&feed), true).await?;
        Ok(feed)
    }
}

/// Sends two datagrams on each feed: the first one after a change takes another way than the rest.
async fn must_arrive(feeds: &[Feed<'_>], expected: bool) -> anyhow::Result<()> {
    let check = async |feed: &Feed<'_>| {
        for _ in 0..2 {
            feed.server.send_to(b"news", feed.to).await?;
            let from = receive(&feed.client, if expected { PATIENCE } else { QUIET }).await;
            let server = feed.client.peer_addr()?;
            ensure!(from.is_some() == expected, "feed of {server}: {from:?}");
        }
        Ok(())
    };
    let checks = futures::future::try_join_all(feeds.iter().map(check));
    checks.await.map(drop)
}

/// Returns the sender of the next datagram. `None` if none arrives in time.
async fn receive(socket: &UdpSocket, patience: Duration) -> Option<SocketAddr> {
    let received = timeout(scaled(patience), socket.recv_from(&mut [0; 8])).await;
    Some(received.ok()?.ok()?.1)
}

async fn is_read(stream: &mut TcpStream, patience: Duration) -> bool {
    matches!(timeout(scaled(patience), stream.read_u8()).await, Ok(Ok(_)))
}

/// Returns a socket of a pod for both address families.
fn bind(pod: &Pod, port: u16) -> anyhow::Result<UdpSocket> {
    let socket = pod
        .netns()
        .run(|| std::net::UdpSocket::bind(("::", port)))??;
    socket.set_nonblocking(true)?;
    Ok(UdpSocket::from_std(socket)?)
}

/// Time after which no packet is expected any more.
const QUIET: Duration = Duration::from_millis(300);
const PORT: u16 = 7000;
const VIPS: [&str; 2] = ["10.96.9.3:70", "[fd77:6566:7400:3::903]:70"];
const SERVICE: &str = "
kind: Service
metadata: {name: db, namespace: shop}
spec:
  ipFamilyPolicy: RequireDualStack
  clusterIPs: [10.96.9.3, \"fd77:6566:7400:3::903\"]
  selector: {app: db}
  ports: [{port: 70, targetPort: 7000, protocol: UDP}]
";
const CLOSED: &str = "
kind: NetworkPolicy
metadata: {name: closed, namespace: shop}
spec: {podSelector: {}, policyTypes: [Ingress, Egress]}
";
const FROM_API: &str = "
kind: NetworkPolicy
metadata: {name: in, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress:
    - from: [{podSelector: {matchLabels: {app: api}}}]
      ports: [{port: 7000}, {port: 7000, protocol: UDP}]
";
const FROM_ANY: &str = "
kind: NetworkPolicy
metadata: {name: in, namespace: shop}
spec: {podSelector: {matchLabels: {app: db}}, ingress: [{}]}
";
const TO_DB: &str = "
kind: NetworkPolicy
metadata: {name: out, namespace: shop}
spec:
  podSelector: {matchLabels: {app: api}}
  policyTypes: [Egress]
  egress:
    - to: [{podSelector: {matchLabels: {app: db}}}]
      ports: [{port: 7000}, {port: 7000, protocol: UDP}]
";
const TO_ANY: &str = "
kind: NetworkPolicy
metadata: {name: out, namespace: shop}
spec: {podSelector: {}, policyTypes: [Egress], egress: [{}]}
";
