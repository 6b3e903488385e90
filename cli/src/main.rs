//! The program `weft`. Its commands are in the library, so that test binaries can run them too.

use std::process::ExitCode;

mod allocator;

fn main() -> ExitCode {
    allocator::configure();
    weft_cli::main_from(std::env::args_os())
}
