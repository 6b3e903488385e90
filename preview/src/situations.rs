//! Finds the pairs of ends that no trace can distinguish, and traces one of them.
//!
//! The *situation* of a pair is what its packets meet in both worlds: the kinds of the ends, the
//! way between them, and the shapes of the ACLs that have the other end as a peer. A changed
//! workload has a pair with each of thousands of others, but these have only a few situations.
//!
//! A *world* is the network before (0) or after (1) the change. An *end* is a sender or a receiver
//! (`ends.rs`), and a *front* is a port of a Service. An ACL's *shape* is all of it except its
//! peers (`rules.rs`). A *restricted* interface is the first of a tenant's pod, and reaches only a
//! few peers.
//!
//! Invariant: in the pairs of a situation, the rules at the same position have the same shape. So
//! the position of the deciding rule holds for all of them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use rustc_hash::FxHashMap;
use weft_inspect::internal::{Fate, Opening};
use weft_schema::internal::cilium::Class;
use weft_schema::service::host_port;

use crate::ends::{End, Ends, Kind};
use crate::excerpt::Excerpt;
use crate::ports::Ports;
use crate::world::Interface;

/// A sender and a receiver, in one address family: 0 for IPv4, 1 for IPv6.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pair {
    pub(crate) from: usize,
    pub(crate) to: Receiver,
    pub(crate) family: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Receiver {
    End(usize),
    Front(usize),
}

/// The effect of the change on some ports of a pair.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Shift {
    StaysOpen,
    StaysClosed,
    Closes(Reason),
    Opens(Reason),
}

/// Why a verdict changes. In a situation, rules are positions among those that a pair meets. After
/// [`Situations::resolve`], they are positions among all rules.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Reason {
    Denied(usize),
    Allowed(Vec<usize>),
    NoLongerDenied(usize),
    Other(Arc<str>),
}

/// The ACLs with HTTP rules that an open connection meets in each world, as positions among all
/// rules.
pub(crate) type Proxied = [Vec<usize>; 2];

/// See the [module](self).
pub(crate) struct Situations<'a> {
    ends: &'a Ends,
    numbers: FxHashMap<Vec<u32>, usize>,
    /// One pair of each situation, and its ranges of ports.
    examples: Vec<(Pair, Vec<Ports>)>,
    /// For each situation, the effect on each range. Empty before [`Situations::trace`].
    pub(crate) shifts: Vec<Vec<(Ports, Shift)>>,
    /// The same as if each range had the opposite verdict before the change. So each closes or
    /// opens, and has the reason of its verdict after the change.
    pub(crate) verdicts: Vec<Vec<(Ports, Shift)>>,
    /// The HTTP and DNS rules that limit an open connection only before the change, and only after
    /// it, as positions among all rules.
    pub(crate) filters: [BTreeSet<usize>; 2],
    /// For each situation, the ranges that stay open, with their HTTP rules.
    pub(crate) proxied: Vec<Vec<(Ports, Proxied)>>,
    /// Number of the ranges of ports in `examples`.
    ranges: usize,
    /// The situation of the pair that was described last.
    key: Vec<u32>,
    /// The rules that this pair meets.
    met: [Vec<usize>; 2],
}

/// The interfaces and addresses of a pair in one world.
struct Route<'a> {
    sender: &'a Interface,
    source: IpAddr,
    /// `None` for a front.
    receiver: Option<&'a Interface>,
    destination: IpAddr,
}

impl<'a> Situations<'a> {
    pub(crate) fn new(ends: &'a Ends) -> Self {
        Situations {
            ends,
            numbers: FxHashMap::default(),
            examples: Vec::new(),
            shifts: Vec::new(),
            verdicts: Vec::new(),
            filters: Default::default(),
            proxied: Vec::new(),
            ranges: 0,
            key: Vec::new(),
            met: Default::default(),
        }
    }

