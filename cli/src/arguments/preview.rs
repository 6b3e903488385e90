//! The options of `weft preview`, `weft suggest` and `weft assert`.

use std::path::PathBuf;

use clap::{ArgGroup, Args, ValueEnum};
use weft_schema::internal::settings::{Setting, Values};

use super::connections::Time;
use super::kubeconfig::Kubeconfig;
use super::target::Target;

/// Options of `weft preview`.
#[derive(Args, Debug)]
#[command(
    group = ArgGroup::new("change").args(["filename", "delete", "set"]).required(true).multiple(true),
    after_help = "Examples:
  weft preview -f policy.yaml                 against kubectl's cluster
  weft preview --delete policy.yaml
  helm template shop . | weft preview -n shop -f -
  weft preview --manifests old -f new --prune --fail-on open
  weft preview --manifests net -f policy.yaml --record connections.json
  weft preview -f policy.yaml --assert rules.txt
  weft preview --set ciliumPolicies=enforce   enforce Cilium's policies

It changes nothing.
Exit status: 0 no recorded connection breaks, 1 one breaks, --fail-on applies or a statement fails, 2 wrong usage, 3 not known."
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

    /// Kind or API group of another project whose objects open nothing, such as Kafka; can be
    /// repeated
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub(crate) ignore_kind: Vec<String>,

    /// File with statements that must hold after the change, as for weft assert; can be repeated
    #[arg(long, value_name = "FILE")]
    pub(crate) assert: Vec<PathBuf>,

    /// Compare only possible connections, and ask no controller
    #[arg(long, conflicts_with_all = ["record", "since"])]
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
#[command(
    override_usage = "weft suggest [OPTIONS] <NAMESPACE>",
    after_help = "Examples:
  weft suggest shop > policies.yaml
  weft suggest shop --staged | kubectl apply -f -
  weft suggest shop --http=8080,9000
  weft suggest shop --manifests net --record connections.json

It applies nothing. The policies go to stdout, and their preview goes to stderr.
Exit status: 0 they allow all recorded connections, 1 they leave some out, 2 wrong usage, 3 not known."
)]
pub(crate) struct Suggest {
    /// The namespace to write policies for
    #[arg(value_name = "NAMESPACE", required_unless_present = "record")]
    namespace: Option<String>,

    /// Write staged policies: weft does not enforce them, and shows what they would deny
    #[arg(long)]
    pub(crate) staged: bool,

    /// Add HTTP rules for connections from pods. A port first gets a rule that only records, and in
    /// a later run the recorded requests [default: 80, 8080, and ports named like http or grpc]
    #[arg(
        long,
        value_name = "PORTS",
        num_args = 0..=1,
        require_equals = true,
        value_delimiter = ',',
        value_parser = clap::value_parser!(u16).range(1..),
        conflicts_with = "staged"
    )]
    pub(crate) http: Option<Vec<u16>>,

    #[command(flatten)]
    pub(crate) sources: Sources,
}

impl Suggest {
    /// Returns the namespace. If it follows the files of `--record`, removes it from these.
    pub(crate) fn take_namespace(&mut self) -> Option<String> {
        let files = &mut self.sources.record;
        let has_several = files.len() > 1;
        let last = || files.pop_if(|it| has_several && it.extension().is_none());
        let last = self.namespace.is_none().then(last).flatten();
        self.namespace
            .take()
            .or_else(|| last?.to_str().map(str::to_owned))
    }
}

/// Options of `weft assert`.
#[derive(Args, Debug)]
#[command(after_help = "Examples:
  weft assert rules.txt                      against kubectl's cluster
  weft assert rules.txt --manifests deploy
  echo 'shop/web reaches shop/db on 5432' | weft assert -

A file has one statement on each line:
  shop/web reaches shop/db on 5432
  only payments/api reaches payments/db
  shop/db reaches only kube-system/coredns and 192.0.2.0/24
  outside never reaches shop/* on tcp:22, udp:1-1023

Exit status: 0 all hold, 1 one fails, 2 wrong usage or an unknown name, 3 not known.")]
pub(crate) struct Assert {
    /// File with statements, or - for stdin
    #[arg(value_name = "FILE", required = true)]
    pub(crate) files: Vec<PathBuf>,

    /// Namespace of objects and names that have none [default: that of the context, or default]
    #[arg(short, long, value_name = "NAMESPACE")]
    pub(crate) namespace: Option<String>,

    /// Kind or API group of another project whose objects have no pods that matter, such as Kafka;
    /// can be repeated
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub(crate) ignore_kind: Vec<String>,

    /// Print one line of JSON
    #[arg(long)]
    pub(crate) json: bool,

    #[command(flatten)]
    pub(crate) objects: Objects,
}

/// Options for the present objects and the record.
#[derive(Args, Debug)]
pub(crate) struct Sources {
    #[command(flatten)]
    pub(crate) objects: Objects,

    /// Files of weft connections --save or --json, or directories of them [default: ask the
    /// cluster; with --manifests, the controller at --socket if that is given]
    #[arg(long, value_name = "FILE", num_args = 1..)]
    pub(crate) record: Vec<PathBuf>,

    /// Leave out the gaps and the absent workloads before this time: 24h, 40d or
    /// 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = Time::parse)]
    pub(crate) since: Option<Time>,

    #[command(flatten)]
    pub(crate) target: Target,
}

/// Options for the present objects.
#[derive(Args, Debug)]
pub(crate) struct Objects {
    /// File or directory with the present objects; can be repeated [default: read kubectl's
    /// cluster]
    #[arg(long, value_name = "PATH")]
    pub(crate) manifests: Vec<PathBuf>,

    /// Key of the ConfigMap weft, such as clusterCIDRs=10.244.0.0/16; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    pub(crate) set: Vec<(String, String)>,

    #[command(flatten)]
    pub(crate) kubeconfig: Kubeconfig,
}

fn setting(word: &str) -> Result<(String, String), String> {
    let (key, value) = word.split_once('=').ok_or("write KEY=VALUE")?;
    let setting =
        Setting::find(key).ok_or("no such key; docs/reference/configuration.md lists them")?;
    setting.read(&mut Values::default(), value)?;
    Ok((key.to_owned(), value.to_owned()))
}
