//! Handles SIGINT, SIGTERM and SIGHUP: the first signal starts an orderly shutdown, the second ends
//! the process at once.
//!
//! ```text
//! signal ─▶ cancel token ─▶ all tasks of the command end, and the command awaits them
//! ```

use std::io;

use futures::future::OptionFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// Returns a token that the first SIGINT, SIGTERM or SIGHUP cancels. A second signal ends the
/// process with status 130. Under `nohup`, SIGHUP stays ignored.
///
/// # Errors
/// The process cannot handle signals.
pub(crate) fn on_signal() -> io::Result<CancellationToken> {
    let cancel = CancellationToken::new();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = match is_ignored(SignalKind::hangup()) {
        true => None,
        false => Some(signal(SignalKind::hangup())?),
    };
    let token = cancel.clone();
    // Not awaited: the runtime owns this task, which waits for signals until the process ends.
    tokio::spawn(async move {
        for remaining in [true, false] {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                Some(_) = OptionFuture::from(hangup.as_mut().map(Signal::recv)) => {}
            }
            if remaining {
                token.cancel();
            } else {
                std::process::exit(130);
            }
        }
    });
    Ok(cancel)
}

/// Returns whether this process was started with a signal ignored, as `nohup` does. Returns false
/// if `/proc` cannot be read.
fn is_ignored(kind: SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    let bit = kind.as_raw_value().saturating_sub(1);
    mask.is_some_and(|mask| mask >> bit & 1 == 1)
}
