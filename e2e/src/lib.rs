//! Tools for tests on real switches, in addition to the fabric itself (`weft-fabric`).
//!
//! - [`audit`]: what the switches hold equals a compilation from scratch, and nothing is left
//!   behind.
//! - [`browser`]: a headless Chromium.
//! - [`steady`]: a stream of packets that counts the lost ones.
//! - [`stand_in`]: a node without a network, for tests that need Open vSwitch but no packets.
//!
//! The cases themselves are in `e2e/tests/`.

pub mod audit;
pub mod browser;
mod dhclient;
mod dns;
pub mod ginkgo;
mod manual;
mod networkd;
pub mod stand_in;
pub mod steady;
mod strongswan;
mod switch_state;

/// Items for weft's tests and benches. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::dhclient::Dhclient;
    pub use crate::dns::{
        DNS_ADDRESSES, DNS_MANIFESTS, Dnsmasq, dns_query, resolve, resolve_over_tcp,
    };
    pub use crate::manual::{blocks, scripts};
    pub use crate::networkd::Networkd;
    pub use crate::strongswan::Strongswan;
}

/// Keeps the paths that this crate had before `weft-fabric` was split from it.
macro_rules! moved_to_fabric {
    ($($module:ident)*) => {$(
        #[doc = concat!("Moved to `weft_fabric::", stringify!($module), "`.")]
        #[deprecated(note = "moved to the crate weft-fabric")]
        pub mod $module {
            pub use weft_fabric::$module::*;
        }
    )*};
}

moved_to_fabric!(expectation fabric host kubelet management node patience pod probe responder sandbox switch tap);
