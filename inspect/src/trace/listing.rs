//! A trace in the three forms of ovn-trace(8). Tunnels, choices and rules, which `ovn-trace` does
//! not show, are comments.
//!
//! Must not: pass on control characters in names.

use weft_compiler::internal::{Event, LogicalFlow, Outcome, Trace, sends_directly};
use weft_compiler::pipeline::{FLOOD, UNKNOWN};
use weft_expr::{Action, Expr, NoSets, Packet, Pipeline, PortSymbol, Symbol, inport};
use weft_untrusted::printable;

use crate::directory::Directory;
use crate::query::Form;

/// Returns the listings in these forms. If there are several, each has a banner.
pub(super) fn of(
    directory: &Directory,
    forms: &[Form],
    sent: &Packet,
    outcome: &Outcome,
) -> String {
    let mut out = Listing {
        directory,
        text: String::new(),
    };
    for form in forms {
        if forms.len() > 1 {
            out.line(0, &format!("# {form:?} trace."));
        }
        match form {
            Form::Minimal => out.minimal(sent, outcome),
            _ => out.events(
                &outcome.trace,
                Place {
                    form: *form,
                    depth: 0,
                    datapath: "",
                    inport: "",
                    is_direct: false,
                },
            ),
        }
    }
    out.text
}

/// Returns the comment before the listings of a further packet.
pub(super) fn heading(forms: &[Form], port: &str, packet: &Packet) -> String {
    match forms {
        [] => String::new(),
        _ => format!("\n# {}\n", printable(microflow(port, packet), usize::MAX)),
    }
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

struct Listing<'a> {
    directory: &'a Directory,
    text: String,
}

/// The position of an event in the listing, and of its packet in the network.
#[derive(Clone, Copy)]
struct Place<'a> {
    form: Form,
    depth: usize,
    datapath: &'a str,
    inport: &'a str,
    /// True if the packet reaches the next node on the direct path.
    is_direct: bool,
}

