//! The command line of `weft connections`.

use std::time::Duration;

use clap::Args;
use k8s_openapi::jiff::SignedDuration;

use super::target::Common;

/// Options of `weft connections`.
#[derive(Args, Debug)]
pub(crate) struct Connections {
    /// Only connections from or to this namespace; also the namespace of names that have none
    /// [default: all]
    #[arg(short, long, value_name = "NAMESPACE")]
    pub(crate) namespace: Option<String>,

    /// Only this sender: a workload or a pod (namespace/name), NAMESPACE/, nodes, node/NAME,
    /// outside, an address or a network
    #[arg(long, value_name = "SENDER")]
    pub(crate) from: Option<String>,

    /// Only this receiver: like --from, or a domain name
    #[arg(long, value_name = "RECEIVER")]
    pub(crate) to: Option<String>,

    /// Only connections that a policy has denied
    #[arg(long)]
    pub(crate) denied: bool,

    /// Only lines with a connection in this time, such as 90s, 10m or 24h. Their counts include
    /// earlier ones
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) since: Option<Duration>,

    /// List pods and their addresses instead of workloads
    #[arg(long)]
    pub(crate) pods: bool,

    /// Print new connections until Ctrl-C; with --json, one object for each line that has some
    #[arg(short, long)]
    pub(crate) follow: bool,

    #[command(flatten)]
    pub(crate) common: Common,
}

fn duration(text: &str) -> Result<Duration, &'static str> {
    let duration = text.parse::<SignedDuration>().ok();
    let duration = duration.and_then(|it| Duration::try_from(it).ok());
    duration.ok_or("not a duration; write 90s, 10m or 24h, for example")
}
