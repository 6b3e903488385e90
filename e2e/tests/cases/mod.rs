//! All cases. The name of a case is the behaviour that it tests.

use std::sync::LazyLock;

mod acl_stages;
mod affinity;
mod as_ovn;
mod attach;
mod autoconfiguration;
mod bad_input;
mod basic;
mod beside;
mod bgp;
mod by_hand;
mod by_nbctl;
mod case;
mod churn;
mod cilium;
mod clouds;
mod cni;
mod connection_lines;
mod connections;
mod demo;
mod detours;
mod dhcp;
mod dhcp_as_ovn;
mod domain_names;
mod egress;
mod encapsulation;
mod encryption;
mod errors;
mod examine;
mod exposed;
mod faults;
mod fragments;
mod gateways;
mod guides;
mod harness;
mod health_check;
mod holders;
mod host;
mod host_routes;
mod http;
mod identities;
mod inspect;
mod kubevirt;
mod l2;
mod l3;
mod lab;
mod lan;
mod large_policies;
mod live_migration;
mod localnet;
mod machine;
mod many;
mod model;
mod nat;
mod neighbours;
mod neutron;
mod node_health;
mod overlay;
mod ovn;
mod packet;
mod page;
mod policies;
mod policy_changes;
mod policy_connections;
mod policy_model;
mod pools;
mod preference;
mod preview;
mod probing;
mod problems;
mod programs;
mod providers;
mod random_policies;
mod random_requests;
mod reach;
mod record;
mod refusal;
mod requests;
mod restart;
mod robustness;
mod rules;
mod runtime;
mod samples;
mod selections;
mod services;
mod southbound;
mod southbound_clients;
mod spoofing;
mod standalone;
mod standby;
mod suggestions;
mod switch_pod;
mod switches;
mod tenants;
mod tls;
mod upgrade;
mod witness;

pub(crate) use case::{Case, USUAL};
pub(crate) use harness::{HOLD, hold};
pub(crate) use host::AS_WEFT_CNI;
pub(crate) use lab::{AS_WEFT, DATAPATH, MODE, Mode};

macro_rules! cases {
    ($($module:ident :: $name:ident $(. $mark:ident ($($value:expr)?))*,)*) => {
        /// All cases.
        pub(crate) static ALL: LazyLock<Vec<Case>> = LazyLock::new(|| [$(
            Case::new(stringify!($module), stringify!($name), || Box::pin($module::$name()))
                $(.$mark($($value)?))*,
        )*].into_iter().flat_map(Case::with_twin).collect());
    };
}

const IPSEC: &str = "only the kernel encrypts";
const POLICY_ONLY: &str = "policy-only";

