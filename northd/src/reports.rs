//! The channel on which the controller passes northd what nodes report about the pods of another
//! pod network.

use std::sync::Arc;

use tokio::sync::{Mutex, mpsc};
use weft_schema::internal::cover::Reported;

/// The receiving end. The default one receives nothing.
#[derive(Clone, Debug, Default)]
pub struct Reports(Option<Arc<Mutex<mpsc::Receiver<Vec<Reported>>>>>);

impl Reports {
    /// Creates a channel. If it is full, the task of a node waits, and stops reading its database.
    #[must_use]
    pub fn channel() -> (mpsc::Sender<Vec<Reported>>, Reports) {
        let (sender, receiver) = mpsc::channel(TOGETHER);
        (sender, Reports(Some(Arc::new(Mutex::new(receiver)))))
    }

    /// Waits for reports, and returns all that have arrived. Cancel-safe.
    pub(crate) async fn next(&self) -> Vec<Reported> {
        let mut batches = Vec::new();
        if let Some(receiver) = &self.0 {
            receiver
                .lock()
                .await
                .recv_many(&mut batches, TOGETHER)
                .await;
        }
        if batches.is_empty() {
            std::future::pending::<()>().await;
        }
        batches.into_iter().flatten().collect()
    }
}

/// Number of batches that the channel holds.
const TOGETHER: usize = 256;
