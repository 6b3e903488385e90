//! A simulated node and a real one, and an OpenFlow client for both.

use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use openflow_rs::connection::{Connection, Remote};
use openflow_rs::{
    ALL_GROUPS, ALL_METERS, BundleAdd, BundleControl, BundleStep, FlowCommand, FlowMod,
    FlowRequest, Message, MultipartReply, MultipartRequest, Part,
};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use weft_e2e::stand_in;
use weft_simulator::{Node, Simulator};
use weft_stream::pki::{Authority, Period, Subject};
use weft_stream::{PeerName, Tls, TlsFiles};

/// A simulated node with the name `n1`.
pub(crate) struct Simulated {
    pub(crate) node: Node,
    /// The certificate of a controller.
    pub(crate) tls: Tls,
    pub(crate) simulator: Simulator,
    _directory: TempDir,
}

/// Runs a test with a simulated node. It fails if the node has met a request that it lacks.
pub(crate) fn with_simulated(test: impl AsyncFnOnce(&Simulated)) {
    let (controllers, _) = Authority::create("controllers", Period::days(1)).unwrap();
    let (nodes, _) = Authority::create("nodes", Period::days(1)).unwrap();
    let subject = Subject::Controller("test".to_owned());
    let issued = controllers.issue(&subject, Period::days(1)).unwrap();
    let directory = TempDir::new().unwrap();
    let write = |name: &str, text: &str| {
        fs::write(directory.path().join(name), text).unwrap();
        directory.path().join(name)
    };
    let tls = Tls::load(TlsFiles {
        private_key: write("key", issued.private_key.reveal()),
        certificate: write("certificate", &issued.certificate),
        ca_certificate: write("ca", nodes.certificate()),
    });
    let any_port = SocketAddrV4::new(Ipv4Addr::LOCALHOST, 0);
    let simulator = Simulator::start(any_port, nodes, controllers.certificate()).unwrap();
    let runtime = Runtime::new().unwrap();
    let simulated = Simulated {
        node: runtime
            .block_on(simulator.add_node("n1", any_port))
            .unwrap(),
        tls: tls.unwrap(),
        simulator,
        _directory: directory,
    };
    let finished = runtime.block_on(async { timeout(PATIENCE, test(&simulated)).await });
    assert_eq!(simulated.simulator.unsupported(), [].into());
    finished.expect("the test has waited in vain");
}

/// Starts a real node with the name `n1` and an integration bridge.
pub(crate) fn real_node() -> stand_in::Node {
    let node = stand_in::Node::start("n1", "192.0.2.1");
    node.add_integration_bridge();
    node
}

impl Simulated {
    pub(crate) fn openflow(&self) -> String {
        format!("ssl:127.0.0.1:{}", self.simulator.openflow_port())
    }

    pub(crate) async fn try_connect(&self) -> Option<Client> {
        let tls = self.tls.to(PeerName::new("n1").unwrap());
        let remote = self.openflow().parse().unwrap();
        let connection = Connection::connect(&remote, Some(&tls), PATIENCE).await;
        connection.ok().map(Client)
    }

    pub(crate) async fn connect(&self) -> Client {
        self.try_connect().await.expect("the node is alive")
    }
}

pub(crate) struct Client(pub(crate) Connection);

impl Client {
    pub(crate) async fn of_real(node: &stand_in::Node) -> Client {
        let remote = Remote::Unix(node.ovsdb().with_file_name("br-int.mgmt"));
        Client(Connection::connect(&remote, None, PATIENCE).await.unwrap())
    }

    /// Sends messages with transaction IDs from 1. Returns the replies up to a barrier as sorted
    /// lines, with one for each entry of a list. Counters of flows are omitted.
    pub(crate) async fn exchange(&mut self, messages: &[Message]) -> Vec<String> {
        for (xid, message) in (1..).zip(messages.iter().chain([&Message::BarrierRequest])) {
            self.0.send(xid, message).await.unwrap();
        }
        let mut lines = Vec::new();
        loop {
            let received = self.0.receive().await.unwrap().expect("an open connection");
            let texts = match received.message.unwrap() {
                Message::BarrierReply => break,
                Message::EchoRequest(_) => Vec::new(),
                Message::Error(error) => vec![error.to_string()],
                Message::MultipartReply(part) => entries(part.body),
                other => vec![format!("{other:?}")],
            };
            let xid = received.header.xid;
            lines.extend(texts.into_iter().map(|text| format!("{xid}: {text}")));
        }
        lines.sort();
        lines
    }

    /// Returns all flows, groups and meters.
    pub(crate) async fn tables(&mut self) -> Vec<String> {
        let requests = [
            MultipartRequest::Flows(FlowRequest::all()),
            MultipartRequest::Groups(ALL_GROUPS),
            MultipartRequest::Meters(ALL_METERS),
        ];
        self.exchange(&requests.map(request)).await
    }
}

fn entries(reply: MultipartReply) -> Vec<String> {
    match reply {
        MultipartReply::Flows(flows) => {
            let flows = flows.into_iter().map(|it| it.flow.canonical());
            flows.map(|flow| flow.to_string()).collect()
        }
        MultipartReply::Groups(groups) => {
            let groups = groups.into_iter().map(|it| it.canonical());
            groups.map(|group| group.to_string()).collect()
        }
        MultipartReply::Meters(meters) => meters.iter().map(|it| format!("{it:?}")).collect(),
        MultipartReply::Unknown { kind, body } => {
            // This is the length of a table's statistics, so a difference shows only its table.
            let parts = body.chunks(24).enumerate();
            let line = |(at, bytes)| format!("type {kind}, part {at}: {bytes:02x?}");
            parts.map(line).collect()
        }
        other => vec![format!("{other:?}")],
    }
}

pub(crate) fn request(body: MultipartRequest) -> Message {
    Message::MultipartRequest(Part::last(body))
}

pub(crate) fn add(flow: &str) -> Message {
    change(FlowCommand::Add, flow, 0)
}

pub(crate) fn change(command: FlowCommand, flow: &str, cookie_mask: u64) -> Message {
    Message::FlowMod(Box::new(FlowMod {
        flow: flow.parse().unwrap(),
        cookie_mask,
        ..FlowMod::new(command)
    }))
}

/// Returns the messages that open, fill and commit a bundle.
pub(crate) fn bundle(changes: impl IntoIterator<Item = Message>) -> Vec<Message> {
    let control = |step| Message::BundleControl(BundleControl::new(1, step));
    let wrap = |change: Message| {
        let wrapped = BundleAdd::wrap(1, 0, &change.encode(0).unwrap()).unwrap();
        Message::decode(&wrapped).unwrap().1
    };
    let mut messages = vec![control(BundleStep::OpenRequest)];
    messages.extend(changes.into_iter().map(wrap));
    messages.push(control(BundleStep::CommitRequest));
    messages
}

/// Fails with the lines that only one side has.
#[track_caller]
pub(crate) fn assert_same(step: &str, simulated: &[String], real: &[String]) {
    let only = |one: &[String], other: &[String]| {
        let lines = one.iter().filter(|line| !other.contains(line));
        lines.take(20).cloned().collect::<Vec<_>>()
    };
    assert!(
        simulated == real,
        "{step}\nonly simulated: {:#?}\nonly real: {:#?}",
        only(simulated, real),
        only(real, simulated)
    );
}

const PATIENCE: Duration = Duration::from_secs(300);
