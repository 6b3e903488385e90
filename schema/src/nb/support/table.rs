//! The table of all columns and options, in the order of the schema.
//!
//! ```text
//!   "TABLE" {
//!       "column"                  SUPPORT "text";      a column
//!       "column"["key"]           SUPPORT "text";      a key of a column with the support `Keys`
//!       "column"["key" = "value"] SUPPORT "text";      the same, and a value that means the same as none
//!   }
//!   "TABLE": "reason";                                 no row of the table has an effect
//! ```
//!
//! A served key with such a value takes only `true` and `false`, and other values are reported.
//!
//! [`Support`] explains the words. A text follows "has no effect:" in a message, and says what to
//! do instead if there is something.

use super::{Setting, Support, TableSupport};

macro_rules! tables {
    ($(
        $table:literal
        $({ $( $column:literal $([$key:literal $(= $default:literal)?])? $support:ident $text:literal; )+ })?
        $(: $reason:literal;)?
    )+) => {
        /// Every table of the schema.
        pub const TABLES: &[TableSupport] = &[$(
            TableSupport {
                name: $table,
                settings: &[$($(
                    Setting {
                        table: $table,
                        column: $column,
                        key: [$(Some($key),)? None][0],
                        default: concat!($($($default)?)?),
                        support: Support::$support,
                        text: $text,
                    },
                )+)?],
                reason: concat!($($reason)?),
            },
        )+];
    };
}

