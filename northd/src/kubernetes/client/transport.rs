//! Connections to one address of the API server: TCP with keep-alive, TLS and credentials.
//!
//! kube's own stack has no option for keep-alive, so this one is built from kube's parts. A watch
//! sends nothing for minutes. Without keep-alive, a load balancer may forget its connection, and a
//! server that is gone looks like one without changes.

use std::time::Duration;

use hyper_util::client::legacy::{Client, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use kube::client::retry::RetryPolicy;
use kube::client::{Body, ConfigExt as _};
use tower::{BoxError, ServiceBuilder};

/// Creates a client for the address, the CA and the credentials of a configuration.
pub(super) fn client(config: &kube::Config) -> Result<kube::Client, kube::Error> {
    if config.proxy_url.is_some() {
        // kube is built without support for proxies, and returns an error that reports this.
        return kube::Client::try_from(config.clone());
    }
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_connect_timeout(Some(CONNECT_MAX));
    tcp.set_keepalive(Some(IDLE));
    tcp.set_keepalive_interval(Some(PROBE_PERIOD));
    tcp.set_keepalive_retries(Some(PROBES));
    let connections = Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .build::<_, Body>(config.rustls_https_connector_with_connector(tcp)?);
    // For a server that reports an overload. Few retries, so that its answer arrives in the limit.
    let overload = RetryPolicy::new(Duration::from_millis(200), PROBE_PERIOD, 2, true);
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .retry(overload.unwrap_or_default())
        .option_layer(config.auth_layer()?)
        .layer(config.extra_headers_layer()?)
        .map_err(BoxError::from)
        .service(connections);
    Ok(kube::Client::new(service, &config.default_namespace))
}

const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Silence after which the kernel probes a connection.
const IDLE: Duration = Duration::from_secs(15);
const PROBE_PERIOD: Duration = Duration::from_secs(5);
/// Number of unanswered probes after which the connection is closed.
const PROBES: u32 = 3;
