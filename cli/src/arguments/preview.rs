//! The options of `weft preview` and `weft suggest`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};
use weft_schema::internal::settings::{Setting, Values};

use super::kubeconfig::Kubeconfig;
use super::target::Target;

/// Options of `weft preview`.
#[derive(Args, Debug)]
#[command(
    group = ArgGroup::new("change").args(["filename", "delete"]).required(true).multiple(true),
    after_help = "Examples:
  weft preview -f policy.yaml                 against kubectl's cluster
  weft preview --delete policy.yaml
  helm template shop . | weft preview -n shop -f -
  weft preview --manifests old -f new --prune --fail-on open
  weft preview --manifests net -f policy.yaml --record connections.json

It changes nothing.
Exit status: 0 no recorded connection breaks, 1 one breaks or --fail-on applies, 2 wrong usage, 3 not known."
)]
pub(crate) struct Preview {
    /// File or directory with objects to apply, or - for stdin; can be repeated
    #[arg(short, long, value_name = "PATH")]
    pub(crate) filename: Vec<PathBuf>,

    /// File or directory with objects to delete; can be repeated
    #[arg(long, value_name = "PATH")]
    pub(crate) delete: Vec<PathBuf>,

    /// Delete all objects of --manifests that -f lacks
    #[arg(long, requires_all = ["manifests", "filename"])]
    pub(crate) prune: bool,

    /// Namespace of objects that have none [default: that of the context, or default]
    #[arg(short, long, value_name = "NAMESPACE")]
    pub(crate) namespace: Option<String>,

    /// Also exit with 1 if possible connections open, or close
    #[arg(long, value_enum, value_name = "EFFECT", value_delimiter = ',')]
    pub(crate) fail_on: Vec<Effect>,

    /// Compare only possible connections, and ask no controller
    #[arg(long, conflicts_with = "record")]
    pub(crate) no_record: bool,

    /// Print one line of JSON
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) sources: Sources,
}

/// An effect on possible connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Effect {
    Open,
    Close,
}

/// Options of `weft suggest`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft suggest shop > policies.yaml
  weft suggest shop --manifests net --record connections.json

It applies nothing. The policies go to stdout, and their preview goes to stderr.
Exit status: 0 they allow all recorded connections, 1 they leave some out, 2 wrong usage, 3 not known.")]
pub(crate) struct Suggest {
    /// The namespace to write policies for
    #[arg(value_name = "NAMESPACE")]
    pub(crate) namespace: String,

    #[command(flatten)]
    pub(crate) sources: Sources,
}

/// Options for the present objects and the record.
#[derive(Args, Debug)]
pub(crate) struct Sources {
    /// File or directory with the present objects; can be repeated [default: read kubectl's
    /// cluster]
    #[arg(long, value_name = "PATH")]
    pub(crate) manifests: Vec<PathBuf>,

    /// File of weft connections --pods --json [default: ask the cluster; with --manifests, the
    /// controller at --socket if that is given]
    #[arg(long, value_name = "FILE")]
    pub(crate) record: Option<PathBuf>,

    /// Key of the ConfigMap weft, such as clusterCIDRs=10.244.0.0/16; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    pub(crate) set: Vec<(String, String)>,

    #[command(flatten)]
    pub(crate) kubeconfig: Kubeconfig,

    #[command(flatten)]
    pub(crate) target: Target,
}

fn setting(word: &str) -> Result<(String, String), String> {
    let (key, value) = word.split_once('=').ok_or("write KEY=VALUE")?;
    let setting =
        Setting::find(key).ok_or("no such key; docs/reference/configuration.md lists them")?;
    setting.read(&mut Values::default(), value)?;
    Ok((key.to_owned(), value.to_owned()))
}
