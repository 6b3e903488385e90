//! Updates of monitors. They are written once their client reads, without locking the server's
//! shared state (the *core*), so they delay no other client.
//!
//! ```text
//! commit ─▶ Published ─┬─▶ Update of a monitor ─▶ outbox of its client ─┐
//!                      └─▶ Update of a monitor ─▶ outbox of its client ─┴─▶ text, once for all that watch the same
//! ```
//!
//! A client that does not read keeps the changed rows, and at most [`Published::MAX_TEXTS`] texts
//! of each change.
//!
//! Must not: need the core.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use crate::database::Delta;
use crate::server::outbox::Pieces;
use crate::watch::{Notation, Watch};

/// A change that sessions are notified of.
#[derive(Debug)]
pub(crate) struct Published {
    pub(crate) delta: Arc<Delta>,
    texts: Mutex<Vec<Text>>,
}

/// The `<table-updates>` of a change for monitors with the same tables, columns and conditions.
#[derive(Clone, Debug)]
struct Text {
    /// The tables, columns and conditions.
    watch: Arc<Watch>,
    /// See [`Notation::has_differences`].
    has_differences: bool,
    json: Arc<OnceLock<Vec<u8>>>,
}

impl Published {
    /// Maximum number of texts that are kept for other clients.
    const MAX_TEXTS: usize = 4;
    /// A shorter change is written faster than a text is found.
    const MIN_SHARED_ROWS: usize = 32;

    pub(crate) fn new(delta: Arc<Delta>) -> Arc<Published> {
        let texts = Mutex::default();
        Arc::new(Published { delta, texts })
    }

    /// Returns `<table-updates>` for a monitor. Empty if the monitor does not show the change.
    fn text(&self, watch: &Arc<Watch>, notation: Notation) -> Arc<OnceLock<Vec<u8>>> {
        let json = match self.delta.rows.len() >= Self::MIN_SHARED_ROWS {
            true => self.shared(watch, notation.has_differences()),
            false => Arc::default(),
        };
        json.get_or_init(|| {
            let mut json = Vec::new();
            watch.write_changes(&self.delta, notation, &mut json);
            json
        });
        json
    }

    /// Returns the place of a text, which another client may have written.
    fn shared(&self, watch: &Arc<Watch>, has_differences: bool) -> Arc<OnceLock<Vec<u8>>> {
        let mut texts = self.texts.lock().unwrap_or_else(PoisonError::into_inner);
        let is_same = |text: &&Text| {
            text.has_differences == has_differences
                && (Arc::ptr_eq(&text.watch, watch) || text.watch == *watch)
        };
        if let Some(text) = texts.iter().find(is_same) {
            return text.json.clone();
        }
        let text = Text {
            watch: watch.clone(),
            has_differences,
            json: Arc::default(),
        };
        if texts.len() < Self::MAX_TEXTS {
            texts.push(text.clone());
        }
        text.json
    }
}

/// A change as one monitor shows it, with the text around it.
#[derive(Debug)]
pub(crate) struct Update {
    pub(crate) change: Arc<Published>,
    pub(crate) watch: Arc<Watch>,
    pub(crate) notation: Notation,
    /// Text before the `<table-updates>`.
    pub(crate) start: Vec<u8>,
    /// Text after them.
    pub(crate) end: &'static [u8],
    /// Text instead of all this if the monitor does not show the change.
    pub(crate) otherwise: &'static [u8],
    /// The `<table-updates>` that are being written, and the number of bytes that were.
    pub(crate) open: Option<(Arc<OnceLock<Vec<u8>>>, usize)>,
}

impl Pieces for Update {
    fn write_next(&mut self, out: &mut Vec<u8>) -> bool {
        let (json, written) = self.open.take().unwrap_or_else(|| {
            let json = self.change.text(&self.watch, self.notation);
            (json, 0)
        });
        let text = json.get().map(Vec::as_slice).unwrap_or_default();
        if text.is_empty() {
            out.extend_from_slice(self.otherwise);
            return false;
        }
        if written == 0 {
            out.append(&mut self.start);
        }
        let rest = text.get(written..).unwrap_or_default();
        if let Some(piece) = rest.get(..PIECE_BYTES) {
            out.extend_from_slice(piece);
            self.open = Some((json, written.saturating_add(PIECE_BYTES)));
            return true;
        }
        out.extend_from_slice(rest);
        out.extend_from_slice(self.end);
        false
    }
}

const PIECE_BYTES: usize = 16 << 10;
