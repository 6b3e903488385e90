//! HTTP/2 and gRPC.

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderMap, Request, Response, request::Builder};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use weft_proxy::internal::Limits;

use crate::rig::{Rig, TICKET, patient, within};

type Stream = (Request<RecvStream>, SendResponse<Bytes>);

/// A client and a server on the two legs of one connection.
struct Pair {
    client: SendRequest<Bytes>,
    first_leg: JoinHandle<Result<(), h2::Error>>,
    accepted: mpsc::Receiver<Stream>,
    /// Makes the server send GOAWAY.
    leave: CancellationToken,
}

impl Pair {
    async fn new(rig: &Rig) -> Self {
        let (client, server) = rig.connect().await;
        // A full channel fails the test.
        let (streams, accepted) = mpsc::channel(8);
        let leave = CancellationToken::new();
        let leaving = leave.clone();
        tokio::spawn(async move {
            let mut connection = h2::server::handshake(server.0).await.unwrap();
            while let Some(Some(Ok(stream))) =
                leaving.run_until_cancelled(connection.accept()).await
            {
                streams.try_send(stream).unwrap();
            }
            connection.graceful_shutdown();
            while let Some(Ok(stream)) = connection.accept().await {
                streams.try_send(stream).unwrap();
            }
        });
        // The server's settings arrive first, as with gRPC.
        tokio::task::yield_now().await;
        let (client, connection) = h2::client::handshake(client.0).await.unwrap();
        Self {
            client,
            first_leg: tokio::spawn(connection),
            accepted,
            leave,
        }
    }

    fn open(&mut self, request: Builder) -> (ResponseFuture, SendStream<Bytes>) {
        let request = request.body(()).unwrap();
        self.client.send_request(request, false).unwrap()
    }

    fn send(&mut self, request: Builder) -> ResponseFuture {
        let request = request.body(()).unwrap();
        self.client.send_request(request, true).unwrap().0
    }

    async fn accept(&mut self) -> Stream {
        within(self.accepted.recv()).await.unwrap()
    }
}

fn post(path: &str) -> Builder {
    Request::post(format!("http://api{path}"))
}

async fn finish((_, mut respond): Stream, response: ResponseFuture) {
    respond.send_response(Response::new(()), true).unwrap();
    let response = within(response).await.unwrap();
    assert_eq!(response.status(), 200);
    assert!(response.headers().is_empty(), "{response:?}");
}

async fn data(body: &mut RecvStream) -> Bytes {
    within(body.data()).await.unwrap().unwrap()
}

#[tokio::test]
async fn only_allowed_streams_reach_the_server_in_normal_form_and_without_new_headers() {
    let mut pair = Pair::new(&Rig::new().await).await;
    for (request, status) in [
        (post("/public/../secret"), 403),
        (post("/public/..;/secret"), 400),
        (post("/public").header("host", "other"), 400),
        (post("/public").method("post"), 400),
        (Request::post("http://api@other/public"), 400),
        (Request::post("ftp://api/public"), 400),
        (Request::connect("api:80"), 403),
        (post("/public%2Fa"), 307),
    ] {
        let text = format!("{request:?}");
        let response = within(pair.send(request)).await.unwrap();
        assert_eq!(response.status(), status, "{text}");
        assert_eq!(response.headers().contains_key("location"), status == 307);
    }
    let mut denied = within(pair.send(post("/secret"))).await.unwrap();
    assert_eq!(data(denied.body_mut()).await, "Access denied\r\n");

    let response = pair.send(post("//x/../%70ublic?a=%2F"));
    let stream = pair.accept().await;
    assert_eq!(stream.0.uri(), "http://api/public?a=%2F");
    assert!(stream.0.headers().is_empty(), "{:?}", stream.0);
    finish(stream, response).await;
}

