//! The parents of a virtual port: the ports between which its address moves.

use crate::nb::logical_switch_port::PortRow;

/// Option of a virtual port: the ports that may have its address.
pub const VIRTUAL_PARENTS: &str = "virtual-parents";

/// Returns the names in that option. A port of another type has none.
pub fn virtual_parents(port: &PortRow) -> impl Iterator<Item = &str> {
    let list = port
        .options
        .get(VIRTUAL_PARENTS)
        .filter(|_| port.kind == "virtual");
    let names = list.into_iter().flat_map(|it| it.split(','));
    names.map(str::trim).filter(|it| !it.is_empty())
}
