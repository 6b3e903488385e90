//! Replays a recording: a client that gets the recorded answers.
//!
//! Everything happens in the recorded order. A request, and each part of an answer, waits until all
//! earlier lines have happened. A request that is not in the recording gets no answer, and
//! [`Player::finish`] reports it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use http::{Request, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use kube::client::Body;
use thiserror::Error;
use tokio::sync::watch;
use tower::BoxError;
use weft_schema::internal::kinds::KINDS;

use super::{Line, text_of};

/// A recording that is being replayed.
#[derive(Clone, Debug)]
pub struct Player {
    lines: Arc<Vec<Line>>,
    /// Index of the next line.
    at: watch::Sender<usize>,
    asked: Arc<Mutex<Asked>>,
}

#[derive(Debug, Default)]
struct Asked {
    /// Lines of the requests that were made.
    known: BTreeSet<usize>,
    /// Requests that are not in the recording.
    unknown: Vec<String>,
}

/// Why a recording was not replayed to its end.
#[derive(Debug, Error)]
pub enum PlayerError {
    /// A line is not one of a recording.
    #[error("line {line} of the recording: {source}")]
    Unreadable {
        /// Number of the line, from 1.
        line: usize,
        /// Why it cannot be read.
        #[source]
        source: serde_json::Error,
    },
    /// The next recorded line did not happen.
    #[error(
        "the replay stopped before line {line}, {next}; requests that are not in the recording: {unknown:#?}"
    )]
    Stands {
        /// Number of the line, from 1.
        line: usize,
        /// The line.
        next: String,
        /// Requests without an answer.
        unknown: Vec<String>,
    },
}

impl Player {
    /// Reads a recording.
    ///
    /// # Errors
    /// The text is not a recording.
    pub fn new(recording: &str) -> Result<Self, PlayerError> {
        let lines = recording.lines().enumerate().map(|(number, text)| {
            serde_json::from_str(text).map_err(|source| PlayerError::Unreadable {
                line: number.saturating_add(1),
                source,
            })
        });
        Ok(Self {
            lines: Arc::new(lines.collect::<Result<_, _>>()?),
            at: watch::Sender::new(0),
            asked: Arc::default(),
        })
    }

    /// A client of the recorded API server.
    #[must_use]
    pub fn client(&self) -> kube::Client {
        let player = self.clone();
        let answer = tower::service_fn(move |asked| player.clone().answer(asked));
        kube::Client::new(answer, "default")
    }

    /// Waits until the recording was replayed to its end.
    ///
    /// # Errors
    /// The next line did not happen within `patience`.
    pub async fn finish(&self, patience: Duration) -> Result<(), PlayerError> {
        let mut at = self.at.subscribe();
        loop {
            let line = *at.borrow_and_update();
            let Some(next) = self.lines.get(line) else {
                return Ok(());
            };
            if tokio::time::timeout(patience, at.changed()).await.is_err() {
                let asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
                return Err(PlayerError::Stands {
                    line: line.saturating_add(1),
                    next: format!("{next:.200?}"),
                    unknown: asked.unknown.clone(),
                });
            }
        }
    }

    async fn answer(
        self,
        asked: Request<Body>,
    ) -> Result<
        Response<StreamBody<impl futures::Stream<Item = Result<Frame<Bytes>, BoxError>>>>,
        BoxError,
    > {
        let (head, body) = asked.into_parts();
        let (asked_method, asked_uri) = (head.method.to_string(), head.uri.to_string());
        let asked_body = text_of(Some(body)).await?;
        let is_it = |line: &Line| match line {
            Line::Ask {
                method, uri, body, ..
            } => *method == asked_method && *uri == asked_uri && *body == asked_body,
            _ => false,
        };
        // A recording of an earlier version has no request for such an API.
        if is_dispensable(&asked_uri) && !self.lines.iter().any(is_it) {
            let nothing = StreamBody::new(futures::stream::empty().boxed());
            return Ok(Response::builder().status(404).body(nothing)?);
        }
        let found = {
            let mut asked = self.asked.lock().unwrap_or_else(PoisonError::into_inner);
            let mut lines = self.lines.iter().enumerate();
            let found = lines.find(|(at, line)| !asked.known.contains(at) && is_it(line));
            match found {
                Some((at, _)) => {
                    asked.known.insert(at);
                }
                None => asked
                    .unknown
                    .push(format!("{asked_method} {asked_uri} {asked_body}")),
            }
            found
        };
        let Some((at, Line::Ask { request, .. })) = found else {
            return std::future::pending().await;
        };
        let request = *request;
        self.reach(at).await;
        let (at, status) = match self.next_of(request, at).await {
            Some((at, Line::Answer { status, .. })) => (at, status),
            Some((_, Line::Fail { error, .. })) => return Err(error.into()),
            _ => return std::future::pending().await,
        };
        let player = self.clone();
        let pieces = futures::stream::unfold((player, at), move |(player, at)| async move {
            match player.next_of(request, at).await {
                Some((at, Line::Hear { text, .. })) => {
                    Some((Ok(Frame::data(Bytes::from(text))), (player, at)))
                }
                Some(_) => None,
                None => std::future::pending().await,
            }
        });
        Ok(Response::builder()
            .status(status)
            .body(StreamBody::new(pieces.boxed()))?)
    }

    /// Returns the next line of a request, after all lines before it.
    async fn next_of(&self, request: u64, after: usize) -> Option<(usize, Line)> {
        let lines = self.lines.iter().enumerate().skip(after.saturating_add(1));
        let mut own = lines.filter(|(_, line)| line.request() == request);
        let (at, line) = own.next()?;
        self.reach(at).await;
        Some((at, line.clone()))
    }

    /// Waits until all lines before this one have happened, then moves to the next.
    async fn reach(&self, line: usize) {
        let mut at = self.at.subscribe();
        // The sender is in `self`, so the channel stays open.
        let _ = at.wait_for(|at| *at >= line).await;
        self.at.send_if_modified(|at| {
            let is_next = *at <= line;
            if is_next {
                *at = line.saturating_add(1);
                // A client may drop an answer before its end.
                while let Some(Line::End { .. }) = self.lines.get(*at) {
                    *at = at.saturating_add(1);
                }
            }
            is_next
        });
    }
}

/// Returns whether a request is for an API that weft works without.
fn is_dispensable(uri: &str) -> bool {
    let group = uri.split('/').nth(2);
    let mut apis = KINDS.iter().map(|kind| &kind.api);
    apis.any(|api| api.is_dispensable && Some(api.group) == group)
}

impl Line {
    fn request(&self) -> u64 {
        match self {
            Line::Ask { request, .. }
            | Line::Answer { request, .. }
            | Line::Fail { request, .. }
            | Line::Hear { request, .. }
            | Line::End { request } => *request,
        }
    }
}
