//! Measures the proxy's speed beside HAProxy, and its memory at its limits.
//!
//! The argument `speed` or `memory` picks one part. All traffic uses the loopback interface, so the
//! figures leave out the detour.

#[path = "../../../cli/src/allocator.rs"]
mod allocator;
#[path = "../rig/frames.rs"]
mod frames;
mod memory;
mod replica;
#[path = "../rig/server.rs"]
mod server;
mod speed;

use std::io::Write as _;

use anyhow::{Result, bail};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use tokio::runtime::Builder;

fn main() -> Result<()> {
    allocator::configure();
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE)?;
    setrlimit(Resource::RLIMIT_NOFILE, most, most)?;
    let arguments = Vec::from_iter(std::env::args().skip(1));
    // As in the program `weft`: a worker for each processor.
    let runtime = Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        match Vec::from_iter(arguments.iter().map(String::as_str))[..] {
            [] => speed::measure().await.and(memory::measure().await),
            ["speed"] => speed::measure().await,
            ["memory"] => memory::measure().await,
            ["replica", server, collector] => replica::run(server.parse()?, collector).await,
            _ => bail!("the argument is speed, memory, or none"),
        }
    })
}

fn print(line: &str) -> Result<()> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}
