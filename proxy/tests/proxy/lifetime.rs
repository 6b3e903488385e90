//! Changes of the rules, limits for connections, and the shutdown.

use tokio::net::TcpStream;
use weft_proxy::internal::Limits;

use crate::rig::{DENIED, GET, OK, Rig, SOON, TICKET, allowing, expect_reset, patient, within};

#[tokio::test]
async fn new_rules_apply_to_the_next_request_of_an_open_connection() {
    let rig = Rig::new().await;
    let (mut client, mut server) = rig.connect().await;
    client.exchange(&mut server).await;
    rig.rules.send_replace(Some(allowing(TICKET, "/other")));
    // The old rules forward the request until the new ones are compiled.
    let mut byte = [[0]; 2];
    let [of_client, of_server] = &mut byte;
    within(async {
        loop {
            client.send(GET).await;
            tokio::select! {
                _ = client.0.peek(of_client) => break,
                _ = server.0.peek(of_server) => {}
            }
            server.expect(GET).await;
            server.pass(&mut client, OK).await;
        }
    })
    .await;
    client.expect(DENIED).await;
    client
        .pass(&mut server, &GET.replace("public", "other"))
        .await;
}

#[tokio::test]
async fn a_request_with_an_unknown_ticket_waits_for_its_rules_and_then_gets_503() {
    let rig = Rig::with(patient(), Some(TICKET + 1)).await;
    let (mut client, mut server) = rig.connect().await;
    client.send(GET).await;
    rig.connect().await;
    rig.rules.send_replace(Some(allowing(TICKET + 1, "")));
    server.expect(GET).await;

    let limits = Limits {
        unknown_ticket: SOON,
        ..patient()
    };
    let (mut client, _server) = Rig::with(limits, Some(TICKET + 1)).await.connect().await;
    client.send(GET).await;
    client.expect("HTTP/1.1 503 ").await;
}

#[tokio::test]
async fn a_connection_without_a_ticket_or_without_a_server_is_reset() {
    Rig::with(patient(), None).await.expect_reset().await;
    let Rig {
        address, server, ..
    } = Rig::new().await;
    drop(server);
    expect_reset(TcpStream::connect(address).await).await;
}

#[tokio::test]
async fn a_connection_past_a_limit_is_reset_and_the_others_continue() {
    for (connections, connections_per_client) in [(1, 9), (9, 1)] {
        let limits = Limits {
            connections,
            connections_per_client,
            ..patient()
        };
        let rig = Rig::with(limits, Some(TICKET)).await;
        let (mut client, mut server) = rig.connect().await;
        rig.expect_reset().await;
        client.exchange(&mut server).await;
    }
}

#[tokio::test]
async fn in_a_shutdown_open_idle_and_new_connections_each_get_a_last_response() {
    let rig = Rig::new().await;
    let (mut busy, mut idle) = (rig.connect().await, rig.connect().await);
    busy.0.pass(&mut busy.1, GET).await;
    idle.0.exchange(&mut idle.1).await;
    rig.stop.cancel();
    let mut new = rig.connect().await;
    for (client, server) in [&mut new, &mut idle] {
        client.pass(server, GET).await;
    }
    for (mut client, mut server) in [busy, idle, new] {
        server
            .send(&OK.replace("||", "|Connection: keep-alive||"))
            .await;
        assert_eq!(
            client.rest().await,
            OK.replace("||", "|Connection: close||")
        );
    }
}

#[tokio::test]
async fn a_shutdown_closes_idle_connections_and_resets_streams_at_its_deadline() {
    let (mut short_grace, mut short_deadline) = (patient(), patient());
    (short_grace.grace, short_deadline.shutdown) = (SOON, SOON);

    let rig = Rig::with(short_grace, Some(TICKET)).await;
    let (mut client, server) = rig.connect().await;
    rig.stop.cancel();
    assert_eq!(client.rest().await, "");
    drop((client, server));
    within(rig.task).await.unwrap();

    let rig = Rig::with(short_deadline, Some(TICKET)).await;
    let (mut client, mut server) = rig.connect().await;
    client.pass(&mut server, GET).await;
    server.pass(&mut client, "HTTP/1.1 200 OK||endless").await;
    rig.stop.cancel();
    client.expect_reset().await;
    within(rig.task).await.unwrap();
}
