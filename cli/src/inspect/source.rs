//! The controllers that a command asks: the one on this machine, or all replicas of a cluster.
//!
//! A command that lasts, such as `weft capture`, sends its query in steps: open, repeated polls,
//! and close. After a missing close, the temporary flows on the switches expire by themselves.
//! `Query::Crossings` has the steps of probes between pairs of nodes.

use std::path::PathBuf;

use anyhow::Result;
use weft_inspect::exam::{Exam, Step};
use weft_inspect::internal::Facts;
use weft_inspect::{Answer, Query};

use super::replicas::Replicas;
use super::{Plugin, now_ms};
use crate::arguments::target::Target;

pub(super) enum Source {
    Here(PathBuf),
    Cluster(Replicas),
}

impl Source {
    pub(super) fn new(plugin: Option<Plugin<'_>>, target: &Target) -> Result<Source> {
        Ok(match plugin {
            Some(plugin) => Source::Cluster(Replicas::new(plugin.options, target)?),
            None => Source::Here(target.checked_socket()?),
        })
    }

    pub(super) async fn ask(&self, query: &Query) -> Result<Facts> {
        // Only polls keep their `kubectl exec`. Ctrl-C ends those processes, and the last step must
        // still arrive. The probes of a trace are short, so their nodes may wait for the expiry.
        let is_poll = matches!(
            query,
            Query::Exam(Exam::Capture(_, Step::Poll, _) | Exam::Doctor(_, Step::Poll))
                | Query::Crossings(..)
        );
        match self {
            Source::Cluster(replicas) if !is_poll => replicas.ask_once(query).await,
            _ => self.poll(query).await,
        }
    }

    /// Like [`Source::ask`], but keeps the connections to the replicas for the next query.
    pub(super) async fn poll(&self, query: &Query) -> Result<Facts> {
        match self {
            Source::Here(socket) => super::ask(socket, query).await,
            Source::Cluster(replicas) => replicas.ask(query).await,
        }
    }

    pub(super) async fn answer(&self, query: &Query) -> Result<Answer> {
        Ok(self.ask(query).await?.answer(query, now_ms()))
    }
}
