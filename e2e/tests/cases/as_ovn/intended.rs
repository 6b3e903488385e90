//! The intended differences from OVN, which docs/reference/neutron.md lists.

use super::cloud::{Cloud, Probe};
use super::site::Reply;

/// Returns the name of the difference that explains these replies.
pub(super) fn reason(
    _cloud: &Cloud,
    _probe: Probe,
    _weft: Option<&Reply>,
    _ovn: Option<&Reply>,
) -> Option<&'static str> {
    None
}
