//! Traces many packets in a network that exists only as rows, for `weft preview` and staged
//! policies.

use std::net::IpAddr;

use uuid::Uuid;
use weft_compiler::internal::{Event, Outcome, apply_updates, assume_resolved, interpret};
use weft_compiler::{Compiler, Options};
use weft_schema::internal::RowUpdate;
use weft_schema::internal::domain_name::Pattern;

use super::verdict::Attempt;
use super::{Sending, Unsent, paths};
use crate::connections::Transport;
use crate::directory::Directory;
use crate::placement::with_nodes;

/// The first packet of a connection, between ports that are known by name.
#[derive(Clone, Debug)]
pub struct Opening {
    /// Name of the port at which it enters.
    pub from: String,
    /// Its source, if that port is a host's and forwards it for a client outside the cluster.
    pub client: Option<IpAddr>,
    /// Name of the port that it has to reach. `None` accepts any.
    pub to: Option<String>,
    /// Its destination.
    pub target: IpAddr,
    /// Its protocol.
    pub protocol: Transport,
    /// Its destination port. Ignored for ICMP.
    pub port: u16,
    /// The domain names that the sender has resolved to its destination.
    pub resolved: Vec<Pattern>,
}

/// The result of an [`Opening`].
#[derive(Clone, Debug, Default)]
pub struct Fate {
    /// True if at least one of its paths reaches a receiver.
    pub is_delivered: bool,
    /// The ACLs that have matched it, in the order of their evaluation.
    pub acls: Vec<Uuid>,
    /// Why its first path ends, as a part of a sentence.
    pub cause: String,
}

/// Compiles rows for traces alone.
pub(crate) fn compiled(rows: Vec<RowUpdate>) -> (Directory, Compiler) {
    let inputs = with_nodes(rows, None);
    let mut directory = Directory::default();
    let mut compiler = Compiler::new(Options {
        keeps_logical_flows: false,
        ..Options::default()
    });
    for input in &inputs {
        directory.apply(input);
    }
    apply_updates(&mut compiler, inputs);
    compiler.compile();
    (directory, compiler)
}

/// Compiles rows, and traces each packet.
#[must_use]
pub fn trace_all(rows: Vec<RowUpdate>, openings: &[Opening]) -> Vec<Fate> {
    let (directory, mut compiler) = compiled(rows);
    let sendings = Vec::from_iter(openings.iter().map(|it| sending(&directory, &compiler, it)));
    // One excerpt for all packets, so that the flows of a unit are written only once.
    let mut excerpt = compiler.excerpt();
    let fates = sendings
        .into_iter()
        .zip(openings)
        .map(|(sending, opening)| match sending {
            Ok(it) => {
                assume_resolved(&mut excerpt, opening.resolved.iter().cloned());
                let outcome = interpret(&excerpt, &it.node, it.switch, &it.from.name, &it.packet);
                fate(&directory, &it, &outcome)
            }
            Err(Unsent::Ended(path)) => unsent(&path.end),
            Err(Unsent::Failure(failure)) => unsent(&failure.message),
        });
    fates.collect()
}

fn sending<'a>(
    directory: &'a Directory,
    compiler: &Compiler,
    opening: &Opening,
) -> Result<Sending<'a>, Unsent> {
    let port = |name: &str| {
        let missing = || Unsent::wrong(format!("No port is named {name}."));
        directory.port(name).ok_or_else(missing)
    };
    let attempt = Attempt {
        from: port(&opening.from)?,
        client: opening.client,
        to: opening.to.as_deref().map(port).transpose()?,
        target: opening.target,
        protocol: opening.protocol,
        port: opening.port,
    };
    attempt.sending(directory, compiler)
}

fn fate(directory: &Directory, sending: &Sending<'_>, outcome: &Outcome) -> Fate {
    let paths = paths::of(directory, &[], sending, outcome);
    let acls = outcome.trace.iter().filter_map(|event| match event {
        Event::Matched { flow, rule, .. } if rule.is_some() => Some(flow.owner?.uuid),
        _ => None,
    });
    let end = paths.first().map_or("", |path| match path.cause.as_str() {
        "" => &path.end,
        cause => cause,
    });
    Fate {
        is_delivered: paths.iter().any(|path| path.is_delivered),
        acls: acls.collect(),
        ..unsent(end)
    }
}

fn unsent(sentence: &str) -> Fate {
    Fate {
        cause: sentence.trim_end_matches('.').to_owned(),
        ..Fate::default()
    }
}
