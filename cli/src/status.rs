//! The status socket: where it is by default, and `weft status --json` and `--ready`, which read
//! it.
//!
//! Probes of pods run these two. So they ask one process, and succeed whatever the state of the
//! network is.
//!
//! Must not: wait for the controller's main loop.

use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use tokio::{io::AsyncReadExt as _, net::UnixStream};
use weft_controller::Status;

use crate::{arguments::inspect::Status as Arguments, terminal};

pub(crate) async fn run(socket: &Path, arguments: &Arguments) -> Result<()> {
    let (status, line) = read(socket).await?;
    if arguments.ready {
        ensure!(
            status.generation > 0,
            "not ready: the controller has compiled no flows yet, because it waits for the database or the nodes"
        );
        return Ok(());
    }
    Ok(terminal::write_stdout(&line)?)
}

/// Returns the status that a socket serves, and its line of JSON.
pub(crate) async fn read(socket: &Path) -> Result<(Status, String)> {
    let stream = UnixStream::connect(socket)
        .await
        .with_context(|| no_answer(socket));
    let mut line = String::new();
    stream?.read_to_string(&mut line).await?;
    let status: Status =
        serde_json::from_str(&line).with_context(|| socket.display().to_string())?;
    Ok((status, line))
}

pub(crate) fn no_answer(socket: &Path) -> String {
    format!(
        "no weft run or weft controller answers at {}",
        socket.display()
    )
}

/// The status socket of the controller of the database with this unix socket. Each database has
/// another one.
pub(crate) fn next_to(database: &Path) -> PathBuf {
    match database.ends_with(DATABASE_SOCKET) {
        true => database.with_file_name("status.sock"),
        false => database.with_added_extension("status"),
    }
}

/// The usual unix socket of the database of the controller with this status socket.
pub(crate) fn database_beside(socket: &Path) -> PathBuf {
    socket.with_file_name(DATABASE_SOCKET)
}

/// The socket that a controller serves without `--status-socket`. `None` if it cannot be created,
/// or another controller serves it.
pub(crate) fn default_socket(database: Option<&Path>) -> Option<PathBuf> {
    let socket = database.map_or_else(|| DEFAULT_SOCKET.into(), next_to);
    let try_out = || {
        // A controller that stands by serves only queries.
        let sockets = [socket.clone(), weft_replica::query_socket(&socket)];
        if (sockets.iter()).any(|it| std::os::unix::net::UnixStream::connect(it).is_ok()) {
            return Err(std::io::ErrorKind::AddrInUse.into());
        }
        socket.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        let _may_be_missing = std::fs::remove_file(&socket);
        UnixListener::bind(&socket)?;
        std::fs::remove_file(&socket)
    };
    if let Err(error) = try_out() {
        tracing::info!(%error, "{}: cannot listen; weft status needs another --status-socket", socket.display());
        return None;
    }
    Some(socket)
}

pub(crate) const DEFAULT_SOCKET: &str = "/run/weft/status.sock";
const DATABASE_SOCKET: &str = "nb.sock";
