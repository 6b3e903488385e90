//! A minimal session with a switch: one request at a time.

use std::collections::VecDeque;

use bytes::Bytes;
use openflow_rs::connection::{Connection, Sender};
use openflow_rs::framing::Received;
use openflow_rs::{
    BundleAdd, BundleStep, ErrorMessage, Flow, FlowRequest, Group, Message, MultipartReply,
    MultipartRequest, Part, Reassembly, TlvCommand, TlvMapping, TlvTableMod,
};
use tokio::sync::mpsc;

use crate::harness::{Switch, TIMEOUT};
use crate::{Failed, bundle};

/// More entries than any dump in these tests has.
const DUMP_MAX: usize = 100_000;

pub(crate) struct Control {
    sender: Sender,
    received: mpsc::Receiver<Received>,
    /// Messages that are not a reply to a request.
    asynchronous: VecDeque<Message>,
    xid: u32,
}

impl Control {
    pub(crate) async fn connect(switch: &Switch) -> Control {
        let connection = Connection::connect(&switch.remote(), None, TIMEOUT)
            .await
            .unwrap_or_else(|error| panic!("{error}"));
        let (sender, mut receiver) = connection.split();
        // If the channel is full, the task stops reading. The tests never request that many
        // messages at a time.
        let (queue, received) = mpsc::channel(100_000);
        tokio::spawn(async move {
            while let Ok(Some(message)) = receiver.receive().await {
                if queue.send(message).await.is_err() {
                    break;
                }
            }
        });
        Control {
            sender,
            received,
            asynchronous: VecDeque::new(),
            xid: 0,
        }
    }

    fn xid(&mut self) -> u32 {
        self.xid += 1;
        self.xid
    }

    async fn next(&mut self) -> (u32, Message) {
        let received = tokio::time::timeout(TIMEOUT, self.received.recv()).await;
        let received = received
            .expect("a message in time")
            .expect("the connection must stay open");
        let message = received
            .message
            .unwrap_or_else(|error| panic!("{error}: {:02x?}", received.bytes));
        (received.header.xid, message)
    }

    /// Receives the reply with this transaction ID. Other messages are kept in `asynchronous`.
    async fn reply(&mut self, xid: u32) -> Message {
        loop {
            match self.next().await {
                (of, message) if of == xid && of != 0 => return message,
                (_, message) => self.asynchronous.push_back(message),
            }
        }
    }

    /// Receives the next asynchronous message that `is_wanted` accepts, and drops those before it.
    pub(crate) async fn next_asynchronous(
        &mut self,
        is_wanted: impl Fn(&Message) -> bool,
    ) -> Message {
        loop {
            let message = match self.asynchronous.pop_front() {
                Some(message) => message,
                None => self.next().await.1,
            };
            if is_wanted(&message) {
                return message;
            }
        }
    }

    /// Sends a request and returns the reply.
    pub(crate) async fn request(&mut self, message: Message) -> Message {
        let xid = self.xid();
        self.sender.send(xid, &message).await.unwrap();
        self.reply(xid).await
    }

    /// Sends a message that the switch must accept.
    pub(crate) async fn apply(&mut self, message: Message) {
        if let Some(error) = self.attempt(&message).await {
            panic!("{error}: {message:?}");
        }
    }

    /// Sends a message until the switch accepts it. Until then it may refuse it only with
    /// `expected`.
    pub(crate) async fn apply_eventually(&mut self, message: Message, expected: &str) {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while let Some(error) = self.attempt(&message).await {
            assert_eq!(error.to_string(), expected, "{message:?}");
            assert!(
                tokio::time::Instant::now() < deadline,
                "still {error} after {TIMEOUT:?}: {message:?}"
            );
        }
    }

    /// Sends a message that the switch must refuse.
    pub(crate) async fn refused(&mut self, message: Message) -> ErrorMessage {
        self.attempt(&message)
            .await
            .unwrap_or_else(|| panic!("the switch accepted {message:?}"))
    }