    /// Describes a pair for the next calls. Returns whether its worlds differ.
    pub(crate) fn describe(&mut self, pair: Pair) -> bool {
        self.key.clear();
        self.describe_in(pair, 0);
        let length = self.key.len();
        self.key.push(u32::MAX);
        self.describe_in(pair, 1);
        self.key[..length] != self.key[length + 1..] || self.has_changed_front(pair)
    }

    /// Has the situation of the described pair traced, unless there are too many.
    pub(crate) fn request(&mut self, pair: Pair) {
        if self.ranges >= RANGES_MAX || self.number().is_some() {
            return;
        }
        let ranges = match pair.to {
            Receiver::Front(front) => {
                let id = &self.ends.fronts[front].id;
                vec![Ports::one(id.protocol, id.port)]
            }
            Receiver::End(_) => {
                let rules = self
                    .met
                    .iter()
                    .flatten()
                    .map(|it| &self.ends.rules.all[*it]);
                Ports::divided(rules.flat_map(|it| it.bounds.iter().copied()))
            }
        };
        self.ranges += ranges.len();
        self.numbers.insert(self.key.clone(), self.examples.len());
        self.examples.push((pair, ranges));
    }

    /// Returns the situation of the described pair. `None` if it is not traced.
    pub(crate) fn number(&self) -> Option<usize> {
        self.numbers.get(&self.key).copied()
    }

    /// Returns a reason of the described pair's situation, with the rules of this pair.
    pub(crate) fn resolve(&self, reason: &Reason) -> Reason {
        let [before, after] = &self.met;
        match reason {
            Reason::Denied(rule) => Reason::Denied(after[*rule]),
            Reason::Allowed(rules) => Reason::Allowed(rules.iter().map(|it| after[*it]).collect()),
            Reason::NoLongerDenied(rule) => Reason::NoLongerDenied(before[*rule]),
            Reason::Other(_) => reason.clone(),
        }
    }

    /// Returns whether both ends have the pair's family in any world.
    pub(crate) fn exists(&self, pair: Pair) -> bool {
        (0..2).any(|world| self.route(pair, world).is_ok())
    }

    /// Traces the first port of each range of each situation, in both worlds.
    pub(crate) fn trace(&mut self) {
        let mut fates = [0, 1].map(|world| self.trace_in(world).into_iter());
        for (pair, ranges) in std::mem::take(&mut self.examples) {
            self.describe(pair);
            let absences = [0, 1].map(|world| self.route(pair, world).err());
            let mut proxied = Vec::new();
            let shifts = ranges.into_iter().map(|ports| {
                let mut fates = [0, 1].map(|world| match absences[world] {
                    None => fates[world].next().unwrap_or_default(),
                    Some(absence) => Fate {
                        cause: absence.text().to_owned(),
                        ..Fate::default()
                    },
                });
                let shift = self.shift(pair, &fates);
                if shift == Shift::StaysOpen {
                    proxied.push((ports, self.compare_filters(&fates)));
                }
                fates[0] = Fate {
                    is_delivered: !fates[1].is_delivered,
                    ..Fate::default()
                };
                ((ports, shift), (ports, self.shift(pair, &fates)))
            });
            let (shifts, verdicts) = shifts.unzip();
            self.shifts.push(shifts);
            self.verdicts.push(verdicts);
            self.proxied.push(proxied);
        }
    }

