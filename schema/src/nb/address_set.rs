//! `Address_Set`: a named set of addresses, `$name` in a match.

use std::collections::{BTreeMap, BTreeSet};

use crate::table::table;

table! {
    /// A named set of addresses.
    "OVN_Northbound", "Address_Set" as AddressSet: root(), index(&["name"]);

    /// Name, unique.
    name: String;
    /// MAC, IPv4 or IPv6 addresses or prefixes, all of the same kind.
    addresses: BTreeSet<String>;
    /// Free for clients.
    external_ids: BTreeMap<String, String>;
}
