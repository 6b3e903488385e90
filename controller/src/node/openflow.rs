//! The OpenFlow task of a node: connects to the switch, and runs a [`Session`].
//!
//! The main loop sends *deliveries*: changes of the desired flows, with the number of their
//! compilation, the *generation*. The task reports which generation the switch has acknowledged.
//! The connection also serves counters, the *orders* of commands that examine the switch, and the
//! *record*, which counts connections (`openflow/conversation.rs`).
//!
//! A session reads all flows of its switch only in its *turn* (`node/turns.rs`).

mod conversation;
mod lull;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openflow_rs::connection::{Connection, Remote, TlsClient};
use weft_compiler::internal::NodeLayers;
use weft_expr::Severity;
use weft_stream::Trouble;
use weft_stream::internal::{PeerClock, for_second_dials};
use weft_untrusted::Allowance;

use super::{Mailboxes, Report, Reporter, Shared, TaskSettings, sleep_until};
use crate::backoff::Backoff;
use crate::cluster::Link;
use crate::mailbox::Delivery;
use crate::nodes::NodeSpec;
use crate::record::Readers;
use crate::recording::{self, Track};
use crate::session::ledger::Counts;
use crate::session::{Effect, Event, Note, Outcome, Outgoing, Session, Totals};

/// See the [module](self).
pub(super) struct Task {
    spec: NodeSpec,
    tls: Option<TlsClient>,
    /// Name of the integration bridge, once the node has reported it. Other bridges may belong to
    /// other programs.
    bridge: Option<String>,
    session: Session,
    /// The session's time. It leaves out delays of this process, so that they cause no timeout.
    clock: PeerClock,
    probe: Duration,
    mailboxes: Mailboxes,
    reporter: Reporter,
    backoff: Backoff,
    link: Link,
    /// True if [`Report::Queued`] was sent since the link was last up. A switch that cannot be read
    /// is then reported as unreachable, although it answers on each new connection.
    was_queued: bool,
    progress: (Counts, Counts, Totals),
    trouble: Trouble,
    /// Limits the log lines about connections and about what was wrong on the switch.
    lines: Allowance,
    /// Limits the log lines about reads. A switch whose flows keep changing is read twice a second.
    reads: Allowance,
    /// Limits the log lines about acknowledged bundles. A node that reports other ports all the
    /// time gets many.
    bundles: Allowance,
    track: Option<Track>,
    /// The layers (flows that nodes share) of the last delivery that was written to `track`.
    recorded_layers: Arc<NodeLayers>,
    began: Instant,
    /// True if the OVSDB task was last told that the switch answers.
    has_vouched: bool,
    /// The queries that wait until the session has read the record's counters again.
    waiting: Readers,
    shared: Shared,
    /// The latest generation that the session has received.
    delivered: u64,
    /// True while the switch may pause DNS queries for this task. It then ends after [`LINGER`].
    lingers: Arc<AtomicBool>,
}

/// What happens to the connection after an event.
enum Verdict {
    Continue,
    Close(String),
}

impl Task {
    pub(super) fn new(
        spec: NodeSpec,
        mailboxes: Mailboxes,
        shared: Shared,
        settings: TaskSettings,
    ) -> Task {
        let probe = settings.probe;
        let mut clock = PeerClock::new(probe / 2);
        let now = clock.now();
        let mut session = Session::new(probe, spec.charge.term(), now);
        session.take_turns();
        Task {
            session,
            clock,
            spec,
            // The switch is dialled only after the node's database was read.
            tls: settings.tls.map(for_second_dials),
            bridge: None,
            probe,
            mailboxes,
            reporter: settings.reporter,
            backoff: Backoff::new(),
            link: Link::Down,
            was_queued: false,
            progress: <(Counts, Counts, Totals)>::default(),
            trouble: Trouble::after(GRACE),
            lines: Allowance::of_log_lines(),
            reads: Allowance::of_log_lines(),
            bundles: Allowance::new(BUNDLE_LINES_OF_NODE, Duration::from_secs(60)),
            track: settings.track,
            recorded_layers: Arc::default(),
            began: now,
            has_vouched: false,
            waiting: Readers::new(),
            shared,
            delivered: 0,
            lingers: Arc::default(),
        }
    }

