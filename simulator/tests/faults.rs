//! The faults of a node, as a controller sees them: it is slow, hangs, dies or lies.

use std::time::Duration;

use openflow_rs::Message;
use tokio::time::timeout;
use weft_simulator::Behaviour;
use weft_stream::dial;

use crate::harness::{add, bundle, with_simulated};

#[test]
fn a_lying_switch_acknowledges_a_bundle_that_it_does_not_apply() {
    with_simulated(async |simulated| {
        let (mut client, messages) = (simulated.connect().await, bundle([add("actions=drop")]));
        simulated.node.behave(Behaviour::Lying).await.unwrap();
        let lie = client.exchange(&messages).await;
        assert_eq!(client.tables().await.len(), 0);
        simulated.node.behave(Behaviour::Healthy).await.unwrap();
        assert_eq!(client.exchange(&messages).await, lie);
        assert_eq!(client.tables().await.len(), 1);
    });
}

#[test]
fn a_dead_node_refuses_connections_and_returns_without_flows() {
    with_simulated(async |simulated| {
        let mut client = simulated.connect().await;
        client.exchange(&[add("actions=drop")]).await;
        let database = format!("ssl:{}", simulated.node.database_address());
        let (database, tls) = (database.parse().unwrap(), simulated.tls.to_anyone());
        let has_database = async || dial(&database, Some(&tls), FOREVER).await.is_ok();

        simulated.node.behave(Behaviour::Dead).await.unwrap();
        assert!(!matches!(client.0.receive().await, Ok(Some(_))));
        assert!(simulated.try_connect().await.is_none() && !has_database().await);

        simulated.node.behave(Behaviour::Healthy).await.unwrap();
        assert!(has_database().await);
        assert_eq!(simulated.connect().await.tables().await.len(), 0);
    });
}

#[test]
fn a_hung_switch_replies_only_after_it_recovers() {
    with_simulated(async |simulated| {
        let mut client = simulated.connect().await;
        simulated.node.behave(Behaviour::Hung).await.unwrap();
        client.0.send(1, &Message::BarrierRequest).await.unwrap();
        assert!(timeout(A_WHILE, client.0.receive()).await.is_err());
        simulated.node.behave(Behaviour::Healthy).await.unwrap();
        let reply = client.0.receive().await.unwrap().unwrap();
        assert_eq!(reply.message, Ok(Message::BarrierReply));
    });
}

#[test]
fn a_slow_switch_delays_only_bundles() {
    with_simulated(async |simulated| {
        let (mut client, slow) = (simulated.connect().await, Behaviour::Slow(FOREVER));
        simulated.node.behave(slow).await.unwrap();
        assert_eq!(client.tables().await.len(), 0);
        let messages = bundle([add("actions=drop")]);
        assert!(timeout(A_WHILE, client.exchange(&messages)).await.is_err());
    });
}

/// Time in which no reply may arrive. A slow machine cannot make such a check fail.
const A_WHILE: Duration = Duration::from_millis(300);
const FOREVER: Duration = Duration::from_secs(3600);
