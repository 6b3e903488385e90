//! The options of a switch port that moves to another node while its machine runs.

use crate::internal::PortRow;
use crate::keys;

/// Key of `Logical_Switch_Port.options`: the packets that open the port on its target node.
pub const ACTIVATION_STRATEGY: &str = "activation-strategy";

/// Key of `Logical_Switch_Port.options`: further values of `iface-id` by which interfaces claim the
/// port, separated by spaces.
pub const IFACE_IDS: &str = "weft-iface-ids";

/// Returns the values of a port's [`IFACE_IDS`]. Only the first two count, one for each node.
pub fn iface_ids(port: &PortRow) -> impl Iterator<Item = &str> {
    let ids = port.options.get(IFACE_IDS).into_iter();
    ids.flat_map(|ids| ids.split_whitespace()).take(2)
}

/// Returns the names in a value of `options:requested-chassis`.
pub fn listed_nodes(requested: &str) -> impl Iterator<Item = &str> {
    let names = requested.split(',').map(str::trim);
    names.filter(|name| !name.is_empty())
}

/// Returns the nodes that may have a port, from its `options:requested-chassis`: the first one, and
/// the target of a migration. Further names do not count.
#[must_use]
pub fn requested_nodes(requested: &str) -> (&str, Option<&str>) {
    let mut names = listed_nodes(requested);
    let first = names.next().unwrap_or(requested);
    (first, names.next().filter(|target| *target != first))
}

/// Returns the first node that a port requests.
#[must_use]
pub fn requested_node(port: &PortRow) -> Option<&str> {
    let requested = port.options.get(keys::REQUESTED_CHASSIS)?;
    Some(requested_nodes(requested).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_of_two_different_names_is_the_target() {
        for (text, expected) in [
            ("a", ("a", None)),
            ("a,b", ("a", Some("b"))),
            (",a, b,c", ("a", Some("b"))),
            ("a,a", ("a", None)),
            (",", (",", None)),
        ] {
            assert_eq!(requested_nodes(text), expected, "{text}");
        }
    }
}