#[tokio::test]
async fn grpc_streams_in_both_directions_with_trailers_and_a_denial_is_permission_denied() {
    let mut pair = Pair::new(&Rig::new().await).await;
    let call = |path| {
        let request = post(path).header("te", "trailers");
        request.header("content-type", "application/grpc+proto")
    };
    let (denied, _upload) = pair.open(call("/secret.Shop/Buy"));
    let denied = within(denied).await.unwrap();
    assert_eq!(denied.status(), 200);
    assert_eq!(denied.headers()["grpc-status"], "7");
    assert!(denied.body().is_end_stream());

    let (response, mut upload) = pair.open(call("/public.Shop/List"));
    let (mut request, mut respond) = pair.accept().await;
    assert_eq!(request.headers()["te"], "trailers");
    let mut download = respond.send_response(Response::new(()), false).unwrap();
    let mut response = within(response).await.unwrap().into_body();
    for (message, is_last) in [("one", false), ("two", true)] {
        upload.send_data(message.into(), is_last).unwrap();
        download
            .send_data(data(request.body_mut()).await, false)
            .unwrap();
        assert_eq!(data(&mut response).await, message);
    }
    let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), 0.into())]);
    download.send_trailers(trailers.clone()).unwrap();
    assert_eq!(within(response.trailers()).await.unwrap(), Some(trailers));
}

#[tokio::test]
async fn a_body_that_is_larger_than_all_windows_passes() {
    let mut pair = Pair::new(&Rig::new().await).await;
    let (response, mut upload) = pair.open(post("/public"));
    let mut left = 3 << 20;
    upload.send_data(vec![0; left].into(), true).unwrap();
    let mut stream = pair.accept().await;
    while left > 0 {
        let body = stream.0.body_mut();
        let length = data(body).await.len();
        body.flow_control().release_capacity(length).unwrap();
        left -= length;
    }
    finish(stream, response).await;
}

#[tokio::test]
async fn the_reset_of_a_stream_reaches_the_other_peer() {
    let mut pair = Pair::new(&Rig::new().await).await;
    let response = pair.send(post("/public"));
    pair.accept().await.1.send_reset(Reason::ENHANCE_YOUR_CALM);
    let error = within(response).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::ENHANCE_YOUR_CALM));

    let (_response, mut upload) = pair.open(post("/public"));
    let (_request, mut respond) = pair.accept().await;
    upload.send_reset(Reason::CANCEL);
    let reason = within(std::future::poll_fn(|it| respond.poll_reset(it))).await;
    assert_eq!(reason.unwrap(), Reason::CANCEL);
}

#[tokio::test]
async fn when_the_proxy_or_the_server_leaves_open_streams_finish_and_further_ones_can_be_retried() {
    for is_proxy in [true, false] {
        let rig = Rig::new().await;
        let mut pair = Pair::new(&rig).await;
        let response = pair.send(post("/public"));
        let stream = pair.accept().await;
        if is_proxy { &rig.stop } else { &pair.leave }.cancel();
        let error = within(async {
            loop {
                let request = post("/public").body(()).unwrap();
                let mut next = match pair.client.send_request(request, true) {
                    Ok((next, _)) => next,
                    Err(error) => break error,
                };
                tokio::select! {
                    failed = &mut next => break failed.unwrap_err(),
                    stream = pair.accept() => finish(stream, next).await,
                }
            }
        });
        let error = error.await;
        let is_refused = error.reason() == Some(Reason::REFUSED_STREAM);
        assert!(is_refused || error.is_go_away(), "{error}");
        finish(stream, response).await;
        within(pair.first_leg).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_client_has_a_lower_limit_for_connections_of_http2() {
    let limits = Limits {
        http2_per_client: 1,
        ..patient()
    };
    let rig = Rig::with(limits, Some(TICKET)).await;
    let mut pair = Pair::new(&rig).await;
    let response = pair.send(post("/public"));
    finish(pair.accept().await, response).await;
    let (mut client, _server) = rig.connect().await;
    client.send("PRI * HTTP/2.0||SM||").await;
    client.expect_reset().await;
}

#[tokio::test]
async fn the_limit_for_streams_spans_the_connections_of_a_client() {
    let limits = Limits {
        streams_per_client: 1,
        ..patient()
    };
    let rig = Rig::with(limits, Some(TICKET)).await;
    let (mut one, mut other) = (Pair::new(&rig).await, Pair::new(&rig).await);
    let response = one.send(post("/public"));
    let (_request, mut respond) = one.accept().await;
    let mut download = respond.send_response(Response::new(()), false).unwrap();
    let mut response = within(response).await.unwrap();
    let error = within(other.send(post("/public"))).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::REFUSED_STREAM));

    download.send_data("end".into(), true).unwrap();
    data(response.body_mut()).await;
    let response = other.send(post("/public"));
    finish(other.accept().await, response).await;
}
