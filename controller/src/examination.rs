//! One node's part of an examination. It runs in the task of the query.
//!
//! An *examination* is a query that asks the switches themselves, such as `weft doctor`, and a
//! *visit* is one node's part. It sends *orders* over the node's OpenFlow connection, often for a
//! *tap*: temporary flows that copy packets (`taps.rs`). A capture or a probe spans several queries
//! with one ID, in *steps* that open, poll and close the tap.
//!
//! ```text
//!  main loop ─Visit─▶ Inspector::ask ─Order─▶ the node's OpenFlow task ─Outcome─▶ Examined
//! ```
//!
//! Must not: trust the limits of a query, or judge facts.

mod encryption;
mod flows;
mod listeners;
mod samples;
mod traffic;

use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use openflow_rs::{
    ALL_GROUPS, Field, Flow, FlowDesc, FlowRequest, Match, Message, MultipartReply,
    MultipartRequest, PacketOut, Part,
};
use tokio::sync::oneshot;
use weft_compiler::internal::{of_direct_probes, read_direct_probe};
use weft_compiler::pipeline::table;
use weft_compiler::tap;
use weft_inspect::exam::{
    CAPTURE_RATE, CAPTURE_SECONDS_MAX, Capture, Examined, Frame, SAMPLE_SECONDS_MAX, Step,
};

use crate::mailbox::Mailbox;
use crate::taps::{Order, Orders, Outcome, Place};

pub(crate) use encryption::{Hearing, Peers, Prober};
pub(crate) use flows::Compiled;

#[derive(Debug)]
pub(crate) struct Visit {
    pub(crate) node: String,
    pub(crate) orders: Arc<Mailbox<Orders>>,
    pub(crate) job: Job,
}

#[derive(Debug)]
pub(crate) enum Job {
    /// Compares the switch's flows and groups with the compiled ones.
    Compare(Compiled),
    /// Catches dropped packets for this many seconds.
    Sample(u16, Vec<Flow>),
    Capture(u64, Step, Capture),
    /// Asks whether programs listen, each on the named socket.
    Listeners(Vec<(String, tap::SynProbe)>),
    /// Reads the traffic from these nodes, each with its tunnel address.
    Traffic(Vec<(String, std::net::IpAddr)>),
    /// Sends probes, and returns those that have arrived from others.
    Probe {
        id: u64,
        step: Step,
        mtu: u16,
        probes: Vec<Probe>,
    },
}

/// A packet, with the sender as the packet names it, and the receiver.
pub(crate) type Probe = ((String, String), PacketOut);

impl Visit {
    pub(crate) async fn run(self) -> Examined {
        let Visit { node, orders, job } = self;
        let mut switch = Switch {
            node,
            orders,
            facts: Examined::default(),
        };
        let result = match job {
            Job::Compare(compiled) => switch.compare(compiled).await,
            Job::Listeners(probes) => switch.find_listeners(&probes).await,
            Job::Traffic(senders) => switch.read_traffic(&senders).await,
            Job::Sample(seconds, flows) => {
                switch.sample(seconds.min(SAMPLE_SECONDS_MAX), flows).await
            }
            Job::Capture(id, step, capture) => switch.capture(id, step, &capture).await,
            Job::Probe {
                id,
                step: Step::Open,
                ..
            } => switch.listen(id).await,
            Job::Probe {
                id,
                step,
                mtu,
                probes,
            } => switch.probe(id, step, mtu, probes).await,
        };
        match result {
            Ok(()) => switch.facts.answered = [switch.node].into(),
            Err(reason) => switch.facts.failed = [(switch.node, reason)].into(),
        }
        switch.facts
    }
}

struct Switch {
    node: String,
    orders: Arc<Mailbox<Orders>>,
    facts: Examined,
}

impl Switch {
    async fn compare(&mut self, compiled: Compiled) -> Result<(), String> {
        let requests = [
            MultipartRequest::Flows(FlowRequest::all()),
            MultipartRequest::Groups(ALL_GROUPS),
        ];
        let replies = self.read(requests.into()).await?;
        let entries = tokio::task::spawn_blocking(move || compiled.compare(replies)).await;
        self.facts.entries = entries.map_err(|error| error.to_string())?;
        Ok(())
    }

    async fn sample(&mut self, seconds: u16, flows: Vec<Flow>) -> Result<(), String> {
        let id = rand::random();
        self.open(id, Place::Drops, SAMPLE_RATE, flows, seconds)
            .await?;
        tokio::time::sleep(Duration::from_secs(seconds.into())).await;
        let caught = self.order(Order::Close(id)).await?;
        self.facts.samples = samples::group(&self.node, caught.packets.iter().map(|it| &it.1));
        Ok(())
    }

