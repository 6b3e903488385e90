//! The flow by which a switch knows that a controller replies to DNS queries.
//!
//! The session makes the switch learn this flow again and again. It expires when the controller
//! ends, hangs or is cut off, and queries then go straight to their server.

use std::time::Duration;

use openflow_rs::{Action, EncodedKey, Field, Learn, LearnPart, LearnSource, Subfield};

use crate::pipeline::table;

/// See the [module](self).
#[derive(Debug)]
pub struct Attendance;

impl Attendance {
    /// Pause between two renewals. Each makes the switch check the flows of its datapath.
    pub const INTERVAL: Duration = Duration::from_secs(2);
    /// Lifetime of the flow in seconds. It is the time after which glibc repeats a query.
    const LIFETIME: u16 = 5;
    /// The bit of `reg0` that the flow sets.
    pub(super) const BIT: u16 = 31;

    /// Returns the action that installs or renews the flow.
    #[must_use]
    pub fn renewal() -> Action {
        Action::Learn(Box::new(Learn {
            table: table::ATTENDANCE.get(),
            hard_timeout: Attendance::LIFETIME,
            parts: vec![LearnPart::Load {
                destination: Subfield::new(Field::Reg(0), Attendance::BIT, 1),
                source: LearnSource::Value(1),
            }],
            ..Learn::default()
        }))
    }

    /// Returns whether the flow with this key needs it.
    #[must_use]
    pub fn is_needed_by(key: &EncodedKey) -> bool {
        key.table() == table::DNS_QUERY.get()
    }
}
