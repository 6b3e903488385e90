//! Chooses among the addresses at which the API server may be.
//!
//! The addresses are tried in their order. The next one is tried as soon as an attempt fails, or
//! has taken [`HEAD_START`]. The first that answers stays in use until a request to it fails.
//! Concurrent requests share one search.
//!
//! Must not: make up an address, or repeat a request.

use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use http::{Request, Uri};
use kube::client::Body;
use tokio::time::{sleep, timeout};
use tracing::info;

/// An address, and a client that connects only to it.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) url: String,
    pub(super) client: kube::Client,
}

pub(super) struct Servers {
    all: Arc<[Server]>,
    /// The search that runs or has succeeded, with its number. `None`: the next request begins one.
    search: Mutex<(u64, Option<Search>)>,
}

/// The server to use, from the search with this number.
pub(super) struct Chosen {
    pub(super) server: Server,
    pub(super) search: u64,
}

type Search = Shared<BoxFuture<'static, Result<Server, String>>>;

impl Servers {
    pub(super) fn new(all: Vec<Server>) -> Self {
        Self {
            all: all.into(),
            search: Mutex::default(),
        }
    }

    /// Returns the server to use. The error names each address with its failure. Cancel-safe.
    pub(super) async fn choose(&self) -> Result<Chosen, String> {
        let (search, found) = {
            let mut search = self.search.lock().unwrap_or_else(PoisonError::into_inner);
            let begin = || first_that_answers(Arc::clone(&self.all)).boxed().shared();
            (search.0, search.1.get_or_insert_with(begin).clone())
        };
        let server = found.await.inspect_err(|_| self.forget(search))?;
        Ok(Chosen { server, search })
    }

    /// Makes the next request search again, because the search with this number or a request to its
    /// server has failed.
    pub(super) fn forget(&self, number: u64) {
        let mut search = self.search.lock().unwrap_or_else(PoisonError::into_inner);
        if search.0 == number {
            *search = (number.wrapping_add(1), None);
        }
    }
}

async fn first_that_answers(all: Arc<[Server]>) -> Result<Server, String> {
    if let [only] = &*all {
        return Ok(only.clone());
    }
    let (mut untried, mut attempts) = (all.iter(), FuturesUnordered::new());
    let mut failures = Vec::new();
    loop {
        attempts.extend(untried.next().cloned().map(probe));
        tokio::select! {
            attempt = attempts.next() => match attempt {
                Some(Ok(server)) => {
                    info!(url = server.url, "API server: found");
                    return Ok(server);
                }
                Some(Err(failure)) => failures.push(failure),
                None => break,
            },
            () = sleep(HEAD_START), if untried.len() > 0 => {}
        }
    }
    Err(format!(
        "no API server answers; if none of these addresses is its own, set apiServer in the \
         ConfigMap weft: {}",
        failures.join("; ")
    ))
}

/// Any status counts as an answer: the handshake has shown that this is the cluster's API server.
async fn probe(server: Server) -> Result<Server, String> {
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = Uri::from_static("/version");
    let failure = match timeout(PROBE_MAX, server.client.send(request)).await {
        Ok(Ok(_)) => return Ok(server),
        Ok(Err(error)) => cause(&error),
        Err(_) => format!("no answer in {PROBE_MAX:?}"),
    };
    Err(format!("{}: {failure}", server.url))
}

/// Returns the innermost cause, such as "Connection refused". The outer ones only name libraries.
pub(super) fn cause(error: &(dyn Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    causes.last().unwrap_or(error).to_string()
}

/// Time after which the next address is tried as well.
const HEAD_START: Duration = Duration::from_secs(1);
const PROBE_MAX: Duration = Duration::from_secs(20);
