//! Flushes after changes of flows, groups and zones. The packet cases test that a real switch
//! executes them.

use std::sync::Arc;

use super::*;

/// State of a session, with the flows and groups of its switch.
struct Switch {
    flows: Ledger<CompiledFlow>,
    groups: Ledger<CompiledGroup>,
    connections: Connections,
    now: Instant,
}

/// A group of the UDP service 10.96.0.10:53.
fn group(id: u32, endpoints: impl IntoIterator<Item = u8>) -> Arc<CompiledGroup> {
    let bucket = |host| {
        format!(
            ",bucket=bucket_id:{host},weight:1,actions=ct(commit,table=29,zone=NXM_NX_REG13[0..15],nat(dst=10.0.0.{host}:5353))"
        )
    };
    let buckets: String = endpoints.into_iter().map(bucket).collect();
    let group = format!("group_id={id},type=select{buckets}");
    let group = CompiledGroup::new(group.parse().expect("a group")).expect("encodes");
    Arc::new(group.with_connections(Some(service())))
}

fn service() -> CtFlush {
    CtFlush {
        protocol: UDP,
        original: CtTuple {
            destination: Some("10.96.0.10".parse().expect("an address")),
            destination_port: Some(53),
            ..CtTuple::default()
        },
        ..CtFlush::default()
    }
}

fn to_endpoint(host: u8) -> CtFlush {
    let reply = CtTuple {
        source: Some([10, 0, 0, host].into()),
        source_port: Some(5353),
        ..CtTuple::default()
    };
    CtFlush { reply, ..service() }
}

fn flow(text: &str) -> Arc<CompiledFlow> {
    Arc::new(CompiledFlow::new(text.parse().expect("a flow")).expect("encodes"))
}

impl Switch {
    fn new() -> Switch {
        Switch {
            flows: Ledger::default(),
            groups: Ledger::default(),
            connections: Connections::default(),
            now: Instant::now(),
        }
    }

    fn want(&mut self, groups: &[(u32, Option<Arc<CompiledGroup>>)]) -> Vec<CtFlush> {
        for (id, group) in groups {
            self.groups.want(id, group.clone());
        }
        self.settle()
    }

    /// Adds the first groups. Only connections from before the address was virtual must end.
    fn begin(&mut self, groups: &[(u32, Option<Arc<CompiledGroup>>)]) {
        let mut earlier = service();
        earlier.original.destination_port = None;
        earlier.reply.source = earlier.original.destination;
        let sent = [self.want(groups), self.flush(), self.flush()].concat();
        assert_eq!(sent, [earlier.clone(), earlier]);
    }

    /// Applies all changes. Returns the next flushes.
    fn settle(&mut self) -> Vec<CtFlush> {
        let (flows, groups) = (self.flows.plan(), self.groups.plan());
        self.connections
            .plan((&flows, &self.flows), (&groups, &self.groups));
        flows.iter().for_each(|change| self.flows.applied(change));
        groups.iter().for_each(|change| self.groups.applied(change));
        self.connections.bundle_ended(true, self.now);
        self.flush()
    }

    /// Returns the next flushes, if any.
    fn flush(&mut self) -> Vec<CtFlush> {
        let Some(at) = self.connections.flush_at() else {
            return Vec::new();
        };
        self.now = self.now.max(at);
        let bytes = self
            .connections
            .flush(self.now, || 7)
            .expect("a flush is due");
        let mut rest = &bytes[..];
        let mut sent = Vec::new();
        while !rest.is_empty() {
            let length = usize::from(u16::from_be_bytes([rest[2], rest[3]]));
            let (one, others) = rest.split_at(length);
            match Message::decode(one) {
                Ok((_, Message::CtFlush(flush))) => sent.push(flush),
                Ok((_, Message::BarrierRequest)) if others.is_empty() => {}
                other => panic!("{other:?}"),
            }
            rest = others;
        }
        sent
    }
}

#[test]
fn connections_to_a_removed_endpoint_are_flushed_twice_and_all_others_are_kept() {
    let mut switch = Switch::new();
    switch.begin(&[(1, Some(group(1, [1, 2, 3])))]);
    let began = switch.now;
    assert_eq!(
        switch.want(&[(1, Some(group(1, [1, 3, 4])))]),
        [to_endpoint(2)]
    );
    assert_eq!(switch.flush(), [to_endpoint(2)]);
    assert!(switch.now >= began + REVALIDATION + REVALIDATION_MAX);
    assert_eq!(switch.flush(), []);
    // The endpoint moves to another group of the same address.
    let moved = [(1, Some(group(1, [1, 4]))), (2, Some(group(2, [3])))];
    assert_eq!(switch.want(&moved), []);
    // The endpoint returns before the second flush.
    assert_eq!(switch.want(&[(1, Some(group(1, [4])))]), [to_endpoint(1)]);
    assert_eq!(switch.want(&[(1, Some(group(1, [1, 4])))]), []);
}

