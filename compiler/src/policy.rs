//! Rules that select packets in order to allow, deny, count, mark or copy them.

pub(crate) mod acl;
pub mod acl_log;
pub(crate) mod domain_name;
pub(crate) mod identity;
pub(crate) mod mirror;
pub(crate) mod qos;
pub(crate) mod record;
pub(crate) mod reuse;
pub(crate) mod rule_match;
