//! `weft nb`, which serves the northbound database alone, and connections of other commands to such
//! a database.

use std::time::Duration;

use anyhow::{Context, Result};
use weft_ovsdb::internal::connect_to_leader;
use weft_ovsdb::{Access, ConnectOptions, Connection};
use weft_replica::{Northbound, NorthboundConfig};
use weft_schema::nb;
use weft_stream::internal::Remotes;

use crate::{
    arguments::{self, Certificates, Nb},
    certificates, shutdown,
};

/// Serves the database until SIGINT, SIGTERM or SIGHUP.
pub(crate) async fn run(arguments: Nb) -> Result<()> {
    let cancel = shutdown::on_signal()?;
    let config = NorthboundConfig {
        file: arguments.db,
        listen: arguments.listen,
        tls: certificates::northbound(&arguments.certificates)?,
    };
    let database = Northbound::start(config, Access::ReadWrite).await?;
    cancel.cancelled().await;
    database.stop().await;
    Ok(())
}

/// A connection for a long-running part, which reconnects.
pub(crate) fn connect(remote: Remotes, certificates: &Certificates) -> Result<Connection> {
    let mut options = ConnectOptions::default();
    // A controller has only some seconds to find a new leader.
    if remote.is_cluster() {
        options.backoff.1 = Duration::from_secs(1);
    }
    connect_with(remote, certificates, options)
}

/// A connection for a command at a prompt, which fails soon if the server does not answer.
pub(crate) fn connect_now(database: &arguments::Database) -> Result<Connection> {
    connect_now_to(&database.db, &database.certificates)
}

/// Like [`connect_now`].
pub(crate) fn connect_now_to(remote: &Remotes, certificates: &Certificates) -> Result<Connection> {
    let mut options = ConnectOptions {
        request_timeout: Duration::from_secs(5),
        ..ConnectOptions::default()
    };
    // A member that is switched off must leave time for the others.
    if remote.is_cluster() {
        options.connect_timeout = Duration::from_secs(2);
    }
    connect_with(remote.clone(), certificates, options)
}

/// Adds the database's address to an error.
pub(crate) fn with_hint<T>(remote: &Remotes, outcome: Result<T>) -> Result<T> {
    outcome.with_context(|| {
        format!("cannot read {remote}: start weft run there, or name another database with --db")
    })
}

fn connect_with(
    remote: Remotes,
    certificates: &Certificates,
    options: ConnectOptions,
) -> Result<Connection> {
    let options = ConnectOptions {
        // The database's certificate has no fixed name, so any that the controllers' CA has signed
        // is accepted.
        tls: certificates::northbound(certificates)?.map(|tls| tls.to_anyone()),
        ..options
    };
    Ok(connect_to_leader(remote, nb::DATABASE, options))
}
