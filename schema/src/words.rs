//! Words that most rows contain, such as the keys of a pod's `external_ids`. A process stores each
//! of them once.

use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

use crate::keys;

/// Returns a text for the database. A common word is not copied.
pub(crate) fn text(text: &str) -> Arc<str> {
    static WORDS: LazyLock<HashSet<Arc<str>>> = LazyLock::new(|| COMMON.map(Arc::from).into());
    WORDS.get(text).cloned().unwrap_or_else(|| text.into())
}

/// Words in the rows of pods and policies.
const COMMON: [&str; 22] = [
    "",
    "allow-related",
    "apply-after-lb",
    "drop",
    "from-lport",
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
    keys::UID,
    crate::internal::WORKLOAD,
];
