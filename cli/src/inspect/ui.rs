//! `weft ui`: serves the pages on the loopback address of the operator's own machine.
//!
//! ```text
//!  browser ─HTTP─▶ access.rs ─▶ page ─queries─▶ the controller's socket, or `kubectl exec` to each replica
//! ```
//!
//! Must not: listen on another address, or ask the controllers for a request that was not admitted.

mod access;

use std::net::Ipv4Addr;
#[cfg(feature = "demo")]
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt as _, stream::FuturesUnordered};
use hyper::http::request::Parts;
use hyper::{
    Method, Request, Response, StatusCode, header, server::conn::http1, service::service_fn,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use weft_inspect::internal::{Controllers, Facts, render_page};
use weft_inspect::{Query, page};

use super::{exam::probes, now_ms, source::Source};
use crate::terminal::in_one_line;
use crate::{shutdown, terminal};
use access::{Access, Admission};

impl Controllers for Source {
    async fn ask(&self, query: &Query) -> Result<Facts, String> {
        let mut snapshot = self.poll(query).await.map_err(|it| in_one_line(&it))?;
        if matches!(query, Query::Trace(_)) {
            probes::complete(self, query, &mut snapshot).await;
        }
        Ok(snapshot)
    }
}

/// Serves until SIGINT, SIGTERM or SIGHUP.
pub(super) async fn run(port: u16, controllers: Source) -> Result<()> {
    Controllers::ask(&controllers, &Query::Nodes)
        .await
        .map_err(anyhow::Error::msg)?;
    let cancel = shutdown::on_signal()?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener =
        listener.with_context(|| format!("cannot listen on port {port}; choose another --port"))?;
    let access = Access::new(listener.local_addr()?.port());
    terminal::write_stdout(&format!("{}   until Ctrl-C\n", access.url()))?;
    let served = serve(listener, &access, &controllers);
    cancel.run_until_cancelled(served).await.unwrap_or(Ok(()))
}

/// Opens a port for the page of the demo. Returns the address, and a function that serves the
/// controller with a status socket.
#[cfg(feature = "demo")]
pub(crate) fn of_demo() -> Result<(String, impl FnOnce(PathBuf) -> Result<()> + Send)> {
    let ports = [crate::arguments::inspect::UI_PORT, 0];
    let addresses = ports.map(|port| std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let listener = std::net::TcpListener::bind(&addresses[..])?;
    listener.set_nonblocking(true)?;
    let access = Access::new(listener.local_addr()?.port());
    Ok((access.url(), move |socket| {
        let served = async { serve(listener.try_into()?, &access, &Source::Here(socket)).await };
        super::runtime()?.block_on(served)
    }))
}

async fn serve(listener: TcpListener, access: &Access, controllers: &Source) -> Result<()> {
    let mut clients = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(()) = clients.next() => {}
            accepted = listener.accept(), if clients.len() < CLIENTS => {
                clients.push(converse(accepted?.0, access, controllers));
            }
        }
    }
}

async fn converse(stream: TcpStream, access: &Access, controllers: &Source) {
    let user = access::user_of(&stream);
    let service = service_fn(|request: Request<_>| async move {
        let (request, _) = request.into_parts();
        Ok::<_, !>(respond(&request, access.admit(&request, user), controllers).await)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE);
    let _browser_is_gone = http.serve_connection(TokioIo::new(stream), service).await;
}

async fn respond(request: &Parts, admission: Admission, controllers: &Source) -> Response<String> {
    let mut response = Response::builder()
        .header(header::CONTENT_SECURITY_POLICY, POLICY)
        .header(header::CACHE_CONTROL, "no-store")
        .header(header::REFERRER_POLICY, "no-referrer")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff");
    let plain = |status, text: &str| (status, "text/plain", format!("{text}\n"));
    let (path, parameters) = (request.uri.path(), request.uri.query().unwrap_or_default());
    let (status, kind, body) = match (admission, page::FILES.iter().find(|it| it.0 == path)) {
        (Admission::Refused, _) => plain(
            StatusCode::FORBIDDEN,
            "Open the address that weft ui has printed, then this one again.",
        ),
        _ if request.method != Method::GET => {
            plain(StatusCode::METHOD_NOT_ALLOWED, "The page is read-only.")
        }
        (Admission::Cookie(cookie), _) => {
            response = response
                .header(header::SET_COOKIE, cookie)
                .header(header::LOCATION, "/");
            plain(StatusCode::SEE_OTHER, "")
        }
        (Admission::Admitted, Some((_, kind, content))) => {
            (StatusCode::OK, *kind, (*content).to_owned())
        }
        (Admission::Admitted, None) => {
            match render_page(path, parameters, controllers, now_ms()).await {
                Some(page) => (StatusCode::OK, "text/html; charset=utf-8", page),
                None => plain(StatusCode::NOT_FOUND, "There is no such page."),
            }
        }
    };
    let response = response.status(status).header(header::CONTENT_TYPE, kind);
    response
        .body(body)
        .expect("no header has text of the request")
}

const POLICY: &str =
    "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'";
const CLIENTS: usize = 64;
/// Time after which a connection without a request is closed.
const IDLE: Duration = Duration::from_secs(10);