    /// Takes a box, because the future would have space for two copies of a plain `self`.
    pub(super) async fn run(mut self: Box<Self>) {
        let cancel = self.reporter.cancel.clone();
        let lingers = Arc::clone(&self.lingers);
        let mut serving = std::pin::pin!(self.serve());
        tokio::select! {
            biased;
            () = cancel.cancelled() => {}
            () = &mut serving => return,
        }
        if lingers.load(Ordering::Relaxed) {
            let _elapsed = tokio::time::timeout(LINGER, serving).await;
        }
    }

    /// Boxes its rare steps, such as a TLS handshake, so that the task does not keep their space.
    async fn serve(&mut self) {
        if let Some(tls) = &self.tls {
            Box::pin(tls.expect(&self.spec.openflow(""))).await;
        }
        if let Some(track) = &self.track {
            let began = recording::session_began(self.probe, self.spec.charge.term());
            track.write(self.began, began, Vec::new()).await;
        }
        let mut queue = VecDeque::new();
        loop {
            let remote = loop {
                match self.remote() {
                    Some(remote) if self.session.is_wanted() => break remote,
                    _ => {}
                }
                let delivery = self.mailboxes.flows.take().await;
                Box::pin(self.deliver(delivery, &mut queue)).await;
            };
            let connecting = Box::pin(Connection::connect(
                &remote,
                self.tls.as_ref(),
                DIAL_TIMEOUT,
            ));
            match connecting.await {
                Ok(connection) => {
                    self.backoff.connected(Instant::now());
                    let is_logged = !self.trouble.is_said() && self.is_reported();
                    if is_logged {
                        tracing::info!(%remote, "switch connected");
                    } else {
                        tracing::debug!(%remote, "switch connected");
                    }
                    let reason = self.converse(connection).await;
                    self.vouch(false);
                    // A switch that was never ready is reported as unreachable.
                    if self.link == Link::Up {
                        if is_logged || self.is_reported() {
                            tracing::warn!(%remote, reason, "switch disconnected; reconnecting");
                        } else {
                            tracing::debug!(%remote, reason, "switch disconnected; reconnecting");
                        }
                    } else {
                        self.log_unreachable(&remote, &reason);
                    }
                    self.waiting.clear();
                    Box::pin(self.handle(Event::Disconnected, &mut queue)).await;
                }
                Err(error) => self.log_unreachable(&remote, &error.to_string()),
            }
            self.link = Link::Down;
            self.reporter.report(Report::Link(Link::Down)).await;
            Box::pin(self.pause()).await;
        }
    }

    fn log_unreachable(&mut self, remote: &Remote, error: &str) {
        if self.trouble.is_news(error, Instant::now()) && self.is_reported() {
            tracing::warn!(%remote, %error, "switch is not reachable; trying again");
        } else {
            tracing::debug!(%remote, %error, "switch is not reachable; trying again");
        }
    }

    /// Returns whether another line about this switch may be logged now.
    fn is_reported(&mut self) -> bool {
        self.lines.take(1, Instant::now())
    }

    /// Waits before the next connection attempt. Changes of the desired flows are still handled.
    async fn pause(&mut self) {
        let until = Instant::now() + self.backoff.failed(Instant::now(), rand::random());
        let mut queue = VecDeque::new();
        loop {
            tokio::select! {
                () = sleep_until(Some(until)) => return,
                delivery = self.mailboxes.flows.take() => {
                    let dial = delivery.dial;
                    self.deliver(delivery, &mut queue).await;
                    if dial {
                        self.backoff.reset();
                        return;
                    }
                }
            }
        }
    }

    /// Tells the OVSDB task whether the switch answers. Its own probes are rarer meanwhile.
    fn vouch(&mut self, answers: bool) {
        if std::mem::replace(&mut self.has_vouched, answers) != answers {
            (self.mailboxes.instructions).leave(|it| it.switch_answers = Some(answers));
        }
    }

    async fn deliver(&mut self, delivery: Delivery, queue: &mut VecDeque<Outgoing>) -> Verdict {
        let bridge = delivery.bridge.clone();
        self.delivered = delivery.generation.unwrap_or(self.delivered);
        let verdict = self.handle(Event::Delivered(delivery), queue).await;
        let Some(bridge) = bridge else {
            return verdict;
        };
        match self.bridge.replace(bridge.clone()) {
            Some(before) if before != bridge => Verdict::Close(format!(
                "the integration bridge has changed from {before} to {bridge}"
            )),
            _ => verdict,
        }
    }