impl Listing<'_> {
    fn line(&mut self, depth: usize, text: &str) {
        self.text += &"    ".repeat(depth);
        self.text += &printable(text, usize::MAX);
        self.text.push('\n');
    }

    fn events<'a>(&mut self, trace: &'a Trace, outer: Place<'a>) {
        for (event, below) in &trace.events {
            let mut at = outer;
            match event {
                Event::Missed(_) if !below.events.is_empty() => self.line(at.depth, NEIGHBOUR),
                _ => self.event(event, at),
            }
            match event {
                Event::Matched { flow, .. } => at.is_direct |= sends_directly(flow),
                Event::Tunnelled { .. } => at.is_direct = false,
                _ => {}
            }
            let Some(title) = enter(event, &mut at) else {
                self.events(below, at);
                continue;
            };
            if at.form == Form::Summary {
                self.line(at.depth, &format!("{title} {{"));
                self.events(
                    below,
                    Place {
                        depth: at.depth + 1,
                        ..at
                    },
                );
                self.line(at.depth, "};");
            } else {
                self.line(0, "");
                self.line(at.depth, &title);
                self.line(at.depth, &"-".repeat(title.chars().count()));
                // Only the copies of a multicast are indented.
                at.depth += usize::from(matches!(event, Event::Matched { .. }));
                self.events(below, at);
            }
        }
    }

    fn event(&mut self, event: &Event, at: Place<'_>) {
        let is_detailed = at.form == Form::Detailed;
        let inner = at.depth + usize::from(is_detailed);
        let end = if is_detailed { "" } else { ";" };
        let comment = match event {
            Event::Entered { .. } => return,
            Event::Matched { flow, .. } if is_trivial(flow) => return,
            Event::Matched { stage, flow, rule } => {
                if is_detailed {
                    let (number, priority, cookie) =
                        (stage.number(), flow.priority, flow.cookie().get());
                    self.line(
                        at.depth,
                        &format!(
                            "{number:2}. {stage}: {}, priority {priority}, uuid {cookie:08x}",
                            flow.matches
                        ),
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
                    at.depth,
                    &format!("{:2}. {stage}: no match (implicit drop)", stage.number()),
                );
            }
            Event::Missed(_) => return self.line(inner, "drop;"),
            Event::DroppedByFlow => return,
            Event::Dropped(reason) => format!("dropped: {reason}"),
            Event::Ambiguous => "other flows of this priority match too".to_owned(),
            Event::Chosen { number, choices } => format!("choice {number} of {choices}"),
            Event::Balanced { backend, choices } => format!("endpoint {backend}, one of {choices}"),
            Event::Made(with) => format!("the controller answers: {}", with.name()),
            Event::Tunnelled { from, to } if at.is_direct => {
                format!("directly from {from} to {to}")
            }
            Event::Tunnelled { from, to } => format!("tunnel from {from} to {to}"),
            Event::Crossed { from, .. } => format!("through the other pod network, from {from}"),
            Event::Delivered { port, .. } => {
                let kind = self.directory.port(port).map_or("", |it| &it.kind);
                format!("output to {port:?}, type {kind:?}")
            }
        };
        self.line(inner, &format!("/* {comment} */{end}"));
    }

    fn minimal(&mut self, sent: &Packet, outcome: &Outcome) {
        for delivery in &outcome.deliveries {
            let mut changed =
                Vec::from_iter(headers(&delivery.packet).filter(|it| sent.get(it.0) != it.1));
            // An answer takes its destination from the source before it overwrites that.
            if delivery.packet.get(Symbol::ArpOp) != sent.get(Symbol::ArpOp) {
                changed.sort_by_key(|it| it.0 != Symbol::EthDst);
            }
            let actions = Vec::from_iter(changed.into_iter().map(|(symbol, value)| match symbol {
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

/// Moves on by an event. Returns the title of the block that it starts, if any.
fn enter<'a>(event: &'a Event, at: &mut Place<'a>) -> Option<String> {
    match event {
        Event::Entered {
            datapath,
            pipeline: Pipeline::Ingress,
            port,
            ..
        } => {
            (at.datapath, at.inport) = (datapath, port);
            Some(format!("ingress(dp={datapath:?}, inport={port:?})"))
        }
        Event::Entered { datapath, port, .. } => Some(format!(
            "egress(dp={datapath:?}, inport={:?}, outport={port:?})",
            at.inport
        )),
        Event::Matched { flow, .. } => flow.actions.iter().find_map(|action| {
            match action {
                Action::AssignPort {
                    destination: PortSymbol::Outport,
                    name,
                } if [FLOOD, UNKNOWN].contains(&&**name) => {
                    return Some(format!("multicast(dp={:?}, mcgroup={name:?})", at.datapath));
                }
                // These skip the ingress pipeline of the switch, so the packet has no `inport`
                // there.
                Action::Locate { .. } | Action::Deliver { .. } => at.inport = "",
                _ => {}
            }
            None
        }),
        _ => None,
    }
}

/// Returns whether a flow only passes every packet to a later stage.
fn is_trivial(flow: &LogicalFlow) -> bool {
    flow.matches == Expr::True && matches!(flow.actions[..], [Action::Next { .. }])
}

/// Fields of packets, in the order in which a router changes them.
const HEADERS: &str = "ip.ttl eth.src eth.dst vlan.tci ip4.src ip4.dst ip6.src ip6.dst ip.proto ip.dscp arp.op arp.tha arp.sha arp.tpa arp.spa \
    icmp4.type icmp4.code icmp6.type icmp6.code nd.target nd.sll nd.tll tcp.src tcp.dst tcp.flags udp.src udp.dst sctp.src sctp.dst";

const NEIGHBOUR: &str = "/* the switch sets eth.dst to the MAC of the next hop */";
