//! Tests with a real Open vSwitch: what is sent must be in its dumps, and in the output of
//! `ovs-ofctl`.
//!
//! Each test starts its own `ovsdb-server` and `ovs-vswitchd` in a temporary directory, with the
//! dummy datapath. This needs no privileges. At the end, the test checks that the switch has logged
//! no unexpected warning.

#[path = "switch/control.rs"]
mod control;
#[path = "switch/harness.rs"]
mod harness;
#[path = "switch/tls.rs"]
mod tls;

use std::time::Duration;

use bytes::Bytes;
use openflow_rs::connection::{Connection, ConnectionError, Remote};
use openflow_rs::{
    ALL_GROUPS, ALL_METERS, Action, AsyncConfig, BUCKET_LAST, Bucket, BundleControl, BundleStep,
    ControllerRole, CtFlush, CtTuple, ErrorMessage, Field, Flow, FlowCommand, FlowMod, FlowRequest,
    Group, GroupMod, GroupType, METER_BURST, METER_PKTPS, Match, Message, Meter, MeterBand,
    MeterCommand, MeterMod, MultipartReply, MultipartRequest, NO_BUFFER, PacketOut, PortNo,
    PortReason, Role, SwitchConfig, TlvCommand, TlvMapping, TlvTableMod,
};

use crate::control::Control;
use crate::harness::{Switch, TIMEOUT};

/// The option that OVN and weft use: class 0x0102, type 0x80, four bytes.
const OPTION: TlvMapping = TlvMapping {
    class: 0x0102,
    kind: 0x80,
    length: 4,
    index: 0,
};

/// Flows that together contain every supported action and field.
fn golden_flows() -> Vec<Flow> {
    let texts = include_str!("golden/flows.txt").lines().step_by(2);
    texts
        .map(|text| {
            text.parse()
                .unwrap_or_else(|error| panic!("{text}: {error}"))
        })
        .collect()
}

#[tokio::test]
async fn a_switch_describes_itself_after_the_hello() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    let Message::FeaturesReply(features) = control.request(Message::FeaturesRequest).await else {
        panic!()
    };
    assert!(
        features.datapath_id != 0 && features.tables == 254,
        "{features:?}"
    );
    let MultipartReply::Desc(desc) = control.dump(MultipartRequest::Desc).await else {
        panic!()
    };
    assert_eq!(desc.hardware, "Open vSwitch");
    control
        .apply(Message::SetConfig(SwitchConfig {
            flags: 0,
            miss_send_len: 0xffff,
        }))
        .await;
    let Message::GetConfigReply(config) = control.request(Message::GetConfigRequest).await else {
        panic!()
    };
    assert_eq!(config.miss_send_len, 0xffff);
    let echo = Bytes::from_static(b"are you there");
    assert_eq!(
        control.request(Message::EchoRequest(echo.clone())).await,
        Message::EchoReply(echo)
    );
    switch.audit(&[]);
}

#[tokio::test]
async fn a_switch_describes_its_tables_and_ports() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    let MultipartReply::Ports(ports) = control.dump(MultipartRequest::Ports(PortNo::ANY)).await
    else {
        panic!()
    };
    let mut names: Vec<(u32, &[u8])> = ports
        .iter()
        .map(|port| (port.port.0, &port.name[..]))
        .collect();
    names.sort_unstable();
    assert_eq!(names, [(1, &b"p1"[..]), (PortNo::LOCAL.0, &b"br0"[..])]);
    let MultipartReply::Tables(tables) = control.dump(MultipartRequest::Tables).await else {
        panic!()
    };
    assert_eq!(tables.len(), 254);
    // The reply has more than a megabyte, with one or two tables in each part.
    let MultipartReply::TableFeatures(tables) = control.dump(MultipartRequest::TableFeatures).await
    else {
        panic!()
    };
    let numbers: Vec<u8> = tables.iter().map(|table| table.table).collect();
    assert_eq!(numbers, (0..254).collect::<Vec<u8>>());
    switch.audit(&[]);
}

