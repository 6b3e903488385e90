//! A cloud in Neutron's terms, drawn from a seed.
//!
//! The machines are the same in every cloud. Network N has `10.0.N.0/24` and `fd00:N::/64`.
//! Networks 0 to 2 belong to projects, and 3 and 4 are external. An address ends with its use:
//!
//! | number | use |
//! | --- | --- |
//! | 1, 2 | routers |
//! | 10 + M | machine M |
//! | 30 + M | its second address, which needs an address pair |
//! | 50 + M | its floating address |
//! | 70 + M | the address whose port is forwarded to it |
//! | 90 + M | the load balancer that has it as the member |

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, rngs::StdRng};

use crate::cases::witness::Over;

/// The network and the node of each machine. One without a node is on the physical network.
#[rustfmt::skip]
pub(super) const MACHINES: [(u8, Option<u8>); 11] = [
    (0, Some(0)), (0, Some(1)), (0, Some(2)), (1, Some(0)), (1, Some(1)), (2, Some(1)), (2, Some(2)),
    (3, Some(0)), (1, None), (3, None), (4, None),
];
/// The machine with an external port, and the node that serves the port.
pub(super) const METAL: u8 = 8;
pub(super) const NODE_OF_METAL: u8 = 1;
pub(super) const OWN: u8 = 10;
pub(super) const SECOND: u8 = 30;
pub(super) const FLOATING: u8 = 50;
pub(super) const FORWARDED: u8 = 70;
pub(super) const BALANCED: u8 = 90;
/// The first external network.
pub(super) const PUBLIC: u8 = 3;
/// The ports of the servers. Forwardings and balancers lead from the second to the first.
pub(super) const PORTS: [u16; 2] = [80, 81];

pub(super) struct Cloud {
    /// `enable_distributed_floating_ip`.
    pub(super) is_distributed: bool,
    /// Balancers change how OVN tracks all packets of a switch, so some clouds have none.
    has_balancers: bool,
    pub(super) networks: [Network; PUBLIC as usize],
    pub(super) routers: [Router; 2],
    /// The rules of each security group.
    pub(super) groups: [Vec<Rule>; 2],
    /// Of all machines but the two outside. The last one is an external port.
    pub(super) ports: [Port; 9],
}

#[derive(Debug)]
pub(super) struct Network {
    pub(super) is_vlan: bool,
    pub(super) router: Option<u8>,
}

#[derive(Debug)]
pub(super) struct Router {
    /// The number of external networks that it has a port on.
    pub(super) gateways: u8,
    /// The preferred one first.
    pub(super) nodes: Vec<u8>,
    pub(super) has_snat: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) is_ingress: bool,
    pub(super) remote: Remote,
    /// A match for the protocol and port.
    pub(super) service: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Remote {
    Any,
    Group(u8),
    Network(u8),
}

#[derive(Debug)]
pub(super) struct Port {
    /// `None` without port security.
    pub(super) group: Option<u8>,
    /// Its further addresses, such as [`FLOATING`].
    pub(super) uses: Vec<u8>,
}

/// A request of the machine `from` to the machine `to`, at an address of this `kind`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub(super) from: u8,
    pub(super) to: u8,
    pub(super) kind: u8,
    pub(super) at: SocketAddr,
    pub(super) over: Over,
}

impl Cloud {
    pub(super) fn draw(dice: &mut StdRng) -> Cloud {
        Cloud {
            is_distributed: dice.random(),
            has_balancers: dice.random(),
            networks: [0.0, 0.6, 0.2].map(|chance| Network {
                is_vlan: dice.random_bool(chance),
                router: pick(dice, &ROUTERS),
            }),
            routers: std::array::from_fn(|_| router(dice)),
            groups: std::array::from_fn(|_| rules(dice)),
            ports: std::array::from_fn(|_| port(dice)),
        }
    }

    pub(super) fn change(&mut self, dice: &mut StdRng) {
        for _ in 0..4 {
            match dice.random_range(0..6) {
                0 => self.networks[dice.random_range(0..3)].router = pick(dice, &ROUTERS),
                1 => self.routers[dice.random_range(0..2)] = router(dice),
                2 => self.groups[dice.random_range(0..2)] = rules(dice),
                _ => self.ports[dice.random_range(0..9)] = port(dice),
            }
        }
    }

    /// Returns the router of a machine's network, and its number.
    pub(super) fn router_of(&self, machine: u8) -> Option<(u8, &Router)> {
        let number = self
            .networks
            .get(usize::from(network_of(machine)))?
            .router?;
        Some((number, &self.routers[usize::from(number)]))
    }

    /// Returns whether a project's network has the balancers of a machine.
    pub(super) fn is_near(&self, machine: u8, network: u8) -> bool {
        let router = self.networks[usize::from(network)].router;
        network == network_of(machine)
            || self
                .router_of(machine)
                .is_some_and(|it| router == Some(it.0))
    }

    pub(super) fn is_physical(&self, network: u8) -> bool {
        self.networks
            .get(usize::from(network))
            .is_none_or(|it| it.is_vlan)
    }

