//! Tests of the proxy with real sockets. Those in `pod` need root, `ip` and `nft`.

#[path = "../../examples/rig/frames.rs"]
mod frames;
mod http1;
mod http2;
mod lifetime;
mod memory;
mod pod;
mod raw_http2;
mod record;
mod rig;
mod unusual;