#[tokio::test]
async fn every_action_and_field_is_dumped_as_it_was_sent() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    control.map_option(OPTION).await;
    for id in [1, 3] {
        control.apply(Message::MeterMod(add_meter(id))).await;
    }
    control
        .apply_encoded(
            Group {
                id: 1,
                kind: GroupType::All,
                buckets: vec![],
                selection: None,
            }
            .add()
            .unwrap(),
        )
        .await;
    let mut flows: Vec<Flow> = golden_flows();
    flows.sort_by_key(Flow::key);
    flows.dedup_by_key(|flow| flow.key());
    assert!(flows.len() > 60);
    control
        .commit(flows.iter().map(|flow| flow.add().unwrap()))
        .await
        .expect("all messages are valid");
    let mut dumped = control.flows().await;
    dumped.sort_by_key(Flow::key);
    for (sent, found) in flows.iter().zip(&dumped) {
        assert_eq!(
            found,
            &sent.clone().canonical(),
            "\n found {found}\n sent  {sent}"
        );
    }
    assert_eq!(dumped.len(), flows.len());
    let mut ours: Vec<String> = flows.iter().map(Flow::to_string).collect();
    let mut theirs = switch.ofctl_lines(&["--no-stats", "--no-names", "dump-flows", "br0"]);
    ours.sort();
    theirs.sort();
    assert_eq!(ours, theirs);
    control
        .commit(dumped.iter().map(|flow| flow.delete_strict().unwrap()))
        .await
        .expect("all flows are installed");
    assert_eq!(control.flows().await, []);
    switch.audit(&["referring to port ANY", "deprecated"]);
}

#[tokio::test]
async fn a_bundle_of_ten_thousand_flows_is_committed_and_dumped_unchanged() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    control.map_option(OPTION).await;
    let flows: Vec<Flow> = (0..10_000_u32)
        .map(|number| {
            let address = std::net::Ipv4Addr::from_bits(0x0a80_0000 + number);
            let table = 8 + number % 30;
            let text = format!(
                "cookie={number:#x},table={table},priority={},ip,reg14={:#x},metadata={:#x},nw_dst={address}                  actions=set_field:{:#x}->tun_metadata0,set_field:0x7->tun_id,set_field:10.0.0.{}->tun_dst,set_field:0xffff->in_port,resubmit(,{})",
                100 + number % 7,
                number % 9 + 1,
                number % 11 + 1,
                number * 65_537,
                number % 250 + 1,
                table + 1,
            );
            text.replace("set_field:0x0->", "set_field:0->").parse().unwrap_or_else(|error| panic!("{text}: {error}"))
        })
        .collect();
    control
        .commit(flows.iter().map(|flow| flow.add().unwrap()))
        .await
        .expect("all messages are valid");
    let mut sent: Vec<Flow> = flows.into_iter().map(Flow::canonical).collect();
    let mut dumped = control.flows().await;
    sent.sort();
    dumped.sort();
    assert_eq!(dumped.len(), sent.len());
    assert!(
        dumped == sent,
        "first difference: {:?}",
        dumped.iter().zip(&sent).find(|(found, sent)| found != sent)
    );
    switch.audit(&[]);
}

#[tokio::test]
async fn groups_and_buckets_are_dumped_as_they_were_sent() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    let texts = [
        "group_id=1,type=select,selection_method=hash,fields(eth_src,ip_src=255.255.255.0),bucket=bucket_id:5,weight:10,actions=output:1,bucket=bucket_id:6,weight:7,actions=ct(commit,table=3,nat(dst=1.2.3.4))",
        "group_id=2,type=all,bucket=bucket_id:0,actions=output:1,bucket=bucket_id:7,actions=set_field:0x5->reg15,resubmit(,40)",
        "group_id=3,type=ff,bucket=bucket_id:0,watch_port:1,actions=output:1,bucket=bucket_id:1,watch_group:2,actions=output:1",
        "group_id=4,type=indirect,bucket=bucket_id:0,actions=output:1",
        "group_id=5,type=select,bucket=bucket_id:9,actions=output:1",
        "group_id=6,type=all",
    ];
    let groups: Vec<Group> = texts
        .iter()
        .map(|text| {
            text.parse()
                .unwrap_or_else(|error| panic!("{text}: {error}"))
        })
        .collect();
    control
        .commit(groups.iter().map(|group| group.add().unwrap()))
        .await
        .expect("all messages are valid");
    let expected: Vec<Group> = groups.into_iter().map(Group::canonical).collect();
    let found = control.groups().await;
    assert_eq!(found, expected);
    let theirs = switch.ofctl_lines(&["dump-groups", "br0"]);
    let mut ours: Vec<String> = found.iter().map(Group::to_string).collect();
    let mut theirs: Vec<String> = theirs
        .into_iter()
        .filter(|line| line.starts_with("group_id"))
        .collect();
    ours.sort();
    theirs.sort();
    assert_eq!(ours, theirs);

    let bucket = Bucket {
        weight: 3,
        ..Bucket::new(8, vec![Action::Output(PortNo(1))])
    };
    let insert = GroupMod::insert_buckets(1, GroupType::Select, BUCKET_LAST, vec![bucket]);
    control.apply(Message::GroupMod(insert)).await;
    control
        .apply(Message::GroupMod(GroupMod::remove_bucket(
            1,
            GroupType::Select,
            5,
        )))
        .await;
    let buckets: Vec<(u32, u16)> = control.groups().await[0]
        .buckets
        .iter()
        .map(|bucket| (bucket.id, bucket.weight))
        .collect();
    assert_eq!(buckets, [(6, 7), (8, 3)]);
    let error = control
        .refused(Message::GroupMod(GroupMod::remove_bucket(
            1,
            GroupType::Select,
            77,
        )))
        .await;
    assert_eq!(error.to_string(), "OFPGMFC_UNKNOWN_BUCKET");
    control
        .apply(Message::GroupMod(GroupMod::delete(ALL_GROUPS)))
        .await;
    assert_eq!(control.groups().await, []);
    switch.audit(&[]);
}

