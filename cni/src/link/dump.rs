//! Reads whole lists from the kernel.
//!
//! A long list arrives in parts. The kernel marks it as interrupted if an entry comes or goes
//! meanwhile, which is usual while other pods start.
//!
//! Invariant: no caller sees an interrupted list, because it may lack any entry.

use std::io;

use futures::{Stream, TryStreamExt};

use crate::error::io_error;

/// Returns all entries of a list. Calls `request` again while the list is interrupted.
pub(super) async fn whole<T, S>(request: impl Fn() -> S) -> io::Result<Vec<T>>
where
    S: Stream<Item = Result<T, rtnetlink::Error>>,
{
    for _ in 1..ATTEMPTS {
        match request().try_collect().await {
            Err(error) if is_transient(&error) => {}
            listed => return listed.map_err(io_error),
        }
    }
    request().try_collect().await.map_err(io_error)
}

fn is_transient(error: &rtnetlink::Error) -> bool {
    // The socket is busy until the rest of an interrupted list has arrived.
    matches!(error, rtnetlink::Error::IncompleteDump) || super::has_code(error, nix::libc::EBUSY)
}

const ATTEMPTS: u32 = 500;
