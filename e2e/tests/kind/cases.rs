//! The cases, in the order in which a user meets these features.

mod beside;
mod bgp;
mod chart;
mod check;
mod cilium;
mod closing;
mod conformance;
mod distributions;
mod domain_names;
mod faults;
mod features;
mod flannel;
mod flow_cache;
mod guides;
mod high_availability;
mod hosts;
mod http;
mod install;
mod life;
mod machines;
mod maintenance;
mod migration;
mod old_network;
mod outages;
mod page;
mod platforms;
mod policies;
mod pools;
mod previews;
mod privileges;
mod release;
mod repairs;
mod requests;
mod shop;
mod southbound;
mod speed;
mod strangers;
mod tenants;
mod underlay;
mod upgrade;

use anyhow::{Result, bail};

use crate::cluster::Cluster;

/// Cases that run on one cluster, in this order.
pub(crate) struct Group {
    /// The start of the names of its cases. Empty if the suite has no other group.
    pub prefix: &'static str,
    start: fn() -> Result<Cluster>,
    pub cases: &'static [Case],
    pub after_failure: AfterFailure,
}

impl Group {
    /// Creates the cluster for its cases.
    pub(crate) fn create_cluster(&self) -> Result<Cluster> {
        shop::forget();
        (self.start)()
    }
}

/// Effect of a failed case on the later ones of its group.
#[derive(Clone, Copy)]
pub(crate) enum AfterFailure {
    /// They are reported as ignored, because the failure might affect them.
    Stop,
    /// They run, because another cluster would take too long to create.
    Continue,
}

/// A case.
pub(crate) struct Case {
    pub name: &'static str,
    pub run: fn(&Cluster) -> Result<()>,
}

macro_rules! cases {
    ($($file:ident::$name:ident,)*) => {
        &[$(Case { name: stringify!($name), run: $file::$name }),*]
    };
}

/// Returns the groups of a suite. Without a name, those of `make e2e`.
pub(crate) fn of_suite(name: Option<&str>) -> Result<&'static [Group]> {
    let name = name.unwrap_or("usual");
    let Some((_, groups)) = SUITES.iter().find(|(known, _)| *known == name) else {
        let known: Vec<&str> = SUITES.iter().map(|(known, _)| *known).collect();
        bail!("WEFT_SUITE={name} is unknown; use {}", known.join(", "))
    };
    Ok(groups)
}

/// Returns the only group of a suite.
const fn alone(start: fn() -> Result<Cluster>, cases: &'static [Case]) -> Group {
    Group {
        prefix: "",
        start,
        cases,
        after_failure: AfterFailure::Stop,
    }
}

/// The names of the suites, with their groups.
pub(crate) const SUITES: &[(&str, &[Group])] = &[
    ("usual", &[alone(Cluster::on_kind, USUAL)]),
    ("faults", &[alone(Cluster::on_kind, FAULTS)]),
    ("upgrade", &[alone(Cluster::previous_on_kind, UPGRADE)]),
    (
        "upgrade-features",
        &[alone(Cluster::previous_on_kind, UPGRADE_FEATURES)],
    ),
    ("crowd", &[alone(Cluster::on_kind, CROWD)]),
    ("guides", &[alone(guides::start, GUIDES)]),
    ("release", &[alone(release::start, RELEASE)]),
    ("migration", &[alone(old_network::start, MIGRATION)]),
    ("policy-only", POLICY_ONLY),
    ("conformance", &[alone(Cluster::on_kind, CONFORMANCE)]),
    ("machines", MACHINES),
];

const USUAL: &[Case] = cases![
    install::the_file_of_all_manifests_matches_the_folder,
    chart::the_chart_has_the_objects_of_the_manifests,
    chart::the_chart_and_make_render_agree_on_every_profile,
    install::every_node_becomes_ready,
    check::weft_check_recognizes_the_cluster_and_only_reads,
    install::a_node_gets_only_its_own_certificate,
    privileges::the_controller_can_create_only_the_set_up_job,
    privileges::the_controller_can_change_only_its_own_parts_of_objects,
    shop::pods_on_all_nodes_reach_each_other,
    shop::kubectl_weft_traces_a_packet,
    shop::every_replica_reports_which_changes_all_nodes_have,
    shop::names_resolve_and_services_answer,
    previews::a_preview_names_the_recorded_connection_that_a_policy_would_break,
    policies::a_network_policy_selects_who_reaches_a_pod,
    domain_names::a_pod_reaches_the_addresses_that_coredns_has_given_it,
    cilium::policies_of_cilium_are_reported_previewed_and_then_enforced,
    http::http_rules_start_the_proxies_and_limit_real_clients,
    hosts::hosts_reach_pods_and_services,
    hosts::hosts_receive_each_packet_once,
    hosts::outside_clients_reach_node_ports_host_ports_and_load_balancers,
    distributions::a_load_balancer_address_on_a_node_leads_to_its_service,
    pools::an_address_of_a_metallb_pool_is_reached_from_outside_without_a_route,
    bgp::a_router_reaches_a_service_by_bgp_also_after_the_replicas_have_restarted,
    life::a_pod_gets_the_requested_address_and_bandwidth,
    life::a_recreated_pod_with_the_same_name_is_a_new_pod,
    life::pods_deleted_while_starting_leave_nothing_behind,
    life::static_pods_have_a_network,
    life::pods_get_an_interface_on_every_requested_network,
    tenants::pods_of_a_tenant_are_ready_resolve_names_and_are_isolated,
    tenants::a_namespace_with_subnets_keeps_them_while_it_has_pods,
    life::errors_of_a_pod_are_reported_as_events,
    speed::a_pod_needs_one_request_to_the_api_server,
    faults::a_leader_crash_while_pods_start_affects_no_pod,
    southbound::ovn_sbctl_shows_the_nodes_and_their_pods,
    // These must be last and in this order, because the first one removes the network.
    install::removal_leaves_nothing_on_the_nodes,
    install::a_reinstallation_with_helm_attaches_running_pods_again,
];

