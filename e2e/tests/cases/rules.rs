//! QoS, router policies, forwarding groups and mirrors, on real switches.
//!
//! ```text
//!  n1: a ─┬─ lan ─ r ─ far ─┬─ x (n1)      x and y have no port security
//!  n2: b ─┘                 └─ y (n2)
//! ```

use std::net::IpAddr;

use anyhow::{Result, ensure};
use weft_cni::link::Mac;
use weft_fabric::{pod::Pod, probe::Family, tap::Direction};
use weft_schema::nb::{Mirror, MirrorRule};
use weft_schema::{RowId, Table as _};

use super::inspect::{answers, answers_to, eventually};
use super::lab::{self, Lab, Watch, token};
use super::model::{Outside, joined, pod, quoted, without};
use super::packet::{IPV4, contains, ethernet, udp_between};

pub(super) async fn qos_policies_forwarding_groups_and_mirrors_apply_to_real_packets() -> Result<()>
{
    lab::run(2, "", async |lab| {
        let mut text = String::from("ls-add lan\nls-add far\nlr-add r\n");
        text += &joined("r", "lan", "0a:00:00:00:91:01", "10.91.0.1/24");
        text += &joined("r", "far", "0a:00:00:00:92:01", "10.92.0.1/24");
        text += &pod("lan", "a", "n1", "0a:00:00:00:91:02 10.91.0.2");
        text += &pod("lan", "b", "n2", "0a:00:00:00:91:03 10.91.0.3");
        text += &pod("far", "x", "n1", "0a:00:00:00:92:02 10.92.0.2");
        text += &pod("far", "y", "n2", "0a:00:00:00:92:03 10.92.0.3");
        text += "lsp-set-port-security hand_x\nlsp-set-port-security hand_y";
        lab.nbctl(&text).await?;
        let [a, b, x, y] = &lab.pods(PODS).await?;
        // A new namespace may inherit this setting, and y would then pass the packets for x on.
        y.netns()
            .run(|| std::fs::write("/proc/sys/net/ipv4/ip_forward", "0"))??;
        let site = Site { lab, a, b, x, y };
        site.qos().await?;
        site.policies_and_groups().await?;
        site.mirrors().await?;
        without(lab, &["lan", "far"], &["r"]).await
    })
    .await
}

struct Site<'a> {
    lab: &'a Lab,
    a: &'a Pod,
    b: &'a Pod,
    x: &'a Pod,
    y: &'a Pod,
}