    async fn capture(&mut self, id: u64, step: Step, capture: &Capture) -> Result<(), String> {
        if step == Step::Open {
            let flows = tap::of_port(capture.ofport, capture.transport_port);
            let seconds = capture.seconds.min(CAPTURE_SECONDS_MAX);
            tracing::info!(
                node = self.node,
                port = capture.port,
                seconds,
                "capturing packets"
            );
            let place = Place::Port(capture.ofport);
            return self.open(id, place, CAPTURE_RATE, flows, seconds).await;
        }
        let caught = self.collect(id, step).await?;
        let (now, epoch) = (Instant::now(), UNIX_EPOCH.elapsed().unwrap_or_default());
        self.facts.missed = caught.missed;
        for (at, packet) in caught.packets {
            let is_sent = packet.table == table::CLASSIFY.get();
            // A switch sends no packet out of its input port.
            if is_sent || packet.metadata.exact_value(Field::InPort) != Some(capture.ofport.into())
            {
                let at_us = epoch
                    .saturating_sub(now - at)
                    .as_micros()
                    .try_into()
                    .unwrap_or(0);
                self.facts.frames.push(Frame {
                    at_us,
                    is_sent,
                    bytes: packet.packet.into(),
                });
            }
        }
        Ok(())
    }

    async fn listen(&mut self, id: u64) -> Result<(), String> {
        if let Some(MultipartReply::Desc(switch)) =
            self.read(vec![MultipartRequest::Desc]).await?.first()
        {
            let version = String::from_utf8_lossy(&switch.software).into_owned();
            self.facts.switches.insert(self.node.clone(), version);
        }
        let flows = [&[tap::of_probes()][..], &of_direct_probes()].concat();
        self.open(id, Place::Probes, PROBE_RATE, flows, PROBE_SECONDS)
            .await
    }

    async fn probe(
        &mut self,
        id: u64,
        step: Step,
        mtu: u16,
        probes: Vec<Probe>,
    ) -> Result<(), String> {
        let (ends, packets): (Vec<_>, Vec<_>) = probes.into_iter().unzip();
        self.send(packets).await?;
        self.facts.probed.extend(ends);
        for (_, packet) in self.collect(id, step).await?.packets {
            let frame = &packet.packet;
            let read = read_direct_probe(frame).or_else(|| tap::read_probe(frame));
            if let Some((sender, length)) = read {
                self.facts.heard.insert((
                    sender.to_owned(),
                    self.node.clone(),
                    length >= usize::from(mtu),
                ));
            }
        }
        Ok(())
    }

    /// Installs a tap. It takes two orders, because Open vSwitch accepts a flow with a meter that
    /// it has refused, and then copies without a limit.
    async fn open(
        &self,
        id: u64,
        place: Place,
        rate: u32,
        flows: Vec<Flow>,
        seconds: u16,
    ) -> Result<(), String> {
        let mut result = self.order(Order::Reserve(id, place, rate)).await;
        if result.is_ok() {
            result = self.order(Order::Install(id, flows, seconds)).await;
        }
        if result.is_err() {
            let _expires_otherwise = self.order(Order::Close(id)).await;
        }
        result.map(drop)
    }

    async fn collect(&self, id: u64, step: Step) -> Result<Outcome, String> {
        self.order(if step == Step::Close {
            Order::Close(id)
        } else {
            Order::Poll(id)
        })
        .await
    }

    async fn send(&self, packets: Vec<PacketOut>) -> Result<(), String> {
        let messages = packets.into_iter().map(Message::PacketOut);
        self.order(Order::Ask(messages.collect())).await.map(drop)
    }

    /// Returns the flows of the first table that have one of these matches.
    async fn classifying(&self, matches: Vec<Match>) -> Result<Vec<FlowDesc>, String> {
        let requests = matches.into_iter().map(|matches| {
            MultipartRequest::Flows(FlowRequest {
                table: table::CLASSIFY.get(),
                matches,
                ..FlowRequest::all()
            })
        });
        let replies = self.read(requests.collect()).await?.into_iter();
        let flows = replies.flat_map(|reply| match reply {
            MultipartReply::Flows(flows) => flows,
            _ => Vec::new(),
        });
        Ok(flows.collect())
    }

    async fn read(&self, requests: Vec<MultipartRequest>) -> Result<Vec<MultipartReply>, String> {
        let messages = requests
            .into_iter()
            .map(|it| Message::MultipartRequest(Part::last(it)));
        Ok(self.order(Order::Ask(messages.collect())).await?.replies)
    }

    async fn order(&self, order: Order) -> Result<Outcome, String> {
        let (caller, outcome) = oneshot::channel();
        self.orders.leave(|orders| orders.push((order, caller)));
        match tokio::time::timeout(TIMEOUT, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Err("its switch has disconnected".to_owned()),
            Err(_) => Err(format!("its switch has not answered within {TIMEOUT:?}")),
        }
    }
}

/// Time for one order.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Dropped packets per second that a node copies.
const SAMPLE_RATE: u32 = 20;
/// Probes per second that a node reports.
const PROBE_RATE: u32 = 200;
/// Longest time for which a node listens for probes.
const PROBE_SECONDS: u16 = 120;
