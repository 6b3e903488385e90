//! Sends probes all the time, and notes where they arrive.
//!
//! A probe is one packet with its number as data, and with a source port of its own, so it begins a
//! new connection. Taps see it arrive even if no program accepts it or no reply can return.
//! A way that meets a proxy also gets real requests, with their number in a header.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Result;
use rand::{SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::{sync::watch, task::JoinSet};
use weft_cni::netns::Netns;
use weft_fabric::kubelet::{Pods, running};
use weft_fabric::patience::scaled;
use weft_fabric::pod::Pod;
use weft_fabric::probe::{Family, Probe};
use weft_fabric::tap::{Direction, Tap};

use super::addresses::{OUTSIDE, SERVICE_PORT, SYSTEM, namespace_of, tenant_of};
use super::features::Feature;
use super::ways::{self, Addresses, Arrival, Directory, Way};
use crate::cases::encryption::is_plain_tunnel;
use crate::cases::packet::{echo_request_as, parse_opening, syn, udp_between};
use crate::cases::requests::{self, Reply};
use crate::cases::tenants::tenant0;

/// A handle of the [`Prober`].
#[derive(Clone, Default)]
pub(super) struct Probes(Arc<Mutex<Prober>>);

#[derive(Default)]
pub(super) struct Prober {
    pub directory: Directory,
    /// False while it only receives.
    pub is_sending: bool,
    /// The numbers of the states that nodes may have now.
    pub states: Range<usize>,
    /// All probes, by their numbers.
    pub sent: Vec<Sent>,
    /// The arrivals that were not judged yet, each with the states since its probe was sent.
    pub arrivals: Vec<(Way, Arrival, Range<usize>)>,
    /// Ways to probe before all others.
    pub urgent: VecDeque<Way>,
    /// The ways that also get requests.
    pub proxied: BTreeSet<Way>,
    /// Taps that must see no plain tunnel packet.
    pub uplinks: Vec<Tap>,
    pub plain_packet: Option<Vec<u8>>,
    /// True if kube-proxy would serve the Services of hosts and of the outside machine.
    pub is_policy_only: bool,
    /// Services stay after their removal, because their addresses must then lead nowhere.
    services: BTreeSet<(u8, Feature)>,
    ends: BTreeMap<String, End>,
    /// The number of the last single packet from each source port.
    numbers: BTreeMap<u16, usize>,
    /// Number of source ports that were taken or skipped.
    used_ports: usize,
    /// The open requests, each with its number.
    requests: JoinSet<(usize, Reply)>,
    /// The rest of the current pass over all ways.
    pass: Vec<Way>,
    /// Number of probes before the last tick.
    earlier: usize,
    /// True if one of these has only now arrived or returned, so a switch has a backlog.
    is_behind: bool,
}

pub(super) struct Sent {
    pub way: Way,
    pub arrival: Option<Arrival>,
    /// True if a reply has returned from the address and port that the probe was sent to.
    pub has_reply: bool,
    oldest_state: usize,
}

struct End {
    netns: Netns,
    /// Raw sockets for IPv4 and IPv6.
    sockets: [Socket; 2],
    taps: Vec<Tap>,
    is_pod: bool,
}

impl Probes {
    pub(super) fn lock(&self) -> MutexGuard<'_, Prober> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Probes from and to the pods of a kubelet. Returns only after an error.
    pub(super) async fn run(self, pods: watch::Receiver<Pods>) -> Result<()> {
        let mut random = StdRng::seed_from_u64(0);
        let mut due = tokio::time::Instant::now();
        loop {
            // A probe costs the switches more than its sender. On a slow or busy machine, a fixed
            // rate would starve them.
            let delay = due.elapsed();
            due += delay + (delay * 6).clamp(TICK, 10 * TICK);
            tokio::time::sleep_until(due).await;
            let pods = running(&pods.borrow());
            let mut prober = self.lock();
            prober.receive()?;
            prober.follow(&pods)?;
            prober.send_some(&mut random);
        }
    }
}

impl Prober {
    /// Adds a host or the outside machine.
    pub(super) fn add_machine(
        &mut self,
        name: &str,
        netns: &Netns,
        interfaces: &[&str],
        own: Vec<IpAddr>,
    ) -> Result<()> {
        let shown = own.clone();
        self.directory
            .insert(name.to_owned(), Addresses { own, shown });
        self.ends
            .insert(name.to_owned(), End::open(netns, interfaces)?);
        Ok(())
    }

    pub(super) fn add_service(&mut self, number: u8, kind: Feature) {
        self.services.insert((number, kind));
        self.pass.clear();
    }

    /// Makes these the pods that send and receive.
    pub(super) fn follow(&mut self, pods: &[Arc<Pod>]) -> Result<()> {
        self.ends
            .retain(|name, end| !end.is_pod || pods.iter().any(|it| it.name() == name));
        for pod in pods {
            if self.ends.contains_key(pod.name()) || namespace_of(pod.name()) == SYSTEM {
                continue;
            }
            let (shown, mut own, mut interfaces) = (pod.addresses(), pod.addresses(), vec!["eth0"]);
            if tenant_of(pod.name()).is_some() {
                own = Result::from_iter(shown.iter().map(|it| tenant0(pod, Family::of(*it))))?;
                interfaces.push("tenant0");
            }
            let (name, end) = (pod.name().to_owned(), End::open(pod.netns(), &interfaces)?);
            self.directory
                .insert(name.clone(), Addresses { own, shown });
            self.ends.insert(
                name.clone(),
                End {
                    is_pod: true,
                    ..end
                },
            );
            // Policies must hold from the first packet of a pod on.
            let mut first = self.ways();
            first.retain(|it| it.from == name || self.directory[&name].own.contains(&it.to));
            self.pass.extend(first);
        }
        Ok(())
    }

    /// Forgets the pods that have ended, because later ones may get their addresses.
    pub(super) fn forget_pods(&mut self) {
        (self.directory).retain(|name, _| self.ends.contains_key(name));
        self.pass.clear();
    }

    pub(super) fn has_open_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    pub(super) fn ways(&self) -> BTreeSet<Way> {
        let ends = Vec::from_iter(self.ends.keys());
        let mut all = ways::all(&self.directory, &ends, &self.services);
        if self.is_policy_only {
            let is_of_service = |way: &Way| way.probe.port() == Some(SERVICE_PORT);
            all.retain(|it| self.ends[&it.from].is_pod || !is_of_service(it));
            all.retain(|it| it.from != OUTSIDE);
        }
        all.extend((&all & &self.proxied).iter().flat_map(Way::requests));
        all
    }

    fn send_some(&mut self, random: &mut StdRng) {
        self.earlier = self.sent.len();
        // A probe passes the queue of ovs-vswitchd many times. If that overflows, hardly any
        // completes its way.
        if std::mem::take(&mut self.is_behind) || !self.is_sending {
            return;
        }
        if self.pass.is_empty() {
            self.pass = Vec::from_iter(self.ways());
            self.pass.shuffle(random);
        }
        for _ in 0..self.urgent.len().clamp(BATCH, URGENT_BATCH) {
            if let Some(way) = self.urgent.pop_front().or_else(|| self.pass.pop()) {
                self.send(way);
            }
        }
    }

    fn send(&mut self, way: Way) {
        if !self.ends.contains_key(&way.from) {
            return;
        }
        let (number, own) = (self.sent.len(), self.take_port(&way));
        let (end, token) = (&self.ends[&way.from], format!("{TOKEN}{number:0DIGITS$}"));
        // A pod that is being removed has no route. For all others, an error counts as a loss.
        if let Some((request, port)) = way.request.zip(way.probe.port()) {
            if let Ok(socket) = requests::socket(&end.netns, (way.source, own).into()) {
                let (to, patience) = ((way.to, port).into(), scaled(REQUEST_TIME));
                self.requests.spawn(async move {
                    let reply = requests::send(socket, to, (request, &token), patience);
                    (number, reply.await)
                });
            }
        } else {
            let data = token.as_bytes();
            let packet = match way.probe {
                Probe::Icmp => echo_request_as(own, way.source, way.to, 64, data),
                Probe::Tcp(port) => syn(way.source, way.to, (own, port), data),
                Probe::Udp(port) => udp_between(way.source, way.to, 64, (own, port), data),
            };
            let socket = &end.sockets[usize::from(way.to.is_ipv6())];
            let _ = socket.send_to(&packet, &SocketAddr::new(way.to, 0).into());
            self.numbers.insert(own, number);
        }
        self.sent.push(Sent {
            way,
            arrival: None,
            has_reply: false,
            oldest_state: self.states.start,
        });
    }

    /// Returns the source port of a new probe. The second legs of a request differ from it in the
    /// two lowest bits, so a request takes four ports.
    fn take_port(&mut self, way: &Way) -> u16 {
        let count = if way.request.is_some() { 4 } else { 1 };
        let first = self.used_ports.next_multiple_of(count);
        self.used_ports = first + count;
        for taken in first..self.used_ports {
            self.numbers.remove(&source_port(taken));
        }
        source_port(first)
    }

    fn receive(&mut self) -> Result<()> {
        let mut frames = Vec::new();
        for (name, end) in &self.ends {
            // A tap fails when its pod is removed.
            let all = end.taps.iter().flat_map(Tap::pending).flatten();
            frames.extend(
                all.filter(|it| it.direction == Direction::In)
                    .map(|it| (name.clone(), it.bytes)),
            );
        }
        for (name, frame) in frames {
            self.note(name, &frame);
        }
        while let Some(ended) = self.requests.try_join_next() {
            let (number, reply) = ended?;
            self.sent[number].has_reply = matches!(reply, Reply::Served(..) | Reply::Forbidden);
            if reply == Reply::Forbidden {
                self.arrive(number, Arrival::forbidden());
            }
        }
        for tap in &self.uplinks {
            if let Some(frame) = tap
                .pending()?
                .into_iter()
                .find(|it| is_plain_tunnel(&it.bytes))
            {
                self.plain_packet = Some(frame.bytes);
            }
        }
        Ok(())
    }

    /// Notes a received frame. `None`: it is neither a probe nor a reply.
    fn note(&mut self, at: String, frame: &[u8]) -> Option<()> {
        let (from, to, data) = parse_opening(frame)?;
        if to.port() >= FIRST_PORT {
            let number = *self.numbers.get(&to.port())?;
            let sent = &mut self.sent[number];
            let port = match sent.way.probe {
                Probe::Icmp => 0,
                Probe::Tcp(port) | Probe::Udp(port) => port,
            };
            if !sent.has_reply && sent.way.from == at && from == (sent.way.to, port).into() {
                sent.has_reply = true;
                self.is_behind |= number < self.earlier;
            }
            return Some(());
        }
        // Hosts forward the probes of others, and the underlay floods some.
        let is_receiver =
            self.ends[&at].is_pod || at == OUTSIDE && self.directory[&at].own.contains(&to.ip());
        let (_, token) = str::from_utf8(data).ok()?.split_once(TOKEN)?;
        let number: usize = token.get(..DIGITS)?.parse().ok()?;
        let sent = self.sent.get(number).filter(|_| is_receiver)?;
        // A request needs several round trips, so it may well take longer than a tick.
        self.is_behind |= number < self.earlier && sent.way.request.is_none();
        let source = from.ip();
        self.arrive(number, Arrival { at, source });
        Some(())
    }

    fn arrive(&mut self, number: usize, arrival: Arrival) {
        let sent = &mut self.sent[number];
        sent.arrival = Some(arrival.clone());
        let states = sent.oldest_state..self.states.end;
        self.arrivals.push((sent.way.clone(), arrival, states));
    }
}

impl End {
    fn open(netns: &Netns, interfaces: &[&str]) -> Result<End> {
        let with_header = Some(Protocol::from(nix::libc::IPPROTO_RAW));
        let open = |domain| Socket::new(domain, Type::RAW.nonblocking(), with_header);
        let [ipv4, ipv6] = netns.run(|| [Domain::IPV4, Domain::IPV6].map(open))?;
        let taps = interfaces.iter().map(|it| Tap::open(netns, it));
        Ok(End {
            netns: netns.clone(),
            sockets: [ipv4?, ipv6?],
            taps: taps.collect::<Result<_, _>>()?,
            is_pod: false,
        })
    }
}

fn source_port(number: usize) -> u16 {
    FIRST_PORT + u16::try_from(number % PORTS).expect("PORTS fits")
}

pub(super) const TICK: Duration = Duration::from_millis(50);
/// Probes in a tick.
const BATCH: usize = 3;
const URGENT_BATCH: usize = 16;
const TOKEN: &str = "probe ";
/// Length of the number after the token.
const DIGITS: usize = 12;
/// Time after which a request is given up.
const REQUEST_TIME: Duration = Duration::from_secs(2);
/// Source ports are those of Linux. weft gives the others to translated clients of a host.
const FIRST_PORT: u16 = 32_768;
const PORTS: usize = 28_232;
