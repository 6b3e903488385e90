//! `weft clean-up`: the part of the removal that concerns the API server.

use std::path::PathBuf;

use anyhow::Result;
use clap::Args;
use weft_northd::kubernetes::{self, Way};

use crate::api_server::{self, HostIp};

/// Options of `weft clean-up`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft clean-up         in a pod, or with KUBECONFIG")]
pub(crate) struct CleanUp {
    /// URL of the API server, for a pod with a service account
    #[arg(long, env = "WEFT_API_SERVER", value_name = "URL")]
    api_server: Option<String>,

    /// Address of the node that weft runs on; may be empty. Without --api-server, weft looks for
    /// the API server as weft run does
    #[arg(long, value_name = "ADDRESS")]
    host_ip: Option<HostIp>,

    /// File of weft find-api-server. Without --api-server, weft also looks for the API server at
    /// its URLs
    #[arg(long, value_name = "FILE")]
    api_servers_from: Option<PathBuf>,

    /// Namespace of the controllers. Nothing is removed while one exists there
    #[arg(
        long,
        env = "POD_NAMESPACE",
        value_name = "NAME",
        default_value = "weft-system"
    )]
    namespace: String,
}

pub(crate) async fn run(arguments: CleanUp) -> Result<()> {
    let file = arguments.api_servers_from.as_deref();
    let way = Way {
        api_server: api_server::urls(arguments.api_server.as_deref(), arguments.host_ip, file),
        record: None,
    };
    let client = kubernetes::connect(&way).await?;
    Ok(kubernetes::clean_up(&client, &arguments.namespace).await?)
}
