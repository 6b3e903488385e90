//! The time until BIRD has installed or removed a route that weft announces by BGP.
//!
//! The clock starts when the file with a Service is written, or when a next hop is cut off. Must
//! run in a sandbox.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use weft_cni::offload::disable_transmit_checksums;
use weft_fabric::fabric::{Fabric, FabricConfig};
use weft_fabric::internal::{
    Client, Neighbour, Router, RouterConfig, RouterKind, await_watches, set_silent, set_up_host,
};
use weft_fabric::node::underlay_ipv4;

use crate::report::Report;
use crate::running::{DIRECTORY, PATIENCE, Running, write_manifests};

/// Measures routes through three nodes.
pub(crate) async fn measure(weft: &Path, report: &mut Report) -> Result<()> {
    let fabric = Arc::new(Fabric::start(&FabricConfig::default(), |_| {}).await?);
    report.title(&format!("Routes at a BGP router, {ROUNDS} times each"))?;
    let outside = Client::start(&fabric).await?.netns;
    let config = RouterConfig {
        kind: RouterKind::Bird,
        asn: 64513,
        neighbours: vec![Neighbour::new(underlay_ipv4(211).into(), 64512)],
    };
    let router = Router::start(&outside, &Path::new(DIRECTORY).join("router"), &config).await?;
    let host = fabric.add_host("speaker", 211).await?;
    host.run(|| disable_transmit_checksums("eth0"))??;
    let nodes = String::from_iter((1..=3).map(|it| NODE.replace("NUMBER", &it.to_string())));
    let manifests = format!("{OBJECTS}{nodes}{}", service("lasting", LASTING));
    let pool = format!("--load-balancer-pool={POOL}");
    let options = ["--hosts", "--announce=bgp", &pool];
    let running = Running::start(weft, &fabric, &manifests, &options, Some(&host))?;
    try_join_all(fabric.nodes().iter().map(|node| set_up_host(node, POOL))).await?;
    let hops = [1, 2, 3].map(|number| IpAddr::from(underlay_ipv4(number)));
    let lasting = IpAddr::from(LASTING).into();
    let mut times = [const { Vec::new() }; 3];
    for _ in 0..ROUNDS {
        await_watches(&fabric).await?;
        router.await_next_hops(lasting, &hops).await?;
        for (times, text) in times.iter_mut().zip([&*service("passing", PASSING), ""]) {
            let socket = outside.run(|| UdpSocket::bind("0.0.0.0:0"))??;
            write_manifests("passing", text)?;
            // Without a route, `connect` fails.
            let is_done = async || Ok(socket.connect((PASSING, 9)).is_ok() != text.is_empty());
            times.push(time_until(is_done).await?);
        }
        set_silent(&fabric, "n1", true)?;
        times[2].push(time_until(async || Ok(router.paths(lasting).await?.len() == 2)).await?);
        set_silent(&fabric, "n1", false)?;
    }
    let causes = [
        "a Service is added",
        "it is removed",
        "a next hop is cut off",
    ];
    for (cause, times) in causes.into_iter().zip(times) {
        report.worst(cause, times)?;
    }
    running.stop().await;
    Ok(())
}

/// Checks a condition every millisecond, and returns the time until it holds.
async fn time_until(is_done: impl AsyncFn() -> Result<bool>) -> Result<Duration> {
    let (begin, mut ticks) = (
        Instant::now(),
        tokio::time::interval(Duration::from_millis(1)),
    );
    while !is_done().await? {
        ensure!(begin.elapsed() < PATIENCE, "the route does not change");
        ticks.tick().await;
    }
    Ok(begin.elapsed())
}

/// Returns a Service with an endpoint, without which its address gets no route.
fn service(name: &str, address: Ipv4Addr) -> String {
    format!(
        "---
apiVersion: v1
kind: Service
metadata: {{name: {name}}}
spec: {{type: LoadBalancer, loadBalancerIP: {address}, ports: [{{port: 80}}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{name: {name}, labels: {{kubernetes.io/service-name: {name}}}}}
addressType: IPv4
ports: [{{port: 80}}]
endpoints: [{{addresses: [172.30.0.210]}}]
"
    )
}

const OBJECTS: &str = "apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: core, namespace: weft-system}
spec: {myASN: 64512, peerASN: 64513, peerAddress: 172.30.0.210}
---
apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {name: all, namespace: weft-system}
";
const NODE: &str = "---
apiVersion: v1
kind: Node
metadata: {name: nNUMBER}
status: {addresses: [{type: InternalIP, address: 172.30.0.NUMBER}]}
";
const POOL: &str = "198.18.0.0/28";
const LASTING: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 1);
const PASSING: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 2);
const ROUNDS: usize = 20;