tables! {
    "ACL" {
        "name"                             Served  "`weft trace` shows it";
        "priority"                         Served  "if several ACLs of one priority match, those that deny take precedence";
        "direction"                        Served  "";
        "match"                            Served  "`outport` only in `to-lport` ACLs. ACLs apply to packets from routers and physical networks only where a port receives them";
        "action"                           Served  "replies pass after `allow` too. Packets that are invalid for connection tracking are dropped only at a port with `allow-related`, a policy or load balancers";
        "log"                              Served  "in the log of weft's controller, with the words of OVN's";
        "severity"                         Served  "";
        "meter"                            Served  "without one, each node reports at most 100 packets a second";
        "label"                            Served  "in `ct_label`";
        "tier"                             Served  "";
        "sample_new"                       Served  "[as IPFIX](samples.md)";
        "sample_est"                       Refused "only new connections are sampled; use sample_new";
        "network_function_group"           Refused "packets pass no network functions";
        "options"                          Keys    "";
        "options"["apply-after-lb" = "false"] Served  "";
        "options"["log-related" = "false"] Served  "needs `log`, and a `label` that no other ACL has";
        "options"["persist-established" = "false"] Refused "a new ACL also applies to established connections";
        "external_ids"                     Served  "free for clients; with `weft-domain-name`, the ACL [allows a domain name](../design/domain-names.md#rows)";
    }
    "Address_Set" {
        "name"          Served "for `ACL`, `NAT` and `Logical_Router_Policy` rows";
        "addresses"     Served "";
        "external_ids"  Idle   "free for clients";
    }
    "BFD" {
        "logical_port"  Served  "[a port that one node uses](routers.md#watched-next-hops)";
        "dst_ip"        Served  "";
        "min_tx"        Served  "the larger one of `min_tx` and `min_rx` applies in both directions";
        "min_rx"        Served  "";
        "detect_mult"   Refused "the peer gives the session up after three missing packets";
        "status"        Served  "`up` or `down`";
        "options"       Idle    "ovn-nb(5) reserves it";
        "external_ids"  Idle    "free for clients";
    }
    "Chassis_Template_Var": "templates are not served: `Load_Balancer.options:template` is refused";
    "Connection": "`NB_Global.connections` is refused";
    "Copp": "the columns `copp` are refused";
    "DHCP_Options" {
        "cidr"          Served "";
        "options"       Served "[all that ovn-nb(5) lists](dhcp.md#options)";
        "external_ids"  Idle   "free for clients";
    }
    "DHCP_Relay": "`Logical_Router_Port.dhcp_relay` is refused";
    "DNS" {
        "records"               Served "[A, AAAA and PTR](switches.md#dns-records)";
        "options"               Keys   "";
        "options"["ovn-owned" = "false"] Served "";
        "external_ids"          Idle   "free for clients";
    }
    "Forwarding_Group" {
        "name"          Served  "`weft trace` shows it";
        "vip"           Served  "IPv4";
        "vmac"          Served  "";
        "liveness"      Refused "nodes do not watch each other for it; a port leaves the group only when it is unbound";
        "child_port"    Served  "";
        "external_ids"  Idle    "free for clients";
    }
    "Gateway_Chassis" {
        "name"          Served "";
        "chassis_name"  Served "a node's name or `system-id`";
        "priority"      Served "";
        "options"       Idle   "ovn-nb(5) reserves it";
        "external_ids"  Idle   "free for clients";
    }
    "HA_Chassis" {
        "chassis_name"  Served "a node's name or `system-id`";
        "priority"      Served "";
        "external_ids"  Idle   "free for clients";
    }
    "HA_Chassis_Group" {
        "name"          Served "";
        "ha_chassis"    Served "";
        "external_ids"  Served "with `weft-addresses`, the first live node [holds these addresses](../design/edge.md#rows); with `weft-routed-addresses`, the nodes only watch each other";
    }
    "Load_Balancer" {
        "name"                              Served  "";
        "vips"                              Served  "";
        "protocol"                          Served  "";
        "health_check"                      Served  "";
        "ip_port_mappings"                  Served  "";
        "selection_fields"                  Served  "";
        "options"                           Keys    "";
        "options"["reject" = "false"]       Served  "";
        "options"["hairpin_snat_ip"]        Served  "";
        "options"["skip_snat" = "false"]    Served  "";
        "options"["neighbor_responder"]     Served  "";
        "options"["affinity_timeout"]       Served  "";
        "options"["add_route" = "false"]    Refused "other routers need a route to the address";
        "options"["template" = "false"]     Refused "write an address into vips, not a variable";
        "options"["address-family"]         Idle    "for templates";
        "options"["event" = "false"]        Refused "no event reports a load balancer without endpoints";
        "options"["ct_flush"]               Idle    "connections to a removed UDP or SCTP endpoint are always deleted, those to a TCP endpoint never";
        "options"["use_stateless_nat"]      Idle    "balanced connections are always tracked";
        "external_ids"                      Idle    "free for clients";
    }
    "Load_Balancer_Group" {
        "name"           Served "";
        "load_balancer"  Served "";
    }
    "Load_Balancer_Health_Check" {
        "vip"                       Served "endpoints of SCTP are not checked";
        "options"                   Keys   "";
        "options"["interval"]       Served "";
        "options"["timeout"]        Served "";
        "options"["success_count"]  Served "";
        "options"["failure_count"]  Served "";
        "external_ids"              Idle   "free for clients";
    }
    "Logical_Router" {
        "name"                                    Served  "";
        "ports"                                   Served  "";
        "static_routes"                           Served  "";
        "policies"                                Served  "[after routing](routers.md#policies)";
        "enabled"                                 Served  "";
        "nat"                                     Served  "with `options:chassis` or a gateway port, or for the egress address of a policy";
        "load_balancer"                           Served  "with `options:chassis` or a gateway port";
        "load_balancer_group"                     Served  "with `options:chassis` or a gateway port";
        "copp"                                    Refused "fixed meters limit the packets that reach the controller";
        "options"                                 Keys    "";
        "options"["chassis"]                      Served  "a node's name or `system-id`";
        "options"["lb_force_snat_ip"]             Served  "";
        "options"["dnat_force_snat_ip"]           Refused "what the router has translated keeps its source; lb_force_snat_ip is for what it has balanced";
        "options"["snat_force_snat_ip"]           Refused "what the router has translated keeps its source; lb_force_snat_ip is for what it has balanced";
        "options"["mcast_relay" = "false"]        Refused "routers drop multicast";
        "options"["snat-ct-zone"]                 Refused "weft assigns the conntrack zones of routers";
        "options"["ct-zone-limit"]                Refused "conntrack zones have no limit";
        "options"["dynamic_neigh_routers" = "false"] Served  "[one flow for each neighbouring router](routers.md#neighbours)";
        "options"["always_learn_from_arp_request"] Idle   "a router that asks for neighbours also learns from their requests";
        "options"["mac_binding_age_threshold"]    Served  "[a neighbour is confirmed](routers.md#neighbours) after this time, and after 30 s at the latest";
        "options"["requested-tnl-key"]            Idle    "keys follow from the rows' UUIDs";
        "external_ids"                            Idle    "free for clients";
    }
    "Logical_Router_Policy" {
        "priority"             Served  "";
        "match"                Served  "";
        "action"               Served  "`reroute` also to an [egress address](../design/edge.md#egress-addresses)";
        "chain"                Served  "";
        "jump_chain"           Served  "";
        "output_port"          Served  "";
        "nexthop"              Served  "";
        "nexthops"             Served  "at most 256";
        "bfd_sessions"         Served  "a next hop is used while [its row](routers.md#watched-next-hops) is `up`; not for egress addresses";
        "options"              Keys    "";
        "options"["pkt_mark"]  Served  "not with an egress address";
        "external_ids"         Idle    "free for clients";
    }
    "Logical_Router_Port" {
        "name"                                        Served  "";
        "gateway_chassis"                             Served  "the first live node [holds the router](routers.md#gateway-ports)";
        "ha_chassis_group"                            Served  "the first live node [holds the router](routers.md#gateway-ports)";
        "networks"                                    Served  "";
        "mac"                                         Served  "";
        "peer"                                        Served  "";
        "enabled"                                     Served  "";
        "ipv6_ra_configs"                             Served  "[to the ports of its switch](dhcp.md#router-advertisements), and not to physical networks";
        "ipv6_prefix"                                 Idle    "the result of a prefix delegation, which weft does not request";
        "dhcp_relay"                                  Refused "DHCP is not relayed";
        "status"                                      Idle    "weft does not write it";
        "options"                                     Keys    "";
        "options"["route_table"]                      Served  "The port uses connected networks and the routes of its table. As in OVN's own flows, it does not use static routes without a table.";
        "options"["gateway_mtu"]                      Served  "";
        "options"["gateway_mtu_bypass"]               Served  "";
        "options"["reside-on-redirect-chassis"]       Idle    "a port on a switch with a `localnet` port is always on the holder";
        "options"["centralize_routing"]               Idle    "a gateway port is always on the holder alone";
        "options"["redirect-type" = "overlay"]        Refused "packets to the node of a gateway port go through a tunnel";
        "options"["prefix_delegation" = "false"]      Refused "weft requests no prefix; write the network into networks";
        "options"["prefix"]                           Idle    "for prefix delegation";
        "options"["routing-protocol-redirect"]        Refused "packets of routing protocols go to the router; run the routing daemon on an address of its own";
        "options"["routing-protocols"]                Idle    "for routing-protocol-redirect";
        "options"["mcast_flood"]                      Idle    "for `Logical_Router.options:mcast_relay`";
        "options"["requested-tnl-key"]                Idle    "keys follow from the rows' UUIDs";
        "external_ids"                                Idle    "free for clients";
    }
    "Logical_Router_Static_Route" {
        "route_table"                                  Served  "";
        "ip_prefix"                                    Served  "";
        "policy"                                       Served  "";
        "nexthop"                                      Served  "";
        "output_port"                                  Served  "the route belongs to the router of this port";
        "bfd"                                          Served  "the route applies while the row is `up`";
        "options"                                      Keys    "";
        "selection_fields"                             Refused "addresses, protocol and ports choose among several next hops";
        "options"["ecmp_symmetric_reply" = "false"]    Refused "an answer may take another of several next hops than the request came from";
        "options"["origin"]                            Idle    "for ovn-ic";
        "external_ids"                                 Idle    "free for clients";
    }
    "Logical_Switch" {
        "name"                                          Served  "";
        "ports"                                         Served  "";
        "acls"                                          Served  "";
        "qos_rules"                                     Served  "[marks and limits](qos.md)";
        "load_balancer"                                 Served  "";
        "load_balancer_group"                           Served  "";
        "dns_records"                                   Served  "[for queries over UDP](switches.md#dns-records)";
        "copp"                                          Refused "fixed meters limit the packets that reach the controller";
        "forwarding_groups"                             Served  "[with Geneve](forwarding-groups.md)";
        "other_config"                                  Keys    "";
        "other_config"["subnet"]                        Served  "";
        "other_config"["exclude_ips"]                   Served  "";
        "other_config"["ipv6_prefix"]                   Served  "";
        "other_config"["mac_only"]                      Served  "without `subnet` and `ipv6_prefix`";
        "other_config"["mcast_snoop" = "false"]         Refused "multicast goes to every port of the switch";
        "other_config"["mcast_querier"]                 Idle    "for mcast_snoop";
        "other_config"["mcast_flood_unregistered"]      Idle    "for mcast_snoop";
        "other_config"["mcast_table_size"]              Idle    "for mcast_snoop";
        "other_config"["mcast_idle_timeout"]            Idle    "for mcast_snoop";
        "other_config"["mcast_query_interval"]          Idle    "for mcast_snoop";
        "other_config"["mcast_query_max_response"]      Idle    "for mcast_snoop";
        "other_config"["mcast_eth_src"]                 Idle    "for mcast_snoop";
        "other_config"["mcast_ip4_src"]                 Idle    "for mcast_snoop";
        "other_config"["mcast_ip6_src"]                 Idle    "for mcast_snoop";
        "other_config"["vlan-passthru" = "false"]       Served  "[frames with one tag](switches.md#vlan-tags)";
        "other_config"["dhcp_relay_port"]               Refused "DHCP is not relayed";
        "other_config"["ct-zone-limit"]                 Refused "conntrack zones have no limit";
        "other_config"["interconn-ts"]                  Refused "weft does not connect the switches of several deployments";
        "other_config"["ic-vxlan_mode"]                 Idle    "for ovn-ic";
        "other_config"["fdb_age_threshold"]             Idle    "switches learn no MAC addresses";
        "other_config"["broadcast-arps-to-all-routers"] Idle    "the switch answers requests for known addresses itself";
        "other_config"["requested-tnl-key"]             Idle    "keys follow from the rows' UUIDs";
        "external_ids"                                  Idle    "free for clients";
    }
    "Logical_Switch_Port" {
        "name"                                      Served  "";
        "type"                                      Served  "only interfaces (empty), `router`, `localnet`, [`localport`, `virtual` and `external`](switches.md); a message reports other types";
        "parent_name"                               Served  "";
        "tag_request"                               Served  "";
        "tag"                                       Served  "";
        "up"                                        Served  "";
        "enabled"                                   Served  "";
        "addresses"                                 Served  "with `unknown`, ARP requests for the port's addresses are flooded";
        "dynamic_addresses"                         Served  "";
        "port_security"                             Served  "";
        "dhcpv4_options"                            Served  "[by the controller](dhcp.md)";
        "dhcpv6_options"                            Served  "[by the controller](dhcp.md)";
        "mirror_rules"                              Served  "[at most 7](mirrors.md)";
        "ha_chassis_group"                          Served  "the nodes that serve an [external port](switches.md#external-ports)";
        "peer"                                      Idle    "for ports of type `switch`";
        "health_checks"                             Refused "ports are not probed; `Load_Balancer.health_check` probes endpoints";
        "options"                                   Keys    "";
        "options"["router-port"]                    Served  "";
        "options"["network_name"]                   Served  "";
        "options"["ethtype"]                        Served  "`802.1q` or `802.1ad`";
        "options"["requested-chassis"]              Served  "one node by its name, or the source and the target of a live migration";
        "options"["iface-id-ver"]                   Served  "";
        "options"["activation-strategy"]            Served  "`rarp`, `garp` or `na`, or several of them";
        "options"["nat-addresses"]                  Served  "`router` announces the addresses that lie in a network of the router port";
        "options"["exclude-lb-vips-from-garp" = "false"] Served  "";
        "options"["arp_proxy"]                      Served  "[addresses and networks of both families, and a MAC](switches.md#proxy-arp)";
        "options"["enable_router_port_acl" = "false"] Refused "ACLs do not apply to ports of routers";
        "options"["qos_min_rate" = "0"]             Refused "a guarantee needs queues on the node's physical interface, which weft does not configure";
        "options"["qos_max_rate"]                   Served  "[by a meter](qos.md#ports), on every kind of network";
        "options"["qos_burst"]                      Served  "";
        "options"["ct-zone-limit"]                  Refused "conntrack zones have no limit";
        "options"["pkt_clone_type"]                 Refused "packets to a port are not copied to others";
        "options"["disable_arp_nd_rsp" = "false"]   Refused "the switch answers ARP and neighbour discovery for all known addresses";
        "options"["disable_garp_rarp" = "false"]    Served  "a pod still announces itself when it starts";
        "options"["force_fdb_lookup"]               Idle    "switches learn no MAC addresses";
        "options"["localnet_learn_fdb"]             Idle    "switches learn no MAC addresses";
        "options"["hostname"]                       Served  "for DHCPv4";
        "options"["vif-plug-type"]                  Refused "weft creates no interfaces but those of pods";
        "options"["vif-plug-mtu-request"]           Idle    "for vif-plug-type";
        "options"["mcast_flood"]                    Idle    "multicast goes to every port of the switch";
        "options"["mcast_flood_reports"]            Idle    "multicast goes to every port of the switch";
        "options"["requested-tnl-key"]              Idle    "keys follow from the rows' UUIDs";
        "options"["l2gateway-chassis"]              Idle    "for ports of type `l2gateway`";
        "options"["vtep-physical-switch"]           Idle    "for ports of type `vtep`";
        "options"["vtep-logical-switch"]            Idle    "for ports of type `vtep`";
        "options"["virtual-ip"]                     Served  "for [virtual ports](switches.md#virtual-ports), IPv4 or IPv6";
        "options"["virtual-parents"]                Served  "";
        "external_ids"                              Idle    "free for clients";
    }
    "Logical_Switch_Port_Health_Check": "`Logical_Switch_Port.health_checks` is refused";
    "Meter" {
        "name"         Served "for ACLs";
        "unit"         Served "only `pktps`; with `kbps` an ACL has the usual limit";
        "bands"        Served "the lowest rate counts";
        "fair"         Idle   "meters with the same rate are one meter on each node, which all ACLs share that name them";
        "external_ids" Idle   "free for clients";
    }
    "Meter_Band" {
        "action"       Served "";
        "rate"         Served "at most 1000 packets a second";
        "burst_size"   Idle   "the burst is as large as the rate";
        "external_ids" Idle   "free for clients";
    }
    "Mirror" {
        "name"          Served "`weft trace` shows it";
        "filter"        Served "";
        "sink"          Served "";
        "type"          Served "`lport` only with Geneve";
        "index"         Served "at most 1023 for `erspan`";
        "mirror_rules"  Served "for all types; at most 500";
        "external_ids"  Idle   "free for clients";
    }
    "Mirror_Rule" {
        "match"     Served "";
        "action"    Served "";
        "priority"  Served "if several rules of one priority match, `skip` takes precedence";
    }
    "NAT" {
        "type"                            Served  "";
        "external_ip"                     Served  "";
        "external_port_range"             Served  "";
        "logical_ip"                      Served  "";
        "external_mac"                    Served  "[on the node of `logical_port`](routers.md#floating-addresses)";
        "logical_port"                    Served  "";
        "allowed_ext_ips"                 Served  "";
        "exempted_ext_ips"                Served  "";
        "gateway_port"                    Served  "";
        "priority"                        Served  "";
        "match"                           Served  "";
        "options"                         Keys    "";
        "options"["stateless" = "false"]  Served  "for `dnat_and_snat`; other types ignore it";
        "options"["add_route" = "false"]  Refused "other routers need a route to the address";
        "external_ids"                    Idle    "free for clients";
    }
    "NB_Global" {
        "name"                                     Idle    "for connections between several deployments";
        "nb_cfg"                                   Served  "";
        "nb_cfg_timestamp"                         Served  "";
        "sb_cfg"                                   Served  "";
        "sb_cfg_timestamp"                         Served  "";
        "hv_cfg"                                   Served  "";
        "hv_cfg_timestamp"                         Served  "";
        "connections"                              Refused "weft's own database listens where --listen says; a separate ovsdb-server reads the column itself";
        "ssl"                                      Refused "weft's own database uses --private-key, --certificate and --ca-cert; a separate ovsdb-server reads the column itself";
        "ipsec"                                    Served  "each node has to run strongSwan with weft's configuration";
        "options"                                  Keys    "";
        "options"["mac_prefix"]                    Idle    "allocated MAC addresses start with 0a:58";
        "options"["default_acl_drop" = "false"]    Served  "";
        "options"["always_tunnel" = "false"]       Refused "ports on nodes with the same physical network reach each other through it";
        "options"["controller_event" = "false"]    Refused "no event reports a load balancer without endpoints";
        "options"["debug_drop_collector_set"]      Refused "dropped packets are not sampled; use weft trace";
        "options"["debug_drop_domain_id"]          Idle    "for debug_drop_collector_set";
        "options"["ignore_lsp_down" = "true"]      Served  "ARP for a pod of northd is answered only once the pod is on its node";
        "options"["vxlan_mode"]                    Idle    "the setting `encapsulation` chooses the tunnels";
        "options"["use_ct_inv_match"]              Idle    "for hardware offload";
        "options"["use_common_zone"]               Idle    "for hardware offload";
        "options"["bfd-min-rx"]                    Idle    "`weft-watch-interval` sets the interval between nodes";
        "options"["bfd-decay-min-rx"]              Idle    "`weft-watch-interval` sets the interval between nodes";
        "options"["bfd-min-tx"]                    Idle    "`weft-watch-interval` sets the interval between nodes";
        "options"["bfd-mult"]                      Idle    "`weft-watch-interval` sets the interval between nodes";
        "options"["mac_binding_removal_limit"]     Idle    "for ovn-northd";
        "options"["fdb_removal_limit"]             Idle    "for ovn-northd";
        "options"["ignore_chassis_features"]       Idle    "for ovn-northd";
        "options"["northd_probe_interval"]         Idle    "for ovn-northd";
        "options"["northd_trim_timeout"]           Idle    "for ovn-northd";
        "options"["northd-backoff-interval-ms"]    Idle    "for ovn-northd";
        "options"["northd_internal_version"]       Idle    "ovn-northd writes it";
        "options"["svc_monitor_mac"]               Idle    "ovn-northd writes it";
        "options"["max_tunid"]                     Idle    "ovn-northd writes it";
        "options"["use_logical_dp_groups"]         Idle    "for ovn-northd";
        "options"["use_parallel_build"]            Idle    "for ovn-northd";
        "options"["enable_chassis_nb_cfg_update"]  Idle    "for ovn-controller";
        "options"["nbctl_probe_interval"]          Idle    "for ovn-nbctl";
        "options"["ic_probe_interval"]             Idle    "for ovn-ic";
        "options"["ic-route-adv"]                  Idle    "for ovn-ic";
        "options"["ic-route-learn"]                Idle    "for ovn-ic";
        "options"["ic-route-adv-default"]          Idle    "for ovn-ic";
        "options"["ic-route-learn-default"]        Idle    "for ovn-ic";
        "options"["ic-route-denylist"]             Idle    "for ovn-ic";
        "options"["ic-route-blacklist"]            Idle    "for ovn-ic";
        "external_ids"                             Idle    "free for clients";
    }
    "Network_Function": "`ACL.network_function_group` is refused";
    "Network_Function_Group": "`ACL.network_function_group` is refused";
    "Network_Function_Health_Check": "`ACL.network_function_group` is refused";
    "Port_Group" {
        "name"          Served  "also of the address sets `NAME_ip4` and `NAME_ip6`";
        "ports"         Served  "";
        "acls"          Served  "";
        "external_ids"  Idle    "free for clients";
    }
    "QoS" {
        "priority"      Served "";
        "direction"     Served "";
        "match"         Served "`outport` only in `to-lport` rules";
        "action"        Served "a rule with `dscp` applies only to IP packets";
        "bandwidth"     Served "for each node";
        "external_ids"  Idle   "free for clients";
    }
    "Sample" {
        "collectors"  Served "";
        "metadata"    Served "the Observation Point ID";
    }
    "Sample_Collector" {
        "id"            Idle   "for ovn-northd";
        "name"          Idle   "free for clients";
        "probability"   Served "";
        "set_id"        Served "each node needs this `Flow_Sample_Collector_Set`";
        "external_ids"  Idle   "free for clients";
    }
    "Sampling_App" {
        "type"          Served "only `acl-new` has an effect";
        "id"            Served "the highest byte of the Observation Domain ID; the other bytes are 0";
        "external_ids"  Idle   "free for clients";
    }
    "SSL": "`NB_Global.ssl` is refused";
    "Static_MAC_Binding" {
        "logical_port"          Served "";
        "ip"                    Served "";
        "mac"                   Served "";
        "override_dynamic_mac"  Served "";
    }
}
