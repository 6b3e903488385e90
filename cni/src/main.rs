//! The program `weft-cni`. All code is in the library, so that test binaries can run it too.

use std::process::ExitCode;

fn main() -> ExitCode {
    weft_cni::main_from(std::env::args_os())
}