    async fn handle(&mut self, event: Event, queue: &mut VecDeque<Outgoing>) -> Verdict {
        self.handle_message(event, None, queue).await
    }

    /// Handles an event, and executes the session's effects. `message` has the bytes of a received
    /// message, for the recording.
    async fn handle_message(
        &mut self,
        event: Event,
        message: Option<&Bytes>,
        queue: &mut VecDeque<Outgoing>,
    ) -> Verdict {
        let now = self.clock.now();
        let is_recorded = self.track.is_some();
        let recorded = is_recorded
            .then(|| recording::session_event(&event, message, &mut self.recorded_layers));
        let was_current = self.is_current();
        let outcome = self.session.step(event, now);
        if let (Some(track), Some(recorded)) = (&self.track, recorded) {
            let effects = outcome.effects.iter().map(recording::session_effect);
            track.write(now, recorded, effects.collect()).await;
        }
        self.execute(outcome, was_current, queue).await
    }

    /// Handles a message that lists flows or groups. `None` if it has to be decoded instead.
    async fn handle_listing(
        &mut self,
        xid: u32,
        message: &[u8],
        queue: &mut VecDeque<Outgoing>,
    ) -> Option<Verdict> {
        // A replay decodes whole messages, which differs if only a later entry is invalid.
        if self.track.is_some() {
            return None;
        }
        let (was_current, known) = (self.is_current(), &self.shared.known);
        let outcome = (self.session).handle_listing((xid, message), known, self.clock.now())?;
        Some(self.execute(outcome, was_current, queue).await)
    }

    /// Returns whether the switch has acknowledged everything. Otherwise differences between the
    /// switch and the desired flows may be weft's own changes.
    fn is_current(&self) -> bool {
        self.link == Link::Up && self.session.acknowledged() == self.delivered
    }

    /// Executes the effects of an event. `was_current` is [`Task::is_current`] before that event.
    async fn execute(
        &mut self,
        outcome: Outcome,
        was_current: bool,
        queue: &mut VecDeque<Outgoing>,
    ) -> Verdict {
        if was_current && let Some(flows @ 1..) = self.changed_by_others(&outcome.effects) {
            self.reporter.report(Report::Repaired(flows)).await;
        }
        let mut verdict = Verdict::Continue;
        let (mut refused, mut acknowledged, mut endpoints) = (None, None, Vec::new());
        let mut host = None;
        for effect in outcome.effects {
            match effect {
                Effect::Send(bytes) => queue.push_back(bytes.into()),
                Effect::SendAll(messages) => queue.push_back(messages),
                Effect::Answer(bytes) => {
                    // Dropped if the queue is long. An answer is optional, and must not make the
                    // queue grow.
                    if queue.len() < ANSWERS_QUEUED {
                        queue.push_back(bytes.into());
                    }
                }
                Effect::Close(reason) => verdict = Verdict::Close(reason),
                Effect::Acknowledged(generation) => acknowledged = Some(generation),
                Effect::Refused(refusals) => refused = Some(refusals),
                Effect::Judged(endpoint, is_online) => endpoints.push((endpoint, is_online)),
                Effect::Host(status) => host = Some(status),
                Effect::Note(note) => self.log(&note),
            }
        }
        let (mut flows, groups) = self.session.counts();
        // A read counts from 0, and may never end. Only a finished read or bundle shows that the
        // switch has other flows.
        if self.session.totals() == self.progress.2 {
            flows.installed = self.progress.0.installed;
        }
        let progress = (flows, groups, self.session.totals());
        if progress != self.progress {
            self.progress = progress;
            self.reporter
                .report(Report::Progress {
                    flows,
                    groups,
                    totals: progress.2,
                })
                .await;
        }
        if self.link == Link::Down && !self.was_queued && self.session.need().is_some() {
            self.was_queued = true;
            self.reporter.report(Report::Queued).await;
        }
        if self.link == Link::Down && self.session.is_up() {
            (self.link, self.was_queued) = (Link::Up, false);
            self.trouble.end();
            self.reporter.report(Report::Link(Link::Up)).await;
        }
        if let Some(refusals) = refused {
            self.reporter.report(Report::Refused(refusals)).await;
        }
        if !endpoints.is_empty() {
            self.reporter.report(Report::Endpoints(endpoints)).await;
        }
        if let Some(status) = host {
            self.reporter.report(Report::Host(status)).await;
        }
        if let Some((tally, is_fresh)) = outcome.tally {
            let resolved = outcome.resolved;
            if !resolved.is_empty() {
                self.reporter.report(Report::Resolved(resolved)).await;
            }
            let readers = Vec::from_iter(self.waiting.extract_if(.., |_| is_fresh));
            self.reporter.report(Report::Record(tally, readers)).await;
        }
        if !outcome.requests.is_empty() {
            self.reporter
                .report(Report::Requests(outcome.requests))
                .await;
        }
        let parents = outcome.virtual_parents;
        if !parents.is_empty() {
            self.reporter.report(Report::VirtualParents(parents)).await;
        }
        // Last, so that the counts are current when the acknowledgement is published.
        if let Some(generation) = acknowledged {
            self.reporter.report(Report::Acknowledged(generation)).await;
        }
        verdict
    }

