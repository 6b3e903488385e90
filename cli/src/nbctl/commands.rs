//! The table of the read-only commands of `ovn-nbctl`. It drives the parser, the help, completion
//! and the transaction.
//!
//! In the tables that a command reads, `=` and `?` select the row that the first operand names, `>`
//! the rows that selected rows refer to, and `<` the rows that contain the named port. `+` reads a
//! table only if the first one has rows.

use anyhow::Result;

use super::rows::{PORT, ROUTER, ROUTER_PORT, Rows, SWITCH};
use super::{Call, Lines, lists, records, routers, switches, table::Table};

/// A command of ovn-nbctl.
#[derive(Debug)]
pub(super) struct Command {
    /// Name, options and operands. An operand in brackets is optional, and one with dots can be
    /// repeated.
    pub(super) usage: &'static str,
    pub(super) about: &'static str,
    /// Tables and columns, in the notation of [`super::Need::list`], or [`NAMED_TABLE`].
    pub(super) reads: &'static str,
    pub(super) print: Print,
}

/// The function that computes the output of a command.
#[derive(Debug)]
pub(super) enum Print {
    Lines(fn(&Rows, &Call) -> Lines),
    /// Output that `--format` applies to.
    Table(fn(&Rows, &Call) -> Result<Table>),
}

impl Command {
    pub(super) fn name(&self) -> &'static str {
        self.usage.split(' ').next().unwrap_or_default()
    }
}

macro_rules! commands {
    ($($usage:literal, $about:literal, $reads:expr => $kind:ident($print:expr);)*) => {
        &[$(Command { usage: $usage, about: $about, reads: $reads, print: Print::$kind($print) }),*]
    };
}

