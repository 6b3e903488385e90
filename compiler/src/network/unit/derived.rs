//! The flows of *derived* ports, which have the same 32-bit number, the *key*, in their MAC and IP
//! addresses. For example, `10.128.1.9` has the MAC `0a:58:0a:80:01:09`. Most pods have such a
//! port.
//!
//! An ordinary port needs separate flows for port security, ARP, ND, switching and routing. A
//! derived port has only two *entries* for each address family, in two stages that work like
//! subroutines:
//!
//! | entry | stage | result |
//! | --- | --- | --- |
//! | *own* | `ls_in_own` | confirms that a MAC and an IP address belong to `inport` |
//! | *found* | `ls_in_port_lkup` | sets `outport` to the port that has an address |
//!
//! The calling flows are in [`shared`], and are the same for all ports and switches. A caller
//! copies the address from the packet into registers, and jumps to one of the stages. It also
//! stores a *question*: the kind of address, and an [`Asker`] that identifies the caller, so that
//! the next stage knows where to continue.
//!
//! Other ports have their own flows, with a higher priority than the shared ones.

mod shared;

use weft_expr::{Action, Constant, Expr, Part, Symbol, inport};

use super::draft::{Draft, NewFlow, Target};
use crate::network::model::Derived;
use crate::network::node::NodeName;
use crate::output::logical_flow::{Datapath, Scope};
use crate::pipeline::priority;
use crate::pipeline::stage::Stage;

pub(super) use shared::{can_store_source, compile, store_source};

/// Adds the *own* entries of a port: the addresses that it may send from and receive at.
pub(super) fn own(draft: &mut Draft, datapath: Datapath, port: &str, of: &Derived, here: &Scope) {
    let mut add = |matches: Expr| {
        let matches = inport(port) & matches;
        let (stage, next) = (Stage::LsInOwn, vec![Action::next()]);
        let mut add = draft.flows(datapath, here);
        add(stage, priority::DERIVED_ENTRY, matches, next);
    };
    // One entry serves three questions: the MAC alone, the IPv4 address, and the link-local
    // address. Its mask excludes the kinds of address that the port does not have.
    let is_any = with(IS_IPV6 | refused(of));
    add(masked(MAC_BITS | is_any, of.mac.to_bits()) & KEY.is(of.key));
    for address in &of.ipv6 {
        let is_ipv6 = with(IS_IPV6);
        add(masked(MAC_BITS | is_ipv6, of.mac.to_bits() | is_ipv6) & ADDRESS.is(*address));
    }
}

/// Adds the *found* entry for a port's MAC and IPv4 address, on the nodes of `scope`. `node` is the
/// port's node.
pub(super) fn found(
    draft: &mut Draft,
    datapath: Datapath,
    port: &std::sync::Arc<str>,
    of: &Derived,
    (scope, node): (&Scope, &NodeName),
) {
    let kind = masked(with(IS_IPV6 | refused(of)), 0);
    find(draft, datapath, port, kind & KEY.is(of.key), (scope, node));
}

/// Adds the *found* entry for one IPv6 address of a port.
pub(super) fn found_by_ipv6(
    draft: &mut Draft,
    datapath: Datapath,
    port: &std::sync::Arc<str>,
    address: std::net::Ipv6Addr,
    at: (&Scope, &NodeName),
) {
    let kind = masked(with(IS_IPV6), with(IS_IPV6));
    find(draft, datapath, port, kind & ADDRESS.is(address), at);
}

/// Matches ARP and ND requests in `ls_in_port_lkup`, except those for the sender's own address.
pub(super) fn is_request() -> Expr {
    Asker::Responder.asks()
}

fn find(
    draft: &mut Draft,
    datapath: Datapath,
    port: &std::sync::Arc<str>,
    matches: Expr,
    (scope, node): (&Scope, &NodeName),
) {
    let actions = vec![Action::outport(port.clone()), Action::next()];
    let (datapath, stage) = (datapath, Stage::LsInPortLkup);
    draft.add_to(
        NewFlow {
            datapath,
            stage,
            priority: priority::DERIVED_ENTRY,
            matches,
            actions,
            scope,
        },
        Target::FoundOn(node.clone()),
    );
}

/// Returns the bits for the kinds of address that a port does not have. Its entries require them to
/// be 0.
const fn refused(of: &Derived) -> u16 {
    let mut kinds = 0;
    if !of.has_ipv4 {
        kinds |= IS_IPV4;
    }
    if of.ipv6.is_empty() {
        kinds |= IS_LINK_LOCAL;
    }
    kinds
}

fn masked(mask: u64, value: u64) -> Expr {
    Symbol::XReg4.is(Constant::masked(u128::from(value), u128::from(mask)))
}

/// Shifts a question to its place in `xreg4`, above the MAC.
fn with(question: u16) -> u64 {
    u64::from(question) << 48
}

/// The register with the address to look up. An IPv6 address fills it. For all other kinds, only
/// [`KEY`] is used.
const ADDRESS: Symbol = Symbol::XxReg1;
/// The low 32 bits of [`ADDRESS`].
const KEY: Symbol = Symbol::Reg7;
/// Mask of the MAC to look up: the low 48 bits of the register with the question.
const MAC_BITS: u64 = (1 << 48) - 1;

// The kinds of address in a question. Without any of these bits, only the MAC is looked up.
/// [`ADDRESS`] holds an IPv6 address.
const IS_IPV6: u16 = 1;
/// [`KEY`] holds an IPv4 address.
const IS_IPV4: u16 = 1 << 1;
/// [`KEY`] was extracted from the IPv6 link-local address of a derived MAC.
const IS_LINK_LOCAL: u16 = 1 << 2;
/// Set after the look-up of a MAC has failed, so that `ls_in_l2_lkup` does not start it again.
const WAS_SOUGHT: u16 = 1 << 15;

/// The caller of a look-up. It determines where the packet continues afterwards.
#[derive(Clone, Copy)]
enum Asker {
    /// Ingress port security, for the source MAC and the source IP address.
    Sender = 0,
    /// Ingress port security, for the addresses inside an ARP or ND message.
    SenderAgain = 1,
    /// The flows that reply to ARP and ND requests.
    Responder = 2,
    /// Egress port security, for the destination address.
    Receiver = 3,
    /// Switching, which needs the port of a destination MAC.
    Switch = 4,
    /// Routing, which needs the port of a destination IP address.
    Router = 5,
}

impl Asker {
    /// Returns the question for this caller and a kind of address.
    const fn asking(self, kind: u16) -> u16 {
        (self as u16) << 8 | kind
    }

    /// Matches the packets of look-ups that this caller has started.
    fn asks(self) -> Expr {
        asker().is(self as u16)
    }
}

/// The register bits that hold the question: the kind of address and the caller.
fn question() -> Part {
    Symbol::XReg4.bits(48, 63)
}

fn asker() -> Part {
    Symbol::XReg4.bits(56, 59)
}

fn mac() -> Part {
    Symbol::XReg4.bits(0, 47)
}
