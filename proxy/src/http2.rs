//! Relays HTTP/2 without TLS between the two legs, with hyper.
//!
//! ```text
//!   first leg ─▶ hyper's server ─▶ a task for each stream ─▶ hyper's client ─▶ second leg
//! ```
//!
//! hyper's tasks end with their connection. Bodies, trailers and resets of streams pass unchanged.
//! When the server or the proxy shuts down, the client gets GOAWAY and its open streams continue.

use std::error::Error;
use std::io::Cursor;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use h2::Reason;
use http::header::HOST;
use http::uri::{Authority, PathAndQuery, Scheme};
use http::{Request, Response, Uri};
use http_body::{Body, Frame};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self as client, SendRequest};
use hyper::server::conn::http2 as server;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use weft_requests::internal::{Field, Recorded, normalise};

use crate::clients::Admission;
use crate::limits::{
    CONNECTION_WINDOW, HEAD_MAX, HEADERS_MAX, STREAM_BUFFER, STREAM_WINDOW, STREAMS_MAX,
};
use crate::reply::Reply;
use crate::session::{End, Session};

/// Relays streams until the connection ends. `received` has the client's first bytes.
pub(crate) async fn relay(
    received: BytesMut,
    first: &mut TcpStream,
    second: TcpStream,
    session: Session,
) -> End {
    let handshake = client::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(STREAM_BUFFER)
        .max_header_list_size(HEAD_MAX.into())
        .handshake(TokioIo::new(second));
    let Ok((sender, second)) = handshake.await else {
        return End::Reset;
    };
    let streams = Arc::new(Streams {
        session,
        sender,
        queue: Arc::new(Semaphore::new(STREAMS_MAX.into())),
        used: Notify::new(),
        refused: Notify::new(),
    });
    let (reader, writer) = first.split();
    let first = tokio::io::join(Cursor::new(received).chain(reader), writer);
    let service = service_fn(|request| Arc::clone(&streams).forward(request));
    let first = server::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(STREAM_BUFFER)
        .max_header_list_size(HEAD_MAX.into())
        .max_concurrent_streams(u32::from(STREAMS_MAX))
        .auto_date_header(false)
        .serve_connection(TokioIo::new(first), service);
    let (mut first, mut second) = (pin!(first), pin!(second));
    let (mut has_server, mut is_closing) = (true, false);
    let mut leaving = pin!(streams.leaving());
    loop {
        tokio::select! {
            served = &mut first => return served.map_or(End::Reset, |()| End::Close),
            _ = &mut second, if has_server => has_server = false,
            () = &mut leaving, if !is_closing => {}
        }
        if !std::mem::replace(&mut is_closing, true) {
            first.as_mut().graceful_shutdown();
        }
    }
}

/// The state that the streams of a connection share.
struct Streams {
    session: Session,
    sender: SendRequest<Upload>,
    /// Bounds the queue of hyper's client, in which a request stays even after its stream is reset.
    /// If it is full, a stream waits.
    queue: Arc<Semaphore>,
    /// Notified by each request.
    used: Notify,
    /// Notified when the server accepts no more streams.
    refused: Notify,
}

impl Streams {
    /// Returns when the client must open another connection for its next requests.
    async fn leaving(&self) {
        let shutdown = async {
            self.session.stop.cancelled().await;
            // Some clients report an error if GOAWAY comes before their first request.
            let _ = timeout(self.session.limits.grace, self.used.notified()).await;
        };
        tokio::select! {
            () = shutdown => {}
            () = self.refused.notified() => {}
        }
    }