#[test]
fn one_flush_covers_many_removed_endpoints_of_one_address() {
    let mut switch = Switch::new();
    switch.begin(&[(1, Some(group(1, 1..200))), (2, Some(group(2, 200..=255)))]);
    assert_eq!(
        switch.want(&[(1, Some(group(1, [1]))), (2, None)]),
        [service()]
    );
}

#[test]
fn flushes_are_sent_in_small_batches() {
    let mut switch = Switch::new();
    let groups = || (1..=100).map(|id| (id, Some(group(id, [u8::try_from(id).unwrap()]))));
    // Each address has few endpoints, so they are flushed separately.
    let own = |(id, group): (u32, Option<Arc<CompiledGroup>>)| {
        let mut connections = service();
        connections.original.destination_port = u16::try_from(id).ok();
        let group = CompiledGroup::new(group.unwrap().group()).unwrap();
        (
            id,
            Some(Arc::new(group.with_connections(Some(connections)))),
        )
    };
    switch.begin(&groups().map(own).collect::<Vec<_>>());
    let gone: Vec<_> = (1..=100).map(|id| (id, None)).collect();
    let mut sent = switch.want(&gone);
    let began = switch.now;
    while switch.now < began + Duration::from_secs(1) {
        assert!(sent.len() <= BATCH * 11, "{} are sent", sent.len());
        sent.extend(switch.flush());
    }
    while switch.connections.flush_at().is_some() {
        sent.extend(switch.flush());
    }
    assert_eq!(sent.len(), 200);
}

#[test]
fn a_removed_flow_ends_the_translations_of_a_router_but_not_tcp_connections_to_an_endpoint() {
    let destination = flow(
        "table=47,priority=100,ip,metadata=0x3,nw_dst=10.81.0.11,actions=ct(commit,table=48,zone=65280,nat(dst=10.83.0.3))",
    );
    let source = flow(
        "table=99,priority=25,ip,metadata=0x3,nw_src=10.83.0.0/24,actions=ct(commit,table=100,zone=65281,nat(src=10.81.0.1))",
    );
    let endpoint = flow(
        "table=21,tcp,nw_dst=10.96.0.10,tp_dst=80,reg4=7,actions=ct(commit,table=22,zone=1,nat(dst=10.0.0.2:80))",
    );
    let mut switch = Switch::new();
    let all = [&destination, &source, &endpoint];
    for flow in all {
        switch.flows.want(flow.key(), Some(flow.clone()));
    }
    assert_eq!(switch.settle(), []);
    // Another cookie does not change the translation.
    let text = "cookie=9,".to_owned() + &source.flow().to_string();
    let renewed = flow(&text.replacen("cookie=0x0,", "", 1));
    switch.flows.want(source.key(), Some(renewed));
    assert_eq!(switch.settle(), []);
    for flow in all {
        switch.flows.want(flow.key(), None);
    }
    let address = |text: &str| text.parse().ok();
    let mut first = CtFlush {
        zone: Some(65280),
        ..CtFlush::default()
    };
    first.original.destination = address("10.81.0.11");
    first.reply.source = address("10.83.0.3");
    let mut second = CtFlush {
        zone: Some(65281),
        ..CtFlush::default()
    };
    second.reply.destination = address("10.81.0.1");
    assert_eq!(switch.settle(), [first, second]);
}

#[test]
fn connections_of_icmpv6_are_never_flushed() {
    let protocols = |protocol, address: &str| {
        let mut what = CtFlush {
            protocol,
            ..CtFlush::default()
        };
        what.reply.source = address.parse().ok();
        let all = without_icmp6(what).into_iter();
        all.map(|what| what.protocol).collect::<Vec<_>>()
    };
    assert_eq!(protocols(0, "fd83::2"), [TCP, UDP, SCTP]);
    assert_eq!(protocols(UDP, "fd83::2"), [UDP]);
    assert_eq!(protocols(ICMP6, "fd83::2"), [0; 0]);
    assert_eq!(protocols(0, "10.83.0.2"), [0]);
}

#[test]
fn translations_from_before_the_connection_end_too() {
    let mut switch = Switch::new();
    let wanted = group(1, [1, 2]);
    switch.groups.want(&1, Some(wanted.clone()));
    for (old, wanted) in [(group(1, [2, 3]), Some(&*wanted)), (group(2, [4]), None)] {
        switch.connections.found_group(&old.group(), wanted);
        switch.groups.found(old.id, |_| false);
    }
    // The connections that used the other group are unknown.
    let of_any_client = CtFlush {
        original: CtTuple::default(),
        ..to_endpoint(4)
    };
    assert_eq!(switch.settle(), [to_endpoint(3), of_any_client]);
}
