//! The program `weft`. All code is in the library, so that test binaries can run it too.

use std::process::ExitCode;

/// A controller holds hundreds of small blocks for each pod, and its threads free each other's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, PURGE_DELAY_MS);
    }
    weft_cli::main_from(std::env::args_os())
}

/// Time for which freed memory stays resident. With the default of a second, the garbage of all
/// phases of a start adds up.
const PURGE_DELAY_MS: std::ffi::c_long = 10;
