//! `weft drops`, `flows`, `capture`, `doctor` and `bundle`: queries that reach the switches.
//!
//! An *examination* reads a switch's flows or counters, or installs temporary flows that copy
//! packets to the controller. One that lasts has an ID and three steps: open, poll and close.
//!
//! Must not: be needed for cleaning up. The controller and the switch end an examination by
//! themselves; a last step only saves the wait.

mod bundle;
mod capture;
mod pcapng;
pub(super) mod probes;

use std::time::Duration;

use anyhow::Result;
use weft_inspect::document::Layout;
use weft_inspect::exam::{Exam, Flows};
use weft_inspect::query::Name;
use weft_inspect::{Answer, Exit, Query};

use self::probes::doctor;
use super::source::Source;
use super::{Plugin, now_ms, print_as};
use crate::arguments::exam::Examine;
use crate::arguments::target::Target;
use crate::terminal::in_one_line;
use crate::{shutdown, terminal};

pub(super) async fn run(command: &Examine, plugin: Option<Plugin<'_>>) -> Result<Exit> {
    let common = match command {
        Examine::Drops(it) => &it.common,
        Examine::Flows(it) => &it.common,
        Examine::Capture(it) => &it.pod.common,
        Examine::Doctor(common) => common,
        Examine::Bundle(it) => &it.common,
    };
    let answer = answer(command, plugin, &common.target).await;
    let answer = answer.unwrap_or_else(|error| Answer::unknown(&in_one_line(&error)));
    match (
        matches!(command, Examine::Capture(it) if it.writes_to_stdout()),
        common.json,
    ) {
        (true, true) => terminal::write_stderr(&answer.json()),
        (true, false) => terminal::write_stderr(&answer.text(Layout::default())),
        (false, _) => print_as(&answer, common.json)?,
    }
    Ok(answer.exit)
}

async fn answer(command: &Examine, plugin: Option<Plugin<'_>>, target: &Target) -> Result<Answer> {
    let source = Source::new(plugin, target)?;
    match command {
        Examine::Drops(it) => {
            let (node, sample) = (it.node.clone(), it.sample.then_some(it.seconds));
            source
                .answer(&Query::Exam(Exam::Drops { node, sample }))
                .await
        }
        Examine::Flows(it) => {
            let name = |text: &String| Name::new(text, &it.namespace);
            let flows = Flows {
                node: it.node.clone(),
                pod: it.pod.as_ref().map(name),
                service: it.service.as_ref().map(name),
                is_drift_only: it.drift,
            };
            source.answer(&Query::Exam(Exam::Flows(flows))).await
        }
        Examine::Capture(it) => capture::run(&source, it).await,
        Examine::Doctor(_) => doctor(&source, &shutdown::on_signal()?).await,
        Examine::Bundle(it) => bundle::run(&source, it).await,
    }
}

/// Returns a random ID, which links the steps of one examination.
fn new_id() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().0
}

/// Time between polls.
const POLL: Duration = Duration::from_millis(200);
const INTERRUPTED: &str = "the command was interrupted";
