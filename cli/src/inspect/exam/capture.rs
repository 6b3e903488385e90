//! `weft capture`: opens a capture, polls it until a limit or a signal, and closes it.
//!
//! The pod's switch copies its packets to the controller. `Step::Open` installs the flows for that,
//! each `Step::Poll` fetches the packets since the last step, and `Step::Close` removes the flows.
//!
//! Must not: write a packet's bytes to a terminal, or create a file that other users can read.

use std::io::{self, IsTerminal as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};
use tokio::fs::File;
use tokio::io::AsyncWriteExt as _;
use weft_compiler::acl_log::describe;
use weft_inspect::exam::{self, Exam, Frame, Step};
use weft_inspect::internal::Facts;
use weft_inspect::query::Name;
use weft_inspect::snapshot::Pod;
use weft_inspect::{Answer, Exit, Query};
use weft_untrusted::printable;

use super::{POLL, Source, new_id, now_ms, pcapng};
use crate::arguments::exam::Capture;
use crate::{shutdown, terminal};

pub(super) async fn run(source: &Source, arguments: &Capture) -> Result<Answer> {
    let query = Query::Pod(Name::new(&arguments.pod.name, &arguments.pod.namespace));
    let found = source.ask(&query).await?;
    let Some(Pod {
        name,
        port,
        node: Some(node),
        ofport: Some(ofport),
        ..
    }) = found.pod.clone()
    else {
        return Ok(found.answer(&query, now_ms()));
    };
    let mut sink = match Sink::open(arguments).await {
        Ok(sink) => sink,
        Err(error) => return Ok(Answer::usage(&format!("--write: {error}."))),
    };
    let Capture {
        seconds,
        megabytes,
        port: transport_port,
        ..
    } = *arguments;
    let start = format!("Capturing at {name} on {node}: {seconds} s or {megabytes} MB at most.");
    let (id, capture) = (
        new_id(),
        exam::Capture {
            port,
            node,
            ofport,
            transport_port,
            seconds,
        },
    );
    let query = |step| Query::Exam(Exam::Capture(id, step, capture.clone()));
    let cancel = shutdown::on_signal()?;
    let opened = source.answer(&query(Step::Open)).await?;
    if opened.exit != Exit::Fine {
        return Ok(opened);
    }
    terminal::write_stderr(&(printable(start, usize::MAX) + "\n"));
    let end = Instant::now() + Duration::from_secs(seconds.into());
    // Returns the reply with which the capture has failed.
    let polls = async {
        sink.start().await.context("--write")?;
        while Instant::now() < end && !sink.is_full {
            let poll = async {
                tokio::time::sleep(POLL).await;
                source.ask(&query(Step::Poll)).await
            };
            let polled = cancel.run_until_cancelled(poll).await;
            let Some(polled) = polled
                .filter(|it| it.is_ok() || !cancel.is_cancelled())
                .transpose()?
            else {
                break;
            };
            sink.take(&polled).await?;
            // The reply does not cover the pod's node, so the capture cannot continue.
            if !polled.exam.covers(&capture.node) && !cancel.is_cancelled() {
                return Ok(Some(polled));
            }
        }
        anyhow::Ok(None)
    };
    let failed = polls.await;
    let closed = source.ask(&query(Step::Close)).await;
    let (failed, closed) = (failed?, closed?);
    sink.take(&closed).await?;
    let mut answer = (failed.unwrap_or(closed)).answer(&query(Step::Close), now_ms());
    // The name was right at the start, so the pod has gone since.
    if answer.exit == Exit::Usage {
        answer.exit = Exit::Problem;
    }
    Ok(answer.with_capture(&name, sink.packets, sink.missed, &sink.listed))
}

impl Capture {
    pub(super) fn writes_to_stdout(&self) -> bool {
        self.write.as_deref() == Some(Path::new("-"))
    }
}

/// The destination of packets.
struct Sink<'a> {
    arguments: &'a Capture,
    /// Also stands for stdout, so that a reader that pauses does not block signals.
    file: File,
    /// The packets for `--json`.
    listed: Vec<Value>,
    packets: usize,
    bytes: usize,
    missed: u64,
    /// True once a limit is reached, or the reader has gone.
    is_full: bool,
}

impl Sink<'_> {
    async fn open(arguments: &Capture) -> io::Result<Sink<'_>> {
        let file = match &arguments.write {
            Some(path) if !arguments.writes_to_stdout() => {
                File::options()
                    .write(true)
                    .create(true)
                    .truncate(false)
                    .mode(0o600)
                    .open(path)
                    .await?
            }
            _ => File::from_std(io::stdout().as_fd().try_clone_to_owned()?.into()),
        };
        if arguments.write.is_some() && file.as_fd().is_terminal() {
            return Err(io::Error::other(
                "this is a terminal; name a file, or use a pipe",
            ));
        }
        Ok(Sink {
            arguments,
            file,
            listed: Vec::new(),
            packets: 0,
            bytes: 0,
            missed: 0,
            is_full: false,
        })
    }

    /// Replaces the content of the file. A capture that cannot start leaves an earlier one in
    /// place.
    async fn start(&mut self) -> io::Result<()> {
        if self.arguments.write.is_none() {
            return Ok(());
        }
        if !self.arguments.writes_to_stdout() && self.file.metadata().await?.is_file() {
            self.file
                .set_permissions(std::fs::Permissions::from_mode(0o600))
                .await?;
            self.file.set_len(0).await?;
        }
        self.write(&pcapng::header()).await
    }

    async fn take(&mut self, snapshot: &Facts) -> Result<()> {
        self.missed = self.missed.saturating_add(snapshot.exam.missed);
        let mut output = Vec::new();
        for frame in &snapshot.exam.frames {
            self.bytes += frame.bytes.len();
            self.is_full |= self.bytes > usize::from(self.arguments.megabytes) * 1_000_000;
            if self.is_full {
                break;
            }
            match (&self.arguments.write, self.arguments.pod.common.json) {
                (Some(_), _) => output.extend(pcapng::packet(frame)),
                (None, false) => output.extend(line(frame).into_bytes()),
                (None, true) => self.listed.push(json!({
                    "at_us": frame.at_us,
                    "is_sent": frame.is_sent,
                    "length": frame.bytes.len(),
                    "packet": describe(&frame.bytes),
                })),
            }
            self.packets += 1;
            self.is_full = self
                .arguments
                .count
                .is_some_and(|most| self.packets >= most as usize);
        }
        self.write(&output).await.context("writing the packets")
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let written = self.file.write_all(bytes).await;
        match written.and(self.file.flush().await) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.is_full = true,
            other => other?,
        }
        Ok(())
    }
}

fn line(frame: &Frame) -> String {
    let (seconds, millis) = (frame.at_us / 1_000_000, frame.at_us / 1000 % 1000);
    let (hour, minute, second) = (seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
    let direction = if frame.is_sent { "out" } else { "in " };
    let (packet, length) = (describe(&frame.bytes), frame.bytes.len());
    format!("{hour:02}:{minute:02}:{second:02}.{millis:03} {direction} {packet}, {length} bytes\n")
}