#[tokio::test]
async fn a_group_with_256_buckets_is_dumped_completely() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    let nat: Vec<Action> = "ct(commit,table=3,nat(dst=10.128.0.9:8080))"
        .parse()
        .map(|action| vec![action])
        .unwrap();
    let buckets = (0..256)
        .map(|id| Bucket {
            weight: 100,
            ..Bucket::new(id, nat.clone())
        })
        .collect();
    let group = Group {
        id: 9,
        kind: GroupType::Select,
        buckets,
        selection: None,
    };
    control.apply_encoded(group.add().unwrap()).await;
    assert_eq!(control.groups().await, [group.canonical()]);
    switch.audit(&[]);
}

#[tokio::test]
async fn options_are_mapped_and_invalid_mappings_are_refused() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    let flow: Flow = "tun_metadata0=0x10002 actions=drop".parse().unwrap();
    let error = control
        .refused(Message::FlowMod(Box::new(FlowMod {
            flow: flow.clone(),
            ..FlowMod::new(FlowCommand::Add)
        })))
        .await;
    assert_eq!(error.to_string(), "NXFMFC_INVALID_TLV_FIELD");
    control.map_option(OPTION).await;
    let Message::TlvTableReply(table) = control.request(Message::TlvTableRequest).await else {
        panic!()
    };
    assert_eq!(table.mappings, [OPTION]);
    control.apply_encoded(flow.add().unwrap()).await;
    assert_eq!(control.flows().await, [flow]);
    let change = |command| {
        Message::TlvTableMod(TlvTableMod {
            command,
            mappings: vec![OPTION],
        })
    };
    assert_eq!(
        control.refused(change(TlvCommand::Add)).await.to_string(),
        "NXTTMFC_ALREADY_MAPPED"
    );
    assert_eq!(
        control
            .refused(change(TlvCommand::Delete))
            .await
            .to_string(),
        "NXTTMFC_INVALID_TLV_DEL"
    );
    control
        .apply_encoded(FlowMod::delete_all().message(0).unwrap())
        .await;
    // Open vSwitch releases a deleted flow with a short delay. Until then it keeps the mapping in
    // use.
    control
        .apply_eventually(change(TlvCommand::Delete), "NXTTMFC_INVALID_TLV_DEL")
        .await;
    let Message::TlvTableReply(table) = control.request(Message::TlvTableRequest).await else {
        panic!()
    };
    assert_eq!(table.mappings, []);
    switch.audit(&[]);
}

#[tokio::test]
async fn an_option_of_several_words_is_dumped_as_it_was_sent() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    control
        .map_option(TlvMapping {
            class: 0x0103,
            kind: 0x80,
            length: 12,
            index: 1,
        })
        .await;
    let flows = [
        "table=1, tun_metadata1=0x10002 actions=set_field:0x5->tun_metadata1,output:1",
        "table=2, tun_metadata1=0xa0000000b0000000c0000/0xffff0000ffff0000ffff0000 actions=set_field:0x700000000/0xf00000000->tun_metadata1,output:1",
    ];
    let flows: Vec<Flow> = flows
        .iter()
        .map(|text| text.parse::<Flow>().unwrap().canonical())
        .collect();
    control
        .commit(flows.iter().map(|flow| flow.add().unwrap()))
        .await
        .expect("all messages are valid");
    let mut dumped = control.flows().await;
    dumped.sort();
    assert_eq!(dumped, flows);
    switch.audit(&[]);
}

