//! Starts a server for an example, and waits until it listens.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::time::{interval, timeout};

/// A process on the loopback interface. It ends when this is dropped.
pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    /// The file with its standard output, `served.log` in its working directory.
    #[allow(dead_code, reason = "only one example reads it")]
    pub(crate) log: PathBuf,
    pub(crate) process: Child,
    _folder: TempDir,
}

impl Server {
    /// Runs a shell command in a new folder with one file. `PORT` in its text becomes a free port.
    pub(crate) async fn start(file: &str, text: &str, command: &str) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let address = TcpListener::bind("127.0.0.1:0").await?.local_addr()?;
        let text = text.replace("PORT", &address.port().to_string());
        fs::write(folder.path().join(file), text)?;
        let log = folder.path().join("served.log");
        let process = Command::new("sh")
            .args(["-ec", command])
            .current_dir(folder.path())
            .stdout(File::create(&log)?)
            .kill_on_drop(true)
            .spawn()?;
        let mut server = Self {
            address,
            log,
            process,
            _folder: folder,
        };
        let listening = async {
            let mut ticks = interval(Duration::from_millis(50));
            while TcpStream::connect(address).await.is_err() {
                ticks.tick().await;
            }
        };
        tokio::select! {
            status = server.process.wait() => bail!("{command}: {}; {REMEDY}", status?),
            waited = timeout(START, listening) => waited.context(command.to_owned())?,
        }
        Ok(server)
    }
}

pub(crate) const REMEDY: &str = "run: xtask/setup.sh servers";
/// Go compiles its server first.
const START: Duration = Duration::from_secs(600);
