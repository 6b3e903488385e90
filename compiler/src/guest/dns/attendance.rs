//! The flow by which a switch knows that a controller replies to DNS queries.
//!
//! The flow sets a flag, and `flow.rs` pauses only queries with that flag. The controller adds the
//! flow to each node again and again. It expires when the controller ends, hangs or is cut off, and
//! queries then go straight to their server.

use std::time::Duration;

use openflow_rs::{Field, FlowCommand, FlowMod};

use crate::output::physical::set_flag;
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
    pub(super) const FLAG: u32 = 1 << 31;

    /// Returns the command that installs or renews the flow. A `learn` action in a packet-out would
    /// leave the datapath with the flows that pass queries on, for as long as they are used.
    #[must_use]
    pub fn renewal() -> FlowMod {
        let mut command = FlowMod::new(FlowCommand::Add);
        command.hard_timeout = Attendance::LIFETIME;
        command.flow.table = table::ATTENDANCE.get();
        command.flow.actions = vec![set_flag(Field::Reg(0), Attendance::FLAG)];
        command
    }

    /// Returns the command that removes the flow.
    #[must_use]
    pub fn withdrawal() -> FlowMod {
        let mut command = FlowMod::new(FlowCommand::Delete);
        command.flow.table = table::ATTENDANCE.get();
        command
    }
}