pub(super) const COMMANDS: &[Command] = commands! {
    "show [SWITCH|ROUTER]", "Print the logical switches and routers with their ports, like ovn-nbctl show",
        "?Logical_Switch ?Logical_Router >Logical_Switch_Port:name,type,parent_name,tag,addresses,options,external_ids >Logical_Router_Port >Gateway_Chassis >NAT" => Lines(lists::show);
    "ls-list", "List the logical switches",
        "Logical_Switch:name" => Lines(|rows, _| Ok(lists::titles(rows.all(SWITCH.table))));
    "lr-list", "List the logical routers",
        "Logical_Router:name" => Lines(|rows, _| Ok(lists::titles(rows.all(ROUTER.table))));
    "lsp-list SWITCH", "List the ports of a logical switch",
        "=Logical_Switch:name,ports >Logical_Switch_Port:name" => Lines(|rows, call| Ok(lists::titles(rows.named(SWITCH, call.subject())?.follow("ports"))));
    "lrp-list ROUTER", "List the ports of a logical router",
        "=Logical_Router:name,ports >Logical_Router_Port:name" => Lines(|rows, call| Ok(lists::titles(rows.named(ROUTER, call.subject())?.follow("ports"))));
    "lsp-get-parent SWITCH_PORT", "Print the parent of a nested port",
        "=Logical_Switch_Port" => Lines(|rows, call| Ok(rows.named(PORT, call.subject())?.texts("parent_name")));
    "lsp-get-tag SWITCH_PORT", "Print the VLAN tag of a port",
        "=Logical_Switch_Port" => Lines(|rows, call| Ok(rows.named(PORT, call.subject())?.texts("tag")));
    "lsp-get-addresses SWITCH_PORT", "Print the addresses of a port",
        "=Logical_Switch_Port Logical_Router_Port:name,mac,networks" => Lines(switches::addresses);
    "lsp-get-port-security SWITCH_PORT", "Print the addresses that a port may use",
        "=Logical_Switch_Port" => Lines(|rows, call| Ok(rows.named(PORT, call.subject())?.texts("port_security")));
    "lsp-get-type SWITCH_PORT", "Print the type of a port",
        "=Logical_Switch_Port" => Lines(|rows, call| Ok(vec![rows.named(PORT, call.subject())?.text("type")]));
    "lsp-get-options SWITCH_PORT", "Print the options of a port",
        "=Logical_Switch_Port" => Lines(|rows, call| Ok(rows.named(PORT, call.subject())?.pairs("options", "=")));
    "lsp-get-up SWITCH_PORT", "Print whether a port is up",
        "=Logical_Switch_Port" => Lines(switches::up);
    "lsp-get-enabled SWITCH_PORT", "Print whether a port is enabled",
        "=Logical_Switch_Port" => Lines(|rows, call| Ok(lists::enabled(rows.named(PORT, call.subject())?)));
    "lsp-get-dhcpv4-options SWITCH_PORT", "Print the DHCPv4 row of a port",
        "=Logical_Switch_Port DHCP_Options:cidr" => Lines(|rows, call| switches::dhcp(rows, call, "dhcpv4_options"));
    "lsp-get-dhcpv6-options SWITCH_PORT", "Print the DHCPv6 row of a port",
        "=Logical_Switch_Port DHCP_Options:cidr" => Lines(|rows, call| switches::dhcp(rows, call, "dhcpv6_options"));
    "lsp-get-ls SWITCH_PORT", "Print the switch of a port",
        "=Logical_Switch_Port:name <Logical_Switch:name,ports" => Lines(switches::of_port);
    "lsp-hc-list SWITCH_PORT", "List the health checks of a port",
        "=Logical_Switch_Port Logical_Switch_Port_Health_Check" => Lines(switches::health_checks);
    "acl-list --type --all SWITCH|PORT_GROUP", "List the ACLs of a switch or port group",
        "?Logical_Switch:name,acls,ports ?Port_Group:name,acls,ports >ACL Network_Function_Group:name" => Lines(switches::acls);
    "pg-get-ports PORT_GROUP", "List the ports of a port group",
        "=Port_Group >Logical_Switch_Port:name" => Lines(switches::ports_of_group);
    "qos-list SWITCH", "List the QoS rules of a switch",
        "=Logical_Switch:name,qos_rules QoS" => Lines(switches::qos);
    "fwd-group-list [SWITCH]", "List the forwarding groups",
        "Forwarding_Group =Logical_Switch:name +Logical_Switch:name,ports +Logical_Switch_Port:name" => Lines(switches::forwarding_groups);
    "lrp-get-enabled ROUTER_PORT", "Print whether a router port is enabled",
        "=Logical_Router_Port" => Lines(|rows, call| Ok(lists::enabled(rows.named(ROUTER_PORT, call.subject())?)));
    "lrp-get-redirect-type ROUTER_PORT", "Print the redirect type of a router port",
        "=Logical_Router_Port" => Lines(routers::redirect_type);
    "lrp-get-gateway-chassis ROUTER_PORT", "List the gateway chassis of a router port",
        "=Logical_Router_Port Gateway_Chassis" => Lines(routers::gateway_chassis);
    "lr-route-list --route-table ROUTER", "List the static routes of a router",
        "=Logical_Router:name,static_routes Logical_Router_Static_Route" => Lines(routers::routes);
    "lr-policy-list ROUTER", "List the policies of a router",
        "=Logical_Router:name,policies Logical_Router_Policy Logical_Router_Port:name" => Lines(routers::policies);
    "lr-nat-list ROUTER", "List the NAT rules of a router",
        "=Logical_Router:name,nat NAT Logical_Router_Port:name" => Lines(routers::nat);
    "static-mac-binding-list", "List the static MAC bindings",
        "Static_MAC_Binding" => Lines(routers::mac_bindings);
    "ha-chassis-group-list [GROUP]", "List the HA chassis groups",
        "HA_Chassis_Group HA_Chassis" => Lines(routers::chassis_groups);
    "lb-list [LOAD_BALANCER]", "List the load balancers",
        "=Load_Balancer" => Lines(lists::load_balancers);
    "ls-lb-list SWITCH", "List the load balancers of a switch",
        "=Logical_Switch >Load_Balancer >Load_Balancer_Group" => Lines(|rows, call| Ok(lists::load_balancers_of(rows.named(SWITCH, call.subject())?)));
    "lr-lb-list ROUTER", "List the load balancers of a router",
        "=Logical_Router >Load_Balancer >Load_Balancer_Group" => Lines(|rows, call| Ok(lists::load_balancers_of(rows.named(ROUTER, call.subject())?)));
    "meter-list", "List the meters",
        "Meter Meter_Band" => Lines(lists::meters);
    "mirror-list", "List the mirrors",
        "Mirror Mirror_Rule" => Lines(lists::mirrors);
    "copp-list NAME", "List the meters of a control plane protection policy",
        "Copp" => Lines(lists::protection);
    "dhcp-options-list", "List the rows of DHCP options",
        "DHCP_Options:cidr" => Lines(lists::dhcp_rows);
    "dhcp-options-get-options UUID", "Print a row of DHCP options",
        "DHCP_Options" => Lines(lists::dhcp_options);
    "nf-list", "List the network functions",
        "Network_Function +Logical_Switch_Port:name" => Lines(lists::network_functions);
    "nfg-list [GROUP]", "List all groups of network functions",
        "Network_Function_Group" => Lines(|rows, _| Ok(lists::titles(rows.all("Network_Function_Group"))));
    "get-connection", "Print the listeners that the database names",
        "Connection" => Lines(lists::connections);
    "get-ssl", "Print the certificates that the database names",
        "SSL" => Lines(lists::ssl);
    "list --if-exists --columns TABLE [RECORD]...", "Print rows of a table; its --help names all other commands from ovn-nbctl",
        NAMED_TABLE => Table(records::list);
    "find --columns TABLE [CONDITION]...", "Print the rows that meet conditions such as options:KEY=VALUE",
        NAMED_TABLE => Table(records::find);
    "get --if-exists TABLE RECORD [COLUMN]...", "Print columns of a row, or with COLUMN:KEY values of a map",
        NAMED_TABLE => Lines(records::get);
    "wait-until TABLE RECORD [CONDITION]...", "Wait until a row exists and meets conditions",
        NAMED_TABLE => Lines(records::wait_until);
    "comment [WORD]...", "Do nothing",
        "" => Lines(|_, _| Ok(Vec::new()));
};

/// The table that the first operand names.
pub(super) const NAMED_TABLE: &str = "TABLE";
/// The commands that `weft --help` lists.
pub(super) const IN_HELP: [&str; 5] = ["show", "ls-list", "lr-list", "lsp-list", "list"];
/// Options of single commands: name, name of the value (empty for a flag), and help.
pub(super) const OPTIONS: [(&str, &str, &str); 5] = [
    ("all", "", "Include port groups with ports of the switch"),
    ("columns", "COLUMNS", "Only these, separated by commas"),
    ("if-exists", "", "A missing row or key is no error"),
    ("route-table", "NAME", "Only the routes of this table"),
    ("type", "TYPE", "switch or port-group, if both match"),
];
