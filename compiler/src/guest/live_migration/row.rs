//! Reads the options of a migrating port, and finds its interface on the target node.
//!
//! `requested-chassis` lists two nodes during a migration: the *source* and the *target*. The port
//! can stay closed on the target until its virtual machine sends a packet of a kind that
//! `activation-strategy` lists. A *nested* port shares the interface of a parent port.

use std::sync::Arc;

use weft_schema::internal::PortRow;
use weft_schema::internal::live_migration::{ACTIVATION_STRATEGY, listed_nodes, requested_nodes};
use weft_schema::keys;

use crate::cells::cell::{self, Reader};
use crate::diagnostic::Diagnostic;
use crate::network::model::{Activation, Place, SwitchPort};
use crate::network::node::NodeName;
use crate::network::topology::residence::known;

/// Returns how a port is opened on its target node. `None` unless the row requests two nodes.
pub(crate) fn activation(reader: &mut Reader<'_>, row: &PortRow) -> Option<Activation> {
    let requested = row.options.get(keys::REQUESTED_CHASSIS)?;
    let target = requested_nodes(requested).1;
    let unknown_target = target.filter(|it| known(reader, it).is_none());
    let mut report = |message| {
        reader.diagnose(Diagnostic::of(row, &row.name, "options", message));
    };
    if let Some(third) = listed_nodes(requested).nth(2) {
        report(format!(
            "{} lists more than two nodes, so the port cannot be on {third:?}; list the source and the target",
            keys::REQUESTED_CHASSIS
        ));
    }
    target?;
    if let Some(target) = unknown_target {
        report(format!(
            "the port cannot migrate to {target:?}: no such node is known; correct {}",
            keys::REQUESTED_CHASSIS
        ));
    }
    let mut activation = Activation::default();
    let strategies = row.options.get(ACTIVATION_STRATEGY).into_iter();
    let mut unknown = None;
    for strategy in strategies.flat_map(|text| text.split(',')) {
        match strategy.trim() {
            "rarp" => activation.rarp = true,
            "garp" => activation.garp = true,
            "na" => activation.na = true,
            "" => {}
            other => unknown = unknown.or(Some(other)),
        }
    }
    if let Some(unknown) = unknown {
        report(format!(
            "{unknown:?} in {ACTIVATION_STRATEGY} is ignored; write rarp, garp or na"
        ));
    }
    Some(activation)
}

/// Returns the place of a port on the node that it migrates to from `source`. A nested port moves
/// with its parent.
pub(crate) fn target(
    reader: &mut Reader<'_>,
    port: &SwitchPort,
    source: &NodeName,
) -> Option<Arc<Place>> {
    let (interface, activation) = match &port.nest {
        None => (&port.name, port.activation.filter(|_| !port.is_host)?),
        Some(nest) => {
            let parent = reader.first(cell::SwitchPortsNamed(Arc::clone(&nest.parent)))?;
            let parent = reader.read(cell::SwitchPort(parent))?;
            (&nest.parent, parent.activation?)
        }
    };
    let binding = reader.read(cell::TargetBinding(Arc::clone(interface)));
    let binding = binding.filter(|it| it.node != *source).cloned()?;
    reader.read(cell::Node(binding.node.clone()))?;
    Some(Arc::new(Place {
        node: binding.node,
        ofport: binding.ofport,
        enforced_mtu: binding.enforced_mtu,
        target: None,
        activation: Some(activation),
    }))
}
