//! Tests of the proxy with real sockets. Those in `pod` need root, `ip` and `nft`.

mod http1;
mod http2;
mod lifetime;
mod pod;
mod record;
mod rig;
mod unusual;
