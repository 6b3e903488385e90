//! The stand-in API server's HTTP: single objects, lists in pages, and watches.
//!
//! It has a thread of its own, so busy nodes delay no Lease. Later pages of a list may show newer
//! objects than the first one. The watch that follows the list reports these changes again.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;
use weft_stream::{Listener, Passive, Tls, TlsFiles};

use super::selector::Selector;
use super::store::{Failure, NOT_FOUND, Store, Target};

pub(super) struct StandIn {
    pub(super) store: Arc<Store>,
    /// Owns all tasks.
    _runtime: Runtime,
}

type Body = UnsyncBoxBody<Bytes, !>;

/// The parameters of a request. An absent one is empty.
struct Query(HashMap<String, String>);

impl StandIn {
    pub(super) fn start(port: u16, files: TlsFiles) -> Result<StandIn> {
        let mut runtime = Builder::new_multi_thread();
        runtime.worker_threads(1).thread_name("api-server");
        let runtime = runtime.enable_all().build()?;
        let address = Some(Ipv4Addr::LOCALHOST.into());
        let (passive, tls) = (Passive::Ssl { port, address }, Tls::load(files)?);
        let listener = runtime.block_on(Listener::bind(&passive, Some(tls)))?;
        let store = Arc::<Store>::default();
        runtime.spawn(accept(listener, store.clone()));
        Ok(StandIn {
            store,
            _runtime: runtime,
        })
    }
}

async fn accept(listener: Listener, store: Arc<Store>) {
    loop {
        let Ok((incoming, _)) = listener.accept().await else {
            // The process has no file descriptor left, which the guard reports.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let store = store.clone();
        tokio::spawn(async move {
            if let Ok(stream) = incoming.finish().await {
                let service = service_fn(|request| respond(store.clone(), request));
                let served = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
                let _closed = served.await;
            }
        });
    }
}

async fn respond(store: Arc<Store>, request: Request<Incoming>) -> hyper::Result<Response<Body>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    let (code, body) = match route(store, &head, &body) {
        Ok(body) => (200, body),
        Err(failure) => (failure.0, whole(failure.status().to_string())),
    };
    let mut response = Response::new(body);
    *response.status_mut() = StatusCode::from_u16(code).unwrap_or(StatusCode::BAD_REQUEST);
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    Ok(response)
}

fn route(store: Arc<Store>, head: &http::request::Parts, body: &[u8]) -> Result<Body, Failure> {
    let path = head.uri.path();
    if path == "/apis" {
        // The discovery document. The cluster has no custom resources.
        return Ok(whole(json!({"items": []}).to_string()));
    }
    let target = Target::parse(path).ok_or(NOT_FOUND)?;
    if head.method == Method::GET && target.name.is_empty() {
        let query = head.uri.query().unwrap_or_default().as_bytes();
        let query = Query(form_urlencoded::parse(query).into_owned().collect());
        let (fields, labels) = (query.text("fieldSelector"), query.text("labelSelector"));
        let selector = Selector::parse(target.namespace, fields, labels);
        let selector = selector.ok_or_else(|| store.refuse("a selector with a set"))?;
        return match (query.text("watch"), query.text("sendInitialEvents")) {
            ("", _) => Ok(list(&store, target.plural, &selector, &query)),
            (_, "") => Ok(watch(store, target.plural, selector, &query)),
            _ => Err(store.refuse("a streaming list")),
        };
    }
    let header = |name| head.headers.get(name).and_then(|it| it.to_str().ok());
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let patch_kind = header(CONTENT_TYPE).unwrap_or_default();
    let mut object = store.execute(&head.method, path, patch_kind, body)?;
    if header(ACCEPT).is_some_and(|it| it.contains(METADATA_ONLY)) {
        let metadata = object["metadata"].take();
        object = json!({"apiVersion": "meta.k8s.io/v1", "kind": METADATA_ONLY});
        object["metadata"] = metadata;
    }
    Ok(whole(object.to_string()))
}

fn list(store: &Store, plural: &str, selector: &Selector, query: &Query) -> Body {
    let limit = query.text("limit").parse().unwrap_or(usize::MAX);
    // The token has the revision of the first page, and the last key so far.
    let token = query.text("continue").split_once(' ');
    let (current, page) = store.list(plural, selector, token.map_or("", |it| it.1), limit);
    let revision = token.map_or(current.to_string(), |it| it.0.to_owned());
    let last = page.last().filter(|_| page.len() == limit);
    let token = last.map(|last| format!("{revision} {}", last.key));
    let metadata = json!({"resourceVersion": revision, "continue": token});
    let items = Vec::from_iter(page.iter().map(|it| &*it.json)).join(",");
    whole(format!(r#"{{"metadata":{metadata},"items":[{items}]}}"#))
}

fn watch(store: Arc<Store>, plural: &str, selector: Selector, query: &Query) -> Body {
    let revision: u64 = query.text("resourceVersion").parse().unwrap_or(0);
    let seconds = query.text("timeoutSeconds").parse().unwrap_or(1800);
    let changed = store.subscribe(plural);
    let watched = Arc::new((store, plural.to_owned(), selector));
    // The state is `None` after the error that ends the watch.
    let texts = stream::unfold(Some((revision, changed)), move |state| {
        let watched = watched.clone();
        async move {
            let ((store, plural, selector), (mut revision, mut changed)) = (&*watched, state?);
            let line = |kind, json: &str| format!("{{\"type\":\"{kind}\",\"object\":{json}}}\n");
            loop {
                let events = match store.events(plural, revision) {
                    Ok(events) => events,
                    Err(gone) => return Some((line("ERROR", &gone.status().to_string()), None)),
                };
                match events.last() {
                    Some((_, last)) => revision = last.revision,
                    None => changed.changed().await.ok()?,
                }
                let selected = events.iter().filter(|(_, it)| selector.matches(it));
                let text: String = selected.map(|(kind, it)| line(kind, &it.json)).collect();
                if !text.is_empty() {
                    return Some((text, Some((revision, changed))));
                }
            }
        }
    });
    let texts = texts.take_until(sleep(Duration::from_secs(seconds)));
    StreamBody::new(texts.map(|text| Ok(Frame::data(text.into())))).boxed_unsync()
}

fn whole(text: String) -> Body {
    Full::from(text).boxed_unsync()
}

impl Query {
    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

const METADATA_ONLY: &str = "PartialObjectMetadata";
