//! `SSL`: TLS configuration of the database.

use std::collections::BTreeMap;

use crate::table::table;

table! {
    /// TLS configuration. It contains file names and no keys.
    "OVN_Northbound", "SSL" as Ssl: max_rows(1);

    /// File of the private key.
    private_key: String;
    /// File of the certificate.
    certificate: String;
    /// File of the peer's CA certificate.
    ca_cert: String;
    /// `true` accepts the CA certificate of the first peer.
    bootstrap_ca_cert: bool;
    /// Protocol versions.
    ssl_protocols: String;
    /// Ciphers.
    ssl_ciphers: String;
    /// Ciphers of TLS 1.3.
    ssl_ciphersuites: String;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}
