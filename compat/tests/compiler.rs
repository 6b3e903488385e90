//! `weft-compiler`: northbound rows in, OpenFlow for each node out, and the interpreter for logical
//! flows.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use uuid::Uuid;

use weft_compiler::{
    Binding, Compilation, Compiler, Input, LogicalFlow, Node, NodeName, Ofport, Options, interpret,
    logical_flow, lowering, pipeline,
};
use weft_expr::{Action, NoSets, Packet, Predicate, Sets};
use weft_schema::nb;

/// A network without flows, with the functions that an implementation must have.
struct Unconnected;

impl interpret::Network for Unconnected {
    fn flows(
        &self,
        _node: &NodeName,
        _datapath: logical_flow::DatapathRef,
        _stage: pipeline::Stage,
    ) -> Vec<&LogicalFlow> {
        Vec::new()
    }

    fn datapath(&self, _name: &str) -> Option<logical_flow::DatapathRef> {
        None
    }

    fn datapath_name(&self, _datapath: logical_flow::DatapathRef) -> Arc<str> {
        Arc::from("shop")
    }

    fn outlet(
        &self,
        _datapath: logical_flow::DatapathRef,
        _port: &str,
    ) -> Option<interpret::Outlet> {
        None
    }

    fn ports(&self, _datapath: logical_flow::DatapathRef) -> Vec<Arc<str>> {
        Vec::new()
    }

    fn unknown_ports(&self, _datapath: logical_flow::DatapathRef) -> Vec<Arc<str>> {
        Vec::new()
    }

    fn sets(&self) -> &dyn Sets {
        &NoSets
    }
}

/// Keys for one datapath and one port, with the functions that an implementation must have.
struct OnePort;

impl logical_flow::Names for OnePort {
    fn datapath(&mut self, _datapath: logical_flow::DatapathRef) -> Option<pipeline::DatapathKey> {
        pipeline::DatapathKey::new(1)
    }

    fn port(
        &mut self,
        _datapath: &logical_flow::Datapath,
        _name: &str,
    ) -> Option<pipeline::PortKey> {
        pipeline::PortKey::port(1)
    }

    fn delivery(
        &mut self,
        _datapath: &str,
        _port: &str,
    ) -> Option<(pipeline::DatapathKey, pipeline::PortKey)> {
        None
    }

    fn tunnel_address(&mut self, _node: &str) -> Option<IpAddr> {
        None
    }
}

#[test]
fn a_switch_port_that_is_bound_to_a_node_gets_flows_there() {
    let port = nb::LogicalSwitchPort {
        uuid: Uuid::from_u128(1),
        name: "till".to_owned(),
        addresses: ["0a:58:0a:00:00:02 10.0.0.2".to_owned()].into(),
        ..nb::LogicalSwitchPort::default()
    };
    let switch = nb::LogicalSwitch {
        uuid: Uuid::from_u128(2),
        name: "shop".to_owned(),
        ports: vec![port.uuid],
        ..nb::LogicalSwitch::default()
    };
    let name = NodeName::from("n1");
    let node = Node {
        encap_ip: Ipv4Addr::new(192, 0, 2, 1).into(),
        tunnel_ofport: Ofport::new(pipeline::TUNNEL_OFPORT).expect("a valid port number"),
    };
    let binding = Binding {
        node: name.clone(),
        ofport: Ofport::new(7).expect("a valid port number"),
        enforced_mtu: None,
    };
    let mut compiler = Compiler::new(Options::default());
    compiler.apply(Input::Nb(switch.into()));
    compiler.apply(Input::Nb(port.into()));
    compiler.apply(Input::Node(name.clone(), Some(node)));
    compiler.apply(Input::Kept(name.clone(), true));
    compiler.apply(Input::Binding("till".into(), Some(binding)));
    let compilation: Compilation = compiler.compile();
    assert_eq!(compilation.diagnostics_added, []);
    let delta = compilation
        .changed
        .get(&name)
        .expect("the node has changes");
    let state = compiler.desired(&name).expect("the node is known");
    assert!(state.flow_count() > 0);
    assert_eq!(delta.flows.len(), state.flow_count());
}

#[test]
fn a_logical_flow_can_be_lowered_and_interpreted_by_itself() {
    let datapath = logical_flow::DatapathRef::switch(Uuid::from_u128(2));
    let flow = LogicalFlow {
        datapath: logical_flow::Datapath::One(datapath),
        stage: pipeline::Stage::LsInL2Lkup,
        priority: 50,
        matches: Predicate::Ip4.into(),
        actions: vec![Action::outport("till"), Action::Output],
        scope: logical_flow::Scope::Everywhere,
        owner: None,
    };
    let lowered = lowering::lower(&flow, &mut OnePort, &NoSets).expect("the flow is valid");
    assert_eq!(lowered.flows.len(), 1);
    let node = NodeName::from("n1");
    let outcome = interpret::interpret(&Unconnected, &node, datapath, "till", &Packet::new());
    assert!(outcome.deliveries.is_empty());
}
