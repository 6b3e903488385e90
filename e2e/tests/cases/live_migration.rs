//! Live migration of a port that is written by hand, as Neutron writes it.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;
use weft_fabric::internal::Guest;
use weft_fabric::patience::scaled;
use weft_fabric::pod::{Pod, PodSpec};
use weft_fabric::probe::Family;
use weft_fabric::tap::{Direction, Tap};

use super::inspect::{answers, eventually};
use super::lab::{self, Lab, PATIENCE};
use super::model::{joined, pod, quoted, without};
use super::packet::contains;
use super::southbound;

pub(super) async fn a_machine_migrates_with_its_connections_and_without_the_controller()
-> Result<()> {
    lab::run(3, "", async |lab| {
        lab.programs.add_controller_option("--nb-db=/run/weft/nb.db");
        southbound::serve(lab)?;
        lab.nbctl(&rows()).await?;
        let senders = lab.pods(SENDERS).await?;
        let guest = Guest::boot(Arc::new(launch(lab, "n1").await?))?;
        lab.flows_are_as_computed().await?;
        let mut download = Download::open(guest.pod(), &senders[5]).await?;

        // The first migration fails after the machine has announced itself.
        let target = begin(lab, &guest).await?;
        let source = guest.tap("n1")?;
        guest.announce("n2").await?;
        count_copies(&guest, &senders, [1, 1]).await?;
        let own = guest.pod().attached().mac.0;
        let mut heard = source.pending()?;
        heard.retain(|it| it.direction == Direction::In && it.bytes[6..12] == own);
        ensure!(heard.is_empty(), "the source has heard its own port");
        drop(source);
        target.stop().await?;
        lab.nbctl("lsp-set-options vm requested-chassis=n1").await?;
        lab.flows_are_as_computed().await?;
        download.transfer().await.context("after the failure")?;

        let target = begin(lab, &guest).await?;
        download.transfer().await.context("before the move")?;
        count_copies(&guest, &senders, [1, 0]).await?;
        lab.restart_weft()?;
        answers("status", 0, &["Port vm is migrating from n1 to n2."]).await?;
        let verdict = ["Delivered to vm on n1", "n2 drops them until"];
        answers("trace hand/far3 vm --probe udp:9", 0, &verdict).await?;
        southbound::shows("n1 hand_far1, n1 hand_lan1, n1 vm, n2 hand_far2, n2 hand_lan2, n3 hand_far3, n3 hand_lan3").await?;
        let n2 = southbound::sbctl("get Chassis n2 _uuid").await?;
        let columns = "get Port_Binding vm additional_chassis requested_additional_chassis";
        southbound::prints(columns, &format!("[{n2}]\n[{n2}]")).await?;

        // The server speaks first, and no ACL allows its packets.
        lab.kill_weft()?;
        guest.migrate("n1", "n2")?;
        guest.announce("n2").await?;
        download.transfer().await.context("after the move")?;
        lab.restart_weft()?;
        answers("status", 0, &["is migrating"]).await?;
        lab.flows_are_as_computed().await?;
        count_copies(&guest, &senders, [1, 1]).await?;

        // The hypervisor removes the interface before the row changes.
        guest.pod().stop().await?;
        lab.await_log(&["port bound ", "lsp=vm", "node=n2"]).await?;
        download.transfer().await.context("without the source")?;
        lab.nbctl("lsp-set-options vm requested-chassis=n2").await?;
        lab.flows_are_as_computed().await?;
        download.transfer().await.context("at the end")?;
        ensure!(lab.nbctl("lsp-get-up vm").await?.trim() == "up");
        target.stop().await?;
        without(lab, &["lan", "far"], &["r"]).await
    })
    .await
}

/// The machine's switch and another one, each with a sender on every node. The machine receives
/// only UDP and replies. The `reject` must not reset connections from the closed target.
fn rows() -> String {
    let mut rows = "lr-add r\n".to_owned();
    for (subnet, switch) in ["lan", "far"].into_iter().enumerate() {
        let (mac, network) = (
            format!("0a:00:00:00:82:0{subnet}"),
            format!("10.82.{subnet}.1/24"),
        );
        rows += &format!("ls-add {switch}\n{}", joined("r", switch, &mac, &network));
        for node in 1..=3 {
            let addresses = format!("fa:16:3e:00:0{subnet}:1{node} 10.82.{subnet}.1{node}");
            rows += &pod(
                switch,
                &format!("{switch}{node}"),
                &format!("n{node}"),
                &addresses,
            );
        }
    }
    let addresses = quoted("fa:16:3e:00:00:09 10.82.0.9");
    rows + &format!(
        r#"lsp-add lan vm
        lsp-set-addresses vm {addresses}
        lsp-set-port-security vm {addresses}
        lsp-set-options vm requested-chassis=n1
        acl-add lan to-lport 1001 outport=="vm"&&ip reject
        acl-add lan to-lport 1002 outport=="vm"&&udp allow-related"#
    )
}

