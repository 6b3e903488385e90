//! The configuration of the HTTP proxy, which follows from policies.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::internal::http::Direction;

/// The HTTP rules that northd has accepted, and the state of the proxy that enforces them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyNeeds {
    /// All tickets and their rules, as the JSON that the proxy reads.
    pub document: Arc<str>,
    /// The directions that have a rule.
    pub with_rules: BTreeSet<Direction>,
    /// The directions that have a ready replica.
    pub ready: BTreeSet<Direction>,
}
