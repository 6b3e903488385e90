//! The time limit of every request to the API server, its log line, and its repetition.
//!
//! An attempt must have its complete response within its limit. For a watch, that holds for the
//! head of the response. Its body ends if it is silent for longer than the watch was to last, and
//! the caller then watches again.
//!
//! Writes are repeated too, although the first attempt may have taken effect. Each of weft's writes
//! names its object or a version, so the second changes nothing or is refused. The exception is a
//! certificate request, of which an unused one expires.
//!
//! Must not: repeat a request that the API server has answered.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, stream};
use http::{Request, Response, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use kube::client::Body;
use tokio::time::timeout;
use tower::{BoxError, Service};
use tracing::warn;
use weft_stream::LogLimit;

use super::servers::{Servers, cause};

type Answer = Response<UnsyncBoxBody<Bytes, BoxError>>;

/// Returns a service that gives each request one attempt for each time limit in `limits`.
pub(super) fn service(
    servers: Servers,
    limits: &'static [Duration],
) -> impl Service<
    Request<Body>,
    Response = Answer,
    Error = BoxError,
    Future = BoxFuture<'static, Result<Answer, BoxError>>,
> + Send {
    let servers = Arc::new(servers);
    tower::service_fn(move |request| send(Arc::clone(&servers), limits, request).boxed())
}

async fn send(
    servers: Arc<Servers>,
    limits: &[Duration],
    request: Request<Body>,
) -> Result<Answer, BoxError> {
    let (head, body) = request.into_parts();
    let body = body.collect_bytes().await?;
    let mut failure = String::new();
    for (attempt, limit) in (1..).zip(limits) {
        let chosen = servers.choose().await?;
        let request = Request::from_parts(head.clone(), Body::from(body.clone()));
        let reason = match timeout(*limit, exchange(&chosen.server.client, request)).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(error)) => cause(&error),
            Err(_) => format!("no answer in {limit:?}"),
        };
        servers.forget(chosen.search);
        let (method, url, path) = (&head.method, &chosen.server.url, head.uri.path());
        failure = format!("{method} {url}{path}: {reason}");
        if let Some(permit) = FAILURES.permit(Instant::now()) {
            warn!(attempt, withheld = permit.withheld, "API server: {failure}");
        }
    }
    Err(failure.into())
}

async fn exchange(client: &kube::Client, request: Request<Body>) -> Result<Answer, kube::Error> {
    let uri = request.uri().clone();
    let (head, body) = client.send(request).await?.into_parts();
    let body = match parameter(&uri, "watch") == Some("true") && head.status.is_success() {
        true => until_silent(body, uri),
        false => {
            let body = Full::new(body.collect_bytes().await?);
            body.map_err(BoxError::from).boxed_unsync()
        }
    };
    Ok(Response::from_parts(head, body))
}

/// Returns the body of a watch. It ends if the server neither sends anything nor ends it in time.
fn until_silent(body: Body, uri: Uri) -> UnsyncBoxBody<Bytes, BoxError> {
    let lasts = parameter(&uri, "timeoutSeconds").and_then(|it| it.parse().ok());
    let limit = lasts.map_or(WATCH_DURATION, Duration::from_secs);
    let limit = limit.saturating_add(WATCH_MARGIN);
    let frames = stream::unfold((body, uri), move |(mut body, uri)| async move {
        let Ok(frame) = timeout(limit, body.frame()).await else {
            let path = uri.path();
            warn!("API server: the watch of {path} was silent for {limit:?}; watching again");
            return None;
        };
        Some((frame?.map_err(BoxError::from), (body, uri)))
    });
    StreamBody::new(futures::StreamExt::fuse(frames)).boxed_unsync()
}

fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    let mut pairs = uri.query()?.split('&');
    pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

static FAILURES: LogLimit = LogLimit::new(10, Duration::from_secs(10));
/// Duration of a watch that names none: the longest that an API server grants by default.
const WATCH_DURATION: Duration = Duration::from_secs(3600);
/// Shorter than the margin of kube's watcher, 5 s, which reconnects without a warning.
const WATCH_MARGIN: Duration = Duration::from_secs(4);
