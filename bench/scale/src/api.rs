//! The API server of a measured cluster: a stand-in in this process, or etcd and kube-apiserver.
//!
//! weft reaches both over mutual TLS. This program calls the stand-in directly, because 150,000
//! pods would take minutes of requests.

mod real;
mod selector;
mod serve;
mod store;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use http::Method;
use serde_json::{Value, json};
use tokio::task::yield_now;
use weft_stream::pki::{Authority, Period, Subject};
use weft_stream::{PeerName, TlsFiles};

use self::real::RealServer;
use self::serve::StandIn;
use self::store::Store;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServerKind {
    StandIn,
    Real,
}

/// A running server. Dropping it blocks, so that must happen outside of async code.
pub(crate) struct Server {
    running: Running,
    kubeconfig: PathBuf,
}

enum Running {
    StandIn(StandIn),
    Real(RealServer),
}

/// This program's client of a [`Server`].
pub(crate) enum Api {
    StandIn(Arc<Store>),
    Real(kube::Client),
}

impl Server {
    pub(crate) fn start(kind: ServerKind, directory: &Path, logs: &Path) -> Result<Server> {
        let (authority, _) = Authority::create("API server", Period::days(365))?;
        let ca_certificate = directory.join("api-ca.pem");
        fs::write(&ca_certificate, authority.certificate())?;
        let issue = |name: &str, subject| -> Result<TlsFiles> {
            let issued = authority.issue(&subject, Period::days(365))?;
            let files = TlsFiles {
                private_key: directory.join(format!("{name}.key")),
                certificate: directory.join(format!("{name}.pem")),
                ca_certificate: ca_certificate.clone(),
            };
            fs::write(&files.private_key, issued.private_key.reveal())?;
            fs::write(&files.certificate, issued.certificate)?;
            Ok(files)
        };
        let server = issue("api-server", Subject::Node(PeerName::new("localhost")?))?;
        let client = issue("api-client", Subject::Controller("weft".to_owned()))?;
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "scale",
            "contexts": [{"name": "scale", "context": {"cluster": "scale", "user": "weft"}}],
            "clusters": [{"name": "scale", "cluster": {
                "server": format!("https://localhost:{PORT}"),
                "certificate-authority": ca_certificate,
            }}],
            "users": [{"name": "weft", "user": {
                "client-certificate": client.certificate, "client-key": client.private_key,
            }}],
        });
        let kubeconfig = directory.join("kubeconfig");
        fs::write(&kubeconfig, config.to_string())?;
        let running = match kind {
            ServerKind::StandIn => Running::StandIn(StandIn::start(PORT, server)?),
            ServerKind::Real => Running::Real(RealServer::start(PORT, &server, directory, logs)?),
        };
        Ok(Server {
            running,
            kubeconfig,
        })
    }

    pub(crate) fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Describes the requests that the stand-in has refused only because it is not a real server.
    pub(crate) fn unsupported(&self) -> Vec<String> {
        match &self.running {
            Running::StandIn(stand_in) => stand_in.store.unsupported(),
            Running::Real(_) => Vec::new(),
        }
    }
}

impl Api {
    /// Waits until the server is ready.
    pub(crate) async fn connect(server: &Server) -> Result<Api> {
        Ok(match &server.running {
            Running::StandIn(stand_in) => Api::StandIn(stand_in.store.clone()),
            Running::Real(real) => Api::Real(real.connect(&server.kubeconfig).await?),
        })
    }

    /// Creates an object, and returns its UID.
    pub(crate) async fn create(&self, object: Value) -> Result<String> {
        let path = collection_path(&object).context("the object has no kind")?;
        let created = self.request(Method::POST, &path, object).await?;
        let uid = created["metadata"]["uid"].as_str();
        Ok(uid.context("the created object has no UID")?.to_owned())
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Value> {
        self.request(Method::GET, path, Value::Null).await
    }

    pub(crate) async fn patch_status(&self, path: &str, patch: Value) -> Result<()> {
        let path = format!("{path}/status");
        self.request(Method::PATCH, &path, patch).await.map(drop)
    }

    /// Deletes an object at once, as a kubelet does after the end of a pod.
    pub(crate) async fn delete(&self, path: &str) -> Result<()> {
        let options = json!({"gracePeriodSeconds": 0});
        self.request(Method::DELETE, path, options).await.map(drop)
    }

    async fn request(&self, method: Method, path: &str, body: Value) -> Result<Value> {
        let reply = match self {
            Api::StandIn(store) => {
                // Otherwise a long series of requests would never let the guard run.
                yield_now().await;
                let reply = store.execute(&method, path, store::MERGE_PATCH, body);
                reply.map_err(anyhow::Error::from)
            }
            Api::Real(client) => real::request(client, &method, path, &body).await,
        };
        reply.with_context(|| format!("API server: {method} {path}"))
    }
}

fn collection_path(object: &Value) -> Option<String> {
    let root = match object["apiVersion"].as_str()? {
        "v1" => "/api/v1".to_owned(),
        group => format!("/apis/{group}"),
    };
    let kind = object["kind"].as_str()?.to_lowercase();
    let plural = match kind.strip_suffix('y') {
        Some(stem) => format!("{stem}ies"),
        None => format!("{kind}s"),
    };
    Some(match object["metadata"]["namespace"].as_str() {
        Some(namespace) => format!("{root}/namespaces/{namespace}/{plural}"),
        None => format!("{root}/{plural}"),
    })
}

/// The sandbox has a network of its own, so this port is free.
const PORT: u16 = 6443;

/// The addresses of Services.
pub(crate) const SERVICE_NETWORK: &str = "10.96.0.0/16";