    /// Returns the HTTP rules that the fates of the described pair have met, and notes the filters
    /// that only one has.
    fn compare_filters(&mut self, fates: &[Fate; 2]) -> Proxied {
        let rules = &self.ends.rules.all;
        let deciding = |world: usize| {
            let met = self.met[world].iter().copied();
            met.filter(move |it| fates[world].acls.contains(&rules[*it].row.uuid))
        };
        let proxied = [0, 1].map(|it| deciding(it).filter(|it| rules[*it].is_proxied()).collect());
        let filters = [0, 1].map(|world| {
            let is_isolated = (self.met[world].iter()).any(|it| rules[*it].denies_other_queries());
            Vec::from_iter(deciding(world).filter_map(|it| {
                let queries = rules[it].queries().filter(|_| is_isolated);
                Some((it, rules[it].requests().or(queries)?))
            }))
        });
        for (own, other) in [(0, 1), (1, 0)] {
            let is_kept = |text| filters[other].iter().any(|it| it.1 == text);
            let changed = filters[own].iter().filter(|it| !is_kept(it.1));
            self.filters[own].extend(changed.map(|it| it.0));
        }
        proxied
    }

    fn has_changed_front(&self, pair: Pair) -> bool {
        matches!(pair.to, Receiver::Front(front) if self.ends.fronts[front].is_changed())
    }

