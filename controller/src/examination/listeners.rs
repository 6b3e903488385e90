//! Sends the TCP probes of `weft trace --send`, and reads their answers.
//!
//! A probe is a SYN. A *tap*, a temporary flow, copies its answer to the controller (`taps.rs`). A
//! reset then ends the half-open connection.
//!
//! Must not: take silence for a closed port.

use std::time::Duration;

use weft_compiler::tap::SynProbe;

use super::{PROBE_RATE, Switch};
use crate::taps::{Order, Place};

impl Switch {
    pub(super) async fn find_listeners(
        &mut self,
        probes: &[(String, SynProbe)],
    ) -> Result<(), String> {
        let (id, taps) = (rand::random(), probes.iter().map(|it| it.1.tap()).collect());
        self.open(id, Place::Answers, PROBE_RATE, taps, TAP_SECONDS)
            .await?;
        let answered = self.await_answers(id, probes).await;
        let reset = self
            .send(probes.iter().filter_map(|it| it.1.reset()).collect())
            .await;
        self.order(Order::Close(id)).await?;
        answered.and(reset)
    }

    /// Repeats the probes, because cached flows may pass the first answers by the tap.
    async fn await_answers(
        &mut self,
        id: u64,
        probes: &[(String, SynProbe)],
    ) -> Result<(), String> {
        for pause in PAUSES_MS {
            let silent = probes
                .iter()
                .filter(|it| !self.facts.listening.contains_key(&it.0));
            let requests = Vec::from_iter(silent.filter_map(|it| it.1.request()));
            if requests.is_empty() {
                break;
            }
            self.send(requests).await?;
            tokio::time::sleep(Duration::from_millis(pause)).await;
            for (_, packet) in self.order(Order::Poll(id)).await?.packets {
                let answers = probes
                    .iter()
                    .filter_map(|(socket, probe)| Some((socket.clone(), probe.read(&packet)?)));
                self.facts.listening.extend(answers);
            }
        }
        Ok(())
    }
}

const PAUSES_MS: [u64; 5] = [10, 40, 150, 600, 1_200];
const TAP_SECONDS: u16 = 10;
