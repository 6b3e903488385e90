//! The path of a packet as a tree of events: below each event are those that it caused.

use std::fmt;
use std::sync::Arc;

use weft_expr::{Action, Backend, Pipeline, Replacement};

use crate::network::node::NodeName;
use crate::output::logical_flow::LogicalFlow;
use crate::pipeline::stage::Stage;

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
    /// Another pod network has to carry the packet.
    Crossed {
        /// The sending node.
        from: NodeName,
        /// The receiving node, which may be the same. `None` if no attached port has the packet's
        /// destination.
        to: Option<NodeName>,
    },
    /// The packet left the network.
    Delivered {
        /// On this node.
        node: NodeName,
        /// By this port.
        port: Arc<str>,
    },
    /// The flow that has matched drops the packet.
    DroppedByFlow,
    /// The packet was dropped between the stages, for this reason.
    Dropped(String),
}

/// Events in order, each with the events that it caused.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Trace {
    /// The events.
    pub events: Vec<(Event, Trace)>,
}

impl Trace {
    /// Adds an event that causes no others.
    pub(super) fn leaf(&mut self, event: Event) {
        self.events.push((event, Trace::default()));
    }

    /// Adds the event that the packet is dropped.
    pub(super) fn dropped(&mut self, reason: impl Into<String>) {
        self.leaf(Event::Dropped(reason.into()));
    }

    /// Adds an event, and returns the trace for the events that it causes.
    pub(super) fn branch(&mut self, event: Event) -> &mut Trace {
        let index = self.events.len();
        self.events.push((event, Trace::default()));
        &mut self.events[index].1
    }

    /// Returns every event, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Event> {
        in_order(&self.events, |below| &below.events)
    }

    fn write(&self, f: &mut fmt::Formatter<'_>, depth: usize) -> fmt::Result {
        for (event, below) in &self.events {
            // All stages of a pipeline have the same indentation, so that long traces stay narrow.
            let deeper = match event {
                Event::Matched { .. } => depth,
                _ => depth.saturating_add(1),
            };
            write_event(f, event, depth)?;
            below.write(f, deeper)?;
        }
        Ok(())
    }
}

/// Returns the events of a tree, each before those below it.
pub(crate) fn in_order<E, T>(
    events: &[(E, T)],
    below: fn(&T) -> &[(E, T)],
) -> impl Iterator<Item = &E> {
    let mut open = Vec::from_iter(events.iter().rev());
    std::iter::from_fn(move || {
        let (event, caused) = open.pop()?;
        open.extend(below(caused).iter().rev());
        Some(event)
    })
}

fn write_event(f: &mut fmt::Formatter<'_>, event: &Event, depth: usize) -> fmt::Result {
    let indent = "  ".repeat(depth);
    match event {
        Event::Entered {
            node,
            datapath,
            pipeline,
            port,
        } => {
            let name = if *pipeline == Pipeline::Ingress {
                "inport"
            } else {
                "outport"
            };
            writeln!(
                f,
                "{indent}{}({datapath:?}, {name}={port:?}) on {node}",
                pipeline.name()
            )
        }
        Event::Matched { stage, flow, rule } => {
            let (number, priority) = (stage.number(), flow.priority);
            writeln!(
                f,
                "{indent}{number:2}. {stage}: {}, priority {priority}",
                flow.matches
            )?;
            if let Some(rule) = rule {
                writeln!(f, "{indent}    by {rule}")?;
            }
            match flow.actions.is_empty() {
                true => Ok(()),
                false => writeln!(f, "{indent}    {}", Action::list(&flow.actions)),
            }
        }
        Event::Ambiguous => {
            writeln!(
                f,
                "{indent}    !! other flows of this priority match too and have different actions"
            )
        }
        Event::Missed(stage) => {
            writeln!(
                f,
                "{indent}{:2}. {stage}: no flow matches: dropped",
                stage.number()
            )
        }
        Event::Chosen { number, choices } => {
            writeln!(
                f,
                "{indent}-- choice {number} of {choices}, selected by hash"
            )
        }
        Event::Made(with) => writeln!(
            f,
            "{indent}-> the controller answers with {}, if the meter allows it",
            match with {
                Replacement::Icmp4 | Replacement::Icmp4Error => "an ICMP error",
                Replacement::Icmp6 | Replacement::Icmp6Error => "an ICMPv6 error",
                Replacement::TcpReset => "a reset",
                Replacement::Reject => "a reset or an ICMP error",
            }
        ),
        Event::Balanced { backend, choices } => {
            writeln!(f, "{indent}-- endpoint {backend}, one of {choices}")
        }
        Event::Tunnelled { from, to } => writeln!(f, "{indent}-> tunnel from {from} to {to}"),
        Event::Crossed { from, .. } => writeln!(f, "{indent}-> other pod network from {from}"),
        Event::Delivered { node, port } => writeln!(f, "{indent}=> out of {port:?} on {node}"),
        Event::DroppedByFlow => writeln!(f, "{indent}    dropped: drop"),
        Event::Dropped(reason) => writeln!(f, "{indent}    dropped: {reason}"),
    }
}

/// The output of `weft trace`.
impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write(f, 0)
    }
}