/// Attaches an interface for the machine's port.
async fn launch(lab: &Lab, node: &str) -> Result<Pod> {
    let spec = PodSpec {
        name: "vm".to_owned(),
        port: "vm".to_owned(),
        uid: "vm".to_owned(),
        container_ports: Vec::new(),
    };
    let node = lab.fabric.node(node).context("no such node")?;
    Pod::start(node, spec, scaled(PATIENCE)).await
}

/// Begins a migration from n1 to n2. Returns the pod that holds the target's interface.
async fn begin(lab: &Lab, guest: &Guest) -> Result<Pod> {
    lab.nbctl("lsp-set-options vm requested-chassis=n1,n2 activation-strategy=rarp")
        .await?;
    let target = launch(lab, "n2").await?;
    guest.prepare(&target)?;
    lab.flows_are_as_computed().await?;
    Ok(target)
}

/// Checks how many copies of a datagram from each sender reach the guest's wires on n1 and n2.
pub(super) async fn count_copies(
    guest: &Guest,
    senders: &[Arc<Pod>],
    expected: [usize; 2],
) -> Result<()> {
    let address = lab::address(guest.pod(), Family::Ipv4)?;
    for sender in senders {
        let taps = [guest.tap("n1")?, guest.tap("n2")?];
        let socket = sender
            .netns()
            .run(|| std::net::UdpSocket::bind("0.0.0.0:0"))??;
        let mut copies = [0; 2];
        // The first datagram waits for ARP and for the switches to open the way, and the last one
        // shows that no copy of the second is still on its way.
        let [first, counted, last] = [(); 3].map(|()| lab::token());
        let open = || taps.iter().enumerate().filter(|(at, _)| expected[*at] > 0);
        for (_, tap) in open() {
            await_way(tap, &first, || {
                socket.send_to(&first, (address, 9)).map(drop)
            })
            .await?;
        }
        for token in [&counted, &last] {
            socket.send_to(token, (address, 9))?;
        }
        for (at, tap) in open() {
            // In the kernel datapath, the last one may overtake the second.
            let mut has_last = false;
            let count = |frame: &[u8]| {
                copies[at] += usize::from(contains(frame, &counted));
                has_last |= contains(frame, &last);
                has_last && copies[at] > 0
            };
            let received = tap.receive(scaled(PATIENCE), count).await;
            received.context("a datagram was lost")?;
        }
        for (at, tap) in taps.iter().enumerate() {
            let frames = tap.pending()?.into_iter();
            let received = frames.filter(|it| it.direction == Direction::In);
            let is_unexpected = |frame: &[u8]| {
                contains(frame, &counted) || expected[at] == 0 && contains(frame, &first)
            };
            copies[at] += received.filter(|it| is_unexpected(&it.bytes)).count();
        }
        let sender = sender.name();
        ensure!(copies == expected, "{sender}: {copies:?}, not {expected:?}");
    }
    Ok(())
}

/// Calls `send` until a frame with the token arrives.
async fn await_way(tap: &Tap, token: &[u8], send: impl Fn() -> std::io::Result<()>) -> Result<()> {
    eventually(async || {
        send()?;
        let wait = std::time::Duration::from_millis(100);
        let frame = tap.receive(wait, |it| contains(it, token)).await;
        frame.map(drop).context("no datagram arrives")
    })
    .await
}

/// A TCP connection on which only the server sends.
pub(super) struct Download {
    client: TcpStream,
    server: TcpStream,
}

impl Download {
    pub(super) async fn open(client: &Pod, server: &Pod) -> Result<Download> {
        let address: IpAddr = server.address(Family::Ipv4).context("no IPv4")?;
        let listener = (server.netns()).run(|| std::net::TcpListener::bind("0.0.0.0:0"))??;
        listener.set_nonblocking(true)?;
        let target = SocketAddr::new(address, listener.local_addr()?.port());
        let listener = TcpListener::from_std(listener)?;
        let socket = client.netns().run(TcpSocket::new_v4)??;
        let both = async { tokio::try_join!(socket.connect(target), listener.accept()) };
        let (client, (server, _)) = timeout(scaled(PATIENCE), both).await??;
        Ok(Download { client, server })
    }

    /// Sends more than connection tracking accepts without seeing acknowledgements.
    pub(super) async fn transfer(&mut self) -> Result<()> {
        let sent = Vec::from_iter((0..=250).cycle().take(200_000));
        let mut received = vec![0; sent.len()];
        let (write, read) = (
            self.server.write_all(&sent),
            self.client.read_exact(&mut received),
        );
        let both = timeout(scaled(PATIENCE), async { tokio::try_join!(write, read) });
        both.await.context("the download stalls")??;
        ensure!(received == sent, "the download is damaged");
        Ok(())
    }
}

const SENDERS: [&str; 6] = [
    "hand/lan1",
    "hand/lan2",
    "hand/lan3",
    "hand/far1",
    "hand/far2",
    "hand/far3",
];
