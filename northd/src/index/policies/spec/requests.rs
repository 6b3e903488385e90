//! The HTTP part of a rule: the requests that it allows, and the ACLs that northd has planned.

use std::sync::Arc;

use uuid::Uuid;
use weft_requests::internal::Entry;
use weft_schema::internal::cilium::REFUSED;

/// The part of a [`Rule`](super::Rule) that is about HTTP requests.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Requests {
    /// The rule is as its policy has it. Its ACLs also depend on other rules, so they come from
    /// planned rules (`http.rs`).
    Written(Written),
    /// The rule stands for the connections that one or more written rules match.
    Planned(Planned),
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Written {
    /// Its place in `toPorts`.
    pub(crate) part: usize,
    /// A hash of the peers as they are written. It stays when the objects that they name change.
    pub(crate) peers: Uuid,
    /// The valid entries. Without any, the proxy denies every request.
    pub(crate) entries: Vec<Entry>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Planned {
    /// The end of its ACLs' names, such as `http`. Unique among those of one written rule.
    pub(crate) name: String,
    /// The first and the last number that its named ports may have.
    pub(crate) numbers: (u16, u16),
    /// True if it applies only to pods that no policy isolates.
    pub(crate) is_for_unisolated: bool,
    /// `None` if its connections are dropped.
    pub(crate) detour: Option<Detour>,
}

/// The values of an ACL that sends connections to the proxy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Detour {
    pub(crate) ticket: u32,
    pub(crate) priority: i64,
    /// The rules of the ticket, as JSON.
    pub(crate) rules: Arc<str>,
}

/// Priority of the ACLs of one HTTP rule. It is above those of the rules about DNS queries. Each
/// further rule of a combination adds 1.
pub(crate) const ONE_RULE: i64 = REFUSED + 3;
/// Priority of an HTTP rule that allows every request. It is above rules without HTTP, so that the
/// proxy sees the requests.
pub(crate) const ALL_REQUESTS: i64 = 1002;
/// The range of all port numbers.
pub(crate) const ANY_NUMBER: (u16, u16) = (0, u16::MAX);
