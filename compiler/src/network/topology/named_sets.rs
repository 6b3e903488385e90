//! Looks up `Address_Set` rows by name, for matches such as `ip4.src == $partners`.
//!
//! Must not: let a bad address affect the other members of its set.

use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Constant, Sets};

use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::address;

/// Supplies the members of address sets to `weft_expr`. It reads through the reader, so the calling
/// cell is recomputed when a set that it has used changes.
pub(crate) struct NamedSets<'a, 'e>(RefCell<&'a mut Reader<'e>>);

impl<'a, 'e> NamedSets<'a, 'e> {
    pub(crate) fn new(reader: &'a mut Reader<'e>) -> NamedSets<'a, 'e> {
        NamedSets(RefCell::new(reader))
    }
}

impl Sets for NamedSets<'_, '_> {
    fn address_set(&self, name: &str, width: u8) -> Option<Vec<Constant>> {
        let mut reader = self.0.borrow_mut();
        let set = reader.first(cell::AddressSetsNamed(Arc::from(name)))?;
        let row = reader.read(cell::AddressSetRow(set))?;
        let addresses = row.addresses.iter();
        Some(addresses.filter_map(|text| constant(text, width)).collect())
    }

    /// Always returns `None`. These look-ups serve rows of routers, and port groups contain only
    /// switch ports.
    fn port_group(&self, _name: &str) -> Option<Vec<Arc<str>>> {
        None
    }
}

/// Reports the first member of a set that is neither an IP prefix nor a MAC, and counts the others.
pub(crate) fn check(reader: &mut Reader<'_>, set: Uuid) {
    let Some(row) = reader.read(cell::AddressSetRow(set)).cloned() else {
        return;
    };
    let is_bad =
        |text: &&String| address::parse_prefix(text).is_none() && constant(text, 48).is_none();
    let mut bad = row.addresses.iter().filter(is_bad);
    let Some(first) = bad.next() else { return };
    let others = match bad.count() {
        0 => String::new(),
        count => format!(", like {count} more"),
    };
    let message = format!(
        "{first:?} matches no packet{others}; write an address, a MAC, or a network such as 10.0.0.0/24"
    );
    reader.diagnose(Diagnostic::of(&*row, &row.name, "addresses", message));
}

/// Parses a member of a set for a field of `width` bits: 32 for IPv4, 128 for IPv6, 48 for a MAC.
/// Returns `None` if the text is invalid or of another kind.
pub(crate) fn constant(text: &str, width: u8) -> Option<Constant> {
    if width == 48 {
        return address::parse_mac(text).ok().map(Constant::from);
    }
    let network = address::parse_prefix(text)?;
    let is_wide = match network.addr() {
        IpAddr::V4(_) => width == 32,
        IpAddr::V6(_) => width == 128,
    };
    is_wide.then(|| Constant::prefix(network.addr(), network.prefix_len()))
}
