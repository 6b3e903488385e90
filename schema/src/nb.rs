//! `OVN_Northbound`: all tables of OVN's northbound schema, with a file for each.
//!
//! [`database_schema`] returns the schema that weft's database serves. It is generated from these
//! types. [`support`] says what weft does with each column. The schema has the version of OVN 26.03
//! ([`VERSION`]). It also works with older clients, such as the `ovn-nbctl` of OVN 23.03.

use std::{collections::BTreeMap, sync::Arc};

use weft_ovsdb::DatabaseSchema;

use crate::Table;

pub(crate) mod acl;
mod address_set;
mod bfd;
mod chassis_template_var;
mod connection;
mod copp;
mod dhcp_options;
mod dhcp_relay;
mod dns;
mod forwarding_group;
mod gateway_chassis;
mod ha_chassis;
mod ha_chassis_group;
pub(crate) mod load_balancer;
mod load_balancer_group;
mod load_balancer_health_check;
mod logical_router;
mod logical_router_policy;
mod logical_router_port;
mod logical_router_static_route;
mod logical_switch;
pub(crate) mod logical_switch_port;
mod logical_switch_port_health_check;
mod meter;
mod meter_band;
mod mirror;
mod mirror_rule;
mod nat;
mod nb_global;
mod network_function;
mod network_function_group;
mod network_function_health_check;
pub(crate) mod port_group;
mod qos;
mod sample;
mod sample_collector;
mod sampling_app;
mod show;
mod ssl;
mod static_mac_binding;
pub mod support;

pub use crate::legacy::Change;
pub use acl::Acl;
pub use address_set::AddressSet;
pub use bfd::Bfd;
pub use chassis_template_var::ChassisTemplateVar;
pub use connection::Connection;
pub use copp::Copp;
pub use dhcp_options::DhcpOptions;
pub use dhcp_relay::DhcpRelay;
pub use dns::Dns;
pub use forwarding_group::ForwardingGroup;
pub use gateway_chassis::GatewayChassis;
pub use ha_chassis::HaChassis;
pub use ha_chassis_group::HaChassisGroup;
pub use load_balancer::LoadBalancer;
pub use load_balancer_group::LoadBalancerGroup;
pub use load_balancer_health_check::LoadBalancerHealthCheck;
pub use logical_router::LogicalRouter;
pub use logical_router_policy::LogicalRouterPolicy;
pub use logical_router_port::LogicalRouterPort;
pub use logical_router_static_route::LogicalRouterStaticRoute;
pub use logical_switch::LogicalSwitch;
pub use logical_switch_port::LogicalSwitchPort;
pub use logical_switch_port_health_check::LogicalSwitchPortHealthCheck;
pub use meter::Meter;
pub use meter_band::MeterBand;
pub use mirror::Mirror;
pub use mirror_rule::MirrorRule;
pub use nat::Nat;
pub use nb_global::NbGlobal;
pub use network_function::NetworkFunction;
pub use network_function_group::NetworkFunctionGroup;
pub use network_function_health_check::NetworkFunctionHealthCheck;
pub use port_group::PortGroup;
pub use qos::Qos;
pub use sample::Sample;
pub use sample_collector::SampleCollector;
pub use sampling_app::SamplingApp;
pub use show::{Shown, client_order, show};
pub use ssl::Ssl;
pub use static_mac_binding::StaticMacBinding;

/// Name of the database.
pub const DATABASE: &str = "OVN_Northbound";

/// Version of OVN's schema that the tables follow.
pub const VERSION: &str = "7.18.0";

/// Checksum in OVN's file of this version. `needs-conversion` of the OVSDB tools compares it.
const CHECKSUM: &str = "1537030958 45190";

macro_rules! tables {
    ($( $name:ident, )*) => {
        /// Returns the complete schema, as `get_schema` does.
        #[must_use]
        pub fn database_schema() -> DatabaseSchema {
            let mut schema = DatabaseSchema {
                name: DATABASE.to_owned(),
                version: VERSION.to_owned(),
                cksum: Some(CHECKSUM.to_owned()),
                tables: BTreeMap::new(),
            };
            $( schema.tables.insert(Arc::from($name::NAME), $name::schema()); )*
            schema
        }
    };
}

tables! {
    Acl,
    AddressSet,
    Bfd,
    ChassisTemplateVar,
    Connection,
    Copp,
    DhcpOptions,
    DhcpRelay,
    Dns,
    ForwardingGroup,
    GatewayChassis,
    HaChassis,
    HaChassisGroup,
    LoadBalancer,
    LoadBalancerGroup,
    LoadBalancerHealthCheck,
    LogicalRouter,
    LogicalRouterPolicy,
    LogicalRouterPort,
    LogicalRouterStaticRoute,
    LogicalSwitch,
    LogicalSwitchPort,
    LogicalSwitchPortHealthCheck,
    Meter,
    MeterBand,
    Mirror,
    MirrorRule,
    Nat,
    NbGlobal,
    NetworkFunction,
    NetworkFunctionGroup,
    NetworkFunctionHealthCheck,
    PortGroup,
    Qos,
    Sample,
    SampleCollector,
    SamplingApp,
    Ssl,
    StaticMacBinding,
}

#[cfg(test)]
mod tests;