#[tokio::test]
async fn an_invalid_action_in_a_bundle_is_identified_and_no_flow_is_changed() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    let before: Flow = "table=1, actions=drop".parse().unwrap();
    control
        .commit([before.add().unwrap()])
        .await
        .expect("the flow is valid");
    let good = |table: u8| {
        Flow {
            table,
            ..before.clone()
        }
        .add()
        .unwrap()
    };
    let bad: Flow = "table=3, actions=group:77".parse().unwrap();
    let failed = control
        .commit([good(2), bad.add().unwrap(), good(4)])
        .await
        .expect_err("there is no group 77");
    assert_eq!(
        failed.names(),
        ["OFPBAC_BAD_OUT_GROUP", "OFPBFC_MSG_FAILED"]
    );
    assert_eq!(failed.position(), Some(1));
    assert_eq!(
        control.flows().await,
        std::slice::from_ref(&before),
        "a failed bundle must change nothing"
    );
    // Open vSwitch refuses a malformed flow when it is added to the bundle, and would still commit
    // the others. So a bundle is committed only after a barrier has shown that no message was
    // refused.
    let mut broken = good(5).to_vec();
    broken.extend([0xff, 0xff, 0, 8, 0, 0, 0, 0]);
    let total = u16::try_from(broken.len()).unwrap().to_be_bytes();
    broken[2..4].copy_from_slice(&total);
    let failed = control
        .commit([good(2), Bytes::from(broken)])
        .await
        .expect_err("the flow is malformed");
    assert_eq!(
        (failed.names()[0].as_str(), failed.position()),
        ("OFPBIC_BAD_EXPERIMENTER", Some(1))
    );
    assert_eq!(control.flows().await, [before]);
    switch.audit(&["error", "bad", "OFPT_ERROR"]);
}

#[tokio::test]
async fn only_the_controller_with_the_latest_generation_can_change_the_switch() {
    let switch = Switch::start();
    let (mut old, mut new) = (
        Control::connect(&switch).await,
        Control::connect(&switch).await,
    );
    let master = |generation_id| {
        Message::RoleRequest(Role {
            role: ControllerRole::Master,
            generation_id,
        })
    };
    let granted = |generation_id| {
        Message::RoleReply(Role {
            role: ControllerRole::Master,
            generation_id,
        })
    };
    assert_eq!(old.request(master(3)).await, granted(3));
    assert_eq!(new.request(master(4)).await, granted(4));
    assert_eq!(old.refused(master(3)).await.to_string(), "OFPRRFC_STALE");
    let flow: Flow = "actions=drop".parse().unwrap();
    let add = Message::FlowMod(Box::new(FlowMod {
        flow,
        ..FlowMod::new(FlowCommand::Add)
    }));
    assert_eq!(
        old.refused(add.clone()).await.to_string(),
        "OFPBRC_IS_SECONDARY"
    );
    new.apply(add).await;
    assert_eq!(new.flows().await.len(), 1);
    switch.audit(&[]);
}

fn add_meter(id: u32) -> MeterMod {
    let bands = vec![MeterBand {
        rate: 100,
        burst: 50,
        dscp_precedence: None,
    }];
    MeterMod {
        command: MeterCommand::Add,
        meter: Meter {
            id,
            flags: METER_PKTPS | METER_BURST,
            bands,
        },
    }
}

#[tokio::test]
async fn meters_are_dumped_as_they_were_sent() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    control.apply(Message::MeterMod(add_meter(7))).await;
    let MultipartReply::Meters(meters) = control.dump(MultipartRequest::Meters(ALL_METERS)).await
    else {
        panic!()
    };
    assert_eq!(meters, [add_meter(7).meter]);
    assert_eq!(
        control
            .refused(Message::MeterMod(add_meter(7)))
            .await
            .to_string(),
        "OFPMMFC_METER_EXISTS"
    );
    switch.audit(&[]);
}

