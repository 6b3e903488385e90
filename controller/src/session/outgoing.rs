//! Messages to a switch, each encoded when it is written.
//!
//! Until then, messages refer to shared flows. So large bundles to many switches at once need the memory of their flows only once.
//!
//! Must not: change the order.

use bytes::Bytes;
use openflow_rs::internal::append_bundled;
use openflow_rs::{BundleAdd, EncodeError};
use weft_compiler::internal::{FlowLayer, GroupLayer, Packed};

use super::after;

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outgoing(Vec<Piece>);

#[derive(Clone, Debug, PartialEq)]
enum Piece {
    /// Encoded messages.
    Ready(Bytes),
    /// A message to add to a bundle. Its length is valid.
    Bundled { bundle: u32, xid: u32, inner: Bytes },
    /// The messages that add one shard of a layer to a bundle, with transaction IDs from `xid` on.
    Shard {
        bundle: u32,
        xid: u32,
        layer: WholeLayer,
        shard: usize,
        /// Positions of the entries that are left out, sorted.
        hidden: Vec<usize>,
    },
}

/// A layer that is sent as a whole.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum WholeLayer {
    Flows(FlowLayer),
    Groups(GroupLayer),
}

impl WholeLayer {
    fn shards(&self) -> Vec<(usize, Vec<usize>)> {
        match self {
            WholeLayer::Flows(it) => it.shards(),
            WholeLayer::Groups(it) => it.shards(),
        }
    }

    /// Returns the messages of all entries in a shard.
    fn messages(&self, shard: usize) -> Option<&Packed> {
        match self {
            WholeLayer::Flows(it) => it.entries.packed(shard, |flow| flow.add()),
            WholeLayer::Groups(it) => it.entries.packed(shard, |group| group.add()),
        }
    }
}

impl Outgoing {
    /// Appends encoded messages.
    pub(super) fn push(&mut self, messages: Bytes) {
        self.0.push(Piece::Ready(messages));
    }

    /// Appends a message as part of a bundle.
    ///
    /// # Errors
    /// The message is too long.
    pub(super) fn push_bundled(
        &mut self,
        bundle: u32,
        xid: u32,
        inner: Bytes,
    ) -> Result<(), EncodeError> {
        BundleAdd::check_length(&inner)?;
        self.0.push(Piece::Bundled { bundle, xid, inner });
        Ok(())
    }

    /// Appends a layer as part of a bundle. Its transaction IDs start at `xid`. Returns the next one.
    pub(super) fn push_layer(&mut self, bundle: u32, mut xid: u32, layer: &WholeLayer) -> u32 {
        for (shard, (entries, hidden)) in layer.shards().into_iter().enumerate() {
            let first = xid;
            xid = (hidden.len()..entries).fold(xid, |xid, _| after(xid));
            if xid != first {
                self.0.push(Piece::Shard {
                    bundle,
                    xid: first,
                    layer: layer.clone(),
                    shard,
                    hidden,
                });
            }
        }
        xid
    }

    /// Returns the messages, encoded on demand. Those of a layer come several at a time.
    pub fn into_messages(self) -> impl Iterator<Item = Bytes> + Send {
        self.0.into_iter().map(|piece| match piece {
            Piece::Ready(messages) => messages,
            Piece::Bundled { bundle, xid, inner } => {
                BundleAdd::wrap(bundle, xid, &inner).expect("push_bundled has checked the length")
            }
            Piece::Shard {
                bundle,
                mut xid,
                layer,
                shard,
                hidden,
            } => {
                let packed = layer.messages(shard).expect("the shard has entries");
                // Each message gets a header of 16 bytes, and few are shorter than 64.
                let mut messages = Vec::with_capacity(packed.size() + packed.size() / 4);
                for (position, inner) in packed.values().enumerate() {
                    if hidden.binary_search(&position).is_err() {
                        append_bundled(&mut messages, bundle, xid, inner)
                            .expect("a layer's entries fit");
                        xid = after(xid);
                    }
                }
                messages.into()
            }
        })
    }

    /// Returns all messages as one piece.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let messages: Vec<Bytes> = self.clone().into_messages().collect();
        messages.concat().into()
    }
}

impl From<Bytes> for Outgoing {
    fn from(messages: Bytes) -> Outgoing {
        Outgoing(vec![Piece::Ready(messages)])
    }
}
