//! Ports of the integration bridge that belong to the host side, and to no logical port.

use uuid::Uuid;
use weft_schema::Table;
use weft_schema::vswitch::{Interface, Port};

use crate::error::{Awaited, Error};
use crate::ovs::{self, LocalOvsdb, State};

/// Adds a port with this interface, unless one has its name.
pub(super) async fn add_port(ovsdb: &mut LocalOvsdb, interface: Interface) -> Result<(), Error> {
    let look = |state: &State| {
        let exists = !state.ports_where(|it| it.name == interface.name).is_empty();
        Ok(state.integration_bridge().map(|it| (it.uuid(), exists)))
    };
    let bridges = |state: &State| format!("{} bridges", state.bridges.len());
    let (bridge, exists) = ovsdb.wait(Awaited::Bridge, look, bridges).await?;
    if exists {
        return Ok(());
    }
    let port = Port {
        uuid: Uuid::new_v4(),
        name: interface.name.clone(),
        interfaces: vec![interface.uuid],
        ..Port::default()
    };
    let listed = ovs::add_port(bridge, port.uuid);
    let operations = vec![interface.insert(), port.insert(), listed];
    ovsdb.transact(operations).await.map(drop)
}