    fn route(&self, pair: Pair, world: usize) -> Result<Route<'a>, Absence> {
        let ends = self.ends;
        let from = ends.all[pair.from].states[world].as_ref();
        let from = from.ok_or(Absence::Sender)?;
        let (sender, receiver, destination) = match pair.to {
            Receiver::End(number) => {
                let end = &ends.all[number];
                let to = end.states[world].as_ref().ok_or(Absence::Receiver)?;
                let receiver = to.towards(from.main.router);
                let machine = match end.kind {
                    Kind::Node(_, own) if !ends.are_local(pair.from, number) => own[pair.family],
                    _ => None,
                };
                let destination = machine.or(receiver.addresses[pair.family]);
                (from.towards(to.main.router), Some(receiver), destination)
            }
            Receiver::Front(front) => {
                let front = &ends.fronts[front];
                let vip = front.vips[world][pair.family].as_ref();
                let first = from.first.as_ref().filter(|_| front.is_dns);
                let address = vip.ok_or(Absence::Front)?.address;
                (first.unwrap_or(&from.main), None, Some(address))
            }
        };
        let own = sender.addresses[pair.family].ok_or(Absence::Address)?;
        let machine = match (&ends.all[pair.from].kind, pair.to) {
            (Kind::Node(_, machine), Receiver::End(to))
                if ends.is_beside && !ends.are_local(pair.from, to) =>
            {
                machine[pair.family]
            }
            _ => None,
        };
        Ok(Route {
            sender,
            source: machine.unwrap_or(own),
            receiver,
            destination: destination.ok_or(Absence::Address)?,
        })
    }

    /// Returns the endpoints of a pair's front, each with its pod or host if the sample has it.
    fn endpoints(&self, pair: Pair, world: usize) -> Vec<(IpAddr, Option<(usize, &'a Interface)>)> {
        let (ends, Receiver::Front(front)) = (self.ends, pair.to) else {
            return Vec::new();
        };
        let front = &ends.fronts[front];
        let namespace = Arc::from(front.id.service.split('/').next().unwrap_or_default());
        let vip = front.vips[world][pair.family].iter();
        let endpoints = vip.flat_map(|it| &it.endpoints).map(|endpoint| {
            let end = ends.pod_with(world, &(Arc::clone(&namespace), endpoint.ip()));
            let end = end.or_else(|| ends.hosts.get(&endpoint.ip()).copied());
            let pod = end.and_then(|it| Some((it, &ends.all[it].states[world].as_ref()?.main)));
            (endpoint.ip(), pod)
        });
        endpoints.collect()
    }

    /// Appends to `key` all that can decide about the pair's packets in one world. Equal keys mean
    /// the same situation, so the key has the shapes of rules and not the rules themselves.
    fn describe_in(&mut self, pair: Pair, world: usize) {
        self.met[world].clear();
        let route = match self.route(pair, world) {
            Ok(route) => route,
            Err(absence) => return self.key.push(absence as u32),
        };
        let (ends, number) = (self.ends, |it: usize| u32::try_from(it).unwrap_or(0));
        let (from, sender) = (&ends.all[pair.from], route.sender);
        self.key.extend([
            number(pair.family),
            class(from),
            sender.is_restricted.into(),
        ]);
        match (pair.to, route.receiver) {
            (Receiver::End(to), Some(receiver)) => {
                let is_leaving = receiver.port.is_none();
                self.key.extend([
                    class(&ends.all[to]),
                    receiver.is_restricted.into(),
                    (sender.router == receiver.router).into(),
                    ends.are_local(pair.from, to).into(),
                    if is_leaving { sender.egress } else { 0 },
                ]);
                self.meet(world, &route, route.destination, Some(receiver));
            }
            (Receiver::Front(front) | Receiver::End(front), _) => {
                // Source ranges may distinguish any two clients outside the cluster.
                let client = if from.is_outside() { pair.from } else { 0 };
                let front = [u32::MAX, number(front), number(client), sender.router];
                self.key.extend(front);
                for (address, pod) in self.endpoints(pair, world) {
                    let is_local = |it: usize| it == pair.from || ends.are_local(pair.from, it);
                    self.key.push(pod.is_some_and(|it| is_local(it.0)).into());
                    self.meet(world, &route, address, pod.map(|it| it.1));
                }
            }
        }
    }

    /// Adds the rules of both ends that have the other end as a peer.
    fn meet(&mut self, world: usize, route: &Route<'_>, to: IpAddr, receiver: Option<&Interface>) {
        let (rules, sender) = (&self.ends.rules.all, route.sender);
        let (groups, ingress) =
            receiver.map_or((&[][..], &[][..]), |it| (&it.groups, &it.rules[1]));
        let (to, from) = match receiver {
            Some(it) => ((to, it.class_for(sender)), sender.class_for(it)),
            None if self.ends.ranges.is_outside(to) => ((to, Class::World), Class::Pod),
            None => ((to, Class::Pod), Class::Pod),
        };
        let egress = sender.rules[0].iter();
        let egress = egress.filter(|it| rules[**it].has_peer(to, groups));
        let (ingress, from) = (ingress.iter(), (route.source, from));
        let ingress = ingress.filter(|it| rules[**it].has_peer(from, &sender.groups));
        for rule in egress.chain(ingress) {
            self.key.push(rules[*rule].shape);
            self.met[world].push(*rule);
        }
        self.key.push(0);
    }

    /// Traces the examples that exist in a world. Returns a fate for each of their ranges, in
    /// order.
    fn trace_in(&self, world: usize) -> Vec<Fate> {
        let (ends, mut excerpt) = (self.ends, Excerpt::default());
        let hosts = ends.all.iter().filter(|it| it.is_node());
        let any_host = hosts.filter_map(|it| it.states[world].as_ref()).next();
        for (pair, ranges) in &self.examples {
            let Ok(route) = self.route(*pair, world) else {
                continue;
            };
            let endpoints = self.endpoints(*pair, world).into_iter();
            let pods = endpoints.filter_map(|it| Some(it.1?.1));
            let mut used = Vec::from_iter(route.receiver.into_iter().chain(pods));
            used.extend(any_host.map(|it| &it.main));
            // Packets from outside arrive at the receiver's node.
            let client = route.sender.port.is_none().then_some(route.source);
            let from = match (client, used.first().and_then(|it| it.node_name())) {
                (Some(_), Some(node)) => host_port(node),
                _ => route.sender.name().to_owned(),
            };
            let is_own = route.sender.addresses[pair.family] == Some(route.source);
            let client = client.or((!is_own).then_some(route.source));
            for interface in used.into_iter().chain([route.sender]) {
                excerpt.add(interface, &ends.rules);
            }
            let to = match pair.to {
                Receiver::End(to) if class(&ends.all[to]) == POD => route.receiver,
                Receiver::End(_) => None,
                Receiver::Front(front) => {
                    excerpt.services.insert(&ends.fronts[front].id.service);
                    None
                }
            };
            excerpt.openings.extend(ranges.iter().map(|ports| Opening {
                from: from.clone(),
                client,
                to: to.map(|it| it.name().to_owned()),
                target: route.destination,
                protocol: ports.protocol,
                port: ports.first,
                resolved: (route.receiver).map_or_else(Vec::new, |it| it.domains.clone()),
            }));
        }
        excerpt.trace(&ends.worlds[world], &ends.rules)
    }

    /// Compares the fates of the described pair.
    fn shift(&self, pair: Pair, [before, after]: &[Fate; 2]) -> Shift {
        let rules = &self.ends.rules.all;
        let [earlier, later] = [(0, before), (1, after)].map(|(world, fate)| {
            let met = &self.met[world];
            let positions = fate.acls.iter().filter_map(|acl| {
                let position = met.iter().position(|it| rules[*it].row.uuid == *acl)?;
                Some((position, &rules[met[position]]))
            });
            Vec::from_iter(positions)
        });
        match (before.is_delivered, after.is_delivered) {
            (true, true) => Shift::StaysOpen,
            (false, false) => Shift::StaysClosed,
            (true, false) => Shift::Closes(match later.iter().find(|it| it.1.denies()) {
                Some((position, _)) => Reason::Denied(*position),
                None if self.is_across_routers(pair) => {
                    Reason::Other("the ends are in different networks".into())
                }
                None => Reason::Other(after.cause.as_str().into()),
            }),
            (false, true) => {
                let denial = earlier.iter().find(|it| it.1.denies());
                let allowing = later.iter().filter(|(_, rule)| {
                    rule.allows() && denial.is_none_or(|it| it.1.is_egress() == rule.is_egress())
                });
                let mut allowing = Vec::from_iter(allowing.map(|it| it.0));
                allowing.sort_unstable();
                allowing.dedup();
                Shift::Opens(match denial {
                    _ if !allowing.is_empty() => Reason::Allowed(allowing),
                    Some((position, _)) => Reason::NoLongerDenied(*position),
                    None => Reason::Other("no policy applies".into()),
                })
            }
        }
    }

    fn is_across_routers(&self, pair: Pair) -> bool {
        let route = self.route(pair, 1).ok();
        let ends = route.and_then(|it| Some((it.sender, it.receiver?)));
        ends.is_some_and(|(one, other)| {
            one.router != other.router || one.is_restricted || other.is_restricted
        })
    }
}

