//! The parsed form of a `QoS` row.

use std::fmt;

use weft_expr::{Expr, PortSymbol};

use crate::pipeline::meter::Bandwidth;

/// A QoS rule of one or more switches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Rule {
    /// From 0 to 32,767. Of the rules of one direction that match a packet, the highest applies.
    pub(crate) priority: u16,
    /// The port at which it applies: `inport` for `from-lport`, `outport` for `to-lport`.
    pub(crate) own: PortSymbol,
    /// The match, with address sets and port groups replaced by their members.
    pub(crate) matches: Expr,
    /// From 0 to 63.
    pub(crate) dscp: Option<u8>,
    pub(crate) mark: Option<u32>,
    pub(crate) limit: Option<Bandwidth>,
}

/// Describes the rule for traces.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "QoS rule with priority {}", self.priority)?;
        let effects = [
            self.dscp.map(|dscp| format!("DSCP {dscp}")),
            self.mark.map(|mark| format!("mark {mark}")),
            self.limit.map(|it| format!("at most {} kbit/s", it.rate)),
        ];
        let mut effects = effects.iter().flatten();
        effects.try_for_each(|effect| write!(f, ", {effect}"))
    }
}
