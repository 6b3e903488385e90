//! The flows for the *location prefixes* of one node: the address ranges in which all of a router's
//! destinations are on that node. `model/location.rs` computes them.
//!
//! The sender's node routes a matching packet straight into the tunnel, with the router's key and
//! no egress port. The receiving node finds the port in the router's egress pipeline.

use uuid::Uuid;
use weft_expr::Action;

use super::draft::{Draft, NewFlow, Target};
use crate::cells::cell::{self, Reader};
use crate::network::node::NodeName;
use crate::output::expression::destined_to;
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;

pub(crate) fn compile(reader: &mut Reader<'_>, draft: &mut Draft, router: Uuid, node: &NodeName) {
    // Only in a plain domain does the destination address alone determine a packet's node.
    if !reader.is(cell::Plain(router)) {
        return;
    }
    draft.own("Logical_Router", router, "");
    let scope = Scope::domain(router);
    for prefix in reader.members(cell::LocationPrefixes(router, node.clone())) {
        // It is safe to override all routes, because a location prefix contains no address for
        // which a static route would forward packets.
        let priority = priority::LOCATION + u16::from(prefix.prefix_len());
        let datapath = Datapath::router(router);
        draft.add_to(
            NewFlow {
                datapath,
                stage: Stage::LrInIpRouting,
                priority,
                matches: destined_to(prefix),
                actions: vec![Action::forward(node.shared())],
                scope: &scope,
            },
            Target::ForwardTo(node.clone()),
        );
    }
}