const FAULTS: &[Case] = cases![
    install::every_node_becomes_ready,
    // Before the policies of the next case, which deny the router.
    bgp::another_replica_speaks_while_the_one_with_the_session_is_suspended,
    strangers::without_policies_the_denied_packets_arrive,
    outages::replacing_all_replicas_opens_and_closes_nothing,
    features::a_rollout_loses_no_dns_answer_of_a_pod_with_domain_names,
    upgrade::releasing_all_nodes_loses_no_packet,
    outages::without_a_controller_packets_flow_and_new_pods_wait,
    http::http_rules_hold_and_no_request_fails_without_a_controller,
    http::with_http_rules_at_both_ends_a_rollout_fails_no_request,
    outages::a_suspended_replica_is_replaced_and_changes_nothing_when_resumed,
    outages::a_restart_of_the_api_server_loses_no_packet,
    outages::replacing_certificate_authorities_loses_no_packet,
    outages::a_disconnected_node_keeps_its_network,
    repairs::a_host_that_loses_its_addresses_is_reported_and_repaired,
    repairs::a_leftover_configuration_is_reported_on_its_node,
    repairs::a_dead_node_that_delays_new_authorities_is_reported,
    outages::a_crashed_switch_gets_its_flows_back,
    outages::a_rebooted_node_recovers,
    outages::a_reboot_needs_no_admission_webhook,
    outages::nodes_that_all_reboot_at_once_recover,
    outages::a_removed_node_can_join_again,
    platforms::a_launcher_gets_the_mac_of_its_virtual_machine,
    platforms::a_service_range_outside_the_setting_is_reported,
    // Last, because it changes the API server.
    platforms::the_profile_for_gke_has_the_quota_that_admits_critical_pods,
];

const CROWD: &[Case] = cases![
    install::every_node_becomes_ready,
    speed::two_hundred_pods_at_once,
    // The userspace datapath loses the first tunnel packet to each node, so this comes first.
    shop::pods_on_all_nodes_reach_each_other,
    faults::after_a_leader_crash_every_pair_of_pods_is_connected,
];

const UPGRADE: &[Case] = cases![
    install::the_previous_version_makes_every_node_ready,
    upgrade::an_upgrade_loses_no_packet,
    install::every_node_becomes_ready,
    outages::replacing_all_replicas_opens_and_closes_nothing,
    upgrade::new_pods_can_share_the_blocks_of_nodes_beside_the_old_ones,
    upgrade::the_documented_rollback_loses_no_packet,
];

const UPGRADE_FEATURES: &[Case] = cases![
    install::every_node_becomes_ready,
    features::bgp_egress_and_names_work_throughout_an_upgrade_and_a_rollback,
];

const GUIDES: &[Case] = cases![
    guides::the_guide_to_the_installation_gives_the_nodes_a_network,
    closing::the_guide_closes_a_namespace_and_no_request_fails,
    guides::the_guides_to_bgp_and_egress_connect_pods_with_a_router,
    guides::the_guide_to_load_balancers_lets_an_outside_client_reach_a_service,
    guides::the_guide_to_the_removal_leaves_nothing_on_the_nodes,
    high_availability::a_controller_of_the_guide_takes_over_from_a_lost_machine,
];

const RELEASE: &[Case] = cases![
    install::every_node_becomes_ready,
    shop::pods_on_all_nodes_reach_each_other,
    shop::names_resolve_and_services_answer,
    policies::a_network_policy_selects_who_reaches_a_pod,
    release::the_program_of_the_archive_is_a_plugin_of_kubectl,
    release::the_debian_package_installs_and_runs_the_demo,
];

const MIGRATION: &[Case] = cases![
    migration::clients_reach_a_service_on_the_old_network,
    migration::weft_is_installed_beside_the_old_network,
    migration::old_and_new_pods_reach_each_other_with_their_own_addresses,
    migration::policies_select_old_pods_by_their_labels,
    migration::a_node_moves_back,
    migration::all_nodes_move_and_the_old_network_is_removed,
];