    /// Sends an encoded message that the switch must accept.
    pub(crate) async fn apply_encoded(&mut self, bytes: Bytes) {
        let (_, message) = Message::decode(&bytes).expect("a valid message");
        self.apply(message).await;
    }

    async fn attempt(&mut self, message: &Message) -> Option<ErrorMessage> {
        let (xid, barrier) = (self.xid(), self.xid());
        self.sender.send(xid, message).await.unwrap();
        self.sender
            .send(barrier, &Message::BarrierRequest)
            .await
            .unwrap();
        let mut error = None;
        loop {
            match self.next().await {
                (of, Message::BarrierReply) if of == barrier => return error,
                (of, Message::Error(found)) if of == xid => error = Some(found),
                (_, message) => self.asynchronous.push_back(message),
            }
        }
    }

    pub(crate) async fn dump(&mut self, request: MultipartRequest) -> MultipartReply {
        let xid = self.xid();
        self.sender
            .send(xid, &Message::MultipartRequest(Part::last(request)))
            .await
            .unwrap();
        let mut reassembly = Reassembly::new();
        loop {
            let message = self.reply(xid).await;
            let Message::MultipartReply(part) = message else {
                panic!("{message:?}")
            };
            if let Some(reply) = reassembly.push(part, DUMP_MAX).expect("parts of one reply") {
                return reply;
            }
        }
    }

    pub(crate) async fn flows(&mut self) -> Vec<Flow> {
        let reply = self.dump(MultipartRequest::Flows(FlowRequest::all())).await;
        let MultipartReply::Flows(flows) = reply else {
            panic!("{reply:?}")
        };
        flows.into_iter().map(|desc| desc.flow).collect()
    }

    pub(crate) async fn groups(&mut self) -> Vec<Group> {
        let reply = self
            .dump(MultipartRequest::Groups(openflow_rs::ALL_GROUPS))
            .await;
        let MultipartReply::Groups(mut groups) = reply else {
            panic!("{reply:?}")
        };
        groups.sort();
        groups
    }

    pub(crate) async fn map_option(&mut self, mapping: TlvMapping) {
        let change = TlvTableMod {
            command: TlvCommand::Add,
            mappings: vec![mapping],
        };
        self.apply(Message::TlvTableMod(change)).await;
    }

    /// Sends messages in one bundle, and waits until the switch has applied or refused it.
    pub(crate) async fn commit(
        &mut self,
        messages: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), Failed> {
        let id = self.xid();
        let open = self.request(bundle(id, BundleStep::OpenRequest)).await;
        assert!(
            matches!(&open, Message::BundleControl(control) if control.step == BundleStep::OpenReply),
            "{open:?}"
        );
        let mut xids = Vec::new();
        for message in messages {
            let xid = self.xid();
            xids.push(xid);
            self.sender
                .feed(BundleAdd::wrap(id, xid, &message).expect("it fits"))
                .await
                .unwrap();
        }
        let barrier = self.xid();
        self.sender
            .send(barrier, &Message::BarrierRequest)
            .await
            .unwrap();
        let mut errors = Vec::new();
        let mut last = barrier;
        loop {
            match self.next().await {
                (of, Message::BarrierReply) if of == barrier => {
                    let step = if errors.is_empty() {
                        BundleStep::CommitRequest
                    } else {
                        BundleStep::DiscardRequest
                    };
                    last = self.xid();
                    self.sender.send(last, &bundle(id, step)).await.unwrap();
                }
                (of, Message::BundleControl(_)) if of == last => {
                    return if errors.is_empty() {
                        Ok(())
                    } else {
                        Err(Failed { errors, xids })
                    };
                }
                (of, Message::Error(error)) => {
                    errors.push(error);
                    if of == last {
                        return Err(Failed { errors, xids });
                    }
                }
                (_, message) => self.asynchronous.push_back(message),
            }
        }
    }
}
