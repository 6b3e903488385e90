//! A bare-metal machine: the host's interface in VLAN 7 of the physical network.

use anyhow::Result;
use serde_json::json;
use weft_e2e::internal::Dhclient;

use super::server::Neutron;
use crate::cases::lab::Lab;

/// Creates a port as Ironic does, and waits for the lease with its boot file.
pub(super) async fn boot(lab: &Lab, neutron: &Neutron) -> Result<()> {
    let network = json!({
        "provider:network_type": "vlan", "provider:physical_network": "physnet1",
        "provider:segmentation_id": 7,
    });
    let network = neutron.create("networks", network).await?;
    let subnet = json!({"network_id": network["id"], "ip_version": 4, "cidr": "10.82.0.0/24"});
    neutron.create("subnets", subnet).await?;
    let host = &lab.fabric.nodes()[2];
    let mac = host
        .vsctl(&["get", "Interface", "host7", "mac_in_use"])
        .await?;
    let port = json!({
        "network_id": network["id"], "mac_address": mac.trim().trim_matches('"'),
        "fixed_ips": [{"ip_address": "10.82.0.60"}],
        "device_owner": "baremetal:none", "binding:vnic_type": "baremetal",
        "extra_dhcp_opts": [{"opt_name": "bootfile-name", "opt_value": "boot.ipxe"}],
    });
    let port = neutron.create("ports", port).await?;
    let mut client = Dhclient::start_on((host.netns(), "host7"), &[], "")?;
    let lease = [
        "reason=BOUND",
        "new_ip_address=10.82.0.60",
        "new_bootfile_name=boot.ipxe",
    ];
    client.wait(&lease).await?;
    neutron.delete("ports", &port).await
}
