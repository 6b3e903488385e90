//! Leads frames that enter a tunnel through the flows of `full_frames.rs`.

use openflow_rs::Action as OfAction;
use uuid::Uuid;

use crate::cells::cell::{self, Reader};
use crate::network::topology::domain::nodes_of_domain;
use crate::output::lowering::resubmit;
use crate::pipeline::table;

/// Returns actions that measure a marked frame of this datapath, and then send it into a `tunnel`.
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
