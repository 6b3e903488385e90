//! Words that most rows contain, such as the keys of a pod's `external_ids`. A process stores each
//! of them once.

use std::sync::{Arc, LazyLock};

use crate::keys;

/// Returns a text for the database. A common word is not copied.
pub(crate) fn text(text: &str) -> Arc<str> {
    // Few words have the same length, so comparing them is faster than hashing the text.
    static BY_LENGTH: LazyLock<[Vec<Arc<str>>; LENGTHS]> = LazyLock::new(|| {
        std::array::from_fn(|length| {
            let words = COMMON.iter().chain(NAMES).filter(|it| it.len() == length);
            words.copied().map(Arc::from).collect()
        })
    });
    let mut words = BY_LENGTH.get(text.len()).into_iter().flatten();
    let word = words.find(|it| ***it == *text);
    word.map_or_else(|| text.into(), Arc::clone)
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

/// Words in the rows of pods, Services and policies.
const COMMON: &[&str] = &[
    "",
    "allow-related",
    "apply-after-lb",
    "drop",
    "from-lport",
    "hairpin_snat_ip",
    "reject",
    "tcp",
    "to-lport",
    "true",
    keys::ADDRESSES,
    keys::GATEWAYS,
    keys::IDENTITY,
    keys::IFACE_ID_VER,
    keys::NAMESPACE,
    keys::OWNER,
    keys::OWNER_NORTHD,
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
        for word in COMMON.iter().chain(NAMES) {
            assert_eq!(&*text(word), *word);
            assert!(Arc::ptr_eq(&text(word), &text(word)), "{word}");
        }
        for other in ["nam", "nami", &"x".repeat(LENGTHS)] {
            assert_eq!(&*text(other), other);
            assert!(!Arc::ptr_eq(&text(other), &text(other)), "{other}");
        }
    }
}
