//! The command line of `weft connections`. Filters have the names of `hubble observe`.

use std::path::PathBuf;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use weft_inspect::internal::connections::{Condition, Detail, Outcome, Selection, Transport};

use super::target::Common;

/// Options of `weft connections`.
#[derive(Args, Debug)]
pub(crate) struct Connections {
    /// Only connections from or to this namespace; also the namespace of names that have none
    /// [default: all]
    #[arg(short, long, value_name = "NAMESPACE")]
    namespace: Vec<String>,

    /// List pods and their addresses instead of workloads
    #[arg(long)]
    pods: bool,

    /// List the requests of connections with HTTP rules, by method, host, path and status
    #[arg(long, conflicts_with = "follow")]
    requests: bool,

    /// Print new connections until Ctrl-C; with --json, one object for each line that has some
    #[arg(short, long)]
    pub(crate) follow: bool,

    /// Merge the record into this file, for --record of weft preview and weft suggest
    #[arg(long, value_name = "FILE", conflicts_with_all = ["follow", "Filters"])]
    pub(crate) save: Option<PathBuf>,

    /// With --save: read the ConfigMaps in which the replicas store the record, and need no kubectl
    /// exec
    #[arg(long, requires = "save", conflicts_with_all = ["namespace", "pods"])]
    pub(crate) stored: bool,

    #[command(flatten)]
    pub(crate) common: Common,

    #[command(flatten)]
    filters: Filters,
}

/// A line must pass all filters. One that is repeated accepts any of its values.
#[derive(Args, Debug)]
#[command(next_help_heading = "Filters")]
struct Filters {
    /// Only this sender: a workload or a pod (namespace/name), NAMESPACE/, nodes, node/NAME,
    /// outside, an address or a network
    #[arg(long, value_name = "SENDER", visible_aliases = ["from-pod", "from-workload", "from-ip"])]
    from: Vec<String>,

    /// Only this receiver: like --from, or a domain name
    #[arg(long, value_name = "RECEIVER", visible_aliases = ["to-pod", "to-workload", "to-ip", "to-fqdn"])]
    to: Vec<String>,

    /// Only this sender or receiver
    #[arg(long, value_name = "END", visible_aliases = ["workload", "ip", "fqdn"])]
    pod: Vec<String>,

    /// Only senders in this namespace
    #[arg(long, value_name = "NAMESPACE")]
    from_namespace: Vec<String>,

    /// Only receivers in this namespace
    #[arg(long, value_name = "NAMESPACE")]
    to_namespace: Vec<String>,

    /// Only from or to workloads that now have a pod with these labels, such as app=web,tier!=test
    #[arg(short, long, value_name = "SELECTOR")]
    label: Vec<String>,

    /// Like --label, for senders
    #[arg(long, value_name = "SELECTOR")]
    from_label: Vec<String>,

    /// Like --label, for receivers
    #[arg(long, value_name = "SELECTOR")]
    to_label: Vec<String>,

    /// Only this port of the receiver
    #[arg(
        long,
        value_name = "PORT",
        visible_alias = "to-port",
        value_delimiter = ','
    )]
    port: Vec<u16>,

    /// Only this protocol
    #[arg(long, ignore_case = true, value_delimiter = ',')]
    protocol: Vec<Protocol>,

    /// Only this verdict; FORWARDED, DROPPED and AUDIT mean the same
    #[arg(long, ignore_case = true, value_delimiter = ',')]
    verdict: Vec<Verdict>,

    /// The same as --verdict denied
    #[arg(long)]
    denied: bool,

    /// Only connections with an end on this node
    #[arg(long, value_name = "NODE", visible_alias = "node")]
    node_name: Vec<String>,

    /// Only lines with a connection since then: 90s, 10m, 30d or 2026-01-31T12:00:00Z. Their counts
    /// include earlier ones
    #[arg(long, value_name = "TIME", value_parser = Time::parse)]
    since: Option<Time>,

    /// Only lines with a connection until then
    #[arg(long, value_name = "TIME", value_parser = Time::parse)]
    until: Option<Time>,
}

