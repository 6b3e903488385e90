//! Kubernetes mode, with the recorded answers of a real API server.
//!
//! To make a new recording, set KUBECONFIG to an empty API server of the new version. Start
//! `weft nb` and `weft northd --kubernetes --record-api FILE`, run `recordings/shop.sh`, and stop
//! both programs. The cluster needs no running node.

use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use weft_northd::index::{self, HostConfig, NbRow};
use weft_northd::kubernetes::{Config, Player, run_kubernetes};

use crate::rows::Rows;

/// Recording of Kubernetes 1.35 during the steps of `recordings/shop.sh`.
const SHOP: &str = include_str!("recordings/shop.jsonl");

/// The recorded API server is unreachable for a while, and northd retries with back-off.
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test]
async fn objects_of_an_api_server_become_rows() {
    let mut rows = Rows::new().await;
    let player = Player::new(SHOP).unwrap();
    let (synchronized, is_synchronized) = watch::channel(false);
    let config = Config {
        index: index::Config {
            hosts: Some(HostConfig::default()),
            ..index::Config::default()
        },
        synchronized: Some(synchronized),
        nodes: None,
        problems: None,
        leads: watch::channel(true).1,
        says_revision: false,
    };
    let cancel = CancellationToken::new();
    let northd = run_kubernetes(config, player.client(), rows.connect(), cancel.clone());
    let northd = tokio::spawn(northd);
    player.finish(PATIENCE).await.unwrap();
    // The pod `once` has ended, `web-1` was recreated, and `last` was created after a restart of
    // the API server.
    rows.await_ports(&[
        "_join_n1@n1 100.64.184.37/32",
        "_join_n2@n2 100.64.135.26/32",
        "shop_last@n2 10.128.2.9/32",
        "shop_web-0@n1 10.128.1.1/32",
        "shop_web-1@n1 10.128.1.3/32",
    ])
    .await;
    // One of two endpoints is ready.
    rows.await_that("the Service has its endpoint", |rows| {
        let vips = rows.values().find_map(|row| match row {
            NbRow::LoadBalancer(row) if row.name == "shop/web:tcp" => Some(&row.vips),
            _ => None,
        });
        vips.is_some_and(|vips| vips["10.96.0.80:80"] == "10.128.1.1:8080")
    })
    .await;
    // The policy names a port, which all pods have at the same number.
    rows.await_that("the NetworkPolicy has its rules", |rows| {
        let text = |row: &NbRow| match row {
            NbRow::Acl(row) => Some(row.match_expression.clone()),
            _ => None,
        };
        let mut rules: Vec<String> = rows.values().filter_map(text).collect();
        rules.sort();
        rules.len() == 2 && rules[0].ends_with("ip") && rules[1].ends_with("tcp.dst == 8080")
    })
    .await;
    assert!(*is_synchronized.borrow());
    cancel.cancel();
    northd.await.unwrap().unwrap();
}