// The marks are methods of `Case`.
cases! {
    harness::nodes_start_concurrently_and_reach_each_other_on_the_underlay,
    harness::the_audit_finds_changed_flows_logged_warnings_and_leftovers,
    harness::killing_the_caller_leaves_nothing_behind,
    harness::a_signal_reaches_the_worker_and_its_status_reaches_the_caller,
    attach::a_pod_is_configured_as_the_controller_answers_and_removed_without_a_trace,
    attach::a_repeated_attachment_repairs_what_is_missing,
    attach::a_list_of_interfaces_is_whole_while_others_come_and_go,
    attach::an_interface_is_found_by_its_alternative_name,
    attach::an_unanswered_attachment_fails_and_reverts_its_changes,
    attach::a_pod_can_be_detached_without_its_namespace_and_without_open_vswitch,
    cni::pods_added_by_a_runtime_have_their_networks_and_leave_nothing_behind,
    cni::a_pod_that_outlives_the_removal_is_attached_by_the_next_set_up,
    cni::a_pod_has_an_interface_on_every_requested_network,
    selections::a_secondary_interface_gets_its_default_route_and_limits_and_the_cluster_stays_in_reach,
    cni::pods_start_and_stop_concurrently_and_a_new_sandbox_takes_over_its_pods_port,
    cni::without_a_controller_the_plugin_asks_for_a_retry_and_reports_the_node_ready,
    cni::stock_plugins_accept_the_result_of_weft_cni,
    cni::a_pods_bandwidth_limit_survives_a_restart_of_the_switch.datapath(),
    cni::the_limit_for_what_a_pod_sends_survives_a_restart_of_the_switch.datapath().kernel_only("a kernel without the datapath may also lack policing"),
    beside::policies_hold_beside_a_bridge_and_a_routed_network.datapath(),
    beside::a_pod_cannot_forge_the_tags_or_marks_of_the_filters_or_an_address.datapath(),
    beside::ciliums_entities_hold_beside_another_network_and_http_rules_fail_closed,
    beside::policies_of_the_cluster_and_domain_names_hold_beside_another_network,
    beside::installing_and_removing_keep_open_connections_and_leave_the_node_as_it_was.datapath(),
    beside::connections_beside_another_network_survive_restarts_of_the_controller_and_the_switch,
    beside::the_plugin_follows_the_other_networks_file_and_a_failed_pod_leaves_nothing_behind,
    probing::a_probe_distinguishes_pods_with_the_same_address,
    basic::pods_from_yaml_on_two_nodes_reach_each_other,
    basic::tenants_with_the_same_addresses_are_isolated,
    basic::adding_a_pod_changes_only_its_own_nodes_flows_and_removing_it_restores_them,
    basic::a_pod_with_a_changed_address_is_attached_again_and_reached_at_the_new_address,
    basic::restarting_the_controller_changes_no_flow_and_loses_no_packet,
    connections::a_port_does_not_inherit_the_connections_of_the_previous_port_with_its_number,
    connections::a_udp_client_that_keeps_its_source_port_leaves_a_removed_endpoint.datapath(),
    connections::a_source_port_can_be_used_for_a_service_and_then_for_its_endpoint_directly,
    connections::new_connections_to_a_service_do_not_reach_ovs_vswitchd.datapath(),
    affinity::a_client_keeps_its_endpoint_until_the_endpoint_is_removed_or_the_affinity_expires,
    upgrade::a_controller_with_different_flows_takes_over_in_one_bundle_and_loses_no_packet,
    standalone::a_separate_controller_reaches_its_nodes_over_the_underlay_and_follows_the_nodes_file,
    standalone::restarting_an_external_ovsdb_server_disturbs_nothing,
    standby::a_second_controller_stands_by_and_takes_over_without_changing_a_flow,
    standby::weft_follows_the_leader_of_a_database_cluster_and_waits_for_its_quorum,
    record::the_record_equals_what_was_sent_across_a_restart_and_a_reused_address.beside(POLICY_ONLY),
    record::a_burst_a_stopped_controller_and_a_late_start_hide_no_pair,
    record::the_entries_of_a_pod_that_leaves_without_a_controller_are_deleted,
    record::a_pod_that_ends_leaves_no_entry_at_other_ports_of_its_node,
    record::a_stream_without_an_entry_sends_few_bytes_to_the_controller,
    record::sweeps_are_folded_and_the_record_of_other_pods_stays_exact,
    restart::a_restart_reads_little_of_a_large_switch_and_still_finds_an_edit,
    examine::a_capture_copies_packets_and_leaves_nothing_behind,
    examine::drops_and_flows_name_their_pods,
    examine::the_doctor_finds_narrow_and_closed_tunnels_and_a_bundle_has_its_report,
    inspect::a_trace_names_the_cause_and_agrees_with_real_packets,
    inspect::a_node_that_stops_is_first_in_every_answer_until_it_returns,
    inspect::metrics_count_what_happens_on_the_switches,
    connection_lines::connections_are_listed_with_their_workloads_service_and_policy,
    connection_lines::connections_of_hosts_and_outside_clients_are_listed_and_their_traces_agree,
    connection_lines::the_connections_of_two_replicas_add_up_also_after_a_handover,
    problems::status_names_nodes_that_claim_one_port_or_one_identity,
    problems::status_names_files_and_rows_that_weft_cannot_use,
    page::in_a_browser_the_page_agrees_with_the_switches_and_only_the_operator_reads_it.heavy("browser"),
    page::in_a_browser_the_page_shows_which_pods_of_another_network_are_covered.heavy("browser"),
    churn::random_changes_give_the_same_flows_as_a_recompute_and_lose_no_packet_of_others.heavy("random").more_seconds(churn::changes()),
    faults::a_crashed_switch_gets_its_flows_back_in_the_right_order.datapath(),
    faults::a_crashed_ovsdb_server_affects_no_other_node_and_is_followed_again,
    faults::a_crashed_ovsdb_server_loses_no_packet_of_its_own_node.kernel_only("in userspace, forwarding waits for the database"),
    faults::a_deleted_bridge_is_recreated,
    faults::flows_and_groups_changed_by_hand_are_repaired,
    faults::silent_and_faulty_peers_do_not_affect_other_nodes,
    faults::a_node_that_missed_many_changes_is_updated_by_one_bundle.heavy("huge"),
    faults::a_change_that_a_switch_rejects_is_reported_and_all_others_are_applied,
    services::a_service_is_reached_from_every_pod_and_from_its_own_endpoints.datapath(),
    preference::a_service_selects_endpoints_by_node_zone_and_readiness,
    services::new_connections_are_distributed_over_all_endpoints_including_later_ones,
    services::connections_to_a_service_share_the_flows_of_the_datapath,
    services::a_service_with_more_endpoints_than_fit_into_a_group_uses_all_of_them,
    services::fragmented_datagrams_reach_a_service.datapath(),
    services::connections_survive_a_hundred_changes_of_their_service,
    services::no_connection_is_lost_while_switches_begin_and_cease_to_share_flows,
    by_nbctl::load_balancers_behave_as_documented_by_ovn_nbctl,
    by_nbctl::sctp_associations_are_balanced.datapath().kernel_only("only the kernel tracks SCTP"),
    by_nbctl::a_balancer_for_sctp_has_flows_on_every_datapath,
    many::two_thousand_services_are_installed_in_one_bundle_as_computed.heavy("huge"),
    health_check::a_stopped_server_gets_no_new_connections_until_it_listens_again,
    refusal::a_service_without_endpoints_refuses_connections_at_once_on_every_node,
    demo::the_policy_demo_judges_by_the_policies_in_its_files,
    demo::the_services_demo_probes_every_port_of_every_service_from_every_pod,
    demo::the_edge_demo_shows_an_address_that_survives_its_node,
    demo::the_quickstart_demo_succeeds_and_prints_one_json_object,
    demo::a_kept_demo_can_be_inspected_with_the_printed_commands_and_follows_its_files,
    guides::the_commands_of_the_guides_print_what_the_pages_show,
    guides::the_guides_to_encryption_and_neutron_work_with_new_certificates,
    guides::qemu_boots_the_guest_of_the_example_beside_a_pod.heavy("guest").more_seconds(450),
    bad_input::bad_manifests_are_reported_with_file_and_field_and_affect_no_other_pod,
    bad_input::a_second_demo_is_refused_while_the_first_continues,
    bad_input::a_demo_that_cannot_start_prints_the_reason_in_one_line,
    bad_input::a_demo_in_which_no_pod_gets_a_port_prints_the_reason,
    bad_input::a_demo_with_refused_manifests_probes_the_good_ones_and_fails,
    l2::a_unicast_frame_reaches_its_receiver_unchanged_and_no_other_pod,
    l2::broadcast_and_multicast_reach_every_pod_of_the_switch_once_with_one_copy_per_node.datapath(),
    l2::a_pod_cannot_send_with_an_address_that_is_not_its_own,
    l2::a_pod_cannot_send_tunnel_packets_to_a_node,
    l2::duplicate_address_detection_gets_answers_only_about_addresses_of_other_pods,
    l2::arp_and_nd_are_answered_without_a_packet_on_the_tunnel,
    spoofing::packets_that_a_host_sends_before_it_has_an_address_pass,
    spoofing::neighbour_discovery_may_only_contain_the_senders_own_addresses,
    spoofing::no_pod_answers_for_an_unassigned_address,
    l3::a_router_decrements_the_ttl_and_drops_expired_packets,
    l3::the_router_answers_ping_arp_and_nd_on_every_switch.datapath(),
    l3::a_packet_without_a_route_is_dropped,
    errors::a_router_sends_rate_limited_errors_for_expired_and_unroutable_packets,
    errors::each_of_two_routers_reports_expired_packets_and_discard_routes_send_no_errors,
    errors::a_pod_with_a_larger_mtu_than_its_tunnel_gets_errors_and_adapts,
    errors::a_sender_learns_the_mtu_of_a_router_port_and_adapts.datapath(),
    l3::a_pod_gets_the_underlays_mtu_minus_the_tunnel_header_and_full_packets_arrive.datapath(),
    l3::a_larger_underlay_mtu_gives_pods_a_larger_mtu,
    l3::tunnels_over_ipv6_need_twenty_more_bytes,
    host::hosts_pods_and_the_outside_reach_each_other_also_after_a_switch_crash,
    tenants::the_shown_address_of_a_pod_works_only_inside_its_tenant_and_policies_hold,
    tenants::a_tenants_pod_reaches_only_its_own_network_and_the_cluster_dns,
    host::a_host_forwards_no_tunnel_packets_of_pods,
    exposed::services_are_reached_from_hosts_and_outside_and_see_the_right_client_address,
    node_health::load_balancers_learn_each_nodes_endpoints_and_state_also_without_a_controller,
    exposed::a_host_returns_no_packet_of_a_pod_for_an_unknown_service,
    exposed::a_trace_finds_a_node_port_at_each_address_of_a_node,
    exposed::a_closed_pod_answers_its_host_and_no_packet_or_fragment_that_the_host_forwards,
    exposed::an_administrators_policy_closes_a_pods_own_host_and_the_host_still_reaches_the_pod,
    exposed::probes_of_a_service_mesh_reach_a_closed_pod_and_their_address_opens_nothing_else,
    exposed::programs_of_a_node_keep_their_ports_in_the_range_of_node_ports,
    exposed::connections_from_outside_survive_another_set_up_and_changed_endpoints,
    exposed::a_service_without_endpoints_refuses_hosts_and_outside_clients_at_once,
    host::repeating_the_host_set_up_changes_nothing_and_uninstall_reverts_it,
    host::a_host_without_its_network_settings_is_reported_until_it_is_set_up_again.heavy("slow"),
    host::a_failed_host_set_up_names_what_is_missing,
    host_routes::the_set_up_and_its_removal_keep_every_route_of_the_node,
    host_routes::without_the_routes_of_weft0_no_packet_for_the_cluster_follows_the_default_route,
    host_routes::a_join_network_that_overlaps_a_subnet_of_the_node_is_reported,
    exposed::only_clients_in_the_source_ranges_reach_a_load_balancer_address,
    exposed::services_work_beside_programs_that_give_the_node_their_addresses,
    holders::an_address_moves_to_the_next_live_node_with_and_without_a_controller.datapath(),
    holders::a_switch_without_flows_holds_no_address_although_it_is_reachable,
    holders::a_restart_of_the_controller_and_a_new_order_disturb_no_watch,
    holders::each_pool_is_answered_on_its_interface_by_a_node_that_has_it,
    pools::a_pool_takes_only_the_addresses_of_services_and_defends_them,
    pools::a_silent_machine_with_the_address_of_a_service_is_reported,
    pools::machines_inside_a_pool_are_reached_by_the_current_routes_of_the_node,
    pools::a_node_that_loses_the_rules_or_the_interface_of_a_pool_is_reported.datapath().heavy("slow"),
    pools::an_address_goes_to_a_node_with_a_link_to_its_network,
    pools::services_keep_their_addresses_with_a_new_family_a_larger_pool_and_a_restart,
    clouds::nodes_serve_the_address_that_another_load_balancer_keeps_in_its_packets.datapath(),
    clouds::a_reply_from_outside_needs_three_hops_to_reach_a_pod,
    reach::udp_replies_of_a_host_come_from_the_address_that_was_asked,
    reach::a_pod_with_a_policy_uses_one_port_for_a_service_and_its_endpoint,
    reach::pods_do_not_reach_blocked_ports_and_addresses,
    holders::huge_changes_of_flows_raise_no_false_alarm.heavy("huge").more_seconds(180),
    egress::selected_pods_leave_with_an_egress_address_and_connections_survive_its_holder,
    egress::the_old_connections_of_a_returning_holder_harm_no_packet.datapath().kernel_only("userspace tracks a lone RST, which keeps its source port taken on the standby"),
    encapsulation::without_encapsulation_pods_cross_nodes_as_they_are_with_the_same_verdicts,
    bgp::bird_gets_routes_through_the_live_nodes_and_keeps_them_in_a_restart.datapath(),
    bgp::the_router_of_a_small_rack_gets_a_route_to_every_address.more_seconds(120).heavy("slow"),
    bgp::the_status_names_a_firewall_against_bfd_and_a_router_without_graceful_restart,
    bgp::frr_gets_only_nodes_with_an_endpoint_for_a_local_service,
    encryption::with_encryption_the_underlay_shows_no_byte_of_a_pod.datapath().kernel_only(IPSEC).more_seconds(180),
    encryption::the_userspace_datapath_is_reported_and_sends_nothing.userspace_only("it is about a node that cannot encrypt").more_seconds(180),
    encryption::encryption_is_switched_on_and_off_without_loss.kernel_only(IPSEC).more_seconds(180),
    encryption::a_node_without_strongswan_or_its_own_certificate_sends_no_plain_packet.kernel_only(IPSEC).more_seconds(180),
    encryption::encrypted_tunnels_survive_simultaneous_starts_and_new_certificates.kernel_only(IPSEC).more_seconds(180),
    encryption::a_negotiation_goes_on_until_a_silent_node_returns.kernel_only(IPSEC).more_seconds(180),
    encryption::a_replaced_ca_ends_the_tunnels_with_the_old_one.kernel_only(IPSEC).more_seconds(180),
    encryption::a_third_node_joins_while_two_keep_their_encrypted_tunnels.kernel_only(IPSEC).more_seconds(180),
    encryption::tunnels_over_ipv6_are_encrypted_too.kernel_only(IPSEC).more_seconds(180),
    encapsulation::vxlan_carries_pods_floods_watches_and_egress_addresses_with_the_same_verdicts,
    switch_pod::the_pod_asks_the_kernel_for_its_datapath_and_raises_its_descriptors.datapath().kernel_only("it expects the kernel's datapath"),
    switch_pod::the_pod_reports_a_kernel_without_the_datapath_and_falls_back_to_userspace,
    switch_pod::a_table_of_connections_that_fills_up_is_reported,
    by_hand::each_of_two_routers_decrements_the_ttl_once,
    policies::a_port_group_accepts_only_what_its_acls_allow.beside(POLICY_ONLY),
    policies::every_kind_of_acl_passes_and_drops_the_packets_that_ovn_describes.beside(POLICY_ONLY),
    policies::a_denial_holds_beside_thousands_of_rules_about_the_same_port.heavy("huge").beside(POLICY_ONLY),
    policies::a_network_policy_is_enforced_between_nodes_and_follows_labels.beside(POLICY_ONLY),
    policies::acls_judge_sctp_and_pass_errors_of_allowed_connections.beside(POLICY_ONLY),
    policy_changes::a_new_rule_ends_established_connections_and_its_removal_revives_them.datapath().beside(POLICY_ONLY),
    policy_changes::the_first_rules_of_a_port_judge_its_open_connections_by_their_client.beside(POLICY_ONLY),
    policy_changes::no_packet_gets_past_a_policy_while_its_pod_starts_or_it_is_replaced.beside(POLICY_ONLY),
    policy_connections::a_feed_from_a_server_stops_at_a_denial_and_continues_when_it_is_allowed_again.beside(POLICY_ONLY),
    policy_connections::policies_of_administrators_apply_to_a_pod_that_reaches_itself_through_a_service.beside(POLICY_ONLY),
    policy_connections::a_pod_does_not_inherit_the_connections_of_an_ended_pod_with_its_address.beside(POLICY_ONLY),
    policy_connections::a_node_that_was_cut_off_forgets_the_connections_of_a_reused_address,
    domain_names::a_pod_reaches_the_addresses_of_its_names_from_the_first_packet_on,
    domain_names::an_open_connection_outlives_the_ttl_and_ends_with_its_rule.beside(POLICY_ONLY),
    domain_names::dns_and_known_addresses_work_without_a_controller_and_after_its_restart,
    domain_names::a_held_packet_stays_denied_when_its_pod_is_deleted.beside(POLICY_ONLY),
    domain_names::a_flood_of_names_harms_no_other_pod_and_other_servers_open_nothing.alone().beside(POLICY_ONLY),
    acl_stages::every_action_decides_and_logs_in_every_stage,
    samples::an_acl_sends_one_ipfix_record_for_each_new_connection,
    acl_stages::acls_and_load_balancers_share_the_connections_of_a_port,
    acl_stages::a_udp_client_that_began_before_its_service_is_served,
    acl_stages::one_source_port_reaches_a_service_and_its_endpoint_at_once.datapath(),
    fragments::acls_judge_fragments_by_the_ports_of_their_datagram,
    fragments::fragments_open_connections_to_balancers_of_switches_and_routers,
    fragments::ipv4_fragments_return_to_their_sender_through_a_balancer.kernel_only("the userspace datapath damages them"),
    large_policies::faulty_policies_close_only_their_own_pods.beside(POLICY_ONLY),
    large_policies::huge_policies_hold_and_affect_only_their_own_pods.heavy("huge").more_seconds(180).beside(POLICY_ONLY),
    large_policies::huge_sets_and_lists_of_acls_lose_no_denial.heavy("huge").more_seconds(180).beside(POLICY_ONLY),
    policy_model::random_policies_have_the_effect_that_a_simple_model_predicts.heavy("random").more_seconds(180).beside(POLICY_ONLY),
    policy_model::random_policies_have_the_same_effect_without_identities.heavy("random"),
    policy_model::random_policies_of_all_kinds_combine_as_the_model_predicts.heavy("random").more_seconds(240).beside(POLICY_ONLY),
    random_requests::random_http_rules_filter_requests_as_the_model_predicts.kernel_only(random_requests::ABORTS).more_seconds(60),
    random_requests::many_random_http_rules_filter_requests_as_the_model_predicts.kernel_only(random_requests::ABORTS).heavy("random").more_seconds(300),
    http::ingress_rules_filter_the_requests_of_pods_and_outside_clients.datapath(),
    http::egress_rules_filter_requests_to_the_outside_and_confine_the_proxy.datapath(),
    http::rules_for_a_domain_name_filter_the_requests_to_its_addresses.datapath(),
    http::a_rollout_of_the_proxy_fails_no_request,
    http::recorded_requests_become_rules_and_a_preview_replays_them.datapath(),
    http::rules_at_both_ends_apply_over_vxlan.datapath(),
    http::rules_at_both_ends_apply_without_encapsulation.datapath(),
    http::rules_at_both_ends_apply_with_encryption.kernel_only(IPSEC).more_seconds(180),
    http::rules_at_both_ends_apply_with_a_controller_for_each_node,
    http::a_second_leg_does_not_outlive_its_rule_as_a_connection_of_the_server.datapath(),
    http::connections_follow_their_rules_and_replicas_also_without_a_controller.datapath(),
    cilium::each_entity_matches_its_own_peers_also_through_a_node_port,
    cilium::dns_rules_add_up_and_each_query_of_a_connection_is_filtered.datapath().beside(POLICY_ONLY),
    cilium::names_of_cilium_open_only_outside_addresses_and_unserved_rules_drop,
    preview::a_preview_of_random_changes_agrees_with_real_packets.more_seconds(30).beside(POLICY_ONLY),
    preview::the_policies_that_a_trace_prints_allow_only_its_connection.beside(POLICY_ONLY),
    suggestions::suggested_policies_keep_the_recorded_connections_and_deny_all_others,
    identities::an_identity_travels_with_every_packet_and_no_pod_can_forge_it,
    identities::known_labels_change_no_other_node_and_no_change_opens_or_closes_a_pod,
    overlay::packets_from_a_tunnel_are_forwarded_to_no_other_node,
    model::dynamic_addresses_are_allocated_and_usable,
    model::a_nested_port_uses_its_vlan_on_its_parents_interface,
    model::a_disabled_port_neither_sends_nor_receives,
    rules::qos_policies_forwarding_groups_and_mirrors_apply_to_real_packets,
    model::frames_to_unknown_macs_reach_the_ports_that_accept_them,
    localnet::a_physical_network_connects_its_nodes_with_and_without_a_vlan.datapath(),
    providers::the_first_packet_to_a_neighbour_waits_and_a_changed_mac_is_found,
    providers::floating_addresses_stay_on_their_nodes_and_follow_their_rows,
    providers::a_full_ipv4_frame_gets_an_error_only_on_its_way_into_a_tunnel.datapath(),
    providers::a_full_ipv6_frame_gets_an_error_only_on_its_way_into_a_tunnel.datapath().kernel_only("userspace damages the MTU of a translated error"),
    providers::the_status_lists_what_a_router_serves_and_accepts_a_disabled_one,
    providers::only_the_machine_of_an_external_port_reaches_a_localport,
    providers::a_restart_while_a_node_is_silent_changes_no_flow_of_the_others,
    detours::a_port_with_stateful_acls_reaches_each_of_its_addresses_through_a_balancer.datapath(),
    detours::a_port_reaches_an_address_that_others_may_have_through_a_balancer,
    detours::a_reply_without_its_request_passes_unless_a_rule_is_stateful_or_matches,
    gateways::a_gateway_port_fails_over_with_and_without_a_controller,
    gateways::a_router_leaves_a_node_whose_physical_network_has_no_link,
    gateways::a_holder_takes_its_mac_back_after_a_false_alarm_of_its_standby,
    gateways::a_route_applies_only_while_bird_answers_its_bfd,
    gateways::bfd_over_ipv6_keeps_its_route_across_a_restart,
    gateways::bfd_watches_a_next_hop_at_its_link_local_address,
    gateways::a_machine_on_the_physical_network_gets_its_lease_from_either_node,
    gateways::the_holder_of_a_router_without_a_gateway_port_balances_for_physical_machines,
    gateways::routers_on_one_physical_network_reach_each_others_addresses,
    nat::pods_leave_through_one_node_and_are_reached_at_a_floating_address.datapath(),
    nat::a_router_resolves_neighbours_in_both_families_and_follows_a_changed_mac,
    dhcp::dhclient_gets_renews_and_changes_its_lease_through_port_security_and_acls,
    dhcp::a_flood_of_requests_and_a_bad_row_harm_no_other_port,
    switches::each_node_has_its_own_server_on_a_localport,
    switches::a_virtual_address_follows_its_parents_also_without_a_controller,
    switches::a_vrrp_router_may_name_its_virtual_mac_in_frames_from_its_own,
    switches::a_flooded_request_to_a_member_of_a_balancer_keeps_its_source.datapath(),
    switches::dns_records_are_answered_and_other_names_need_no_controller,
    switches::a_switch_answers_as_a_proxy_and_carries_vlan_tags,
    live_migration::a_machine_migrates_with_its_connections_and_without_the_controller,
    kubevirt::a_bridged_guest_with_its_own_mac_reaches_pods_by_the_routes_of_its_launcher,
    kubevirt::a_machine_of_kubevirt_gets_its_address_by_dhcp_and_keeps_it_on_other_nodes,
    autoconfiguration::hosts_configure_ipv6_by_advertisements_and_dhclient,
    autoconfiguration::systemd_networkd_configures_both_families,
    dhcp_as_ovn::replies_and_advertisements_equal_those_of_ovn,
    neighbours::a_router_finds_hosts_that_no_port_lists,
    neighbours::each_kind_of_unlisted_host_is_reached_as_an_endpoint,
    neighbours::a_pod_that_returns_with_another_mac_announces_it,
    nat::a_router_balances_connections_to_a_virtual_address_from_both_sides,
    nat::answers_keep_their_source_address_despite_other_nat_rules,
    localnet::localnet_ports_follow_mappings_and_rows_and_bad_mappings_are_reported_once,
    model::static_routes_select_by_prefix_source_and_hash_across_connected_routers,
    neutron::neutron_drives_weft_with_its_ovn_driver.heavy("neutron").more_seconds(450),
    as_ovn::clouds_of_even_seeds_deliver_the_same_packets_as_on_ovn.kernel_only("its bridges have the default datapath").heavy("ovn").alone().more_seconds(15 * as_ovn::seeds()),
    as_ovn::clouds_of_odd_seeds_deliver_the_same_packets_as_on_ovn.kernel_only("its bridges have the default datapath").heavy("ovn").alone().more_seconds(15 * as_ovn::seeds()),
    robustness::an_encrypted_cluster_keeps_every_promise_under_faults.kernel_only(IPSEC).heavy("robustness").more_seconds(780),
    robustness::a_cluster_with_vxlan_keeps_every_promise_under_faults.more_seconds(780),
    robustness::a_cluster_without_tunnels_keeps_every_promise_under_faults.more_seconds(780),
    robustness::a_cluster_beside_another_network_keeps_every_promise_under_faults.more_seconds(780),
    robustness::new_seeds_keep_every_promise_under_faults.kernel_only(IPSEC).heavy("robustness").more_seconds(robustness::seconds() + 900),
    robustness::an_hour_of_changes_and_faults_leaves_nothing_behind.kernel_only(IPSEC).heavy("soak").more_seconds(robustness::soak::seconds() + 1200),
    robustness::every_pair_of_features_meets_within_a_few_seeds,
    robustness::the_fixed_seeds_have_every_feature_and_every_fault,
    robustness::shrinking_keeps_only_the_steps_that_a_failure_needs,
    southbound::ovn_sbctl_shows_the_nodes_and_their_ports,
    southbound::the_southbound_view_accepts_neutrons_writes_and_no_others,
    southbound_clients::a_client_of_the_view_receives_no_row_again_after_a_restart,
    southbound_clients::a_certificate_of_a_node_reads_the_view_and_writes_only_its_own_rows,
    tls::a_nodes_certificate_gives_no_access_to_other_nodes,
    tls::replacing_certificates_and_their_ca_loses_no_packet,
    tls::nodes_that_connect_to_the_controller_work_like_all_others,
    overlay::a_node_accepts_tunnel_packets_only_from_nodes_and_for_known_networks.datapath(),
}
