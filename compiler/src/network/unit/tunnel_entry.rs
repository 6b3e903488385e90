//! Checks frames against the MTU of a tunnel before they enter it.
//!
//! Machines on a switch with a physical network may send longer frames. `full_frames.rs` marks
//! their frames, and measures them in the table `sender`.

use openflow_rs::Action as OfAction;
use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::network::topology::domain::nodes_of_domain;
use crate::output::lowering::resubmit;
use crate::pipeline::table;

/// Puts the check before the actions `tunnel`, if the datapath or one that is connected to it has a
/// physical network.
pub(crate) fn measured(
    reader: &mut Reader<'_>,
    datapath: Uuid,
    mut tunnel: Vec<OfAction>,
) -> Vec<OfAction> {
    let component = nodes_of_domain(reader, datapath).0;
    if !reader.is_empty(cell::LocalnetsIn(component)) {
        tunnel.insert(0, resubmit(table::SENDER));
    }
    tunnel
}
