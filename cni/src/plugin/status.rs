//! The CNI command STATUS: checks that the node could attach a pod.
//!
//! Must not: check the controller. After an error, a runtime reports its node as not ready. If the
//! controller is down, that would be every node at once, and Kubernetes would evict all pods.

use std::time::Duration;

use tokio::{io::AsyncReadExt, net::UnixStream, time::timeout};

use super::{
    configuration::Configuration,
    failure::{Code, Failure},
};
use crate::{Error, ovs::LocalOvsdb};

/// Returns an error if Open vSwitch does not answer, or the integration bridge does not exist yet.
pub(super) async fn check(configuration: &Configuration) -> Result<(), Failure> {
    let mut ovsdb = LocalOvsdb::new(&configuration.ovsdb, TIMEOUT);
    ovsdb.root().await.map_err(|error| unavailable(&error))?;
    let bridge = ovsdb.state().integration_bridge().map(|it| it.name.clone());
    let bridge = bridge.ok_or_else(|| {
        Failure::new(
            Code::Unavailable,
            "weft's controller has not set this node up yet: there is no integration bridge",
        )
    })?;
    // The database answers even if ovs-vswitchd has stopped. On this socket, ovs-vswitchd itself
    // sends a greeting to every client.
    let socket = configuration.ovsdb.with_file_name(format!("{bridge}.mgmt"));
    let greeting = async {
        let mut hello = [0; 8];
        let mut stream = UnixStream::connect(&socket).await?;
        stream.read_exact(&mut hello).await.map(drop)
    };
    let greeted = timeout(TIMEOUT, greeting).await;
    let problem = match greeted {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no greeting within {TIMEOUT:?}"),
    };
    Err(Failure::new(
        Code::Limited,
        "ovs-vswitchd does not answer on this node; is it running?",
    )
    .with_details(format!("{}: {problem}", socket.display())))
}

fn unavailable(error: &Error) -> Failure {
    Failure::new(
        Code::Unavailable,
        "Open vSwitch does not answer on this node; is ovsdb-server running?",
    )
    .with_details(error.with_causes())
}

const TIMEOUT: Duration = Duration::from_secs(3);
