//! The node's end of a pod's veth pair: its name, and how its row in the local OVSDB names the pod.
//!
//! Both follow from the pod's sandbox, so removal needs neither a record nor the pod's network
//! namespace.

use uuid::{Uuid, uuid};
use weft_schema::{keys, vswitch::Interface};

/// Returns the name of the node's end of a veth pair: 14 characters, unique to this sandbox and
/// interface.
#[must_use]
pub fn host_interface_name(sandbox: &str, interface: &str) -> String {
    let hash = Uuid::new_v5(&NAMES, format!("{sandbox}\0{interface}").as_bytes())
        .simple()
        .to_string();
    format!("weft{}", hash.get(..10).unwrap_or_default())
}

/// Returns whether an interface belongs to this sandbox and has this name.
pub(crate) fn is_of(interface: &Interface, host: &str, sandbox: &str) -> bool {
    interface.name == host
        && interface
            .external_ids
            .get(keys::SANDBOX)
            .is_some_and(|found| found == sandbox)
}

/// Returns whether the row is left over from an interface of a pod or of the host that no longer
/// exists in this network namespace. Such rows remain when Open vSwitch is stopped while a pod
/// ends, and when the node reboots.
pub(crate) fn is_gone(interface: &Interface) -> bool {
    interface.external_ids.contains_key(keys::SANDBOX)
        && nix::net::if_::if_nametoindex(interface.name.as_str()).is_err()
}

/// Key in `Interface.external_ids`: name of the CNI network that the interface belongs to.
pub(crate) const NETWORK: &str = "weft-network";
/// Key in `Interface.external_ids` of a secondary interface: the node's end of the pod's first
/// interface. Both are removed together.
pub(crate) const WITH: &str = "weft-with";
/// Namespace of the UUIDs that host interfaces are named after.
const NAMES: Uuid = uuid!("6d3c0f0a-57a6-4c0e-9a54-9f7d1a1d1e33");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_interface_name_fits_the_kernel_and_is_unique_to_its_sandbox() {
        let name = host_interface_name("3f0c", "eth0");
        assert_eq!(name.len(), 14);
        assert_eq!(name, host_interface_name("3f0c", "eth0"));
        assert_ne!(name, host_interface_name("3f0d", "eth0"));
        assert_ne!(name, host_interface_name("3f0c", "eth1"));
    }
}