    /// Returns the number of wrong or missing flows, if these effects end a read of the switch.
    fn changed_by_others(&self, effects: &[Effect]) -> Option<usize> {
        let stale = effects.iter().find_map(|effect| match effect {
            Effect::Note(Note::Read { stale, .. }) => Some(*stale),
            Effect::Note(Note::Unreadable) => Some(1),
            _ => None,
        })?;
        let (flows, _) = self.session.counts();
        let known = flows.installed + flows.refused;
        Some(stale.max(flows.desired.saturating_sub(known)))
    }

    fn remote(&self) -> Option<Remote> {
        let bridge = self.bridge.as_deref()?;
        Some(self.spec.openflow(bridge))
    }

    fn is_bundle_logged(&mut self) -> bool {
        let now = Instant::now();
        self.bundles.take(1, now) && self.shared.is_bundle_logged(now)
    }

    fn log(&mut self, note: &Note) {
        match note {
            Note::Read { found, stale } if self.reads.take(1, Instant::now()) => {
                tracing::info!(found, stale, "switch read")
            }
            Note::Read { found, stale } => tracing::debug!(found, stale, "switch read"),
            Note::Unreadable if self.is_reported() => tracing::warn!(
                "the switch has flows that cannot be decoded, or too many that are not weft's; replacing all flows"
            ),
            Note::Unreadable => tracing::debug!("replacing all flows again"),
            Note::Applied { flows, groups } if self.is_bundle_logged() => {
                tracing::info!(
                    flows_put = flows.0,
                    flows_removed = flows.1,
                    groups_put = groups.0,
                    groups_removed = groups.1,
                    "bundle acknowledged"
                );
            }
            Note::Applied { .. } => tracing::debug!("another bundle acknowledged"),
            Note::Acl(Severity::Alert | Severity::Warning, line) => tracing::warn!("ACL: {line}"),
            Note::Acl(Severity::Debug, line) => tracing::debug!("ACL: {line}"),
            Note::Acl(_, line) => tracing::info!("ACL: {line}"),
            Note::OptionsReplaced if self.is_reported() => tracing::warn!(
                "the switch had another map of tunnel options; clearing it and all flows"
            ),
            Note::OptionsReplaced => tracing::debug!("clearing the map of tunnel options again"),
            Note::StrayError(error) => {
                tracing::debug!(error, "the switch sent an error for no pending request")
            }
            Note::Garbled(error) => {
                tracing::debug!(error, "the switch sent a message that cannot be decoded")
            }
        }
    }
}