impl Connections {
    /// Returns the query at a time, in milliseconds since the Unix epoch.
    pub(crate) fn selection(&self, now_ms: u64) -> Selection {
        let (given, mut conditions) = (&self.filters, Vec::new());
        let mut add = |ends, names: &[String], selectors: &[String]| {
            conditions.extend((names.len() + selectors.len() > 0).then(|| Condition {
                ends,
                names: names.into(),
                selectors: selectors.into(),
                selected: Vec::new(),
            }));
        };
        let whole =
            |namespaces: &[String]| Vec::from_iter(namespaces.iter().map(|it| format!("{it}/")));
        for (ends, namespaces, labels) in [
            (EITHER, &[][..], &given.label),
            (SENDER, &given.from_namespace, &given.from_label),
            (RECEIVER, &given.to_namespace, &given.to_label),
        ] {
            add(ends, &whole(namespaces), &[]);
            add(ends, &[], labels);
        }
        // Replicas of earlier versions know only the fields for one value.
        let mut single = |ends, values: &[String], names: &[String]| match values {
            [only] => Some(only.clone()),
            _ => {
                add(ends, names, &[]);
                None
            }
        };
        Selection {
            namespace: single(EITHER, &self.namespace, &whole(&self.namespace)),
            from: single(SENDER, &given.from, &given.from),
            to: single(RECEIVER, &given.to, &given.to),
            around: single(EITHER, &given.pod, &given.pod),
            conditions,
            is_denied_only: given.denied,
            within_ms: given.since.map(|it| now_ms.saturating_sub(it.at(now_ms))),
            until_ms: given.until.map(|it| it.at(now_ms)),
            ports: given.port.clone(),
            protocols: given.protocol.iter().map(|it| it.0).collect(),
            outcomes: given.verdict.iter().map(|it| it.0).collect(),
            nodes: given.node_name.clone(),
            has_requests: self.requests || self.save.is_some(),
            detail: if self.pods {
                Detail::Pods
            } else {
                Detail::Workloads
            },
            limit: None,
        }
    }
}

/// A time on the command line, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Time {
    Ago(u64),
    /// Since the Unix epoch.
    At(u64),
}

impl Time {
    pub(crate) fn parse(text: &str) -> Result<Time, &'static str> {
        let days = text.strip_suffix('d').and_then(|it| it.parse::<u32>().ok());
        let ago = days.map(|it| SignedDuration::from_hours(24 * i64::from(it)));
        let ago = ago.or_else(|| text.parse().ok());
        let ago = ago
            .and_then(|it| it.as_millis().try_into().ok())
            .map(Time::Ago);
        let at = || {
            text.parse::<Timestamp>()
                .ok()?
                .as_millisecond()
                .try_into()
                .ok()
        };
        ago.or_else(|| at().map(Time::At)).ok_or(
            "not a duration or a time; write 90s, 10m, 30d or 2026-01-31T12:00:00Z, for example",
        )
    }

    /// Returns it in milliseconds since the Unix epoch.
    pub(crate) fn at(self, now_ms: u64) -> u64 {
        match self {
            Time::Ago(age) => now_ms.saturating_sub(age),
            Time::At(time) => time,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Protocol(Transport);

impl ValueEnum for Protocol {
    fn value_variants<'a>() -> &'a [Self] {
        &[
            Self(Transport::Tcp),
            Self(Transport::Udp),
            Self(Transport::Sctp),
            Self(Transport::Icmp),
        ]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(self.0.name()))
    }
}

#[derive(Clone, Copy, Debug)]
struct Verdict(Outcome);

impl ValueEnum for Verdict {
    fn value_variants<'a>() -> &'a [Self] {
        &[
            Self(Outcome::Allowed),
            Self(Outcome::Denied),
            Self(Outcome::WouldBeDenied),
        ]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(match self.0 {
            Outcome::Allowed => PossibleValue::new("allowed").alias("forwarded"),
            Outcome::Denied => PossibleValue::new("denied").alias("dropped"),
            Outcome::WouldBeDenied => PossibleValue::new("would-deny").aliases(["audit", "staged"]),
        })
    }
}

/// Values of [`Condition::ends`].
const EITHER: [bool; 2] = [true, true];
const SENDER: [bool; 2] = [true, false];
const RECEIVER: [bool; 2] = [false, true];