    /// Returns whether a machine has an address of this kind. OVN 23.03 does not balance on a
    /// router with two gateways.
    pub(super) fn has(&self, machine: u8, kind: u8) -> bool {
        let gateways = self.router_of(machine).map_or(0, |it| it.1.gateways);
        let is_possible = match kind {
            OWN => return true,
            FORWARDED | BALANCED if !self.has_balancers => false,
            FLOATING => gateways > 0,
            FORWARDED => gateways == 1,
            BALANCED => gateways < 2 && network_of(machine) < PUBLIC,
            _ => true,
        };
        let port = self.ports.get(usize::from(machine));
        is_possible && port.is_some_and(|it| it.uses.contains(&kind))
    }

    /// Draws requests, most of them to addresses that exist.
    pub(super) fn probes(&self, dice: &mut StdRng) -> Vec<Probe> {
        let draws = std::iter::repeat_with(|| {
            let [from, to] = [(); 2].map(|()| dice.random_range(0..MACHINES.len() as u8));
            let kind = pick(
                dice,
                &[OWN, SECOND, FLOATING, FLOATING, FORWARDED, BALANCED],
            );
            let all = addresses_of(to, kind);
            let at = match kind {
                FLOATING => (all[0], pick(dice, &PORTS)),
                FORWARDED => (all[0], PORTS[1]),
                BALANCED => (pick(dice, &all), PORTS[1]),
                _ => (pick(dice, &all), pick(dice, &PORTS)),
            };
            let (at, over) = (at.into(), pick(dice, &[Over::Tcp, Over::Udp]));
            let is_local = from == to && kind <= SECOND;
            let is_wanted = !is_local && (self.has(to, kind) || dice.random_bool(0.05));
            is_wanted.then_some(Probe {
                from,
                to,
                kind,
                at,
                over,
            })
        });
        draws.flatten().take(PROBES).collect()
    }
}

impl fmt::Display for Cloud {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "distributed: {}, {:?}",
            self.is_distributed, self.networks
        )?;
        write!(f, "balancers: {}, ", self.has_balancers)?;
        writeln!(f, "{:?}\n{:?}\n{:?}", self.routers, self.groups, self.ports)
    }
}

pub(super) fn network_of(machine: u8) -> u8 {
    MACHINES[usize::from(machine)].0
}

/// Returns the addresses of this kind that a machine may have.
pub(super) fn addresses_of(machine: u8, kind: u8) -> [IpAddr; 2] {
    match kind {
        FLOATING | FORWARDED => addresses(PUBLIC, kind + machine),
        _ => addresses(network_of(machine), kind + machine),
    }
}

pub(super) fn addresses(network: u8, host: u8) -> [IpAddr; 2] {
    let six = [0xfd00, u16::from(network), 0, 0, 0, 0, 0, host.into()];
    [[10, 0, network, host].into(), six.into()]
}

/// Like [`addresses`], with the lengths of the network's prefixes.
pub(super) fn prefixes(network: u8, host: u8) -> [String; 2] {
    let [four, six] = addresses(network, host);
    [format!("{four}/24"), format!("{six}/64")]
}

pub(super) fn mac(network: u8, host: u8) -> String {
    format!("fa:16:3e:00:{network:02x}:{host:02x}")
}

/// Returns the VLAN of a physical network. The first external one is flat.
pub(super) fn tag(network: u8) -> Option<u8> {
    (network != PUBLIC).then_some(100 + network)
}

fn router(dice: &mut StdRng) -> Router {
    let mut nodes = vec![0, 1, 2];
    nodes.shuffle(dice);
    nodes.truncate(dice.random_range(1..=2));
    Router {
        gateways: pick(dice, &[0, 1, 1, 1, 2]),
        nodes,
        has_snat: dice.random_bool(0.8),
    }
}

fn rules(dice: &mut StdRng) -> Vec<Rule> {
    let mut all = Vec::new();
    for (is_ingress, chance_of_all) in [(false, 0.8), (true, 0.3), (true, 0.0), (true, 0.0)] {
        let (group, network) = (dice.random_range(0..2), dice.random_range(0..4));
        let remotes = [Remote::Any, Remote::Group(group), Remote::Network(network)];
        let (remote, service) = match dice.random_bool(chance_of_all) {
            true => (Remote::Any, SERVICES[0]),
            false => (pick(dice, &remotes), pick(dice, &SERVICES)),
        };
        let rule = Rule {
            is_ingress,
            remote,
            service,
        };
        if !all.contains(&rule) {
            all.push(rule);
        }
    }
    all
}

fn port(dice: &mut StdRng) -> Port {
    let mut uses = vec![
        SECOND,
        BALANCED,
        pick(dice, &[FLOATING, FLOATING, FORWARDED]),
    ];
    uses.retain(|it| {
        dice.random_bool(if [SECOND, BALANCED].contains(it) {
            0.25
        } else {
            0.6
        })
    });
    let group = pick(dice, &[None, Some(0), Some(0), Some(1), Some(1)]);
    Port { group, uses }
}

fn pick<T: Copy>(dice: &mut StdRng, all: &[T]) -> T {
    *all.choose(dice).expect("no list is empty")
}

const ROUTERS: [Option<u8>; 7] = [None, Some(0), Some(0), Some(0), Some(0), Some(1), Some(1)];
const SERVICES: [&str; 5] = [
    "ip",
    "tcp",
    "udp",
    "tcp && tcp.dst == 80",
    "udp && udp.dst >= 80 && udp.dst <= 81",
];
/// Requests in each round.
const PROBES: usize = 50;