const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Time until an unreachable switch is logged as a warning. A new bridge needs a moment to listen,
/// and each change on the node causes another attempt.
const GRACE: Duration = Duration::from_secs(2);
/// Number of log lines about the acknowledged bundles of one node in a minute.
const BUNDLE_LINES_OF_NODE: usize = 1_000;
/// Time for a switch to update its cached flows after the session has withdrawn from DNS
/// (`session/packets/dns.rs`). Until then, it still sends DNS queries.
const LINGER: Duration = Duration::from_secs(1);
/// Length of the queue to the switch from which answers to packet-ins are dropped.
const ANSWERS_QUEUED: usize = 128;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use openflow_rs::{Hello, Message};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{UnixListener, UnixStream};
    use tokio::sync::mpsc;
    use tokio_util::sync::CancellationToken;
    use weft_compiler::NodeName;

    use super::*;
    use crate::nodes::Keeper;

    /// A switch whose session has begun. It has not sent its hello.
    struct Switch {
        stream: UnixStream,
        _task: tokio::task::JoinHandle<()>,
        _directory: tempfile::TempDir,
    }

    impl Switch {
        async fn accept() -> Switch {
            let directory = tempfile::tempdir().expect("a directory");
            let listener = UnixListener::bind(directory.path().join("br.mgmt")).expect("a socket");
            let spec = NodeSpec {
                ovsdb: Remote::Unix(directory.path().join("db.sock")),
                openflow: None,
                encap_ip: None,
                charge: Keeper::Alone,
            };
            let (reports, mut incoming) = mpsc::channel(64);
            tokio::spawn(async move { while incoming.recv().await.is_some() {} });
            let reporter = Reporter {
                node: NodeName::from("n1"),
                incarnation: 1,
                reports,
                cancel: CancellationToken::new(),
            };
            let mailboxes = Mailboxes::default();
            mailboxes.flows.leave(|delivery| {
                delivery.bridge = Some("br".to_owned());
                delivery.generation = Some(1);
            });
            let settings = TaskSettings {
                reporter,
                track: None,
                probe: Duration::from_secs(5),
                tls: None,
            };
            let task = tokio::spawn(
                Box::new(Task::new(spec, mailboxes, Shared::default(), settings)).run(),
            );
            let (stream, _) = listener.accept().await.expect("a connection");
            Switch {
                stream,
                _task: task,
                _directory: directory,
            }
        }
    }

    fn encode(message: &Message) -> Bytes {
        message.encode(1).expect("a short message")
    }

    #[tokio::test]
    async fn a_switch_that_asks_for_echoes_and_never_reads_the_answers_is_disconnected() {
        let mut switch = Switch::accept().await.stream;
        let hello = encode(&Message::Hello(Hello::of_1_5()));
        switch.write_all(&hello).await.expect("open");
        let echo = encode(&Message::EchoRequest(vec![0; 60_000].into()));
        let mut taken = 0;
        while taken < 64 << 20 && switch.write_all(&echo).await.is_ok() {
            taken += echo.len();
        }
        // Sockets have buffers, and each connection gets one answer.
        assert!(taken < 4 << 20, "{taken} bytes");
    }

    #[tokio::test]
    async fn a_switch_keeps_its_connection_while_the_controller_is_held_up() {
        let mut switch = Switch::accept().await.stream;
        let hello = encode(&Message::Hello(Hello::of_1_5()));
        switch.write_all(&hello).await.expect("open");
        // The session now waits for the switch's features.
        while next_message(&mut switch).await != Message::FeaturesRequest {}
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(600)).await;
        tokio::time::resume();
        let echo = encode(&Message::EchoRequest(Bytes::new()));
        for _ in 0..2 {
            switch.write_all(&echo).await.expect("open");
            while next_message(&mut switch).await != Message::EchoReply(Bytes::new()) {}
        }
    }

    async fn next_message(switch: &mut UnixStream) -> Message {
        let mut bytes = vec![0; 8];
        switch.read_exact(&mut bytes).await.expect("open");
        bytes.resize(u16::from_be_bytes([bytes[2], bytes[3]]).into(), 0);
        switch.read_exact(&mut bytes[8..]).await.expect("open");
        Message::decode(&bytes).expect("valid").1
    }

    #[tokio::test]
    async fn other_tasks_run_between_two_messages_of_a_switch_that_sends_without_a_pause() {
        const MESSAGES: usize = 10_000;
        let mut switch = Switch::accept().await;
        let turns = Arc::new(AtomicUsize::new(0));
        let counted = turns.clone();
        tokio::spawn(async move {
            loop {
                counted.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
            }
        });
        let mut sent = encode(&Message::Hello(Hello::of_1_5())).to_vec();
        sent.extend(encode(&Message::BarrierReply).repeat(MESSAGES));
        let before = turns.load(Ordering::Relaxed);
        switch.stream.write_all(&sent).await.expect("open");
        // The session ends when it has handled all messages before this one, which has an invalid
        // length.
        switch
            .stream
            .write_all(&[6, 0, 0, 0, 0, 0, 0, 0])
            .await
            .expect("open");
        let mut answers = Vec::new();
        let _ended = switch.stream.read_to_end(&mut answers).await;
        let turns = turns.load(Ordering::Relaxed) - before;
        assert!(turns >= MESSAGES, "{turns} turns");
    }
}
