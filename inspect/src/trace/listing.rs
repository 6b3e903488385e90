//! A trace in the three forms of ovn-trace(8). Tunnels, choices and rules, which `ovn-trace` does not show, are comments.
//!
//! Must not: pass on control characters in names.

use weft_compiler::LogicalFlow;
use weft_compiler::interpret::{Event, Outcome, Trace};
use weft_expr::{Action, Expr, NoSets, Packet, Pipeline, Symbol, inport};
use weft_untrusted::printable;

use crate::query::Form;

/// Returns the listings in these forms. If there are several, each has a banner.
pub(super) fn of(forms: &[Form], sent: &Packet, outcome: &Outcome) -> String {
    let mut out = Listing::default();
    for form in forms {
        if forms.len() > 1 {
            out.line(0, &format!("# {form:?} trace."));
        }
        match form {
            Form::Minimal => out.minimal(sent, outcome),
            _ => out.events(*form, &outcome.trace, 0),
        }
    }
    out.0
}

/// Returns the microflow that describes a packet.
pub(super) fn microflow(port: &str, packet: &Packet) -> String {
    let fields = headers(packet).filter(|(_, value)| *value != 0);
    (inport(port) & Expr::all(fields.map(|(symbol, value)| symbol.is(value)))).to_string()
}

/// The header fields that a packet has, with their values.
fn headers(packet: &Packet) -> impl Iterator<Item = (Symbol, u128)> {
    let symbols = HEADERS.split_whitespace().filter_map(Symbol::from_name);
    let values = symbols.map(|symbol| (symbol, packet.get(symbol)));
    // A comparison holds only with its prerequisites.
    values.filter(|(symbol, value)| symbol.is(*value).holds(packet, &NoSets))
}

#[derive(Default)]
struct Listing(String);

impl Listing {
    fn line(&mut self, depth: usize, text: &str) {
        self.0 += &"    ".repeat(depth);
        self.0 += &printable(text, usize::MAX);
        self.0.push('\n');
    }

    fn events(&mut self, form: Form, trace: &Trace, depth: usize) {
        for (event, below) in &trace.events {
            let is_block = form == Form::Summary && matches!(event, Event::Entered { .. });
            self.event(form, event, depth);
            self.events(form, below, depth + usize::from(is_block));
            if is_block {
                self.line(depth, "};");
            }
        }
    }

    fn event(&mut self, form: Form, event: &Event, depth: usize) {
        let is_detailed = form == Form::Detailed;
        let inner = depth + usize::from(is_detailed);
        let comment = match event {
            Event::Entered {
                datapath,
                pipeline,
                port,
                ..
            } => {
                let side = if *pipeline == Pipeline::Ingress {
                    "inport"
                } else {
                    "outport"
                };
                let title = format!("{}(dp={datapath:?}, {side}={port:?})", pipeline.name());
                if !is_detailed {
                    return self.line(depth, &format!("{title} {{"));
                }
                self.line(0, "");
                self.line(0, &title);
                return self.line(0, &"-".repeat(title.chars().count()));
            }
            Event::Matched { flow, .. } if is_trivial(flow) => return,
            Event::Matched { stage, flow, rule } => {
                if is_detailed {
                    let (number, priority) = (stage.number(), flow.priority);
                    self.line(
                        0,
                        &format!("{number:2}. {stage}: {}, priority {priority}", flow.matches),
                    );
                }
                for action in flow.actions.chunks(1) {
                    self.line(inner, &Action::list(action));
                }
                let Some(rule) = rule else { return };
                format!("by {rule}")
            }
            Event::Missed(stage) if is_detailed => {
                return self.line(
                    0,
                    &format!("{:2}. {stage}: no match (implicit drop)", stage.number()),
                );
            }
            Event::Missed(_) => return self.line(inner, "drop;"),
            Event::Dropped(reason) if reason == "drop" => return,
            Event::Dropped(reason) => format!("dropped: {reason}"),
            Event::Ambiguous => "other flows of this priority match too".to_owned(),
            Event::Chosen { number, choices } => format!("choice {number} of {choices}"),
            Event::Balanced { backend, choices } => format!("endpoint {backend}, one of {choices}"),
            Event::Made(with) => format!("the controller answers: {}", with.name()),
            Event::Tunnelled { from, to } => format!("tunnel from {from} to {to}"),
            Event::Delivered { node, port } => format!("output to {port:?} on {node}"),
        };
        self.line(inner, &format!("/* {comment} */"));
    }

    fn minimal(&mut self, sent: &Packet, outcome: &Outcome) {
        for delivery in &outcome.deliveries {
            let changed = headers(&delivery.packet).filter(|it| sent.get(it.0) != it.1);
            let actions = Vec::from_iter(changed.map(|(symbol, value)| match symbol {
                Symbol::IpTtl if value + 1 == sent.get(symbol) => Action::DecrementTtl,
                _ => symbol.set(value),
            }));
            // Changes to one copy do not apply to the next.
            let is_block = outcome.deliveries.len() > 1 && !actions.is_empty();
            if is_block {
                self.line(0, "clone {");
            }
            for action in actions.chunks(1) {
                self.line(is_block.into(), &Action::list(action));
            }
            self.line(is_block.into(), &format!("output({:?});", delivery.port));
            if is_block {
                self.line(0, "};");
            }
        }
    }
}

/// Returns whether a flow only passes every packet to a later stage.
fn is_trivial(flow: &LogicalFlow) -> bool {
    flow.matches == Expr::True && matches!(flow.actions[..], [Action::Next { .. }])
}

/// Fields of packets, in the order in which a router changes them.
const HEADERS: &str = "ip.ttl eth.src eth.dst vlan.tci ip4.src ip4.dst ip6.src ip6.dst ip.proto ip.dscp arp.op arp.sha arp.spa arp.tha arp.tpa \
    icmp4.type icmp4.code icmp6.type icmp6.code nd.target nd.sll nd.tll tcp.src tcp.dst tcp.flags udp.src udp.dst sctp.src sctp.dst";
