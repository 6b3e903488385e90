//! Runs logical flows over the whole network, to show where a packet that enters at a port is
//! delivered, and why.
//!
//! The packet passes all stages. Its trace leaves out those that [`Stage`] does not list.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use weft_expr::{Backend, Packet, Pipeline, Replacement};

use super::flows::{LogicalFlow, Stage};
use crate::compiler::Compiler;
use crate::network::node::NodeName;
use crate::output::logical_flow::DatapathRef;
use crate::trace::interpret as private;
pub use crate::trace::interpret::{
    Connections, CtState, Delivery, MAX_DEPTH, MAX_LOOKUPS, Network, NotAProbe, Outlet, Probe,
    bare, frame,
};

/// Sends `packet` into `port` of `datapath` on `node`. Ignores the logical ports, registers and
/// flags in `packet`.
#[must_use]
pub fn interpret(
    network: &dyn Network,
    node: &NodeName,
    datapath: DatapathRef,
    port: &str,
    packet: &Packet,
) -> Outcome {
    Outcome::of(private::interpret(network, node, datapath, port, packet))
}

/// Like [`interpret`], in a network that already tracks these connections.
#[must_use]
pub fn interpret_among(
    network: &dyn Network,
    node: &NodeName,
    datapath: DatapathRef,
    port: &str,
    packet: &Packet,
    connections: Connections,
) -> Outcome {
    Outcome::of(private::interpret_among(
        network,
        node,
        datapath,
        port,
        packet,
        connections,
    ))
}

impl Compiler {
    /// Sends `packet` into `port` of `datapath` on `node`, in an [`Excerpt`](crate::Excerpt).
    pub fn trace(
        &mut self,
        node: &NodeName,
        datapath: DatapathRef,
        port: &str,
        packet: &Packet,
    ) -> Outcome {
        self.trace_as(node, datapath, port, packet, &[])
    }

    /// Like [`Compiler::trace`], but overrides the results of connection tracking. Ingress
    /// pipelines see the first of `states`, and egress pipelines the last.
    pub fn trace_as(
        &mut self,
        node: &NodeName,
        datapath: DatapathRef,
        port: &str,
        packet: &Packet,
        states: &[CtState],
    ) -> Outcome {
        Outcome::of(self.excerpt().send((node, datapath, port), packet, states))
    }
}

/// The result of sending a packet.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outcome {
    /// Copies of the packet that left the network. If a hash selects among several paths, the
    /// copies of all paths are included.
    pub deliveries: BTreeSet<Delivery>,
    /// The path of the packet.
    pub trace: Trace,
    /// Tracked connections: those from before, and those that the packet created.
    pub connections: Connections,
    /// True if the run was stopped early, because the flows form a loop.
    pub is_cut: bool,
}

impl Outcome {
    fn of(outcome: private::Outcome) -> Outcome {
        Outcome {
            deliveries: outcome.deliveries,
            trace: Trace::of(outcome.trace),
            connections: outcome.connections,
            is_cut: outcome.is_cut,
        }
    }
}

/// An event on the path of a packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// The packet entered a pipeline.
    Entered {
        /// The packet's node.
        node: NodeName,
        /// Name of the switch or router.
        datapath: Arc<str>,
        /// Which pipeline.
        pipeline: Pipeline,
        /// The port: `inport` in ingress, `outport` in egress.
        port: Arc<str>,
    },
    /// A flow matched the packet.
    Matched {
        /// The stage.
        stage: Stage,
        /// The flow.
        flow: LogicalFlow,
        /// The rule behind the flow, if a user has written one:
        /// `NetworkPolicy shop/db (ACL np:shop/db:in0)`.
        rule: Option<Arc<str>>,
    },
    /// Several flows of the highest priority matched, and their actions differ. Open vSwitch may
    /// run any of them.
    Ambiguous,
    /// No flow matched the packet. It was dropped, unless further events follow.
    Missed(Stage),
    /// The packet's hash may select this choice. The other choices have events of their own.
    Chosen {
        /// The choice, from 0.
        number: u16,
        /// Number of choices.
        choices: u16,
    },
    /// The controller answers with a packet of this kind, unless the meter drops the request.
    Made(Replacement),
    /// A load balancer may select this endpoint by the packet's hash. The other endpoints have
    /// events of their own.
    Balanced {
        /// The endpoint.
        backend: Backend,
        /// Number of endpoints.
        choices: usize,
    },
    /// The packet went through a tunnel.
    Tunnelled {
        /// The sending node.
        from: NodeName,
        /// The receiving node.
        to: NodeName,
    },
    /// The packet left the network.
    Delivered {
        /// On this node.
        node: NodeName,
        /// By this port.
        port: Arc<str>,
    },
    /// The packet was dropped for this reason.
    Dropped(String),
}

/// Events in order, each with the events that it caused.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Trace {
    /// The events.
    pub events: Vec<(Event, Trace)>,
}

/// Converts the events that both enums have in the same form, and has arms for the others.
macro_rules! convert {
    ($event:expr, $from:ty, $to:ty, $wrap:expr, $($other:tt)*) => {{
        type From = $from;
        type To = $to;
        match $event {
            From::Entered { node, datapath, pipeline, port } => {
                $wrap(To::Entered { node, datapath, pipeline, port })
            }
            From::Ambiguous => $wrap(To::Ambiguous),
            From::Chosen { number, choices } => $wrap(To::Chosen { number, choices }),
            From::Made(with) => $wrap(To::Made(with)),
            From::Balanced { backend, choices } => $wrap(To::Balanced { backend, choices }),
            From::Tunnelled { from, to } => $wrap(To::Tunnelled { from, to }),
            From::Delivered { node, port } => $wrap(To::Delivered { node, port }),
            From::Dropped(reason) => $wrap(To::Dropped(reason)),
            $($other)*
        }
    }};
}

impl Event {
    /// Returns the public form of an event. `None` for a flow of a stage that has none.
    fn of(event: private::Event) -> Option<Event> {
        convert!(event, private::Event, Event, Some,
            private::Event::Matched { flow, rule, .. } => {
                let flow = LogicalFlow::of(&flow)?;
                Some(Event::Matched { stage: flow.stage, flow, rule })
            }
            private::Event::Missed(stage) => Some(Event::Missed(Stage::of(stage)?)),
            private::Event::Crossed { from, to } => Some(Event::Tunnelled { from, to: to? }),
            private::Event::DroppedByFlow => Some(Event::Dropped("drop".to_owned())),
        )
    }

    fn private(self) -> private::Event {
        convert!(self, Event, private::Event, std::convert::identity,
            Event::Matched { stage, flow, rule } => {
                private::Event::Matched { stage: stage.private(), flow: flow.private(), rule }
            }
            Event::Missed(stage) => private::Event::Missed(stage.private()),
        )
    }
}

impl Trace {
    /// Returns every event, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Event> {
        private::in_order(&self.events, |below| &below.events)
    }

    fn of(trace: private::Trace) -> Trace {
        let mut events = Vec::new();
        for (event, below) in trace.events {
            let below = Trace::of(below);
            match Event::of(event) {
                Some(event) => events.push((event, below)),
                None => events.extend(below.events),
            }
        }
        Trace { events }
    }

    fn private(&self) -> private::Trace {
        let mut events = Vec::new();
        for (event, below) in &self.events {
            events.push((event.clone().private(), below.private()));
        }
        private::Trace { events }
    }
}

/// Prints a line for each event, and one for the actions of each flow.
impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.private().fmt(f)
    }
}
