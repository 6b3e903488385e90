//! `weft-schema`: typed rows of `OVN_Northbound` and `Open_vSwitch`, and the keys that are stored
//! in them.

use weft_ovsdb::{Atom, AtomType, ColumnType, Operation, TableSchema};
use weft_schema::{ColumnError, RowId, Table, column, health, keys, nb, service, table};

/// Writes a row and reads it back, as code does that handles any table.
fn stored<T: Table>(row: &T) -> Result<T, ColumnError> {
    let _: (&'static str, &'static str) = (T::DATABASE, T::NAME);
    let columns: &'static [&'static str] = T::COLUMNS;
    let schema: TableSchema = T::schema();
    assert_eq!(schema.columns.len(), columns.len());
    let changes: Vec<table::ColumnChange> = row.changes_from(&T::default());
    let _: [Operation; 2] = [row.insert(), T::delete(row.uuid())];
    let updates: Vec<Operation> = row.update_from(&T::default());
    assert_eq!(updates.is_empty(), changes.is_empty());
    T::from_row(row.uuid(), &row.to_row())
}

/// Converts a value to a column's datum and back, as code does that handles any column.
fn column_value<V: column::Value>(value: &V) -> Option<V> {
    let _: (column::Shape, ColumnType) = (V::SHAPE, V::column_type());
    V::from_datum(&value.to_datum())
}

fn atom_value<A: column::AtomValue>(value: &A) -> (AtomType, Option<A>) {
    let atom: Atom = value.to_atom();
    (A::TYPE, A::from_atom(&atom))
}

#[test]
fn a_row_that_is_stored_reads_back_the_same() {
    let port = nb::LogicalSwitchPort {
        uuid: RowId::<nb::LogicalSwitchPort>::derived("shop_web-0").uuid(),
        name: keys::pod_port("shop", "web-0"),
        addresses: ["0a:58:0a:80:00:09 10.128.0.9".to_owned()].into(),
        ..nb::LogicalSwitchPort::default()
    };
    assert_eq!(stored(&port), Ok(port));
    assert_eq!(column_value(&Some(5_i64)), Some(Some(5)));
    assert_eq!(atom_value(&true), (AtomType::Boolean, Some(true)));
}

/// Databases and nodes hold these texts, so an upgrade must find them unchanged.
#[test]
fn keys_of_stored_rows_keep_their_text() {
    let expected = [
        (keys::IFACE_ID, "iface-id"),
        (keys::IFACE_ID_VER, "iface-id-ver"),
        (keys::SANDBOX, "weft-sandbox"),
        (keys::MAC, "weft-mac"),
        (keys::ADDRESSES, "weft-addresses"),
        (keys::GATEWAYS, "weft-gateways"),
        (keys::FURTHER, "weft-further"),
        (keys::PEERS, "weft-peers"),
        (keys::ASKERS, "weft-askers"),
        (keys::MTU, "weft-mtu"),
        (keys::OVN_INSTALLED, "ovn-installed"),
        (keys::OVN_INSTALLED_TS, "ovn-installed-ts"),
        (keys::NAMESPACE, "namespace"),
        (keys::POD, "pod"),
        (keys::UID, "weft-uid"),
        (keys::OWNER, "weft-owner"),
        (keys::OWNER_NORTHD, "northd"),
        (keys::SERVICE, "service"),
        (keys::HOST, "weft-host"),
        (keys::NODE, "weft-node"),
        (keys::ZONE, "weft-zone"),
        (keys::REQUESTED_CHASSIS, "requested-chassis"),
        (keys::ROUTER_PORT, "router-port"),
        (keys::NETWORK_NAME, "network_name"),
        (keys::OVN_LOCALNET_PORT, "ovn-localnet-port"),
        (keys::SYSTEM_ID, "system-id"),
        (keys::OVN_ENCAP_IP, "ovn-encap-ip"),
        (keys::OVN_ENCAP_TYPE, "ovn-encap-type"),
        (keys::OVN_BRIDGE, "ovn-bridge"),
        (keys::OVN_BRIDGE_DATAPATH_TYPE, "ovn-bridge-datapath-type"),
        (keys::TERM, "weft-term"),
        (keys::FORMAT, "weft-format"),
        (keys::OVN_BRIDGE_MAPPINGS, "ovn-bridge-mappings"),
        (keys::UNDERLAY_MTU, "weft-underlay-mtu"),
        (keys::DEFAULT_BRIDGE, "br-int"),
        (health::OFFLINE, "weft-offline"),
        (service::LOCAL, "weft-local"),
        (service::NODE_PREFIX, "weft-node:"),
        (service::ZONE_PREFIX, "weft-zone:"),
        (service::INSIDERS, "weft-insiders"),
        (service::LEAVING, "weft-leaving"),
    ];
    for (key, text) in expected {
        assert_eq!(key, text);
    }
    assert_eq!(
        keys::further_pod_port("shop", "web-0", "net1"),
        "shop_web-0_net1"
    );
    assert_eq!(service::host_port("n1"), "_join_n1");
}
