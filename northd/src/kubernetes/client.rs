//! The client of the API server. Every part of weft gets its client here.
//!
//! ```text
//!  request ─▶ recording ─▶ requests: time limit, log, repeat ─▶ servers: the first that answers
//!                                                                └─▶ transport: TLS, keep-alive
//! ```
//!
//! Invariant: no request is sent to a server without a certificate of the cluster's CA.

mod plugin;
mod requests;
mod servers;
mod transport;

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use kube::client::ClientBuilder;
use kube::config::{InClusterError, InferConfigError};
use thiserror::Error;
use tower::layer::layer_fn;

use self::servers::{Server, Servers};
use super::recording::{Recorded, Recorder};

/// Why there is no client.
#[derive(Debug, Error)]
pub enum ClientError {
    /// There is neither a kubeconfig nor a service account of a pod.
    #[error(
        "no API server is configured: {0}; set KUBECONFIG, or run in a pod with a service account"
    )]
    Infer(#[from] InferConfigError),
    /// The pod has no credentials.
    #[error(
        "API server {url}: {source}; run in a pod with a service account, or leave --api-server out and set KUBECONFIG"
    )]
    InCluster {
        /// Address of the API server.
        url: String,
        /// The missing part.
        #[source]
        source: InClusterError,
    },
    /// The address is not a URL.
    #[error("API server \"{0}\" is not an address; write one such as https://192.0.2.1:6443")]
    Address(String),
    /// The configuration was found, but cannot be used.
    #[error("API server: {0}")]
    Unusable(#[source] Box<kube::Error>),
    /// The recording cannot be written.
    #[error("recording {}: {source}; give a file that can be written", path.display())]
    Record {
        /// Its path.
        path: PathBuf,
        /// Error of the operating system.
        #[source]
        source: io::Error,
    },
}

/// How to reach the API server.
#[derive(Clone, Debug, Default)]
pub struct Way {
    /// URL of the API server, or several separated by commas, of which the first that answers is
    /// used. The client authenticates with the service account of the pod that this process runs
    /// in. `None` uses KUBECONFIG, or else the address that Kubernetes gives every pod.
    pub api_server: Option<String>,
    /// File that records all requests and answers, if any. [`Player`](super::Player) replays it.
    pub record: Option<PathBuf>,
}

/// Creates a client of the API server that `way` selects. The client connects with its first
/// request.
///
/// A request that fails or is not answered in 30 s is logged, and repeated once.
///
/// # Errors
/// There are no credentials, or they cannot be used.
pub async fn connect(way: &Way) -> Result<kube::Client, ClientError> {
    connect_with_limits(way, &LIMITS).await
}

/// Like [`connect`]. A request gets one attempt for each time limit in `limits`.
///
/// The client's connections run on the runtime of the caller.
///
/// # Errors
/// See [`connect`].
pub async fn connect_with_limits(
    way: &Way,
    limits: &'static [Duration],
) -> Result<kube::Client, ClientError> {
    let configs = match way.api_server.as_deref() {
        None => vec![kube::Config::infer().await?],
        Some(urls) => {
            let pod = kube::Config::incluster_dns().map_err(|source| ClientError::InCluster {
                url: urls.to_owned(),
                source,
            })?;
            configs_for(urls, &pod)?
        }
    };
    let namespace = configs.first().map(|it| it.default_namespace.clone());
    let requests = requests::service(servers_of(&configs)?, limits);
    let client = ClientBuilder::new(requests, namespace.unwrap_or_default());
    let Some(path) = &way.record else {
        return Ok(client.build());
    };
    let recorder = Recorder::create(path).map_err(|source| ClientError::Record {
        path: path.clone(),
        source,
    })?;
    let recorded = layer_fn(|inner| Recorded {
        inner,
        recorder: recorder.clone(),
    });
    Ok(client.with_layer(&recorded).build())
}

/// Returns the ways to reach each of these URLs, with the credentials and the CA of `pod`.
fn configs_for(urls: &str, pod: &kube::Config) -> Result<Vec<kube::Config>, ClientError> {
    let mut configs = Vec::new();
    for url in urls.split(',') {
        let address = url.starts_with("https://").then(|| url.parse::<Uri>().ok());
        let address = address.flatten();
        let mut config = pod.clone();
        config.cluster_url = address.ok_or_else(|| ClientError::Address(url.to_owned()))?;
        let host = config.cluster_url.host().unwrap_or_default();
        let has_name = host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
        // A gateway in front of hosted control planes chooses one by the name in the handshake.
        let by_own_name = has_name.then(|| config.clone());
        // Every API server's certificate contains this name. Not every one contains its address.
        config.tls_server_name = Some(API_SERVER_NAME.to_owned());
        configs.push(config);
        configs.extend(by_own_name);
    }
    Ok(configs)
}

fn servers_of(configs: &[kube::Config]) -> Result<Servers, ClientError> {
    let server = |config: &kube::Config| {
        let client = match &config.auth_info.exec {
            Some(exec) => Ok(plugin::client(config, exec)),
            None => transport::client(config),
        };
        let url = config.cluster_url.to_string();
        Ok(Server {
            url: url.trim_end_matches('/').to_owned(),
            client: client.map_err(|error| ClientError::Unusable(Box::new(error)))?,
        })
    };
    let servers: Result<Vec<Server>, ClientError> = configs.iter().map(server).collect();
    Ok(Servers::new(servers?))
}

const API_SERVER_NAME: &str = "kubernetes.default.svc";
/// Time limits of the attempts of a request. The last is longer than an API server's own, 60 s.
const LIMITS: [Duration; 2] = [Duration::from_secs(30), Duration::from_secs(70)];

#[cfg(test)]
mod tests;