    /// Returns the response for a stream, or the reason with which hyper resets the stream.
    async fn forward(
        self: Arc<Self>,
        mut request: Request<Incoming>,
    ) -> Result<Response<Either<Download, Full<Bytes>>>, h2::Error> {
        self.used.notify_one();
        match self.evaluate(&request).await {
            Ok(uri) => *request.uri_mut() = uri,
            Err(reply) => return Ok(reply.to_http2(&request).map(Either::Right)),
        }
        let (client, most) = (self.session.client, self.session.limits.streams_per_client);
        let admission = self.session.streams.admit(client, most);
        let admission = Arc::new(admission.ok_or(Reason::REFUSED_STREAM)?);
        let place = Arc::clone(&self.queue).acquire_owned().await;
        let place = place.or(Err(Reason::REFUSED_STREAM))?;
        let request = request.map(|body| Counted::new(body, (Arc::clone(&admission), place)));
        let (method, uri) = (request.method().clone(), request.uri().clone());
        match self.sender.clone().try_send_request(request).await {
            Ok(response) => {
                self.session.policy.counter.add(&Recorded {
                    path: uri.path(),
                    method: method.as_str(),
                    host: uri.authority().map_or("", Authority::as_str),
                    status: response.status().as_u16(),
                    count: 1,
                    with_query: uri.query().is_some().into(),
                    ..Recorded::default()
                });
                Ok(response.map(|it| Either::Left(Counted::new(it, admission))))
            }
            Err(mut failure) => {
                let is_unsent = failure.take_message().is_some();
                Err(self.reason(is_unsent, &failure.into_error()).into())
            }
        }
    }

    /// Returns the URI to forward, or the proxy's own reply.
    async fn evaluate(&self, request: &Request<Incoming>) -> Result<Uri, Reply> {
        let (uri, headers) = (request.uri(), request.headers());
        if headers.len() > HEADERS_MAX {
            return Err(Reply::TOO_LARGE);
        }
        let mut fields = Vec::from_iter(headers.iter().map(|(name, value)| Field {
            name: name.as_str(),
            value: value.as_bytes(),
        }));
        let authority = uri.authority().map(Authority::as_str);
        // A different `Host` makes two, which the normal form refuses.
        if let Some(value) = authority.filter(|it| headers.get(HOST).is_none_or(|host| host != it))
        {
            let (name, value) = ("host", value.as_bytes());
            fields.push(Field { name, value });
        }
        let count = fields.len();
        let target = uri.path_and_query().map_or("", PathAndQuery::as_str);
        let normal = normalise(request.method().as_str(), target, fields)?;
        let scheme = uri.scheme().cloned().unwrap_or(Scheme::HTTP);
        // The normal form removes only headers that HTTP/2 does not allow.
        if normal.fields.len() != count || scheme != Scheme::HTTP && scheme != Scheme::HTTPS {
            return Err(Reply::MALFORMED);
        }
        self.session.policy.evaluate(&normal).await?;
        if normal.target == target && authority == Some(normal.host) {
            return Ok(uri.clone());
        }
        let uri = Uri::builder().scheme(scheme).authority(normal.host);
        let uri = uri.path_and_query(&*normal.target).build();
        uri.or(Err(Reply::MALFORMED))
    }

    /// Returns the reason for a stream that has failed on the second leg. After `REFUSED_STREAM`,
    /// a client may repeat any request, so the server must not have processed it.
    fn reason(&self, is_unsent: bool, error: &hyper::Error) -> Reason {
        let cause = error.source().and_then(|it| it.downcast_ref::<h2::Error>());
        let cause = cause.filter(|cause| cause.is_remote());
        let is_after_goaway =
            cause.is_some_and(|it| it.is_go_away() && it.reason() == Some(Reason::NO_ERROR));
        if is_unsent || is_after_goaway {
            self.refused.notify_one();
            return Reason::REFUSED_STREAM;
        }
        let reset = cause.filter(|cause| cause.is_reset());
        reset
            .and_then(h2::Error::reason)
            .unwrap_or(Reason::INTERNAL_ERROR)
    }
}

type Upload = Counted<(Arc<Admission>, OwnedSemaphorePermit)>;
type Download = Counted<Arc<Admission>>;

/// A body that counts against limits until it is dropped. It gives no size, so hyper adds no
/// `Content-Length`.
struct Counted<T> {
    body: Incoming,
    _share: T,
}

impl<T> Counted<T> {
    fn new(body: Incoming, _share: T) -> Self {
        Self { body, _share }
    }
}

impl<T: Unpin> Body for Counted<T> {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
