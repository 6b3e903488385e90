//! Lets another task read the index of a running northd, between two of its steps.

use tokio::sync::mpsc;

use crate::diagnostic::Diagnostic;
use crate::index::Index;

/// A function that reads the index and all current problems. It must be quick, because northd waits
/// for it.
pub type Inquiry = Box<dyn FnOnce(&Index, &[Diagnostic]) + Send>;

/// The inquiries for a northd. It continues when all senders are gone.
pub type Inquiries = mpsc::Receiver<Inquiry>;

/// Returns a channel without a sender.
pub(crate) fn none() -> Inquiries {
    mpsc::channel(1).1
}