impl Site<'_> {
    async fn qos(&self) -> Result<()> {
        // The burst holds two datagrams, and the rate adds one in eight seconds. The match is
        // conjunctive.
        let matches = quoted("inport == \"hand_a\" && udp.dst == {1, 2, 3} && udp.src != 0");
        self.change(&format!(
            "qos-add lan from-lport 1 {matches} dscp=26 rate=1 burst=24"
        ))
        .await?;
        let limited = self.send(self.b, "10.91.0.3", 1).await?.swap_remove(0);
        let is_marked = limited.iter().all(|frame| frame[15] >> 2 == 26);
        ensure!(
            is_marked && (1..SENT / 2).contains(&limited.len()),
            "{limited:02x?}"
        );
        let microflow = "inport == \"hand_a\" && eth.src == 0a:00:00:00:91:02 && eth.dst == 0a:00:00:00:91:03 \
                         && ip4.src == 10.91.0.2 && ip4.dst == 10.91.0.3 && udp.src == 9 && udp.dst == 1";
        answers_to(
            &["trace", "lan", microflow],
            0,
            &["DSCP 26, at most 1 kbit/s"],
        )
        .await?;
        let row = self.lab.nbctl("get Logical_Switch lan qos_rules").await?;
        let row = row.trim().trim_matches(['[', ']']);
        self.change(&format!(
            "set QoS {row} bandwidth:rate=100000 bandwidth:burst=9000"
        ))
        .await?;
        self.must_arrive(self.b, "10.91.0.3", 1, [SENT, 0, 0])
            .await?;

        // Pings pass this meter too, and fit into the rest of its burst.
        let port = "Logical_Switch_Port hand_a options";
        self.change(&format!(
            "qos-del lan\nset {port}:qos_max_rate=1000 options:qos_burst=23000"
        ))
        .await?;
        let limited = self.send(self.b, "10.91.0.3", 1).await?[0].len();
        ensure!((1..SENT / 2).contains(&limited), "{limited} have passed");
        self.change(&format!("remove {port} qos_max_rate")).await
    }

    async fn policies_and_groups(&self) -> Result<()> {
        self.change(
            "lr-policy-add r 1 udp.dst==1 drop
             lr-policy-add r 2 udp.dst==2 reroute 10.92.0.3
             lr-policy-add r 3 udp.dst==3 reroute 10.92.0.2,10.92.0.3
             fwd-group-add both far 10.92.0.100 0a:00:00:00:92:64 hand_x hand_y",
        )
        .await?;
        self.must_arrive(self.x, "10.92.0.2", 1, [0, 0, 0]).await?;
        self.must_arrive(self.y, "10.92.0.2", 2, [0, 0, SENT])
            .await?;
        // A member may be chosen for its own packet.
        let by_mac = ["1 of 2 paths", "to hand/y", "forwarding group both"];
        answers("trace hand_x 10.92.0.100", 1, &by_mac).await?;
        for (address, port) in [("10.92.0.9", 3), ("10.92.0.100", 4)] {
            let frames = self.send(self.y, address, port).await?;
            let counts = Vec::from_iter(frames.iter().map(Vec::len));
            let is_shared = matches!(counts[..], [0, x, y] if x * y > 0 && x + y == SENT);
            ensure!(is_shared, "to {address}: {counts:?}");
        }
        Ok(())
    }

    /// `b` receives from a tunnel. Its copies go to both nodes, to an interface, and into tunnels.
    async fn mirrors(&self) -> Result<()> {
        let local = Outside::attach(self.lab, "n2", "ids", &["external_ids:mirror-id=ids"]).await?;
        local.count(1, "udp,tp_dst=5").await?;
        let (remote, node) = (lab::underlay(1)[0], self.b.node());
        // This version of `ovn-nbctl` knows neither rules nor all types.
        let skip = MirrorRule {
            uuid: RowId::<MirrorRule>::derived("skip").uuid(),
            match_expression: "udp.dst == 6".to_owned(),
            action: "skip".to_owned(),
            priority: 1,
        };
        let (mut rows, mut text) = (vec![skip.insert()], String::new());
        for (kind, sink, index, mirror_rules) in [
            ("lport", "hand_x".to_owned(), 0, vec![skip.uuid]),
            ("lport", "hand_y".to_owned(), 0, Vec::new()),
            ("local", "ids".to_owned(), 0, Vec::new()),
            ("gre", remote.to_string(), 7, Vec::new()),
            ("erspan", remote.to_string(), 18, Vec::new()),
        ] {
            let name = format!("{kind}-{sink}");
            text += &format!("lsp-attach-mirror hand_b {name}\n");
            let row = Mirror {
                uuid: RowId::<Mirror>::derived(&name).uuid(),
                filter: "to-lport".to_owned(),
                kind: kind.to_owned(),
                name,
                sink,
                index,
                mirror_rules,
                ..Mirror::default()
            };
            rows.push(row.insert());
        }
        self.lab.nb.transact(rows).await?;
        self.change(&text).await?;
        let tunnels = async |expected| {
            eventually(async || {
                let ports = node.vsctl(&["list-ports", "br-int"]).await?;
                ensure!(ports.matches("weft-mirror-").count() == expected, "{ports}");
                Ok(())
            })
            .await
        };
        tunnels(2).await?;
        self.lab.flows_are_as_computed().await?;
        let wire = Watch::uplinks(self.lab)?;
        self.must_arrive(self.b, "10.91.0.3", 5, [SENT; 3]).await?;
        local.counted(1, SENT.try_into()?).await?;
        let is_gre = |frame: &[u8]| frame.len() > 1000 && frame[23] == 47;
        let copies = wire.after(&[], Direction::In, is_gre).await?.concat();
        // The protocol and the key of GRE, or the protocol, the session and the index of ERSPAN.
        let is_plain = |it: &Vec<u8>| it[36..42] == [0x65, 0x58, 0, 0, 0, 7];
        let is_erspan = |it: &Vec<u8>| it[36..38] == [0x88, 0xbe] && [it[45], it[49]] == [18, 18];
        let headers = Vec::from_iter(copies.iter().map(|it| &it[34..50]));
        ensure!(
            copies.iter().any(is_plain) && copies.iter().any(is_erspan),
            "{headers:02x?}"
        );
        self.must_arrive(self.b, "10.91.0.3", 6, [SENT, 0, SENT])
            .await?;
        self.change("clear Logical_Switch_Port hand_b mirror_rules")
            .await?;
        tunnels(0).await?;
        local.detach().await
    }

    /// Changes rows, and waits until the switches have the flows.
    async fn change(&self, commands: &str) -> Result<()> {
        self.lab.nbctl(commands).await?;
        self.lab.pods(PODS).await.map(drop)
    }

    async fn must_arrive(&self, at: &Pod, to: &str, port: u16, expected: [usize; 3]) -> Result<()> {
        let counts = Vec::from_iter(self.send(at, to, port).await?.iter().map(Vec::len));
        ensure!(
            counts == expected,
            "to {to}:{port}: {counts:?}, not {expected:?}"
        );
        Ok(())
    }

    /// Sends datagrams of different connections from `a`, and then pings to `last`. Returns the
    /// frames that `b`, `x` and `y` have received.
    async fn send(&self, last: &Pod, to: &str, port: u16) -> Result<Vec<Vec<Vec<u8>>>> {
        let hop = Mac([10, 0, 0, 0, 0x91, if to == "10.91.0.3" { 3 } else { 1 }]);
        let watch = Watch::pods(&[self.b, self.x, self.y])?;
        let is_sent = send_datagrams(self.a, (hop, to.parse()?, port)).await?;
        // The second ping follows the copies from `n2` back to `n1`.
        watch
            .after(&[(self.a, last), (self.y, self.x)], Direction::In, is_sent)
            .await
    }
}

/// Sends [`SENT`] datagrams of 1,000 bytes and of different connections to a MAC, an IPv4 address
/// and a port. Returns a test for their frames.
pub(super) async fn send_datagrams(
    from: &Pod,
    (mac, to, port): (Mac, IpAddr, u16),
) -> Result<impl Fn(&[u8]) -> bool + use<>> {
    let (token, tap, own) = (token(), from.tap()?, lab::address(from, Family::Ipv4)?);
    let mut payload = token.clone();
    payload.resize(1000, 0);
    for source in (5000..).take(SENT) {
        let packet = udp_between(own, to, 64, (source, port), &payload);
        tap.send(&ethernet(from.attached().mac, mac, IPV4, &packet))
            .await?;
    }
    Ok(move |frame: &[u8]| frame.get(23) == Some(&17) && contains(frame, &token))
}

const PODS: [&str; 4] = ["hand/a", "hand/b", "hand/x", "hand/y"];
/// Number of datagrams in one check. They fit into the buffers of all sockets on their way.
pub(super) const SENT: usize = 20;