#[tokio::test]
async fn packets_new_ports_and_removed_flows_are_reported() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    control.apply(Message::SetPacketInFormat(2)).await;
    control
        .apply(Message::SetConfig(SwitchConfig {
            flags: 0,
            miss_send_len: 0xffff,
        }))
        .await;
    let Message::GetAsyncReply(AsyncConfig { masks }) =
        control.request(Message::GetAsyncRequest).await
    else {
        panic!()
    };
    assert!(masks.len() >= 6, "{masks:?}");
    control
        .apply(Message::SetAsync(AsyncConfig { masks }))
        .await;
    let flow: Flow =
        "cookie=0x9,in_port=1 actions=set_field:0x5->reg3,controller(userdata=01.02.03)"
            .parse()
            .unwrap();
    let add = FlowMod {
        flow,
        flags: openflow_rs::FLOW_SEND_REMOVED,
        ..FlowMod::new(FlowCommand::Add)
    };
    control.apply(Message::FlowMod(Box::new(add))).await;
    switch.appctl(&[
        "netdev-dummy/receive",
        "p1",
        "ffffffffffff0102030405060800aabb",
    ]);
    let Message::PacketIn2(packet) = control
        .next_asynchronous(|message| matches!(message, Message::PacketIn2(_)))
        .await
    else {
        panic!()
    };
    assert_eq!((packet.cookie, &packet.userdata[..]), (9, &[1, 2, 3][..]));
    let metadata: Match = "in_port=1,reg3=0x5".parse().unwrap();
    assert_eq!(packet.metadata, metadata);
    assert_eq!(packet.packet.len(), 16);
    // If the controller sends the packet through the tables, the same flow returns it.
    let out = PacketOut {
        buffer_id: NO_BUFFER,
        metadata: Match::new().exact(Field::InPort, 1_u8),
        actions: vec![Action::Output(PortNo::TABLE)],
        packet: packet.packet.clone(),
    };
    control.apply(Message::PacketOut(out)).await;
    let Message::PacketIn2(again) = control
        .next_asynchronous(|message| matches!(message, Message::PacketIn2(_)))
        .await
    else {
        panic!()
    };
    assert_eq!(again.packet, packet.packet);
    control
        .apply_encoded(FlowMod::delete_all().message(0).unwrap())
        .await;
    let Message::FlowRemoved(removed) = control
        .next_asynchronous(|message| matches!(message, Message::FlowRemoved(_)))
        .await
    else {
        panic!()
    };
    assert_eq!(
        (removed.cookie, removed.reason, removed.stats.packets),
        (9, 2, Some(2))
    );
    switch.vsctl(&[
        "add-port",
        "br0",
        "p2",
        "--",
        "set",
        "interface",
        "p2",
        "type=dummy",
        "ofport_request=2",
    ]);
    let is_added = |message: &Message| matches!(message, Message::PortStatus(status) if status.reason == PortReason::Add);
    let Message::PortStatus(status) = control.next_asynchronous(is_added).await else {
        panic!()
    };
    assert_eq!(
        (status.port.port, &status.port.name[..]),
        (PortNo(2), &b"p2"[..])
    );
    switch.audit(&[]);
}

#[tokio::test]
async fn requests_to_flush_connections_are_accepted() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    control.apply(Message::CtFlushZone(5)).await;
    let original = CtTuple {
        source: Some("10.0.0.1".parse().unwrap()),
        source_port: Some(5),
        ..CtTuple::default()
    };
    control
        .apply(Message::CtFlush(CtFlush {
            protocol: 6,
            original,
            zone: Some(5),
            ..CtFlush::default()
        }))
        .await;
    let reply = CtTuple {
        destination: Some("fd00::1".parse().unwrap()),
        ..CtTuple::default()
    };
    control
        .apply(Message::CtFlush(CtFlush {
            reply,
            ..CtFlush::default()
        }))
        .await;
    switch.audit(&[]);
}