/// Why a pair has no packets in a world. The values differ from those of address families.
#[derive(Clone, Copy)]
enum Absence {
    Sender = 2,
    Receiver,
    Front,
    Address,
}

impl Absence {
    fn text(self) -> &'static str {
        match self {
            Absence::Sender => "the sender is gone",
            Absence::Receiver => "the receiver is gone",
            Absence::Front => "the Service or its port is gone",
            Absence::Address => "an end has no address of this family",
        }
    }
}

impl Reason {
    /// Describes a resolved reason.
    pub(crate) fn text(&self, ends: &Ends) -> String {
        let name = |rule: &usize| ends.rules.all[*rule].name();
        match self {
            Reason::Denied(rule) => format!("denied by {}", name(rule)),
            Reason::Allowed(rules) => {
                let mut names = Vec::from_iter(rules.iter().map(name));
                names.dedup();
                format!("allowed by {}", names.join(" and "))
            }
            Reason::NoLongerDenied(rule) => format!("no longer denied by {}", name(rule)),
            Reason::Other(text) => text.to_string(),
        }
    }
}

fn class(end: &End) -> u32 {
    match end.kind {
        Kind::Pods(..) | Kind::Twin => POD,
        Kind::Node(..) => 1,
        Kind::Outside(_) | Kind::Domain(_) | Kind::Resolved => 2,
    }
}

const POD: u32 = 0;
/// Most ranges of ports in all situations. Each takes a trace in each world.
const RANGES_MAX: usize = 100_000;
