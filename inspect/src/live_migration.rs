//! Ports that migrate from one node to another, in `weft status` and `weft trace`.

use serde::{Deserialize, Serialize};
use weft_schema::internal::PortRow;
use weft_schema::internal::live_migration::{ACTIVATION_STRATEGY, requested_nodes};
use weft_schema::keys;
use weft_untrusted::printable;

use crate::document::Finding;

/// A port with an interface on two nodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Migration {
    /// Name of the logical switch port.
    pub port: String,
    /// The node that the machine leaves.
    pub source: String,
    /// The node that it moves to.
    pub target: String,
}

/// Returns the lines of `weft status`.
pub(crate) fn findings(migrations: &[Migration]) -> impl Iterator<Item = Finding> {
    let lines = migrations.iter().take(SHOWN).map(|it| {
        let (port, source, target) = (printable(&it.port, NAME_MAX), &it.source, &it.target);
        format!("Port {port} is migrating from {source} to {target}.")
    });
    let more = migrations.len().checked_sub(SHOWN).filter(|it| *it > 0);
    let more = more.map(|more| format!("{more} more ports are migrating."));
    lines.chain(more).map(Finding::fine)
}

/// Returns the note of a trace that ends at this port, if its row requests two nodes.
pub(crate) fn note(port: &PortRow) -> Option<String> {
    let (source, target) = requested_nodes(port.options.get(keys::REQUESTED_CHASSIS)?);
    let (source, target) = (printable(source, NAME_MAX), printable(target?, NAME_MAX));
    let mut note = format!(
        "The port is migrating from {source} to {target}. While both have an interface for it, both get its packets."
    );
    if port.options.contains_key(ACTIVATION_STRATEGY) {
        note += &format!(" {target} drops them until the machine announces itself there.");
    }
    Some(note)
}

const SHOWN: usize = 10;
/// Length of a name in a line, in characters.
const NAME_MAX: usize = 256;
