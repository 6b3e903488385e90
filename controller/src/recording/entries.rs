//! Flows, groups and layers in a recording, in both directions.
//!
//! A *layer* is a set of flows or groups that many nodes share. Its *hidden* keys are those that
//! one node does not take from it. A layer is recorded as its difference from the version that the
//! session had before.

use std::hash::Hash;
use std::sync::Arc;

use openflow_rs::{EncodedKey, Message};
use weft_compiler::internal::{Digested, Layer, LayerId, NodeLayers, SharedMap, packed};
use weft_compiler::{CompiledFlow, CompiledGroup};

use super::format::{self, Group, Hex, Layers};

/// A flow or a group.
pub(super) trait Recorded: Sized + Digested {
    type Key: Clone + Ord + Hash;
    /// The entry in a line.
    type Form;

    /// Encodes an entry, or else only its key.
    fn write(key: &Self::Key, entry: Option<&Self>) -> Self::Form;

    /// Decodes the result of [`Recorded::write`].
    fn read(form: &Self::Form) -> Result<(Self::Key, Option<Arc<Self>>), String>;
}

impl Recorded for CompiledFlow {
    type Key = EncodedKey;
    type Form = Hex;

    fn write(key: &EncodedKey, entry: Option<&Self>) -> Hex {
        Hex(match entry {
            Some(flow) => packed(flow).to_bytes(),
            // A key is recorded as the message that deletes it, which is shorter than its flow.
            None => key.delete_strict().unwrap_or_default(),
        })
    }

    fn read(Hex(add): &Hex) -> Result<(EncodedKey, Option<Arc<Self>>), String> {
        let Ok((_, Message::FlowMod(change))) = Message::decode(add) else {
            return Err(format!("{add:x} is not a flow"));
        };
        let is_wanted = change.command == openflow_rs::FlowCommand::Add;
        let flow = CompiledFlow::new(change.flow).map_err(|error| error.to_string())?;
        Ok((flow.key().clone(), is_wanted.then(|| Arc::new(flow))))
    }
}

impl Recorded for CompiledGroup {
    type Key = u32;
    type Form = Group;

    fn write(id: &u32, group: Option<&Self>) -> Group {
        let flush = group.and_then(|group| Hex::of_flush(group.connections.as_deref()?));
        Group(*id, group.map(|group| Hex(group.add().clone())), flush)
    }

    fn read(Group(id, add, flush): &Group) -> Result<(u32, Option<Arc<Self>>), String> {
        let Some(Hex(add)) = add else {
            return Ok((*id, None));
        };
        let Ok((_, Message::GroupMod(change))) = Message::decode(add) else {
            return Err(format!("{add:x} is not a group"));
        };
        let group = CompiledGroup::new(change.group).map_err(|error| error.to_string())?;
        let group = group.with_connections(flush.as_ref().map(Hex::flush).transpose()?);
        Ok((*id, Some(Arc::new(group))))
    }
}

/// Encodes a node's layers, for a session that has had `before`.
pub(super) fn write_layers(before: &NodeLayers, layers: &NodeLayers) -> Layers {
    Layers {
        flows: write_list(&before.flows, &layers.flows),
        groups: write_list(&before.groups, &layers.groups),
    }
}

/// Decodes the result of [`write_layers`].
pub(super) fn read_layers(before: &NodeLayers, layers: &Layers) -> Result<NodeLayers, String> {
    Ok(NodeLayers {
        flows: read_list(&before.flows, &layers.flows)?,
        groups: read_list(&before.groups, &layers.groups)?,
    })
}

fn write_list<V: Recorded>(
    before: &[Layer<V::Key, V>],
    layers: &[Layer<V::Key, V>],
) -> Vec<format::Layer<V::Form>> {
    let write = |layer: &Layer<V::Key, V>| {
        let before = entries_of(before, layer.id);
        let changed = before.differences(&layer.entries).into_iter();
        let changed = changed.map(|(key, _, new)| V::write(key, new.map(|it| &**it)));
        let hidden = layer.hidden.iter().map(|key| V::write(key, None));
        (layer.id.0, changed.collect(), hidden.collect())
    };
    layers.iter().map(write).collect()
}

fn read_list<V: Recorded>(
    before: &[Layer<V::Key, V>],
    layers: &[format::Layer<V::Form>],
) -> Result<Vec<Layer<V::Key, V>>, String> {
    let read = |(id, changed, hidden): &format::Layer<V::Form>| {
        let mut entries = entries_of(before, LayerId(*id));
        for change in changed {
            let (key, entry) = V::read(change)?;
            entries.set(&key, entry);
        }
        let hidden = hidden.iter().map(|form| match V::read(form)? {
            (key, _) if entries.get(&key).is_some() => Ok(key),
            _ => Err(format!("a hidden key is not in its layer {id}")),
        });
        let hidden = Arc::new(hidden.collect::<Result<_, _>>()?);
        Ok(Layer {
            id: LayerId(*id),
            entries,
            hidden,
        })
    };
    layers.iter().map(read).collect()
}

fn entries_of<K, V>(layers: &[Layer<K, V>], id: LayerId) -> SharedMap<K, V> {
    let layer = layers.iter().find(|layer| layer.id == id);
    layer.map_or_else(SharedMap::default, |layer| layer.entries.clone())
}