const POLICY_ONLY: &[Group] = &[
    Group {
        prefix: "flannel::",
        ..alone(flannel::start, BESIDE)
    },
    Group {
        prefix: "ptp::",
        ..alone(old_network::start, BESIDE)
    },
];

const BESIDE: &[Case] = cases![
    beside::an_installation_restarts_no_pod_and_fails_no_request,
    beside::only_weft_reports_addresses_and_it_changes_only_its_taint,
    shop::pods_on_all_nodes_reach_each_other,
    shop::names_resolve_and_services_answer,
    beside::the_commands_show_a_covered_pod,
    previews::a_preview_names_the_recorded_connection_that_a_policy_would_break,
    policies::a_network_policy_selects_who_reaches_a_pod,
    domain_names::a_pod_reaches_the_addresses_that_coredns_has_given_it,
    conformance::kubernetes_own_tests_of_network_policies_pass,
    beside::a_rebooted_node_starts_its_pods_with_their_policies,
    beside::a_removal_restarts_no_pod_and_leaves_the_other_network,
];

const CONFORMANCE: &[Case] = cases![
    install::every_node_becomes_ready,
    conformance::kubernetes_own_tests_of_network_policies_pass,
    conformance::kubernetes_own_tests_of_the_network_have_the_expected_results,
    conformance::kubernetes_own_test_of_external_addresses_passes,
    conformance::the_suite_for_policies_of_the_cluster_passes,
];

const MACHINES: &[Group] = &[
    Group {
        prefix: "kubeadm::",
        start: machines::kubeadm,
        cases: ON_KUBEADM,
        after_failure: AfterFailure::Continue,
    },
    Group {
        prefix: "underlay::",
        start: machines::kubeadm,
        cases: UNDERLAY,
        after_failure: AfterFailure::Continue,
    },
    Group {
        prefix: "managed::",
        start: machines::managed,
        cases: ON_MANAGED,
        after_failure: AfterFailure::Continue,
    },
    Group {
        prefix: "upgrade::",
        start: machines::previous,
        cases: cases![
            features::encryption_bgp_egress_and_names_work_throughout_an_upgrade_and_a_rollback,
        ],
        after_failure: AfterFailure::Stop,
    },
];

const ON_KUBEADM: &[Case] = cases![
    install::every_node_becomes_ready,
    install::a_node_gets_only_its_own_certificate,
    distributions::the_kernel_forwards_the_packets,
    distributions::an_advertised_default_route_is_never_deleted,
    distributions::conntrack_and_open_vswitch_have_room,
    distributions::pods_start_with_each_runtime_and_folder_of_plugins,
    distributions::a_service_address_on_a_dummy_interface_stays_local,
    shop::pods_on_all_nodes_reach_each_other,
    shop::kubectl_weft_traces_a_packet,
    shop::names_resolve_and_services_answer,
    policies::a_network_policy_selects_who_reaches_a_pod,
    hosts::hosts_reach_pods_and_services,
    hosts::outside_clients_reach_node_ports_host_ports_and_load_balancers,
    distributions::a_load_balancer_address_on_a_node_leads_to_its_service,
    life::static_pods_have_a_network,
    life::pods_get_an_interface_on_every_requested_network,
    tenants::pods_of_a_tenant_are_ready_resolve_names_and_are_isolated,
    distributions::a_restart_of_networkd_leaves_all_routes,
    distributions::without_weft0_no_packet_follows_the_default_route,
    maintenance::a_replaced_open_vswitch_serves_the_running_pods,
    maintenance::a_rebooted_worker_is_unavailable_until_it_is_set_up,
    maintenance::a_rebooted_control_plane_node_is_unavailable_until_it_is_set_up,
    machines::removal_leaves_nothing_on_the_machines,
];

/// These have a cluster of their own, so that each group ends within an hour without KVM.
const UNDERLAY: &[Case] = cases![
    pools::an_address_of_a_metallb_pool_is_reached_from_outside_without_a_route,
    pools::an_address_moves_when_its_node_falls_silent,
    bgp::a_router_reaches_a_service_by_bgp_also_after_the_replicas_have_restarted,
    underlay::with_encryption_no_byte_of_a_pod_is_on_the_wire,
    underlay::pods_cross_nodes_without_a_tunnel_and_in_vxlan,
    underlay::a_pod_leaves_with_the_address_of_its_egress_ip,
    machines::removal_leaves_nothing_on_the_machines,
];

const ON_MANAGED: &[Case] = cases![
    install::every_node_becomes_ready,
    distributions::controllers_run_without_a_control_plane_node,
    shop::pods_on_all_nodes_reach_each_other,
    shop::names_resolve_and_services_answer,
    hosts::hosts_reach_pods_and_services,
    hosts::outside_clients_reach_node_ports_host_ports_and_load_balancers,
    underlay::with_encryption_no_byte_of_a_pod_is_on_the_wire,
    distributions::a_restart_of_network_manager_and_firewalld_breaks_nothing,
    maintenance::a_rebooted_worker_is_unavailable_until_it_is_set_up,
    machines::removal_leaves_nothing_on_the_machines,
];
