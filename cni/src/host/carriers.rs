//! Lets the controller see whether an uplink has a link, without a process on the node.
//!
//! Open vSwitch reports the interface by which a tunnel leaves, and its carrier. So each uplink
//! gets a tunnel port to the node's own address there. No flow uses it. The interface of the real
//! tunnel needs none, because the nodes watch each other through the tunnel and notice its failure.
//!
//! An *uplink* here is an interface with a subnet around a *pool*, a network of load balancer
//! addresses. The port's `LINK_OF` key lists that interface's name and its pools.

use std::collections::BTreeMap;

use uuid::Uuid;
use weft_schema::internal::holder::LINK_OF;
use weft_schema::vswitch::Interface;

use super::{bridge::add_port, overlaps::ConnectedPool};
use crate::{Error, detach::remove_ports, ovs::LocalOvsdb};

/// Replaces the ports. `kind` is the type of the node's tunnel, so that no further UDP port opens.
pub(super) async fn set(
    ovsdb: &mut LocalOvsdb,
    pools: &[ConnectedPool<'_>],
    kind: &str,
) -> Result<(), Error> {
    let mut uplinks = BTreeMap::new();
    for ConnectedPool {
        pool,
        own,
        interface,
    } in pools
    {
        let first = || (*own, (*interface).to_owned());
        uplinks.entry(interface).or_insert_with(first).1 += &format!(" {pool}");
    }
    let wanted = uplinks
        .into_values()
        .zip(0u32..)
        .map(|((own, text), number)| Interface {
            uuid: Uuid::new_v4(),
            name: format!("weft-link{number}"),
            kind: kind.to_owned(),
            options: [("remote_ip".to_owned(), own.to_string())].into(),
            external_ids: [(LINK_OF.to_owned(), text)].into(),
            ..Interface::default()
        });
    let wanted = Vec::from_iter(wanted);
    let is_stale = |old: &Interface| {
        let is_same = |it: &Interface| {
            (&it.name, &it.kind, &it.options) == (&old.name, &old.kind, &old.options)
                && it.external_ids == old.external_ids
        };
        old.external_ids.contains_key(LINK_OF) && !wanted.iter().any(is_same)
    };
    remove_ports(ovsdb, is_stale).await?;
    for interface in wanted {
        add_port(ovsdb, interface).await?;
    }
    Ok(())
}
