//! etcd and kube-apiserver from `PATH`, and requests to them.
//!
//! No controller manager and no scheduler runs. Every client with a certificate may do anything,
//! within the server's usual limits of priority and fairness.

use std::cell::RefCell;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use http::header::CONTENT_TYPE;
use http::{Method, Request};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Client, Config};
use serde_json::Value;
use tokio::time::sleep;
use weft_lab::api_server::ApiServer;
use weft_stream::TlsFiles;

use super::SERVICE_NETWORK;
use super::store::MERGE_PATCH;
use crate::child::Child;

pub(super) struct RealServer {
    processes: RefCell<[Child; 2]>,
}

impl RealServer {
    pub(super) fn start(port: u16, tls: &TlsFiles, directory: &Path, logs: &Path) -> Result<Self> {
        let identity = [&*tls.certificate, &*tls.private_key];
        let server = ApiServer {
            identity,
            client_ca: &tls.ca_certificate,
            // The server needs a key for tokens, although none is issued.
            token_keys: identity,
            service_networks: SERVICE_NETWORK,
            options: &format!("{OPTIONS} --secure-port={port}"),
        };
        let [etcd, server] = server.programs().map(|(name, arguments)| {
            let (mut command, log) = (Command::new(name), logs.join(format!("{name}.log")));
            Child::start(name, command.args(arguments).current_dir(directory), &log)
        });
        let processes = RefCell::new([etcd?, server?]);
        Ok(RealServer { processes })
    }

    /// Returns a client once the server is ready.
    pub(super) async fn connect(&self, kubeconfig: &Path) -> Result<Client> {
        let (file, options) = (
            Kubeconfig::read_from(kubeconfig)?,
            KubeConfigOptions::default(),
        );
        let client = Client::try_from(Config::from_custom_kubeconfig(file, &options).await?)?;
        let ready = || Request::get("/readyz").body(Vec::new());
        while client.request_text(ready()?).await.is_err() {
            for process in self.processes.borrow_mut().iter_mut() {
                process.check()?;
            }
            sleep(PAUSE).await;
        }
        Ok(client)
    }
}

/// Sends a request, and repeats it while the server reports that it is overloaded.
pub(super) async fn request(
    client: &Client,
    method: &Method,
    path: &str,
    body: &Value,
) -> Result<Value> {
    let (kind, body) = match *method {
        Method::GET => ("application/json", Vec::new()),
        Method::PATCH => (MERGE_PATCH, serde_json::to_vec(body)?),
        _ => ("application/json", serde_json::to_vec(body)?),
    };
    loop {
        let request = Request::builder().method(method).uri(path);
        let request = request.header(CONTENT_TYPE, kind).body(body.clone())?;
        match client.request_text(request).await {
            Err(kube::Error::Api(status)) if status.code == 429 => sleep(PAUSE).await,
            reply => return Ok(serde_json::from_str(&reply?)?),
        }
    }
}

const PAUSE: Duration = Duration::from_millis(250);
const OPTIONS: &str = "--cert-dir=. --bind-address=127.0.0.1 --advertise-address=127.0.0.1
    --endpoint-reconciler-type=none --authorization-mode=AlwaysAllow --anonymous-auth=false
    --disable-admission-plugins=ServiceAccount";
