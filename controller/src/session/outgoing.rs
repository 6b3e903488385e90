//! Messages to a switch, each encoded when it is written.
//!
//! Until then, messages refer to shared flows. So large bundles to many switches at once need the
//! memory of their flows only once.
//!
//! A *layer* is a set of flows or groups that many nodes share. If it is sent as a whole, it is not
//! even encoded again: all switches get the same bytes, because these always name the bundle
//! [`LAYER_BUNDLE`] and have the transaction ID [`LAYER_XID`].

use bytes::Bytes;
use openflow_rs::EncodeError;
use openflow_rs::internal::{PackedFlow, append_bundled, check_bundled_length};
use weft_compiler::internal::{FlowLayer, GroupLayer, packed};

/// ID of each bundle with whole layers. A session has one bundle at a time, so it can reuse the ID.
pub(super) const LAYER_BUNDLE: u32 = 0;
/// Transaction ID of all messages of a whole layer.
pub(super) const LAYER_XID: u32 = u32::MAX;

/// Length of a message that adds a flow to a bundle, in bytes.
const USUAL_LENGTH: usize = 200;

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outgoing(Vec<Piece>);

#[derive(Clone, Debug, PartialEq)]
enum Piece {
    /// Encoded messages.
    Ready(Bytes),
    /// A message to add to a bundle. Its length is valid.
    Bundled {
        bundle: u32,
        xid: u32,
        inner: Inner,
    },
    Layer(WholeLayer),
}

/// A message that a bundle may contain.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Inner {
    Flow(PackedFlow),
    Other(Bytes),
}

impl Inner {
    /// Passes the message's bytes to a function.
    pub(super) fn read<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        match self {
            Inner::Flow(flow) => flow.read(read),
            Inner::Other(bytes) => read(bytes),
        }
    }

    fn length(&self) -> usize {
        match self {
            Inner::Flow(flow) => flow.length(),
            Inner::Other(bytes) => bytes.len(),
        }
    }
}

/// A layer that is sent as a whole.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum WholeLayer {
    Flows(FlowLayer),
    Groups(GroupLayer),
}

impl WholeLayer {
    /// Returns the messages that add the layer's entries to a bundle, except those that are hidden
    /// for this node. A *shard* is a part of the layer, and caches its encoded messages.
    fn into_messages(self) -> impl Iterator<Item = Bytes> + Send {
        let hidden = match &self {
            WholeLayer::Flows(it) => it.hidden_positions(),
            WholeLayer::Groups(it) => it.hidden_positions(),
        };
        let append = |messages: &mut Vec<u8>, inner: &[u8]| {
            append_bundled(messages, LAYER_BUNDLE, LAYER_XID, inner)
                .expect("a layer's entries fit");
        };
        let shards = hidden.into_iter().enumerate();
        shards.flat_map(move |(shard, hidden)| {
            let block = match &self {
                WholeLayer::Flows(it) => it
                    .entries
                    .packed(shard, |all, flow| packed(flow).read(|it| append(all, it))),
                WholeLayer::Groups(it) => it.entries.packed(shard, |all, it| append(all, it.add())),
            };
            block.map_or_else(Vec::new, |it| it.without(&hidden))
        })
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
        inner: Inner,
    ) -> Result<(), EncodeError> {
        check_bundled_length(inner.length())?;
        self.0.push(Piece::Bundled { bundle, xid, inner });
        Ok(())
    }

    /// Appends a layer as part of the bundle [`LAYER_BUNDLE`].
    pub(super) fn push_layer(&mut self, layer: WholeLayer) {
        self.0.push(Piece::Layer(layer));
    }

    /// Returns the messages, encoded on demand. Those of a layer come several at a time.
    pub fn into_messages(self) -> impl Iterator<Item = Bytes> + Send {
        self.into_blocks(0)
    }

    /// Like [`Outgoing::into_messages`], but joins the messages of a bundle until they have this
    /// number of bytes.
    pub(crate) fn into_blocks(self, bytes: usize) -> impl Iterator<Item = Bytes> + Send {
        let mut pieces = self.0.into_iter().peekable();
        let next = move || {
            // A growing block would be copied several times.
            let is_long = pieces.len() > bytes / USUAL_LENGTH;
            let mut block = Vec::new();
            while let Some(Piece::Bundled { bundle, xid, inner }) = pieces.peek()
                && block.len() <= bytes
            {
                if is_long && block.is_empty() {
                    block.reserve(bytes + 4 * USUAL_LENGTH);
                }
                let appended = inner.read(|it| append_bundled(&mut block, *bundle, *xid, it));
                appended.expect("push_bundled has checked it");
                pieces.next();
            }
            if !block.is_empty() {
                return Some((Some(block.into()), None));
            }
            match pieces.next()? {
                Piece::Ready(messages) => Some((Some(messages), None)),
                Piece::Layer(layer) => Some((None, Some(layer))),
                Piece::Bundled { .. } => unreachable!("the loop has taken it"),
            }
        };
        std::iter::from_fn(next).flat_map(|(messages, layer)| {
            let of_layer = layer.into_iter().flat_map(WholeLayer::into_messages);
            messages.into_iter().chain(of_layer)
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
