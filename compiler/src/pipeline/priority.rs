//! The priorities of flows, by stage or table.
//!
//! Many files add flows to the same stage, and the flow with the highest priority wins. So the
//! order within each stage is written here, highest first. Flows of equal priority never match the
//! same packet with different actions. A priority that follows from a row, such as that of an ACL
//! or a route, is computed in the file that writes the flow.
//!
//! `stage.rs` and `table.rs` describe each stage and table. The rows use terms from other files:
//! *derived* ports (`network/model/derived.rs`), *holder* and *watch* (`edge/holder.rs`), *central*
//! and *floating* (`edge/gateway_port/`), *step* and *tier* (`policy/acl/step.rs`), *generation*
//! (`output/compilation/generation.rs`), *identity* (`policy/identity.rs`), the *record*
//! (`policy/record.rs`), and the *direct path* (`tunnel/direct.rs`).
//!
//! Must not: change a value without need. An upgrade would replace these flows on every node.

/// Defines a constant for each row. The build fails unless each group is in descending order.
macro_rules! priorities {
    ($($place:literal { $($name:ident $value:literal $flow:literal;)+ })+) => {$(
        $(#[doc = concat!("In ", $place, ": ", $flow, ".")] pub(crate) const $name: u16 = $value;)+
        const _: () = assert!(descends(&[$($value),+]), $place);
    )+};
}

priorities! {
    "every stage and table" {
        DEFAULT               0 "handles the packets that no other flow matches";
    }

    // Switches.
    "ls_in_qos and ls_out_qos, above the rules" {
        SECOND_LEG        65533 "releases a second leg that its client's ACLs give a ticket";
        NO_SECOND_LEG     65532 "drops any other second leg";
        TO_FIRST_LEG      65531 "looks a TCP packet with a ticket up among the first legs";
        NO_FIRST_LEG      65530 "drops any other packet with a ticket";
    }
    "ls_in_qos, ls_out_qos, lr_in_qos and lr_in_policy" {
        QOS                1000 "applies a QoS rule; plus the rule's priority";
        POLICY             1000 "applies a policy of the router; plus the policy's priority";
    }
    "ls_in_mirror and ls_out_mirror" {
        MIRROR              300 "copies a packet for a mirror; up to 500 more for its rules";
    }
    "ls_in_check_port_sec and ls_out_check_port_sec, above the flows that check addresses" {
        PORT_RATE           900 "limits the rate of a port, and repeats the stage";
        TO_MIRRORS          300 "sends a packet through the mirrors of its port";
    }
    "ls_in_check_port_sec and lr_in_admission" {
        ACTIVATE           1010 "opens a port on the target of a migration";
        CLOSED_SENDER      1000 "drops the other packets of a port that is not open yet";
        SENDER_TOO_LONG     120 "reports the MTU to a port that sent more than tunnels carry";
        SENDER_LENGTH       110 "measures the packets of such a port";
        BAD_TAGGED          106 "with `vlan-passthru`: drops a second tag, and a multicast source";
        TAGGED              105 "accepts a port's source MAC in a frame with a tag, on such a switch";
        BAD_FRAME           100 "drops frames with a VLAN tag or a misplaced multicast MAC";
        SOURCE_MAC           50 "accepts a port's source MAC";
        DERIVED_NO_SOURCE    20 "checks a derived port that has no address yet";
        DERIVED_LINK_LOCAL   15 "checks a derived port's link-local source";
        DERIVED_SOURCE       10 "checks any other source of a derived port";
    }
    "ls_in_ip_port_sec" {
        NO_SOURCE           100 "accepts DHCP and duplicate address detection from any port";
        SOURCE_IP            90 "accepts a port's source addresses";
        FOREIGN_ARP          85 "drops ARP with the MAC of another port";
        ANY_SOURCE           80 "accepts the rest, if port security lists only a MAC";
    }
    "ls_in_nd_port_sec and ls_in_own_then" {
        OWN_ADDRESS         120 "continues after the responder or receiver found the port's address";
        ND_UNREADABLE       110 "drops ND with a repeated option";
        ND_BARE             100 "accepts a solicitation without a MAC";
        NA_BARE_LINK_LOCAL   96 "checks an advertisement without a MAC for a link-local target";
        NA_BARE              94 "checks any other advertisement without a MAC";
        NA_LINK_LOCAL        92 "checks an advertisement for a link-local target";
        ND_SENDER            90 "checks the addresses inside any other ND message";
        ARP_PROBE            90 "checks ARP without a sender address";
        ARP_SENDER           80 "checks the addresses inside any other ARP message";
        ND_FOREIGN           80 "drops the remaining ND messages";
    }
    "ls_in_own, ls_in_port_lkup and ls_in_port_then" {
        DERIVED_ENTRY        50 "finds a derived port, or uses the port that was found";
        ANSWER_PROXY         10 "answers for any other address in a network of `arp_proxy`";
    }
    "ls_in_locate" {
        LOCATE_ERROR         10 "gives a router's error its source before the look-up";
    }
    "ls_in_pre_acl and ls_out_unsnat, below CLOSED_RECEIVER" {
        SECOND_LEG_REPLY    510 "looks a possible reply to the proxy up";
        FIRST_LEG_ERROR     500 "does the same for an ICMP error about the proxy's replies";
    }
    "ls_in_pre_acl" {
        HOST_FRAGMENT       120 "reassembles fragments from the host, to see their source port";
        HOST_FORWARDED      115 "leaves packets unmarked that the host only forwards";
        HOST_OWN            110 "marks the host's own packets";
        EARLY_TRACK_AGAIN   105 "tracks a packet that no stateless ACL allowed";
        EARLY_UNTRACKABLE   105 "sends multicast and ND to the ACLs without tracking";
        EARLY_IP            100 "sends a port's IP packets to the ACLs before load balancing";
        EARLY_OTHER          95 "sends its other packets there, such as ARP";
    }
    "ls_in_pre_lb and ls_out_pre_lb" {
        UNBALANCED          110 "skips packets from a router, and multicast and ND to a port";
        TO_REROUTED         105 "commits a connection from outside to a port with an egress address";
        HAIRPIN_RESTORE     105 "looks for the reply to a hairpin from another address of the port";
        BALANCED            100 "stores the number of the set, or tracks a possible reply";
    }
    "ls_in_pre_stateful, ls_in_lb_snat and ls_in_hairpin" {
        COUNT_BALANCED      200 "counts a new connection to a virtual address for the record";
        HOST_REPLY          110 "turns the host's replies to load-balanced clients back";
        HOST_KEEPS_SOURCE   110 "leaves the host's own source address as it is";
        HAIRPIN_RESTORED    110 "returns the reply to a hairpin from another address of the port";
        HAIRPIN_PLAIN       110 "leaves a hairpin from the endpoint's own address untracked";
        HAIRPIN_TO_ACLS     110 "sends a port's connection to itself through the ACLs";
        HOST_SNAT           100 "replaces the source of clients beyond the host";
        HAIRPIN             100 "replaces the source of a port's packets to itself";
        TO_VIP              100 "tracks packets to a virtual address";
        TO_HAIRPIN           90 "returns an endpoint's reply to itself";
        TO_SERVICES          80 "tracks packets to a whole network of Services";
        MARK_BALANCED         1 "tells the policies of routers that a packet went to a Service";
    }
    "ls_in_lb and lr_in_dnat" {
        LATE_PACKET       40001 "drops a late packet of a deleted connection";
        BY_STATE          40000 "handles possible late packets, reopened connections and errors";
        SHARE               140 "marks a new connection for the flows that sets share";
        INSIDERS            130 "serves the clients that use the endpoints of all nodes";
        VIP_PORT            120 "selects an endpoint for a port; 1 more on a single node";
        NOT_ADMITTED_PORT   119 "drops clients outside the source ranges of that port";
        VIP_ADDRESS         110 "selects an endpoint for all ports of an address";
        NOT_ADMITTED        109 "drops clients outside the source ranges of that address";
        VIP_INVALID         100 "drops requests that are neither new nor translated";
        VIP_HAIRPIN          90 "returns replies to a hairpin that had the virtual address";
    }
    "ls_out_unsnat" {
        CLOSED_RECEIVER    1000 "drops packets to a port that is not open yet";
        FROM_EGRESS         110 "stands for the flow that sends a packet with an egress address";
        HAIRPIN_ROUTED      105 "marks a packet that a router has returned to its sender";
        HAIRPIN_RETURNED    104 "replaces its source, if it goes to an endpoint";
        HOST_UNSNAT         100 "restores the address of a client beyond the host";
        SAVE_NETWORK         10 "saves the upper half of the IPv6 source, for reversed replies";
    }
    "ls_in_policed and ls_out_policed" {
        DNS_ANSWER          130 "copies DNS answers to a port with domain names to the controller";
        HOST_TRACKED        125 "tracks those packets from the host that need a known reply";
        FROM_HOST           120 "lets all other packets from the host skip the ACLs";
        HAIRPIN_REPLY       115 "sends replies of a port to itself to the ACLs";
        HAIRPIN_COMMIT      112 "commits such a connection for the ACLs before load balancing";
        EXEMPT              110 "lets a port's packets to itself or its host skip the ACLs";
        STATELESS_EARLY     105 "skips tracking, because an earlier stateless ACL allowed it";
        POLICED             100 "sends the packets of a port with ACLs to them";
        NO_BALANCERS         60 "skips the next flow for routers, and for switches without load balancers";
        TO_ENDPOINT          50 "commits a datagram to the port number of an endpoint";
    }
    "ls_in_track and ls_out_track" {
        UNTRACKABLE         110 "skips tracking for multicast and ND";
        TRACKED_BEFORE      105 "skips tracking, because an earlier stage did it";
        TRACK               100 "tracks all other IP packets";
    }
    "the stages with ACLs, in the step of the connection" {
        OUTDATED          65535 "compares generations, and reverses a reply with an old one";
        ONE_WAY           65535 "treats invalid packets as untracked, at a port without a stateful ACL";
        CT_INVALID        65534 "drops other packets that connection tracking finds invalid";
        CT_BLOCKED        65534 "drops replies of a connection that an ACL has since denied";
        LOG_RELATED       65534 "logs and passes the replies of an ACL with `log-related`";
        CT_REPLY          65533 "passes replies and ICMP errors of an allowed connection";
        ACL_FRAGMENT      65532 "reassembles fragments, so that ACLs see their ports";
        ACL_NEIGHBOURS    65531 "passes ND and multicast listener messages";
        DHCP_TIERS            5 "starts at tier 0, for a port's DHCP requests";
        HAIRPIN_TIERS         4 "starts at the admin tier, for a port's packets to itself";
        HOST_TIERS            3 "starts at the admin tier, for a port's packets to its host";
        SENDER_TIERS          2 "starts with the `to-lport` ACLs that apply to the sender";
        HOST_PASSES           2 "passes tracked packets from the host";
        FIRST_TIER            1 "starts at tier 0";
    }
    "the stages with ACLs, in the step of a tier" {
        HAIRPIN_SELECTED  65535 "allows a pod with a NetworkPolicy to reach itself";
        CLASSIFY          65534 "finds the class of the peer, for a port with ACLs that compare it";
        HOST_NOT_ISOLATED  1802 "skips the isolation by NetworkPolicies, towards the host";
        HELD_DENIED           1 "drops a held packet that the controller returns as still denied";
        HOST_TIER_END         1 "skips the namespaced tier and the default drop, towards the host";
    }
    "the stages with ACLs, in the step that finds the class of the peer" {
        PEER_FORWARDED        4 "recognizes a packet that a host forwards under its own address";
        PEER_HOST             3 "recognizes the own host";
        PEER_NODE             2 "recognizes another node";
        PEER_POD              1 "recognizes a pod";
    }
    "ls_in_stateful and ls_out_stateful" {
        NOTE_NEW            230 "notes for the record that the connection is new";
        HAIRPIN_DENIED      220 "takes a denied packet of a port to itself back to ingress";
        HAIRPIN_ALLOWED     210 "takes an allowed one to the ACLs of the other direction";
        REVERSED_TICKET     205 "takes its ticket from a reversed reply";
        REVERSED            200 "restores the fields of a reversed reply";
        MIDSTREAM           190 "looks a new TCP segment without SYN up among the second legs";
        FILTER              130 "pauses a DNS query that a rule with names has not allowed yet";
        STORE_DENIED        121 "like BLOCK, and stores the generation; up to 2 more by protocol";
        BLOCK               120 "marks an established connection as denied";
        HOLD                119 "holds a denied first packet of a port with domain names";
        COUNT_DENIED        115 "counts any other denied packet for the record";
        DENIED              110 "drops any other denied packet";
        UNKNOWN_REPLY       105 "passes a server's packet without committing its connection";
        STORE_LABEL         104 "like STORE_ALLOWED, and stores the label of a domain name";
        STORE_ALLOWED       101 "like COMMIT, and stores the generation; up to 2 more by protocol";
        COMMIT              100 "commits an allowed connection";
        COMMIT_LABEL         90 "commits it with the label of the ACL";
    }
    "ls_in_arp_rsp" {
        HAIRPIN_RESUME      200 "returns a packet of a port to itself to load balancing";
        TO_OTHER_NETWORK    195 "returns the packets of a covered port to its network";
        COPY_SENT           190 "copies tracked packets to the target of a migration";
        TAGGED_UNANSWERED   120 "passes all frames with a VLAN tag";
        ND_UNANSWERED       110 "passes a solicitation without a MAC to its target";
        ANSWER_NETWORK      105 "answers a physical network, for a router on this node";
        UNANSWERED          100 "passes requests from a physical network, or for the sender itself";
        ADVERTISE            70 "copies its router solicitations to the controller";
        ND_COMPLETE          60 "completes an advertisement";
        ANSWER               50 "answers for a port or a router";
        VIRTUAL_PARENT       45 "reports the parent that announces a virtual address";
        ANSWER_DERIVED       40 "looks the target up among the derived ports";
        SELECT_CHILD          5 "selects a port of a forwarding group";
    }
    "ls_in_l2_lkup" {
        REFUSAL_TO_NETWORK  195 "returns the refusal of a covered port to its network";
        TAGGED_MULTICAST     85 "floods multicast in a VLAN, without a copy for routers";
        COPY_TO_LEARNERS     80 "copies ARP and ND to the nodes that learn neighbours";
        MULTICAST            70 "floods multicast frames";
        ROUTER_TO_ITSELF     60 "drops a router's frames to its own MAC";
        LOCALPORT_ROUTED     55 "drops frames between a router and a localport";
        MIGRATING_BESIDE     53 "sends to a migrating port here, and on its other node";
        MIGRATING_MAC        52 "sends to both nodes of a migrating port";
        MIGRATING_ARRIVED    51 "delivers such a frame from outside, on this node only";
        KNOWN_MAC            50 "finds the port of a MAC";
        OTHER_CHILD          46 "finds the selected port of a forwarding group";
        FIRST_CHILD          45 "finds its first port";
        PROXY_MAC            40 "finds the router with this MAC in `arp_proxy`";
        DERIVED_MAC          30 "looks the MAC up among the derived ports";
        UNKNOWN_MAC          10 "sends the rest to the ports with `unknown`";
        ROUTED_NOWHERE        5 "drops a router's frames to a MAC that no port has";
    }
    "ls_out_check_port_sec" {
        COPY_RECEIVED       250 "copies tracked packets to the target of a migration";
        ONLY_FROM_HOLDER    200 "lets only the holder send frames of a router or localport to a physical network";
        FROM_PEER           150 "delivers packets from a port's listed peers";
        FROM_STRANGER       140 "drops all other IP packets to such a port";
        TO_SECURED_MAC      130 "delivers to a MAC in port security, if the port may have others";
        TO_FOREIGN_MAC      120 "drops frames to these other MACs";
        TO_PORT             110 "delivers to the addresses in port security";
        TO_GROUP            100 "delivers multicast and broadcast";
        TO_DERIVED_GROUP     90 "checks multicast IP packets to a derived port's MAC";
        TO_LINK_LOCAL        85 "checks a derived port's link-local destination";
        TO_DERIVED           80 "checks any other destination of a derived port";
    }

    // Routers.
    "lr_in_admission and lr_in_chk_pkt_len" {
        TO_FLOATING          95 "keeps a packet to a floating address on this node";
        FROM_CENTRAL         90 "redirects a packet from a central port to the holder";
        LENGTH_BYPASS        55 "exempts packets from `gateway_mtu`";
        LENGTH               50 "measures packets against `gateway_mtu`";
        MASQUERADED           1 "skips the check for packets that return to the host";
    }
    "lr_in_ip_input" {
        FROM_NEXT_HOP       110 "passes the BFD packets of a next hop to its watch";
        BAD_ADDRESS         100 "drops packets with an impossible source or destination";
        TOO_LONG_IN          95 "reports the MTU of the ingress port";
        TO_ROUTER            90 "finds packets to the router itself";
        LINK_LOCAL           30 "drops link-local packets";
    }
    "lr_in_local" {
        PING                 90 "answers a ping";
        CLOSED_PORT          80 "rejects TCP and UDP";
    }
    "lr_in_unsnat" {
        TO_TRANSLATED       140 "redirects a packet to an outside or virtual address";
        FROM_ENDPOINT       130 "redirects a possible reply of an endpoint";
        NO_REPLY            120 "keeps a packet to a host that has SNAT";
        FROM_TRANSLATED     110 "redirects a possible reply from the inside address of DNAT";
        TO_EGRESS           100 "restores the destination of replies to an egress address";
        UNSNAT               90 "restores the destination of replies; 1 more from a gateway port";
    }
    "lr_in_defrag" {
        VIP_FRAGMENT        130 "reassembles fragments to a virtual address";
        ROUTED_TO_VIP       100 "tracks packets to one; with `skip_snat`, VIP_PORT or VIP_ADDRESS";
    }
    "lr_in_dnat and lr_out_undnat" {
        KEPT_FRAGMENT       200 "marks fragments of a connection with `skip_snat`";
        DNAT_EXEMPT         105 "leaves the addresses in `exempted_ext_ips` untranslated";
        DNAT                100 "translates a destination, or restores it; 1 more for a variant";
        BALANCED_REPLY       50 "restores the virtual address as the source of a reply";
    }
    "lr_in_ip_routing" {
        UNTRANSLATED      65535 "rejects UDP to the router that no translation took";
        ROUTE_TABLE        2000 "selects the route table of the ingress port";
        TUNNEL_TOO_LONG    1250 "reports the MTU of tunnels, if the router has a direct path";
        NOT_DIRECT         1245 "measures packets to a migrating port, which take tunnels";
        DIRECT_LOCATION    1240 "finds the node of a packet that may take the direct path";
        DIRECT_HERE        1230 "exempts such a packet from the limit, if it stays on this node";
        TO_NEIGHBOUR       1220 "sends it to a node in the same subnet";
        TO_GATEWAY         1210 "sends it to the node's default gateway";
        TUNNEL_LENGTH      1200 "measures all other packets";
        MIGRATING_IP_HERE  1151 "forwards to a migrating port here, and on its other node";
        MIGRATING_IP       1150 "forwards to both nodes of a migrating port";
        LOCATION           1000 "forwards to a node; plus the prefix length, and above all routes";
    }
    "lr_in_ip_routing_ecmp" {
        POLICY_HOP          140 "applies the next hop that a policy has selected";
        MASQUERADE          130 "masquerades the host's load-balanced packets back to the host";
        UNUSED_ADDRESS      125 "does the same if no Service has an address of a pool";
        BACK_TO_HOST        120 "sends other load-balanced packets back to the host";
        ERROR_TO_HOST       115 "sends the router's errors back to the host";
        OFFERED             112 "returns a packet that the host has only offered to the load balancers";
        HOST_LOOP           110 "drops all other packets from the host that would return to it";
        CHOSEN_ROUTE        100 "applies the route that was chosen";
        LIMITED_PORT         50 "continues with the length check of the egress port";
    }
    "lr_in_ip_ttl and lr_in_larger_pkts" {
        EXPIRED             100 "reports an expired TTL";
        TOO_LONG_OUT        100 "reports the MTU of the egress port";
        SAVE_TTL              1 "saves the TTL of a packet that may be redirected";
    }
    "lr_in_arp_resolve" {
        FROM_FLOATING       210 "keeps a packet from a floating address on this node";
        TO_CENTRAL          200 "redirects a packet to a central port to the holder";
        HOP_OF_PORT         100 "resolves a next hop that a port has";
        HOP_OVERRIDE         60 "uses a configured MAC that overrides learned ones";
        HOP_COMPUTED         50 "computes the MAC from the address, in a switched subnet";
        HOP_ITSELF           21 "drops packets to the router's own address";
        HOP_LEARNED          20 "looks the next hop up among the learned neighbours";
        HOP_CONFIGURED       15 "uses any other configured MAC";
    }
    "lr_out_locate" {
        REDIRECTED          120 "chooses the holder for a packet that this node may not route";
        ERROR_SOURCE        110 "sets the source of an error to a connected network";
        ERROR_SOURCE_OTHER  108 "sets the source of any other error that leaves by a port";
        TO_ROUTER_HERE      100 "finds packets to the router on the only node that answers";
        EXPIRED_HERE         80 "reports an expired TTL on the destination's node";
        LOCATE_PORT          50 "delivers to the port with the address";
        LOCATE_DERIVED       40 "looks the address up among the derived ports";
        LOCATE_NOTHING       10 "drops packets to an address that no port has";
        ERROR_NO_SOURCE       5 "drops errors that got no source";
    }
    "lr_out_snat" {
        KEPT_SOURCE       65110 "keeps the source for a load balancer with `skip_snat`";
        FORCED_SOURCE     65100 "sets the source of `lb_force_snat_ip`, above all NAT rows";
        KEEP_INCOMING         1 "commits a connection from outside that is not translated";
    }

    // Physical tables.
    "classify" {
        TAP_SENT          65535 "copies the packets of a port for a capture";
        PROBE_REPLY       65534 "counts the replies to a probe of `weft doctor`";
        CHECK_REPLY         200 "sends the reply to a health check or host probe to the controller";
        CLAIM               180 "reports another machine that announces a held address";
        NO_ASKER            170 "defends a held address against a duplicate";
        HELD_ADDRESS        160 "answers ARP or ND that the host has passed on";
        NESTED_PORT         150 "finds a nested port by its VLAN, and packets to a covered port";
        WRONG_TUNNEL        140 "drops all tunnel packets on a node with another kind of tunnel";
        PROXY_REPORT        133 "sends the reports of a replica of the proxy to the controller";
        PROXY_ITSELF        132 "admits the packets that it sends from its own address";
        PROXY_REQUEST       131 "returns its packets of a second leg";
        PROXY_REPLY         130 "returns its other TCP packets as replies on a first leg";
        ENCRYPTED_TUNNEL    120 "finds the node that an encrypted packet comes from";
        PLAIN_TUNNEL        110 "drops plain tunnel packets while encryption is on";
        INGRESS_PORT        100 "finds the port or node that a packet comes from";
        FLOODED              20 "ignores frames that another network floods to covered ports";
        FOREIGN_VLAN         10 "drops a frame of a VLAN that no switch has, without counting it";
    }
    "arrival" {
        REDIRECT            110 "drops ICMP redirects";
        ARRIVED             100 "removes the tag of IP and ARP packets";
    }
    "tunnel_in" {
        MIRRORED            310 "delivers the copy of a mirror to its sink";
        NO_DATAPATH         300 "takes a packet of a watch, for a holder, or of the proxy";
        VXLAN_PURPOSE       290 "takes the purpose of such a packet out of the source MAC";
        TRACK_COPY          250 "tracks a copy from the source of a migration";
        IDENTITY_IN         200 "takes the sender's identity out of the source MAC";
        VXLAN_ROUTED        150 "recognizes a routed packet by its key";
        VXLAN_SWITCHED      140 "treats any other packet as one with an unknown egress port";
        TUNNEL_LOOK_UP      100 "looks up an egress port that the sending node did not know";
    }
    "sender" {
        FRAME_LENGTH        120 "measures a frame of a physical network";
        KEEP_MAC            110 "keeps a source MAC that the receiver could not restore";
        IDENTITY_SWITCHED   100 "puts the identity into the source MAC of a switched packet";
        IDENTITY_ROUTED      90 "does the same for a routed packet";
    }
    "output, deliver and ls_in_pre_lb" {
        LEARN_NOTHING       130 "ignores ARP and ND without a usable MAC";
        LEARN_PARENT        126 "learns the address of a virtual port from one of its parents";
        NOT_A_PARENT        125 "ignores all other ports that claim this address";
        LEARN_AND_COPY      125 "like LEARN, and copies a unicast message to the standbys";
        LEARN               120 "learns a neighbour from ARP or ND";
        FAR_PORT            120 "sends into the tunnel that an earlier flow chose";
        EGRESS_BY_SENDER    110 "makes an exception to the next two, by the packet's origin or destination";
        EGRESS_BY_NETWORK   105 "reaches a port by the physical network instead of the tunnel";
        EGRESS_PORT         100 "sends to a port or group";
        FOREIGN_FRAME        10 "drops a frame of a physical network that no port wants, without counting it";
        TAP_RECEIVED          1 "copies the packets to a port, for a capture";
    }
    "holder" {
        ROUTED_HERE         120 "starts the router again, on its holder";
        TRANSLATED_HERE     120 "gives a packet its egress address, on the holder";
        HELD_HERE           110 "delivers the packet on the holder";
        PASSED_ON           105 "sends a rerouted packet from a standby to the holder";
        HELD_ELSEWHERE      100 "sends the packet to the holder";
    }
    "reroute" {
        INCOMING            110 "keeps the route of a reply to a client outside";
        OUTGOING            100 "chooses the holder of an egress address";
    }
    "resolved" {
        OF_OTHER_ROUTER     120 "continues with the MAC of an address that another router has or translates";
        CONFIRMED           112 "continues with a learned MAC that was confirmed lately";
        STALE_FLOATING      111 "like STALE, with a floating address as the sender";
        STALE               110 "asks again for any other learned MAC";
        ASSUMED             105 "continues with a configured MAC";
        ASKED_AGAIN         103 "continues with the learned MAC after that request";
        UNRESOLVED_FLOATING 101 "like UNRESOLVED, with a floating address as the sender";
        UNRESOLVED          100 "asks the controller for an ARP or ND request";
    }
    "endpoint" {
        KNOWN_CLIENT_HERE   130 "like KNOWN_CLIENT, among a node's own list of endpoints";
        NEW_CLIENT_HERE     120 "like NEW_CLIENT, among that list";
        KNOWN_CLIENT        110 "sends a client with affinity to its endpoint";
        NEW_CLIENT          100 "selects an endpoint for any other client";
    }
    "answer and known" {
        USUAL_END           130 "records the first FIN of a connection that ACLs allow";
        REUSED              120 "deletes an ended connection when a valid SYN ACK matches it";
        REUSED_INVALID      110 "does the same for any other SYN ACK";
        HANDSHAKE           100 "passes a SYN, and looks a SYN ACK up before it is translated";
        END_BY_FIN           90 "records any other FIN";
        END_BY_RST           80 "records a reset";
    }
    "fragments" {
        HOLD_LATER          120 "holds the later fragments of the copy";
        DROP_COPY           110 "drops the rest of the copy";
        ORIGINAL            100 "keeps only the first fragment of the original";
    }
    "opening" {
        NOT_RECORDED        120 "ignores multicast, and the packets of the controller";
        OPENS               110 "counts a SYN, a ping, and a datagram that a stage with ACLs found new";
        OF_CLIENT           105 "counts a client's later packet of a tracked connection";
        KNOWN_DATAGRAM      100 "ignores other packets of an established connection";
        TO_SERVER_PORT       90 "counts any other packet whose ports may be those of a client and a server";
    }
    "seen, ongoing and notes" {
        OVERFLOW_NOTE        70 "stands for the connections that found no room for a note";
        ANY_SOURCE_ENTRY     60 "counts the connections from all sources of an identity";
        ANY_TARGET_ENTRY     50 "counts those to all destinations";
        ANY_PORT_ENTRY       40 "counts those to all ports";
        EXACT_ENTRY          30 "counts those between two addresses, to one port";
        REST_OF_SOURCE       20 "counts all others of a source, at one port";
        REST_OF_PORT         10 "counts all others of a port";
    }
    "first_leg and which_leg" {
        ORPHAN              140 "resets a second leg whose port has lost its HTTP rules";
        NO_ORPHAN           130 "returns any other segment from MIDSTREAM to its stage";
        NEW_LEG             120 "selects a replica for a new connection";
        SAME_TICKET         110 "sends a known one to its replica";
        KNOWN_LEG           110 "does the same for a reply or an ICMP error";
        OTHER_TICKET        100 "has a connection reset whose ticket has changed";
    }
    "to_pod, above ENTRY" {
        REPLICA_LENGTH      110 "measures the packets of a replica with a larger MTU than tunnels";
    }
    "too_long" {
        LONG_PROXIED        130 "reports the MTU to a replica of the proxy";
        LONG_REDIRECTED     120 "reports the MTU for a frame of a physical network on its way to a holder";
        LONG_SWITCHED       110 "does the same on its way to a port";
        LONG_SENT           100 "reports the MTU to a port with a larger one";
    }
    "ls_in_dhcp_options, ls_in_dns_lookup, announce, chosen, copy, dns_query, from_proxy, generation, learn, note, overflow, request, sample, to_pod, to_proxy and translated" {
        ENTRY               100 "is the only kind of flow above the default";
    }
}

const fn descends(priorities: &[u16]) -> bool {
    match priorities {
        [first, second, ..] => *first >= *second && descends(priorities.split_at(1).1),
        _ => true,
    }
}