#[tokio::test]
async fn a_dump_can_be_restricted_to_a_table_or_a_cookie() {
    let switch = Switch::start();
    let mut control = Control::connect(&switch).await;
    let flows: Vec<Flow> = (1..4)
        .map(|table| {
            format!("table={table}, cookie=0x{table}, actions=drop")
                .parse()
                .unwrap()
        })
        .collect();
    control
        .commit(flows.iter().map(|flow| flow.add().unwrap()))
        .await
        .expect("all messages are valid");
    let request = FlowRequest {
        table: 2,
        ..FlowRequest::all()
    };
    let MultipartReply::Flows(found) = control.dump(MultipartRequest::Flows(request)).await else {
        panic!()
    };
    assert_eq!(
        found.iter().map(|desc| &desc.flow).collect::<Vec<_>>(),
        [&flows[1]]
    );
    let request = FlowRequest {
        cookie: 3,
        cookie_mask: u64::MAX,
        ..FlowRequest::all()
    };
    let MultipartReply::Flows(found) = control.dump(MultipartRequest::Flows(request)).await else {
        panic!()
    };
    assert_eq!(
        found.iter().map(|desc| &desc.flow).collect::<Vec<_>>(),
        [&flows[2]]
    );
    switch.audit(&[]);
}

#[tokio::test]
async fn the_error_for_a_switch_without_openflow_1_5_contains_the_remedy() {
    let switch = Switch::start();
    switch.vsctl(&["set", "bridge", "br0", "protocols=OpenFlow13"]);
    let error = Connection::connect(&switch.remote(), None, TIMEOUT)
        .await
        .expect_err("the switch supports only OpenFlow 1.3");
    assert!(
        error
            .to_string()
            .contains("set `protocols` of its bridge to OpenFlow15"),
        "{error}"
    );
    // The switch logs one of two messages, depending on whether it notices the failure or the
    // closed connection first.
    switch.audit(&["version negotiation failed", "connection dropped ("]);
}

#[tokio::test]
async fn an_absent_a_silent_and_an_invalid_peer_have_different_errors() {
    let directory = tempfile::TempDir::new().unwrap();
    let path = directory.path().join("s");
    let remote: Remote = format!("unix:{}", path.display()).parse().unwrap();
    let soon = Duration::from_millis(200);
    assert!(matches!(
        Connection::connect(&remote, None, soon).await,
        Err(ConnectionError::Dial { .. })
    ));
    let listener = tokio::net::UnixListener::bind(&path).unwrap();
    assert!(
        matches!(
            Connection::connect(&remote, None, soon).await,
            Err(ConnectionError::Timeout { .. })
        ),
        "a peer that sends nothing must cause a timeout"
    );
    drop(listener.accept().await.unwrap());
    for (sent, check) in [
        (
            &b"HTTP/1.1 400 Bad Request\r\n\r\n"[..],
            "instead of a hello",
        ),
        (&[6, 20, 0, 8, 0, 0, 0, 0][..], "type 20"),
        (&[6, 0, 0, 4, 0, 0, 0, 0][..], "does not speak OpenFlow"),
        (&[][..], "closed the connection"),
        (&[6, 0, 0][..], "bytes remaining"),
    ] {
        let serve = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            tokio::io::AsyncWriteExt::write_all(&mut stream, sent)
                .await
                .unwrap();
            if sent.starts_with(b"HTTP") {
                // Read as an OpenFlow header, the text announces 0x502f bytes. Send at least as
                // many.
                let _ = tokio::io::AsyncWriteExt::write_all(&mut stream, &[b' '; 0x6000]).await;
            }
            let _ = tokio::io::AsyncWriteExt::shutdown(&mut stream).await;
            stream
        };
        let (error, _stream) = tokio::join!(Connection::connect(&remote, None, TIMEOUT), serve);
        let error = error.expect_err("the peer is not a switch");
        let text = std::error::Error::source(&error)
            .map_or(error.to_string(), |source| format!("{error}: {source}"));
        assert!(text.contains(check), "{sent:?}: {text}");
    }
}

/// Errors of a bundle that failed.
#[derive(Debug)]
pub struct Failed {
    /// Errors, in the order in which the switch sent them.
    errors: Vec<ErrorMessage>,
    /// Transaction IDs of the bundled messages.
    xids: Vec<u32>,
}

impl Failed {
    fn names(&self) -> Vec<String> {
        self.errors.iter().map(ErrorMessage::to_string).collect()
    }

    /// Returns the position of the message that caused the first error.
    fn position(&self) -> Option<usize> {
        let failed = self.errors.first()?.failed()?;
        self.xids.iter().position(|xid| *xid == failed.xid)
    }
}

/// Creates a control message of a bundle.
fn bundle(id: u32, step: BundleStep) -> Message {
    Message::BundleControl(BundleControl::new(id, step))
}
