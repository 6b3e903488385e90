//! Recordings of requests to an API server and its answers, which tests replay.
//!
//! ```text
//! requests ─▶ Recorded ─▶ API server          FILE ─▶ Player ─▶ a client: same requests, same answers, in the same order
//!              └─ lines ─▶ FILE
//! ```
//!
//! Each line is a JSON object: a request, the status of its answer, a part of the answer (a watch
//! has many), or its end. Lines are in the order in which things happened.
//!
//! A recording contains the complete objects. It contains no credentials, no password of a
//! BGPPeer, and no content of a Secret.
//!
//! Must not: be on by default, because a recording grows without bound.

mod player;
mod secrets;

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body::{Body as _, Frame};
use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use kube::client::Body;
use serde::{Deserialize, Serialize};
use tower::{BoxError, Service};
use tracing::warn;

pub use player::{Player, PlayerError};

/// A line of a recording: an event of the request with this number.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Line {
    Ask {
        request: u64,
        method: String,
        uri: String,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        body: String,
    },
    /// The head of the answer has arrived.
    Answer { request: u64, status: u16 },
    /// The request got no answer.
    Fail { request: u64, error: String },
    /// A part of the answer's body.
    Hear { request: u64, text: String },
    /// The answer is complete, or the client has dropped it.
    End { request: u64 },
}

/// Writes a recording.
#[derive(Clone)]
pub(super) struct Recorder {
    file: Arc<Mutex<File>>,
    requests: Arc<AtomicU64>,
}

impl Recorder {
    /// Creates a recording. An existing file is overwritten.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        Ok(Self {
            file: Arc::new(Mutex::new(File::create(path)?)),
            requests: Arc::default(),
        })
    }

    fn write(&self, line: &Line) {
        let mut text = serde_json::to_vec(line).unwrap_or_default();
        text.push(b'\n');
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = file.write_all(&text) {
            warn!(%error, "recording of the API server: cannot write a line");
        }
    }
}

/// A connection to an API server that records requests and answers.
pub(super) struct Recorded<S> {
    pub(super) inner: S,
    pub(super) recorder: Recorder,
}

impl<S, B> Service<Request<Body>> for Recorded<S>
where
    S: Service<Request<Body>, Response = Response<B>, Error = BoxError>,
    S::Future: Send + 'static,
    B: http_body::Body<Data = Bytes, Error = BoxError> + Send + 'static,
{
    type Response = Response<UnsyncBoxBody<Bytes, BoxError>>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, asked: Request<Body>) -> Self::Future {
        let recorder = self.recorder.clone();
        let request = recorder.requests.fetch_add(1, Ordering::Relaxed);
        let (method, uri) = (asked.method().to_string(), asked.uri().to_string());
        let body = asked.body().try_clone();
        let answer = self.inner.call(asked);
        Box::pin(async move {
            let (mut body, has_secrets) = (text_of(body).await?, secrets::has_secrets(&uri));
            if has_secrets {
                body = secrets::take_cleaned(&mut body.into_bytes());
            }
            recorder.write(&Line::Ask {
                request,
                method,
                uri,
                body,
            });
            let answer = answer.await.inspect_err(|error| {
                recorder.write(&Line::Fail {
                    request,
                    error: error.to_string(),
                });
            })?;
            let (head, body) = answer.into_parts();
            recorder.write(&Line::Answer {
                request,
                status: head.status.as_u16(),
            });
            let mut track = Track {
                request,
                recorder,
                has_secrets,
                rest: Vec::new(),
            };
            let body = body.map_frame(move |frame: Frame<Bytes>| {
                if let Some(data) = frame.data_ref() {
                    track.hear(data);
                }
                frame
            });
            Ok(Response::from_parts(head, body.boxed_unsync()))
        })
    }
}

/// A request's body; empty if it has none.
async fn text_of(body: Option<Body>) -> Result<String, BoxError> {
    let Some(body) = body.filter(|body| !body.is_end_stream()) else {
        return Ok(String::new());
    };
    let bytes = body.collect_bytes().await?;
    Ok(String::from_utf8(bytes.to_vec())?)
}

/// Records the answer to one request, and its end when dropped.
struct Track {
    request: u64,
    recorder: Recorder,
    has_secrets: bool,
    /// First bytes of a character, or of an object with secrets, that is not complete yet.
    rest: Vec<u8>,
}

impl Track {
    fn hear(&mut self, data: &[u8]) {
        self.rest.extend_from_slice(data);
        let text = match self.has_secrets {
            true => secrets::take_cleaned(&mut self.rest),
            false => self.take_characters(),
        };
        let request = self.request;
        self.recorder.write(&Line::Hear { request, text });
    }

    fn take_characters(&mut self) -> String {
        let whole = match std::str::from_utf8(&self.rest) {
            Ok(text) => text.len(),
            Err(error) => error.valid_up_to(),
        };
        let rest = self.rest.split_off(whole);
        let text = std::mem::replace(&mut self.rest, rest);
        String::from_utf8_lossy(&text).into_owned()
    }
}

impl Drop for Track {
    fn drop(&mut self) {
        self.recorder.write(&Line::End {
            request: self.request,
        });
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;

    use super::*;

    #[tokio::test]
    async fn a_password_reaches_the_client_and_not_the_file() {
        const OBJECTS: &str = r#"{"object": {"spec": {"myASN": 64512, "password": "sesame"}}}
{"items": [{"metadata": {"annotations": {"applied": "sesame"}}, "data": {"key": "sesame"}}]}"#;
        for uri in [
            "/apis/metallb.io/v1beta2/bgppeers?watch=true",
            "/api/v1/secrets",
        ] {
            let file = tempfile::NamedTempFile::new().unwrap();
            let inner = tower::service_fn(async |_| {
                let parts = OBJECTS.as_bytes().chunks(30);
                let parts = parts.map(|it| Ok::<_, BoxError>(Frame::data(Bytes::from(it))));
                let parts = futures::stream::iter(Vec::from_iter(parts));
                Ok(Response::new(StreamBody::new(parts)))
            });
            let recorder = Recorder::create(file.path()).unwrap();
            let client = kube::Client::new(Recorded { inner, recorder }, "");
            let request = Request::put(uri).body(OBJECTS.into()).unwrap();
            assert_eq!(client.request_text(request).await.unwrap(), OBJECTS);
            let text = std::fs::read_to_string(file.path()).unwrap();
            let counts = ["64512", "sesame"].map(|it| text.matches(it).count());
            assert_eq!(counts, [2, 0], "{text}");
        }
    }
}
