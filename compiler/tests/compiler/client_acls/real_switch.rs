//! The same ACLs in a real Open vSwitch.
//!
//! The interpreter evaluates the match of an ACL. Only a switch shows whether the flows agree in
//! which sets and ports are clauses of conjunctive matches.

#[allow(
    clippy::disallowed_methods,
    dead_code,
    reason = "the crate is pure; this test of it runs Open vSwitch"
)]
#[path = "../../real_switch/switch.rs"]
mod switch;

use bytes::Bytes;
use openflow_rs::{Group, Message, MeterCommand, MeterMod, TlvCommand, TlvMapping, TlvTableMod};
use weft_compiler::interpret::frame::Frame;
use weft_compiler::pipeline::{
    OPTION_CLASS, OPTION_FIELD, OPTION_LENGTH, OPTION_TYPE, Punt, meter,
};
use weft_compiler::{Compilation, Compiler, FlowChange, GroupChange, MeterChange, NodeDelta};

use super::packet::{self, Sent};
use super::{Datapath, PORTS, Verdict, check, network, rows};
use crate::network::node_name;
use switch::{Switch, hex};

/// Number of a port's interface.
fn ofport(name: &str) -> u16 {
    let names = PORTS.iter().map(|port| port.0).chain(["out"]);
    let found = names.zip(1..).find(|(known, _)| *known == name);
    found.expect("a port").1
}

/// Maps the Geneve option that flows match.
fn option() -> Bytes {
    let mapping = TlvMapping {
        class: OPTION_CLASS,
        kind: OPTION_TYPE,
        length: OPTION_LENGTH,
        index: OPTION_FIELD.into(),
    };
    let message = Message::TlvTableMod(TlvTableMod {
        command: TlvCommand::Add,
        mappings: vec![mapping],
    });
    message.encode(0).expect("a short message")
}

/// Applies a change of a node, in the same order as its session.
fn apply(switch: &Switch, delta: &NodeDelta) {
    let (mut first, mut last) = (Vec::new(), Vec::new());
    for change in &delta.meters {
        match change {
            MeterChange::Put(meter) => first.push(meter.add.clone()),
            MeterChange::Remove(id) => last.push(without_meter(*id)),
        }
    }
    for change in &delta.groups {
        match change {
            GroupChange::Put(group) => first.push(group.add().clone()),
            GroupChange::Remove(id) => last.push(Group::delete(*id).expect("a short message")),
        }
    }
    first.extend(delta.flows.iter().map(|change| match change {
        FlowChange::Put(flow) => flow.add().clone(),
        FlowChange::Remove(key) => key.decode().delete_strict().expect("a short message"),
    }));
    let result = switch.configure(first.into_iter().chain(last));
    result.unwrap_or_else(|error| panic!("{error}"));
}

fn without_meter(id: u32) -> Bytes {
    let message = Message::MeterMod(MeterMod {
        command: MeterCommand::Delete,
        meter: meter::meter(id).expect("a known meter"),
    });
    message.encode(0).expect("a short message")
}

impl Datapath for Switch {
    fn apply(&mut self, changes: &Compilation) {
        if let Some(delta) = changes.changed.get(&node_name(1)) {
            apply(self, delta);
        }
    }

    fn send(&self, _compiler: &Compiler, packets: [&str; 2]) -> [(Verdict, String); 2] {
        packets.map(|text| {
            let Sent { from, to, packet } = packet::parse(text);
            let frame = Frame {
                fields: packet,
                // A frame contains less of the headers of ICMP and SCTP than the switch expects.
                payload: vec![0; 8],
            };
            let in_port = format!("in_port={}", ofport(from));
            let trace = self.appctl(&["ofproto/trace", "br0", &in_port, &hex(&frame.build())]);
            let arrived = format!("-> output port is {}", ofport(to));
            let refused = format!("meter_id={}", Punt::Reject.meter());
            let verdict = match trace.lines().any(|line| line.trim() == arrived) {
                true => Verdict::Delivered,
                // The controller makes the answer.
                false if trace.contains(&refused) => Verdict::Refused,
                false => Verdict::Dropped,
            };
            (verdict, trace)
        })
    }
}

#[test]
fn a_real_switch_decides_the_same() {
    let switch = Switch::start();
    switch.configure([option()]).expect("a valid mapping");
    check(
        switch,
        &network(1),
        &[rows::OVN_KUBERNETES, rows::NEUTRON].concat(),
    );
}
