//! The registers with which a packet of a switch port enters its switch.

use openflow_rs::{Action, Field};
use uuid::Uuid;

use super::draft::keys_of;
use crate::cells::cell::Reader;
use crate::guest::live_migration::activation::load_ofport;
use crate::network::model::Place;
use crate::pipeline::register;
use crate::policy::identity;

/// Returns the actions that make a port the sender of a packet. They may overwrite `flags`. `None`
/// if the port or its switch has no key.
pub(crate) fn as_sender(
    reader: &mut Reader<'_>,
    (switch, port): (Uuid, Uuid),
    place: &Place,
) -> Option<Vec<Action>> {
    let sender = identity::row::sent(reader, port, switch);
    let (datapath, port) = keys_of(reader, switch, port)?;
    let mut actions = vec![
        Action::set(Field::Metadata, datapath.get()),
        Action::set(Field::Reg(register::INPORT), port.get()),
    ];
    actions.extend(load_ofport(place));
    actions.extend(sender.into_iter().flat_map(identity::flow::enter));
    Some(actions)
}
