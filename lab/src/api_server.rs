//! The command lines of a Kubernetes API server and its etcd, as processes on one machine.
//!
//! etcd keeps its data in the folder `etcd` of its working directory, and does not sync it.

use std::path::Path;

/// The files and networks of an API server.
#[derive(Debug)]
pub struct ApiServer<'a> {
    /// The server's certificate, and its private key.
    pub identity: [&'a Path; 2],
    /// Certificate of the CA that signs those of clients.
    pub client_ca: &'a Path,
    /// The public and the private key for the tokens of service accounts.
    pub token_keys: [&'a Path; 2],
    /// The networks of Services, separated by commas.
    pub service_networks: &'a str,
    /// Further options of `kube-apiserver`, separated by white space.
    pub options: &'a str,
}

impl ApiServer<'_> {
    /// Returns the name and the arguments of each program, in the order of their start.
    #[must_use]
    pub fn programs(&self) -> [(&'static str, Vec<String>); 2] {
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(str::to_owned));
        let networks = format!("--service-cluster-ip-range={}", self.service_networks);
        let mut server = [SERVER, &networks, self.options].map(words).concat();
        for (option, file) in [
            ("--tls-cert-file", self.identity[0]),
            ("--tls-private-key-file", self.identity[1]),
            ("--client-ca-file", self.client_ca),
            ("--service-account-key-file", self.token_keys[0]),
            ("--service-account-signing-key-file", self.token_keys[1]),
        ] {
            server.push(format!("{option}={}", file.display()));
        }
        [("etcd", words(ETCD)), ("kube-apiserver", server)]
    }
}

const ETCD: &str = "--data-dir=etcd --unsafe-no-fsync --log-level=warn";
const SERVER: &str = "--etcd-servers=http://127.0.0.1:2379
    --service-account-issuer=https://kubernetes.default.svc.cluster.local";
