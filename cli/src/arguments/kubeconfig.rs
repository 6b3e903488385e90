//! kubectl's options for the cluster that a command reads with the user's credentials.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::{Context as _, Result, bail};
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
        let kubeconfig = self.read()?;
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

    /// Returns the namespace of objects that name none, without asking the cluster. A kubeconfig
    /// is only needed if an option names it or one of its contexts.
    pub(crate) fn namespace(&self) -> Result<String> {
        let kubeconfig = match self.read() {
            Err(_) if self.kubeconfig.is_none() && self.context.is_none() => {
                config::Kubeconfig::default()
            }
            read => read?,
        };
        let name = self.context.clone().or(kubeconfig.current_context);
        let mut contexts = kubeconfig.contexts.into_iter();
        let context = contexts.find(|it| Some(&it.name) == name.as_ref());
        if let (Some(name), None) = (&self.context, &context) {
            bail!("the kubeconfig has no context {name}; correct --context, or use -n NAMESPACE");
        }
        let namespace = context.and_then(|it| it.context?.namespace);
        let namespace = namespace.filter(|it| !it.is_empty());
        Ok(namespace.unwrap_or_else(|| "default".to_owned()))
    }

    fn read(&self) -> Result<config::Kubeconfig> {
        let kubeconfig = match &self.kubeconfig {
            Some(path) => config::Kubeconfig::read_from(path),
            None => config::Kubeconfig::read(),
        };
        kubeconfig.context("no kubeconfig; set KUBECONFIG, or use --kubeconfig")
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_namespace_is_that_of_the_chosen_context() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "current-context: a\ncontexts:
- {name: a, context: {cluster: c, namespace: shop}}
- {name: b, context: {cluster: c}}";
        std::fs::write(&file, text).unwrap();
        let namespace = |context: Option<&str>| {
            let options = Kubeconfig {
                kubeconfig: Some(file.path().to_owned()),
                context: context.map(str::to_owned),
                cluster: None,
                user: None,
            };
            options.namespace().ok()
        };
        assert_eq!(namespace(None).unwrap(), "shop");
        assert_eq!(namespace(Some("b")).unwrap(), "default");
        assert_eq!(namespace(Some("c")), None);
    }
}
