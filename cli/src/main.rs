//! The program `weft`. All code is in the library, so that test binaries can run it too.

use std::process::ExitCode;

/// A controller holds hundreds of small blocks for each pod, and its threads free each other's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    weft_cli::main_from(std::env::args_os())
}
