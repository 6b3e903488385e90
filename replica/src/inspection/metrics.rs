//! `GET /metrics` over plain HTTP.
//!
//! Clients are not authenticated. So scrapes within [`FRESH`] share one text, and no client can
//! keep the controller busy.
//!
//! Must not: serve anything else.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::{OnceCell, watch};
use weft_inspect::{Query, metrics};
use weft_stream::{Places, TlsFiles};
use x509_parser::pem::Pem;

use super::{Parts, serve_clients};

pub(super) async fn serve(listener: TcpListener, parts: watch::Receiver<Parts>) {
    let last = Mutex::new((Instant::now(), Arc::default()));
    let scrapes = Arc::new(Scrapes { parts, last });
    let places = Places::default();
    let converse = |(stream, client): (_, SocketAddr)| {
        let place = places.enter(client.ip());
        let scrapes = Arc::clone(&scrapes);
        let respond = move |request: Request<_>| {
            let is_scrape = request.method() == Method::GET && request.uri().path() == "/metrics";
            Arc::clone(&scrapes).respond(is_scrape)
        };
        let served = http1::Builder::new()
            .keep_alive(false)
            .timer(TokioTimer::new())
            .header_read_timeout(REQUEST_TIMEOUT)
            .serve_connection(TokioIo::new(stream), service_fn(respond));
        async move {
            tokio::select! {
                _ = served => {}
                () = place.lost() => {}
            }
        }
    };
    // Each connection takes one of a limited number of `places`. If none is free, an old connection
    // loses its place and is closed, so a scraper never waits.
    serve_clients(usize::MAX, || listener.accept(), converse).await;
}

struct Scrapes {
    parts: watch::Receiver<Parts>,
    /// Start and text of the last scrape.
    last: Mutex<(Instant, Arc<OnceCell<String>>)>,
}

impl Scrapes {
    async fn respond(self: Arc<Self>, is_scrape: bool) -> Result<Response<String>, !> {
        if !is_scrape {
            let mut response = Response::new("GET /metrics\n".to_owned());
            *response.status_mut() = StatusCode::NOT_FOUND;
            return Ok(response);
        }
        let (text, parts) = (self.current(), self.parts.borrow().clone());
        let mut response = Response::new(text.get_or_init(|| scrape(parts)).await.clone());
        let kind = HeaderValue::from_static(metrics::CONTENT_TYPE);
        response.headers_mut().insert(CONTENT_TYPE, kind);
        Ok(response)
    }

    fn current(&self) -> Arc<OnceCell<String>> {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        if last.0.elapsed() > FRESH {
            *last = (Instant::now(), Arc::default());
        }
        Arc::clone(&last.1)
    }
}

async fn scrape(parts: Parts) -> String {
    let certificates = parts.certificates.clone();
    let mut snapshot = parts.ask(Query::Metrics).await;
    snapshot.totals.expiries = expiries(certificates).await;
    snapshot.into_metrics()
}

/// For each authority: the earliest expiry, in seconds since the Unix epoch.
pub(super) async fn expiries(certificates: Option<TlsFiles>) -> Vec<(&'static str, i64)> {
    let mut expiries = Vec::new();
    if let Some(files) = certificates {
        for (authority, file) in [
            ("controllers", files.certificate),
            ("nodes", files.ca_certificate),
        ] {
            expiries.extend(expiry(&file).await.map(|time| (authority, time)));
        }
    }
    expiries
}

/// The earliest expiry of the certificates in a PEM file, in seconds since the Unix epoch.
async fn expiry(file: &Path) -> Option<i64> {
    let text = tokio::fs::read(file).await.ok()?;
    let blocks = Pem::iter_from_buffer(&text).map_while(Result::ok);
    blocks
        .filter_map(|it| Some(it.parse_x509().ok()?.validity().not_after.timestamp()))
        .min()
}

const FRESH: Duration = Duration::from_millis(500);
/// Time for a client to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
