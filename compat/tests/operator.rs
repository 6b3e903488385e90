//! `weft-operator`: leader election, certificates and the set-up of nodes in a cluster.

use std::path::Path;

use kube::Client;
use tokio::sync::watch::{Receiver, Sender};
use tokio_util::sync::CancellationToken;

use weft_operator::{
    Acknowledged, Candidate, Configuration, LeaseError, RequestError, Settings, Standing, Trust,
    TrustError, complain_of_node, request_certificate, run_setup,
};
use weft_stream::PeerName;

futures! {
    Settings::read(settings: &Settings) -> impl Future<Output = Configuration> + Send;
    Settings::changed(
        settings: &Settings,
        in_force: &Configuration,
        leads: &Receiver<bool>,
    ) -> impl Future<Output = ()> + Send;
    Candidate::take_part(
        candidate: &Candidate,
        ready: Receiver<bool>,
        standing: Sender<Standing>,
        acknowledged: Acknowledged,
        cancel: CancellationToken,
    ) -> impl Future<Output = Result<(), LeaseError>> + Send;
    request_certificate(
        client: Client,
        node: &PeerName,
        folder: &Path,
    ) -> impl Future<Output = Result<(), RequestError>> + Send;
    run_setup(
        client: Client,
        namespace: String,
        trust: &Trust,
        configuration: Configuration,
        cancel: CancellationToken,
    ) -> impl Future<Output = ()> + Send;
    Trust::open(
        client: &Client,
        namespace: &str,
        edition: &str,
    ) -> impl Future<Output = Result<Trust, TrustError>> + Send;
    Trust::keep(trust: &Trust, folder: &Path) -> impl Future<Output = ()> + Send;
    Trust::is_current(trust: &Trust) -> impl Future<Output = bool> + Send;
    complain_of_node(
        client: &Client,
        node: &str,
        reason: &str,
        note: &str,
    ) -> impl Future<Output = ()> + Send;
}

/// Replicas of two versions run side by side during an upgrade. They must agree on which of them
/// keeps a node.
#[test]
fn every_version_assigns_a_node_to_the_same_replica() {
    let standing = Standing {
        leads: false,
        term: 1,
        replicas: ["weft-0", "weft-1", "weft-2"].map(str::to_owned).into(),
    };
    let keepers = ["n1", "n2", "n5"].map(|node| standing.keeper(node));
    assert_eq!(keepers, [Some("weft-2"), Some("weft-0"), Some("weft-1")]);
}
