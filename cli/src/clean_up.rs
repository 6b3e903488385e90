//! `weft clean-up`: the part of the removal that concerns the API server.
//!
//! Must not: change a node; `weft-cni uninstall` does.

use std::net::IpAddr;

use anyhow::Result;
use clap::Args;
use weft_northd::kubernetes::{self, Way};

use crate::arguments::api_server_url;

/// Options of `weft clean-up`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft clean-up         in a pod, or with KUBECONFIG")]
pub(crate) struct CleanUp {
    /// URL of the API server, for a pod with a service account
    #[arg(long, env = "WEFT_API_SERVER", value_name = "URL")]
    api_server: Option<String>,

    /// Address of the node that weft runs on. Without --api-server, the API server at port 6443 of this address is used
    #[arg(long, value_name = "ADDRESS")]
    host_ip: Option<IpAddr>,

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
    let way = Way {
        api_server: api_server_url(arguments.api_server.as_ref(), arguments.host_ip),
        record: None,
    };
    let client = kubernetes::connect(&way).await?;
    Ok(kubernetes::clean_up(&client, &arguments.namespace).await?)
}
