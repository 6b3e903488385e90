//! Ports of the integration bridge that belong to the host side, and to no logical port.

use weft_schema::vswitch::Interface;

use crate::error::Error;
use crate::ovs::{self, LocalOvsdb};

/// Adds a port with this interface, unless one has its name.
pub(super) async fn add_port(ovsdb: &mut LocalOvsdb, interface: Interface) -> Result<(), Error> {
    let bridge = ovsdb.bridge().await?;
    let existing = ovsdb.state().ports_where(|it| it.name == interface.name);
    if !existing.is_empty() {
        return Ok(());
    }
    let (_, operations) = ovs::add_port(bridge.uuid, &interface);
    ovsdb.transact(operations.into()).await.map(drop)
}
