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

use crate::record::Controller;
use crate::rig::{Rig, SOON, TICKET, allowing, patient, within};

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
async fn the_memory_for_streams_spans_the_connections_of_a_client() {
    let limits = Limits {
        memory_per_client: 112 << 10,
        ..patient()
    };
    let rig = Rig::with(limits, Some(TICKET)).await;
    let (mut one, mut other) = (Pair::new(&rig).await, Pair::new(&rig).await);
    let path = format!("/public/{}", "a".repeat(2000));
    let mut open = Vec::new();
    let error = loop {
        let mut response = one.send(post(&path));
        tokio::select! {
            refused = &mut response => break refused.unwrap_err(),
            stream = one.accept() => open.push((stream, response)),
        }
    };
    assert_eq!(error.reason(), Some(Reason::REFUSED_STREAM));
    assert!((10..=20).contains(&open.len()), "{}", open.len());
    let error = within(other.send(post(&path))).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::REFUSED_STREAM));

    for (stream, response) in open {
        finish(stream, response).await;
    }
    let response = other.send(post(&path));
    finish(other.accept().await, response).await;
}

#[tokio::test]
async fn headers_pass_unchanged_while_the_tables_of_both_peers_turn_over() {
    let mut pair = Pair::new(&Rig::new().await).await;
    let bytes = Vec::from_iter((b'!'..=b'~').chain(128..=255).chain(*b" \ta"));
    for round in 0..300 {
        let mut headers = HeaderMap::new();
        for (name, length) in [("cookie", round), ("x-a", 7), ("via", round % 9 * 90)] {
            let value = [b"v", &bytes.repeat(4)[round % 5..][..length], b"v"].concat();
            headers.append(name, value.try_into().unwrap());
        }
        if round % 100 == 0 {
            headers.append("x-large", "a".repeat(50_000).parse().unwrap());
        }
        let [mut denied, mut allowed] = ["/secret", "/public"].map(post);
        for request in [&mut denied, &mut allowed] {
            request.headers_mut().unwrap().clone_from(&headers);
        }
        assert_eq!(within(pair.send(denied)).await.unwrap().status(), 403);
        let response = pair.send(allowed);
        let (request, mut respond) = pair.accept().await;
        assert_eq!(request.headers(), &headers);
        respond.send_response(with(&headers), true).unwrap();
        assert_eq!(within(response).await.unwrap().headers(), &headers);
    }
}

fn with(headers: &HeaderMap) -> Response<()> {
    let mut response = Response::new(());
    response.headers_mut().clone_from(headers);
    response
}

#[tokio::test]
async fn denials_and_their_bodies_leave_the_windows_of_both_peers_intact() {
    let mut pair = Pair::new(&Rig::new().await).await;
    for _ in 0..20 {
        let (denied, mut upload) = pair.open(post("/secret"));
        upload.send_data(vec![0; 10_000].into(), true).unwrap();
        assert_eq!(within(denied).await.unwrap().status(), 403);
    }
    let (response, mut upload) = pair.open(post("/public"));
    let length = 1 << 20;
    upload.send_data(vec![0; length].into(), true).unwrap();
    let (mut request, mut respond) = pair.accept().await;
    let mut download = respond.send_response(Response::new(()), false).unwrap();
    download.send_data(vec![0; length].into(), true).unwrap();
    let mut response = within(response).await.unwrap();
    for body in [request.body_mut(), response.body_mut()] {
        let mut left = length;
        while left > 0 {
            let length = data(body).await.len();
            body.flow_control().release_capacity(length).unwrap();
            left -= length;
        }
    }
}

#[tokio::test]
async fn streams_with_an_unknown_ticket_wait_for_its_rules_and_then_get_503() {
    let rig = Rig::with(patient(), Some(TICKET + 1)).await;
    let mut pair = Pair::new(&rig).await;
    let response = pair.send(post("/public"));
    // The proxy handles the earlier connection first.
    let _later = Pair::new(&rig).await;
    rig.rules.send_replace(Some(allowing(TICKET + 1, "")));
    finish(pair.accept().await, response).await;

    let limits = Limits {
        unknown_ticket: SOON,
        ..patient()
    };
    let mut pair = Pair::new(&Rig::with(limits, Some(TICKET + 1)).await).await;
    for response in [(); 3].map(|()| pair.send(post("/public"))) {
        assert_eq!(within(response).await.unwrap().status(), 503);
    }
}

#[tokio::test]
async fn a_stream_is_recorded_with_its_final_status() {
    let (controller, rig) = Controller::with_proxy().await;
    let mut pair = Pair::new(&rig).await;
    let response = pair.send(post("/public/7?a"));
    let mut stream = pair.accept().await;
    let interim = Response::builder().status(103).body(()).unwrap();
    stream.1.send_informational(interim).unwrap();
    finish(stream, response).await;
    within(pair.send(post("/secret"))).await.unwrap();
    let response = pair.send(post("/public/denied"));
    let denial = Response::builder().header("grpc-status", 7).body(());
    let mut stream = pair.accept().await;
    stream.1.send_response(denial.unwrap(), true).unwrap();
    within(response).await.unwrap();
    let expected = [
        "POST api/public/denied 403",
        "POST api/public/{number}? 200",
        "POST api/secret 403 denied",
    ];
    assert_eq!(controller.requests(3).await, expected);
}
