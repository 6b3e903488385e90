//! A fabric: real nodes on one machine, for `weft demo` and for the tests.
//!
//! ```text
//! sandbox (namespaces that end with the process that made them)
//! ├── underlay: a Linux bridge in a network namespace
//! ├── n1, n2, …: a network namespace each, with a real ovsdb-server and ovs-vswitchd
//! │   └── pods: network namespaces, attached by the code of weft-cni when a Logical_Switch_Port asks for them
//! └── weft run: started by the caller, with the nodes file that the fabric writes
//! ```
//!
//! - [`sandbox`]: namespaces that leave nothing behind.
//! - [`fabric`], [`node`], [`host`], [`management`]: the machines and their networks.
//! - [`pod`], [`kubelet`], [`responder`]: the pods.
//! - [`probe`], [`tap`]: packets between pods. [`expectation`], [`policy`]: which of them should
//!   arrive.
//! - [`switch`]: flows and counters of the switches.
//! - [`patience`]: time limits, longer on a slow machine.

mod aggregate;
mod edge;
pub mod expectation;
pub mod fabric;
mod guest;
pub mod host;
pub mod kubelet;
pub mod management;
pub mod node;
pub mod patience;
mod ping;
pub mod pod;
pub mod policy;
pub mod probe;
pub mod responder;
mod router;
mod runtime;
pub mod sandbox;
pub mod switch;
pub mod tap;
mod unixctl;

/// Items for weft's other crates. They may change in any version.
#[doc(hidden)]
pub mod internal {
    pub use crate::aggregate::flow_count;
    pub use crate::edge::{
        Client, POOLS, await_alive, await_watches, remove_flows, set_silent, set_up_host,
        set_up_host_in, watches, write_flows,
    };
    pub use crate::guest::Guest;
    pub use crate::kubelet::start_beside;
    pub use crate::router::Router;
    pub use crate::router::model::{BgpPath, Neighbour, RouterBfd, RouterConfig, RouterKind};
    pub use crate::runtime::{Runtime, Sandbox, Scheduled};
    pub use crate::sandbox::captured::run_followed;
}
