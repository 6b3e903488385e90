//! kubectl's options for the cluster that a command reads with the user's credentials.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Args;
use kube::config::{self, KubeConfigOptions};
use kube::{Client, Config};

/// Options that select a cluster.
#[derive(Args, Debug)]
pub(crate) struct Kubeconfig {
    /// The kubeconfig file [default: KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,

    /// Context of the kubeconfig [default: its current context]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,

    /// Cluster of the kubeconfig [default: that of the context]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,

    /// User of the kubeconfig [default: that of the context]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
}

impl Kubeconfig {
    /// Returns a client, and the name of its API server for messages.
    pub(crate) async fn client(&self) -> Result<(Client, String)> {
        let kubeconfig = match &self.kubeconfig {
            Some(path) => config::Kubeconfig::read_from(path),
            None => config::Kubeconfig::read(),
        };
        let kubeconfig =
            kubeconfig.context("no kubeconfig; set KUBECONFIG, or use --kubeconfig")?;
        let options = KubeConfigOptions {
            context: self.context.clone(),
            cluster: self.cluster.clone(),
            user: self.user.clone(),
        };
        let config = Config::from_custom_kubeconfig(kubeconfig, &options).await;
        let config = config.context("kubeconfig")?;
        let server = format!("API server {}", config.cluster_url);
        Ok((Client::try_from(config).context(server.clone())?, server))
    }

    /// Returns the same options for kubectl.
    pub(crate) fn words(&self) -> Vec<OsString> {
        let text = |value: &Option<String>| value.clone().map(OsString::from);
        let options = [
            ("--kubeconfig", self.kubeconfig.clone().map(OsString::from)),
            ("--context", text(&self.context)),
            ("--cluster", text(&self.cluster)),
            ("--user", text(&self.user)),
        ];
        let given = options.into_iter();
        let given = given.filter_map(|(name, value)| Some([name.into(), value?]));
        given.flatten().collect()
    }
}
