//! The options that the commands which ask a running controller share.

use std::path::PathBuf;

use clap::Args;

use super::Database;

/// Options that find the controller.
#[derive(Args, Debug)]
pub(crate) struct Target {
    /// The --status-socket of weft run or weft controller
    /// [default: next to the socket of --db; /run/weft/status.sock]
    #[arg(long, env = "WEFT_SOCKET", value_name = "PATH")]
    pub(crate) socket: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) database: Database,
}

/// Options of every command that prints an answer.
#[derive(Args, Debug)]
pub(crate) struct Common {
    /// Print one line of JSON
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) target: Target,
}

/// Options of `weft pod`.
#[derive(Args, Debug)]
pub(crate) struct Pod {
    /// A pod (namespace/name), a logical switch port, or an address
    #[arg(value_name = "POD")]
    pub(crate) name: String,

    /// Namespace, if the name has none
    #[arg(short, long, value_name = "NAMESPACE", default_value = "default")]
    pub(crate) namespace: String,

    #[command(flatten)]
    pub(crate) common: Common,
}
