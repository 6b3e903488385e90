//! Address sets by name, for matches such as `ip4.src == $partners`.
//!
//! Must not: let a bad address affect the other members of its set.

use std::cell::RefCell;
use std::net::IpAddr;
use std::sync::Arc;

use uuid::Uuid;
use weft_expr::{Constant, Sets};

use crate::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::model::address;

/// Address sets for one computation. Each set that it looks up is recorded as read.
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

    /// Always `None`: port groups contain switch ports, and this is for rows of routers.
    fn port_group(&self, _name: &str) -> Option<Vec<Arc<str>>> {
        None
    }
}

/// Reports members of a set that are no addresses.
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
    reader.diagnose(Diagnostic {
        table: "Address_Set",
        uuid: set,
        name: row.name.clone(),
        column: "addresses",
        message: format!("{first:?} matches no packet{others}; write an address, a MAC, or a network such as 10.0.0.0/24"),
    });
}

/// An address or prefix, if it is `width` bits wide.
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
