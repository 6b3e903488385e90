//! ACLs as ovn-kubernetes and Neutron write them, each with a packet that it decides and one that
//! it does not.
//!
//! Names of groups and sets are shorter than the hashes and UUIDs of a real database where the form
//! does not matter.

/// Purpose; owner, direction, priority, tier, action and match; a packet that the ACL decides; and
/// one that it does not.
///
/// The owner is a port group (`@`) or a switch. The direction `after-lb` is `from-lport` with
/// `apply-after-lb`.
pub(super) type Row = [&'static str; 4];

/// ACLs of ovn-kubernetes.
pub(super) const OVN_KUBERNETES: &[Row] = &[
    [
        "NetworkPolicy: default deny, ingress",
        "@a7330_ingressDefaultDeny to-lport 1000 2 drop outport == @a7330_ingressDefaultDeny",
        "api > db tcp 80",
        "api > web tcp 80",
    ],
    [
        "NetworkPolicy: default deny, egress",
        "@a7330_egressDefaultDeny after-lb 1000 2 drop inport == @a7330_egressDefaultDeny",
        "db > api tcp 80",
        "web > api tcp 80",
    ],
    [
        "NetworkPolicy: ARP, ingress",
        "@policy to-lport 1001 2 allow outport == @policy && (arp || nd)",
        "api > db arp",
        "api > db tcp 80",
    ],
    [
        "NetworkPolicy: ARP, egress",
        "@policy after-lb 1001 2 allow inport == @policy && (arp || nd)",
        "db > api arp",
        "db > api tcp 80",
    ],
    [
        "NetworkPolicy: ICMP, ingress",
        "@policy to-lport 1001 2 allow outport == @policy && (icmp || icmp6)",
        "api > db icmp 8",
        "api > db tcp 80",
    ],
    [
        "NetworkPolicy: ICMP, egress",
        "@policy after-lb 1001 2 allow inport == @policy && (icmp || icmp6)",
        "db > api icmp6 128",
        "db > api udp6 53",
    ],
    [
        "NetworkPolicy: all peers",
        "@policy to-lport 1001 2 allow-related (ip4 || ip6) && outport == @policy",
        "api > db tcp6 80",
        "api > web tcp6 80",
    ],
    [
        "NetworkPolicy: selected pods",
        "@policy to-lport 1001 2 allow-related ip4.src == {$peers4, $others4} && outport == @policy",
        "api > db tcp 80",
        "web > db tcp 80",
    ],
    [
        "NetworkPolicy: selected pods of both families and a port",
        "@policy to-lport 1001 2 allow-related (ip4.src == {$peers4} || ip6.src == {$peers6}) && tcp && tcp.dst==80 && outport == @policy",
        "api > db tcp6 80",
        "api > db tcp6 81",
    ],
    [
        "NetworkPolicy: selected pods, egress",
        "@policy after-lb 1001 2 allow-related (ip4.dst == {$peers4, $others4} || ip6.dst == {$peers6, $others6}) && udp && udp.dst==53 && inport == @policy",
        "db > api udp 53",
        "db > web udp 53",
    ],
    [
        "NetworkPolicy: several ports",
        "@policy to-lport 1001 2 allow-related ip4.src == {$peers4} && tcp && tcp.dst=={80,443} && outport == @policy",
        "api > db tcp 443",
        "api > db tcp 8080",
    ],
    [
        "NetworkPolicy: a range of ports",
        "@policy to-lport 1001 2 allow-related ip4 && tcp && 8000<=tcp.dst<=8080 && outport == @policy",
        "api > db tcp 8042",
        "api > db tcp 8081",
    ],
    [
        "NetworkPolicy: ports and ranges",
        "@policy to-lport 1001 2 allow-related ip4.src == {$peers4} && udp && (udp.dst=={53,67} || 1000<=udp.dst<=2000 || 3000<=udp.dst<=3003) && outport == @policy",
        "api > db udp 3003",
        "api > db udp 54",
    ],
    [
        "NetworkPolicy: a protocol without ports",
        "@policy to-lport 1001 2 allow-related ip4 && sctp && outport == @policy",
        "api > db sctp 36412",
        "api > db tcp 36412",
    ],
    [
        "NetworkPolicy: ipBlock",
        "@policy to-lport 1001 2 allow-related ip4.src == 203.0.113.0/24 && outport == @policy",
        "out=203.0.113.7 > db tcp 80",
        "out=198.51.100.7 > db tcp 80",
    ],
    [
        "NetworkPolicy: ipBlock with except, each in its own ACL",
        "@policy to-lport 1001 2 allow-related ip4.src == 10.0.0.0/8 && ip4.src != {10.0.0.4/32, 10.1.0.0/16} && tcp && tcp.dst==80 && outport == @policy",
        "api > db tcp 80",
        "web > db tcp 80",
    ],
    [
        "NetworkPolicy: several ipBlocks in one ACL",
        "@policy to-lport 1001 2 allow-related ((ip4.src == 0.0.0.0/0 && ip4.src != {10.0.0.0/24, 192.0.2.0/24}) || ip6.src == fd00::/64) && tcp && tcp.dst==443 && outport == @policy",
        "api > db tcp6 443",
        "api > db tcp 443",
    ],
    [
        "NetworkPolicy: ipBlock with except, egress",
        "@policy after-lb 1001 2 allow-related (ip6.dst == ::/0 && ip6.dst != {fd00::3/128}) && inport == @policy",
        "db > web tcp6 80",
        "db > api tcp6 80",
    ],
    [
        "NetworkPolicy: ipBlock outside, egress",
        "@policy after-lb 1001 2 allow-related ip4.dst == 203.0.113.0/24 && tcp && tcp.dst==443 && inport == @policy",
        "db > 203.0.113.7 tcp 443",
        "db > 198.51.100.7 tcp 443",
    ],
    [
        "NetworkPolicy: stateless, ingress",
        "@policy to-lport 1001 2 allow-stateless ip4.src == {$peers4} && tcp && tcp.dst==80 && outport == @policy",
        "api > db tcp 80",
        "api > db tcp 81",
    ],
    [
        "NetworkPolicy: stateless, egress",
        "@policy after-lb 1001 2 allow-stateless ip4.dst == {$peers4} && inport == @policy",
        "db > api tcp 80",
        "db > web tcp 80",
    ],
    [
        "NetworkPolicy: management port of the node, IPv4",
        "net to-lport 1001 2 allow-related ip4.src==10.0.0.9",
        "mgmt > db tcp 80",
        "api > db tcp 80",
    ],
    [
        "NetworkPolicy: management port of the node, IPv6",
        "net to-lport 1001 2 allow-related ip6.src==fd00::9",
        "mgmt > db tcp6 80",
        "mgmt > db tcp 80",
    ],
    [
        "NetworkPolicy: hairpin connections, ingress",
        "@clusterPortGroup to-lport 1001 2 allow-related (ip4.src == 169.254.169.5 || ip6.src == fd69::5)",
        "any=169.254.169.5 > db tcp 80",
        "api > db tcp 80",
    ],
    [
        "NetworkPolicy: hairpin connections, egress",
        "@clusterPortGroup after-lb 1001 2 allow-related (ip4.src == 169.254.169.5 || ip6.src == fd69::5)",
        "any=fd69::5 > db tcp6 80",
        "any > db tcp6 80",
    ],
    [
        "AdminNetworkPolicy: allow",
        "@subject to-lport 30000 1 allow-related outport == @subject && ((ip4.src == $peers4 || ip6.src == $peers6))",
        "api > db tcp 80",
        "web > db tcp 80",
    ],
    [
        "AdminNetworkPolicy: deny ports and ranges, egress",
        "@subject after-lb 20101 1 drop inport == @subject && ((ip4.dst == $peers4)) && tcp && (tcp.dst=={80,443} || 8000<=tcp.dst<=8080)",
        "db > api tcp 8001",
        "db > api tcp 81",
    ],
    [
        "AdminNetworkPolicy: pass",
        "@subject to-lport 29998 1 pass outport == @subject && ((ip4.src == $peers4)) && udp && udp.dst==53",
        "api > db udp 53",
        "api > db udp 54",
    ],
    [
        "AdminNetworkPolicy: networks, egress",
        "@subject after-lb 29997 1 drop inport == @subject && ((ip4.dst == $networks4 || ip6.dst == $networks6))",
        "db > 2001:db8::7 tcp 80",
        "db > 198.51.100.7 tcp 80",
    ],
    [
        "AdminNetworkPolicy: named port, ingress",
        "@subject to-lport 30000 1 allow-related ((ip4.src == $peers4 || ip6.src == $peers6)) && tcp && ((ip4.dst == 10.0.0.2 && tcp.dst == 80) || (ip6.dst == fd00::2 && tcp.dst == 8080))",
        "api > db tcp6 8080",
        "api > db tcp6 80",
    ],
    [
        "AdminNetworkPolicy: named port, egress",
        "@subject after-lb 30000 1 drop inport == @subject && udp && ((ip4.dst == 10.0.0.3 && udp.dst == 53) || (ip4.dst == 10.0.0.4 && udp.dst == 5353))",
        "db > web udp 5353",
        "db > web udp 53",
    ],
    [
        "BaselineAdminNetworkPolicy: deny",
        "@subject to-lport 1750 3 drop outport == @subject && ((ip4.src == $peers4))",
        "api > db tcp 80",
        "web > db tcp 80",
    ],
    [
        "BaselineAdminNetworkPolicy: allow, egress",
        "@subject after-lb 1651 3 allow-related inport == @subject && ((ip4.dst == $peers4)) && sctp && sctp.dst==36412",
        "db > api sctp 36412",
        "db > api sctp 36413",
    ],
    [
        "multicast: default deny, egress",
        "@clusterPortGroup after-lb 1011 2 drop (ip4.mcast || mldv1 || mldv2 || (ip6.dst[120..127] == 0xff && ip6.dst[116] == 1))",
        "db > 239.1.1.1 udp 5000",
        "db > api udp 5000",
    ],
    [
        "multicast: default deny, ingress",
        "@clusterPortGroup to-lport 1011 2 drop (ip4.mcast || mldv1 || mldv2 || (ip6.dst[120..127] == 0xff && ip6.dst[116] == 1))",
        "api > ff15::1 udp 5000",
        "api > ff05::1 udp 5000",
    ],
    [
        "multicast: a namespace, egress",
        "@namespace after-lb 1012 2 allow inport == @namespace && (ip4.mcast || (mldv1 || mldv2 || (ip6.dst[120..127] == 0xff && ip6.dst[116] == 1)))",
        "db > ff15::1 udp 5000",
        "db > api udp6 5000",
    ],
    [
        "multicast: a namespace, ingress",
        "@namespace to-lport 1012 2 allow outport == @namespace && ((igmp || (ip4.src == $peers4 && ip4.mcast)) || (mldv1 || mldv2 || (ip6.src == $peers6 && (ip6.dst[120..127] == 0xff && ip6.dst[116] == 1))))",
        "api > 239.1.1.1 udp 5000",
        "web > 239.1.1.1 udp 5000",
    ],
    [
        "multicast: queries to a namespace",
        "@namespace to-lport 1012 2 allow outport == @namespace && (igmp || (ip4.src == $peers4 && ip4.mcast))",
        "web > 224.0.0.1 ip 2",
        "web > 224.0.0.1 udp 5000",
    ],
    [
        "user-defined network: default deny, egress",
        "@secondaryPods from-lport 1000 0 drop inport == @secondaryPods",
        "db > api tcp 80",
        "web > api tcp 80",
    ],
    [
        "user-defined network: default deny, ARP",
        "@secondaryPods from-lport 1000 0 drop inport == @secondaryPods",
        "db > api arp",
        "web > api arp",
    ],
    [
        "user-defined network: default deny, ingress",
        "@secondaryPods to-lport 1000 0 drop outport == @secondaryPods",
        "api > db tcp 80",
        "api > web tcp 80",
    ],
    [
        "user-defined network: ARP to the management port",
        "@secondaryPods from-lport 1001 0 allow inport == @secondaryPods && (( arp && arp.tpa == 10.0.0.9 ) || ( nd && nd.target == fd00::9 ))",
        "db > mgmt arp",
        "db > api arp",
    ],
    [
        "user-defined network: ARP from the management port",
        "@secondaryPods to-lport 1001 0 allow outport == @secondaryPods && (( arp && arp.spa == 10.0.0.9 ) || ( nd && nd.target == fd00::9 ))",
        "mgmt > db arp",
        "api > db arp",
    ],
    [
        "user-defined network: probes of the kubelet",
        "@secondaryPods to-lport 1001 0 allow-related outport == @secondaryPods && (ip4.src==10.0.0.9 || ip6.src==fd00::9)",
        "mgmt > db tcp6 80",
        "api > db tcp6 80",
    ],
    [
        "user-defined network: open ports, ingress",
        "@secondaryPods to-lport 1001 0 allow-related outport == \"db\" && (arp || nd || (tcp.dst == 80 || udp.dst == 53 || icmp))",
        "api > db icmp6 128",
        "api > db udp 80",
    ],
    [
        "user-defined network: open ports, egress",
        "@secondaryPods from-lport 1001 0 allow inport == \"db\" && (arp || nd)",
        "db > api arp",
        "db > api tcp 80",
    ],
    [
        "advertised networks: the own one",
        "net after-lb 1100 0 pass ((ip4.src == 10.0.0.0/24) && (ip4.dst == 10.0.0.0/24)) || ((ip6.src == fd00::/64 || ip6.src == fd01::/64) && (ip6.dst == fd00::/64 || ip6.dst == fd01::/64))",
        "db > api tcp6 80",
        "db > 203.0.113.7 tcp 80",
    ],
    [
        "advertised networks: all others",
        "net after-lb 1050 0 drop (ip4.src == $advertised4 && ip4.dst == $advertised4) || (ip6.src == $advertised6 && ip6.dst == $advertised6)",
        "db > 203.0.113.7 tcp 80",
        "db > 198.51.100.7 tcp 80",
    ],
    [
        "advertised networks: all others, by a group of router ports",
        "@advertisedNetworks after-lb 1050 0 drop (ip4.src == $advertised4 && ip4.dst == $advertised4) || (ip6.src == $advertised6 && ip6.dst == $advertised6)",
        "db > 203.0.113.7 tcp 80",
        "db > 198.51.100.7 tcp 80",
    ],
    [
        "connected networks: services",
        "net from-lport 500 0 pass (ip4.dst == 172.30.0.0/16 || ip6.dst == fd98::/112)",
        "db > 172.30.0.10 tcp 80",
        "db > 203.0.113.7 tcp 80",
    ],
    [
        "connected networks: the own one",
        "net from-lport 475 0 pass ip4.dst == 10.0.0.0/24 || ip6.dst == fd00::/64",
        "db > api tcp 80",
        "db > 203.0.113.7 tcp 80",
    ],
    [
        "connected networks: pods of the others",
        "net from-lport 450 0 drop (ip4.dst == $networks4 || ip6.dst == $networks6) && ct.new",
        "db > 203.0.113.7 tcp 80",
        "db > 198.51.100.7 tcp 80",
    ],
    [
        "EVPN: requests for the gateway",
        "net to-lport 1000 2 drop outport==\"db\" && eth.dst==0a:58:0a:00:00:02 && arp && arp.op==1 && arp.tpa==100.200.0.1",
        "api > db arp 100.200.0.1",
        "api > db arp 100.200.0.2",
    ],
    [
        "EVPN: transit, egress",
        "net from-lport 1 2 allow-stateless inport == \"db\" && !eth.mcast && ((ip4.dst == $pods4 && ((tcp && ip4.src == $pods4) || (icmp4 && icmp4.type == {3, 11, 12}))) || (ip6.dst == $pods6 && ((tcp && ip6.src == $pods6) || (icmp6 && icmp6.type == {1, 2, 3, 4}))))",
        "db > api icmp6 2",
        "db > api udp6 53",
    ],
    [
        "EVPN: transit, ingress",
        "net to-lport 1 2 allow-stateless outport == \"db\" && !eth.mcast && ((ip4.dst == $pods4 && ((tcp && ip4.src == $pods4) || (icmp4 && icmp4.type == {3, 11, 12}))) || (ip6.dst == $pods6 && ((tcp && ip6.src == $pods6) || (icmp6 && icmp6.type == {1, 2, 3, 4}))))",
        "api > db tcp 80",
        "any > db tcp 80",
    ],
    [
        "Service without endpoints",
        "@clusterPortGroup from-lport 1000 0 reject ip4.dst==172.30.0.10 && tcp && tcp.dst==80",
        "db > 172.30.0.10 tcp 80",
        "db > 172.30.0.10 tcp 81",
    ],
    [
        "EgressFirewall: a network",
        "@namespace to-lport 10000 2 drop (ip4.dst == 203.0.113.0/24) && inport == @namespace",
        "db > 203.0.113.7 tcp 80",
        "api > db tcp 80",
    ],
    [
        "EgressFirewall: everything outside the cluster",
        "@namespace to-lport 9999 2 drop (ip4.dst == 0.0.0.0/0 && ip4.dst != 10.0.0.0/16&&ip4.dst != 10.128.0.0/14) && inport == @namespace",
        "db > 203.0.113.7 tcp 80",
        "db > api tcp 80",
    ],
    [
        "EgressFirewall: a DNS name",
        "@namespace to-lport 9998 2 drop (ip4.dst == $networks4 || ip6.dst == $networks6) && inport == @namespace",
        "db > 2001:db8::7 tcp 80",
        "web > 2001:db8::7 tcp 80",
    ],
    [
        "EgressFirewall: nodes",
        "@namespace to-lport 9997 2 drop (ip4.dst == 203.0.113.7 || ip4.dst == 203.0.113.8 || ip6.dst == 2001:db8::7) && inport == @namespace",
        "db > 203.0.113.8 tcp 80",
        "db > 203.0.113.9 tcp 80",
    ],
    [
        "EgressFirewall: ports",
        "@namespace to-lport 9996 2 drop (ip4.dst == 203.0.113.0/24) && inport == @namespace && ((udp && ( udp.dst == 53 )) || (tcp && ( tcp.dst == 80 || tcp.dst == 443 )) || (sctp))",
        "db > 203.0.113.7 tcp 443",
        "db > 203.0.113.7 tcp 444",
    ],
    [
        "EgressFirewall: an allowed network before a denied one",
        "@namespace to-lport 10000 2 allow (ip4.dst == 203.0.113.0/24) && inport == @namespace",
        "db > 203.0.113.7 tcp 80",
        "db > 198.51.100.7 tcp 80",
    ],
    [
        "EgressFirewall: by the addresses of a namespace, ingress",
        "net to-lport 10000 0 drop (ip4.dst == 203.0.113.0/24) && ip4.src == $namespace4 && ip4.dst != 10.128.0.0/14",
        "db > 203.0.113.7 tcp 80",
        "web > 203.0.113.7 tcp 80",
    ],
    [
        "EgressFirewall: by the addresses of a namespace, egress",
        "net from-lport 10000 0 drop (ip4.dst == 203.0.113.0/24) && ip4.src == $namespace4 && ip4.dst != 10.128.0.0/14",
        "db > 203.0.113.7 tcp 80",
        "web > 203.0.113.7 tcp 80",
    ],
    [
        "NetworkPolicy: earlier releases, default deny, egress",
        "@policy to-lport 1000 0 drop inport == @policy",
        "db > web tcp 80",
        "mgmt > web tcp 80",
    ],
    [
        "NetworkPolicy: earlier releases, selected pods, egress",
        "@policy to-lport 1001 0 allow-related ip4.dst == {$pods4} && tcp && tcp.dst==80 && inport == @policy",
        "db > web tcp 80",
        "db > web tcp 81",
    ],
];

/// ACLs of Neutron.
pub(super) const NEUTRON: &[Row] = &[
    [
        "default drop, ingress",
        "@neutron_pg_drop to-lport 1001 0 drop outport == @neutron_pg_drop && ip",
        "api > db tcp 80",
        "api > db arp",
    ],
    [
        "default drop, egress",
        "@neutron_pg_drop from-lport 1001 0 drop inport == @neutron_pg_drop && ip",
        "db > api tcp6 80",
        "db > api arp",
    ],
    [
        "default security group, egress IPv4",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 from-lport 1002 0 allow-related inport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4",
        "db > api tcp 80",
        "db > api tcp6 80",
    ],
    [
        "default security group, egress IPv6",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 from-lport 1002 0 allow-related inport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip6",
        "db > api tcp6 80",
        "db > api tcp 80",
    ],
    [
        "remote group, ingress IPv4",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && ip4.src == $pg_83c1e6d0_5f92_47ab_8e04_b6a92f7d1c35_ip4",
        "api > db tcp 80",
        "web > db tcp 80",
    ],
    [
        "remote group, ingress IPv6",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip6 && ip6.src == $pg_83c1e6d0_5f92_47ab_8e04_b6a92f7d1c35_ip6 && tcp && tcp.dst == 443",
        "api > db tcp6 443",
        "web > db tcp6 443",
    ],
    [
        "remote group, egress",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 from-lport 1002 0 allow-related inport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && ip4.dst == $pg_83c1e6d0_5f92_47ab_8e04_b6a92f7d1c35_ip4 && udp",
        "db > api udp 53",
        "db > web udp 53",
    ],
    [
        "remote address group",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && ip4.src == $ag_5c9e27b1_0d48_4f63_a7be_31f8d2604ea9_ip4",
        "out=203.0.113.7 > db tcp 22",
        "out=198.51.100.7 > db tcp 22",
    ],
    [
        "remote prefix: everything",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && ip4.src == 0.0.0.0/0 && tcp && tcp.dst == 22",
        "out=203.0.113.7 > db tcp 22",
        "out=203.0.113.7 > db tcp 23",
    ],
    [
        "remote prefix: everything over IPv6",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip6 && ip6.src == ::/0 && icmp6",
        "api > db icmp6 128",
        "api > db tcp6 22",
    ],
    [
        "remote prefix, egress",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 from-lport 1002 0 allow-related inport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && ip4.dst == 203.0.113.0/24",
        "db > 203.0.113.7 tcp 22",
        "db > 198.51.100.7 tcp 22",
    ],
    [
        "range of ports",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && tcp && tcp.dst >= 8000 && tcp.dst <= 8080",
        "api > db tcp 8080",
        "api > db tcp 8081",
    ],
    [
        "all ports",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && udp && udp.dst >= 1 && udp.dst <= 65535",
        "api > db udp 65535",
        "api > db tcp 1",
    ],
    [
        "SCTP",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip6 && sctp && sctp.dst == 36412",
        "api > db sctp6 36412",
        "api > db sctp6 36413",
    ],
    [
        "ICMP",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && ip4.src == 0.0.0.0/0 && icmp4",
        "api > db icmp 8",
        "api > db icmp6 128",
    ],
    [
        "ICMP type and code",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && icmp4 && icmp4.type == 8 && icmp4.code == 0",
        "api > db icmp 8",
        "api > db icmp 13",
    ],
    [
        "ICMPv6 type",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip6 && icmp6 && icmp6.type == 128",
        "api > db icmp6 128",
        "api > db icmp6 129",
    ],
    [
        "protocol by number",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-related outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && ip.proto == 112",
        "api > db ip 112",
        "api > db ip 51",
    ],
    [
        "protocol by number, IPv6",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 from-lport 1002 0 allow-related inport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip6 && ip.proto == 89",
        "db > api ip6 89",
        "db > api ip6 112",
    ],
    [
        "stateless group, ingress",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 to-lport 1002 0 allow-stateless outport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4 && tcp && tcp.dst == 22",
        "api > db tcp 22",
        "api > db tcp 23",
    ],
    [
        "stateless group, egress",
        "@pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 from-lport 1002 0 allow-stateless inport == @pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612 && ip4",
        "db > api tcp 22",
        "db > api tcp6 22",
    ],
    [
        "before port groups: drop for a port, ingress",
        "net to-lport 1001 0 drop outport == \"db\" && ip",
        "api > db tcp 80",
        "api > web tcp 80",
    ],
    [
        "before port groups: drop for a port, egress",
        "net from-lport 1001 0 drop inport == \"db\" && ip",
        "db > api tcp 80",
        "web > api tcp 80",
    ],
    [
        "before port groups: remote group",
        "net to-lport 1002 0 allow-related outport == \"db\" && ip4 && ip4.src == $as_ip4_83c1e6d0_5f92_47ab_8e04_b6a92f7d1c35",
        "api > db tcp 80",
        "web > db tcp 80",
    ],
    [
        "before port groups: DHCP requests",
        "net from-lport 1002 0 allow inport == \"db\" && ip4 && ip4.dst == {255.255.255.255, 10.0.0.0/24} && udp && udp.src == 68 && udp.dst == 67",
        "db > 255.255.255.255 udp 68:67",
        "db > 255.255.255.255 udp 68:68",
    ],
    [
        "before port groups: DHCP answers",
        "net to-lport 1002 0 allow outport == \"db\" && ip4 && ip4.src == 10.0.0.0/24 && udp && udp.src == 67 && udp.dst == 68",
        "api > db udp 67:68",
        "api > db udp 68:67",
    ],
    [
        "private VLAN: default drop, ingress",
        "@pvlan_pg_drop to-lport 1010 0 drop outport == @pvlan_pg_drop && ip",
        "api > db tcp 80",
        "api > db arp",
    ],
    [
        "private VLAN: promiscuous port, ingress",
        "@pvlan_promiscuous_6e2b to-lport 1011 0 allow-stateless outport == @pvlan_promiscuous_6e2b",
        "db > web tcp 80",
        "db > api tcp 80",
    ],
    [
        "private VLAN: promiscuous port, egress",
        "@pvlan_promiscuous_6e2b from-lport 1011 0 allow-stateless inport == @pvlan_promiscuous_6e2b",
        "web > db tcp 80",
        "api > db tcp 80",
    ],
    [
        "private VLAN: isolated port, egress",
        "@pvlan_promiscuous_6e2b from-lport 1011 0 allow-stateless inport == @pvlan_isolated_6e2b",
        "db > api tcp 80",
        "web > api tcp 80",
    ],
    [
        "private VLAN: isolated port, ingress",
        "@pvlan_isolated_6e2b to-lport 1011 0 allow-stateless outport == @pvlan_isolated_6e2b && (inport == @pvlan_promiscuous_6e2b || ip4.src == $pvlan_promiscuous_6e2b_ip4 || ip6.src == $pvlan_promiscuous_6e2b_ip6)",
        "web > db arp",
        "api > db tcp 80",
    ],
];

/// ACLs of ovn-kubernetes for ports of routers. They allow the multicast that routers relay, and
/// weft's routers relay none.
pub(super) const ROUTER_PORTS: [&str; 2] = [
    "after-lb 1012 2 allow inport == @clusterRtrPortGroup && (ip4.mcast || mldv1 || mldv2 || (ip6.dst[120..127] == 0xff && ip6.dst[116] == 1))",
    "to-lport 1012 2 allow outport == @clusterRtrPortGroup && (ip4.mcast || mldv1 || mldv2 || (ip6.dst[120..127] == 0xff && ip6.dst[116] == 1))",
];

/// Port groups and their ports.
pub(super) const GROUPS: &[(&str, &[&str])] = &[
    ("a7330_ingressDefaultDeny", &["db"]),
    ("a7330_egressDefaultDeny", &["db"]),
    ("policy", &["db"]),
    ("subject", &["db"]),
    ("namespace", &["db"]),
    ("secondaryPods", &["db"]),
    ("clusterPortGroup", &["db", "api", "web"]),
    ("clusterRtrPortGroup", &["rtr-net"]),
    ("advertisedNetworks", &["rtr-net"]),
    ("neutron_pg_drop", &["db"]),
    ("pg_1f0d5a7e_2b64_4c0e_9a51_7d3f0c8be612", &["db"]),
    ("pg_83c1e6d0_5f92_47ab_8e04_b6a92f7d1c35", &["api"]),
    ("pvlan_pg_drop", &["db"]),
    ("pvlan_promiscuous_6e2b", &["web"]),
    ("pvlan_isolated_6e2b", &["db"]),
];

/// Address sets.
pub(super) const ADDRESS_SETS: &[(&str, &[&str])] = &[
    ("peers4", &["10.0.0.3"]),
    ("peers6", &["fd00::3"]),
    ("others4", &[]),
    ("others6", &[]),
    ("namespace4", &["10.0.0.2"]),
    ("pods4", &["10.0.0.2", "10.0.0.3", "10.0.0.4"]),
    ("pods6", &["fd00::2", "fd00::3", "fd00::4"]),
    ("networks4", &["203.0.113.0/24"]),
    ("networks6", &["2001:db8::/64"]),
    ("advertised4", &["10.0.0.0/24", "203.0.113.0/24"]),
    ("advertised6", &["fd00::/64", "2001:db8::/64"]),
    ("as_ip4_83c1e6d0_5f92_47ab_8e04_b6a92f7d1c35", &["10.0.0.3"]),
    (
        "ag_5c9e27b1_0d48_4f63_a7be_31f8d2604ea9_ip4",
        &["203.0.113.0/24"],
    ),
];
