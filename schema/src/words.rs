//! Words that most rows contain, such as the keys of a pod's `external_ids`. A process stores each
//! of them once.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use crate::keys;

/// Returns a text for the database. A common word is not copied.
pub(crate) fn text(text: &str) -> Arc<str> {
    // Few words have the same length, so comparing them is faster than hashing the text.
    static BY_LENGTH: LazyLock<[Vec<Arc<str>>; LENGTHS]> = LazyLock::new(|| {
        std::array::from_fn(|length| {
            let words = all().filter(|it| it.len() == length);
            words.map(Arc::from).collect()
        })
    });
    let mut words = BY_LENGTH.get(text.len()).into_iter().flatten();
    let word = words.find(|it| ***it == *text);
    word.map_or_else(|| text.into(), Arc::clone)
}

/// Returns the keys that most maps of rows have, sorted.
pub(crate) fn usual_keys() -> &'static [Arc<str>] {
    static SORTED: LazyLock<Vec<Arc<str>>> = LazyLock::new(|| {
        let keys = BTreeSet::from_iter(KEYS.iter().copied());
        keys.into_iter().map(text).collect()
    });
    &SORTED
}

fn all() -> impl Iterator<Item = &'static str> {
    VALUES.iter().chain(KEYS).chain(NAMES).copied()
}

/// All words are shorter than this, in bytes.
const LENGTHS: usize = 24;

/// Tables and columns in the operations that write the rows of pods, Services and policies.
const NAMES: &[&str] = &[
    "ACL",
    "Load_Balancer",
    "Logical_Switch_Port",
    "Port_Group",
    "acls",
    "action",
    "addresses",
    "direction",
    "external_ids",
    "match",
    "name",
    "options",
    "port_security",
    "ports",
    "priority",
    "protocol",
    "up",
    "vips",
];

/// Values in the rows of pods, Services and policies.
const VALUES: &[&str] = &[
    "",
    "allow-related",
    "drop",
    "from-lport",
    keys::OWNER_NORTHD,
    "tcp",
    "to-lport",
    "true",
];

// A map has a bit for each key, and a bit that stands for none.
const _: () = assert!(KEYS.len() < u32::BITS as usize);

/// Keys of the maps in those rows.
const KEYS: &[&str] = &[
    "apply-after-lb",
    "hairpin_snat_ip",
    "reject",
    "weft-covered",
    keys::ADDRESSES,
    keys::GATEWAYS,
    keys::IDENTITY,
    keys::IFACE_ID_VER,
    keys::NAMESPACE,
    keys::OWNER,
    keys::POD,
    keys::POLICY,
    keys::REQUESTED_CHASSIS,
    keys::ROUTER,
    keys::ROUTER_PORT,
    keys::SELECTOR,
    keys::SERVICE,
    keys::UID,
    crate::internal::WORKLOAD,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_common_word_is_shared_and_no_other_text() {
        for word in all() {
            assert_eq!(&*text(word), word);
            assert!(Arc::ptr_eq(&text(word), &text(word)), "{word}");
        }
        for other in ["nam", "nami", &"x".repeat(LENGTHS)] {
            assert_eq!(&*text(other), other);
            assert!(!Arc::ptr_eq(&text(other), &text(other)), "{other}");
        }
    }
}
