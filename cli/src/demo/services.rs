//! Services: every port of every Service, probed from every pod.
//!
//! ```text
//! manifests ─▶ expected endpoints ─────────────┐
//! rows of the northbound database ─▶ addresses ─┴▶ 20 attempts for each pod and port ─▶ pods that answered
//! ```
//!
//! A *silent* endpoint does not listen on the target port. A Service serves only the pods on the
//! router of its namespace. If the result depends on the endpoint that a connection gets, any
//! result is accepted, unless a pod answers that is no endpoint.
//!
//! Must not: guess the address of a Service; it comes from the database.

mod slices;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
    net::SocketAddr,
    sync::Arc,
};

use anyhow::{Result, bail};
use futures::{StreamExt, stream};
use k8s_openapi::{
    api::core::v1::Service as ServiceObject, apimachinery::pkg::util::intstr::IntOrString,
};
use weft_fabric::{
    expectation::{PodFacts, ServiceFacts, is_served},
    pod::Pod,
    probe::ask,
    responder::Transport,
};
use weft_northd::index::{Object, Pod as PodObject, Protocol};
use weft_ovsdb::{Connection, Operation, OperationResult};
use weft_schema::{Table, keys, nb::LoadBalancer};

use super::{manifests::transport, policies::Policies, report::Service};
use crate::terminal::{Colour, Tone};

pub(super) use slices::Running;

/// Returns the facts about Service ports, ordered by name. Headless Services have no ports.
pub(super) fn facts(
    objects: &[Object],
    router_of: impl Fn(&str) -> Option<String>,
    running: &Running<'_>,
) -> Vec<ServiceFacts> {
    let mut services = BTreeMap::new();
    let mut pods = Vec::new();
    let mut slices: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for object in objects {
        let reference = object.reference();
        match object.clone() {
            Object::Service(service) => {
                services.insert((reference.namespace, reference.name), service);
            }
            Object::Pod(pod) => pods.push(pod),
            Object::EndpointSlice(slice) => {
                let labels = slice.metadata.labels.as_ref();
                if let Some(service) = labels.and_then(|it| it.get("kubernetes.io/service-name")) {
                    let service = (reference.namespace, service.clone());
                    slices.entry(service).or_default().push(*slice);
                }
            }
            _ => {}
        }
    }
    let mut facts = Vec::new();
    for ((namespace, name), service) in services {
        let selected: Vec<(String, &PodObject)> = pods
            .iter()
            .filter(|pod| *pod.namespace == *namespace && is_selected(&service, pod))
            .map(|pod| (format!("{}/{}", pod.namespace, pod.name), &**pod))
            .collect();
        let slices = slices
            .remove(&(namespace.clone(), name.clone()))
            .unwrap_or_default();
        for (port_name, protocol, port, target) in ports(&service) {
            let listens = |pod: &PodObject| {
                pod.ports.iter().any(|declared| {
                    let is_target = match &target {
                        IntOrString::Int(number) => i32::from(declared.number) == *number,
                        IntOrString::String(name) => declared.name.as_ref() == Some(name),
                    };
                    is_target && Some(declared.protocol) == protocol
                })
            };
            // A pod without a port of this name is not an endpoint.
            let is_endpoint =
                |pod: &PodObject| listens(pod) || matches!(target, IntOrString::Int(_));
            let endpoints = selected.iter().filter(|(_, pod)| is_endpoint(pod));
            let (listening, silent): (Vec<_>, Vec<_>) =
                endpoints.partition(|(_, pod)| listens(pod));
            let mut of_port = ServiceFacts {
                name: format!("{namespace}/{name}"),
                router: router_of(&namespace),
                transport: protocol.and_then(transport),
                port,
                endpoints: listening
                    .into_iter()
                    .map(|(name, _)| name.clone())
                    .collect(),
                has_silent_endpoints: !silent.is_empty(),
            };
            slices::add(&mut of_port, &port_name, &slices, running);
            facts.push(of_port);
        }
    }
    facts
}

/// Returns name, protocol, number and target of each port, if the Service has an address.
fn ports(service: &ServiceObject) -> Vec<(String, Option<Protocol>, u16, IntOrString)> {
    let spec = service.spec.clone().unwrap_or_default();
    if spec.cluster_ip.as_deref() == Some("None") || spec.type_.as_deref() == Some("ExternalName") {
        return Vec::new();
    }
    let ports = spec.ports.unwrap_or_default().into_iter();
    let read = ports.filter_map(|port| {
        let number = u16::try_from(port.port).ok().filter(|port| *port > 0)?;
        let target = match port.target_port {
            None | Some(IntOrString::Int(0)) => IntOrString::Int(port.port),
            Some(target) => target,
        };
        Some((
            port.name.unwrap_or_default(),
            Protocol::read(port.protocol.as_deref()),
            number,
            target,
        ))
    });
    read.collect()
}

fn is_selected(service: &ServiceObject, pod: &PodObject) -> bool {
    let spec = service.spec.as_ref();
    let selector = spec.and_then(|spec| spec.selector.as_ref());
    selector.is_some_and(|selector| {
        let has = |(key, value)| pod.labels.get(key) == Some(value);
        !selector.is_empty() && selector.iter().all(has)
    })
}

/// Virtual addresses of Services, by `namespace/name`, protocol and port.
pub(super) type Addresses = BTreeMap<(String, String, u16), Vec<SocketAddr>>;

/// The key of a port in [`Addresses`].
fn key(service: &ServiceFacts) -> (String, String, u16) {
    (
        service.name.clone(),
        protocol(service).to_owned(),
        service.port,
    )
}

fn protocol(service: &ServiceFacts) -> &'static str {
    match service.transport {
        Some(Transport::Tcp) => "tcp",
        Some(Transport::Udp) => "udp",
        None => "sctp",
    }
}

/// Reads the addresses of the Services from the northbound database.
pub(super) async fn addresses(northbound: &Connection) -> Result<Addresses> {
    let select = Operation::Select {
        table: LoadBalancer::NAME.into(),
        conditions: vec![],
        columns: None,
    };
    let results = northbound.transact(vec![select]).await?;
    let Some(OperationResult::Rows(rows)) = results.into_iter().next() else {
        bail!("the northbound database sent an unexpected answer to a select");
    };
    let mut addresses = Addresses::new();
    for (uuid, row) in rows {
        let row = LoadBalancer::from_row(uuid, &row)?;
        let id = |key| row.external_ids.get(key);
        let (Some(namespace), Some(name)) = (id(keys::NAMESPACE), id(keys::SERVICE)) else {
            continue;
        };
        // These load balancers serve hosts only.
        if row.name.ends_with("@hosts") {
            continue;
        }
        let protocol = row.protocol.clone().unwrap_or_default();
        for vip in row
            .vips
            .keys()
            .filter_map(|vip| vip.parse::<SocketAddr>().ok())
        {
            let at = (format!("{namespace}/{name}"), protocol.clone(), vip.port());
            addresses.entry(at).or_default().push(vip);
        }
    }
    Ok(addresses)
}

/// Probes every port of every Service from every pod. A row counts as reached if an endpoint
/// answered every attempt.
pub(super) async fn probe(
    pods: &[Arc<Pod>],
    pod_facts: &BTreeMap<String, PodFacts>,
    policies: &Policies,
    services: &[ServiceFacts],
    addresses: &Addresses,
) -> Vec<Service> {
    let nothing = PodFacts::default();
    let rows = pods
        .iter()
        .flat_map(|from| services.iter().map(move |service| (from, service)));
    stream::iter(rows)
        .map(|(from, service)| {
            let facts = pod_facts.get(from.name()).unwrap_or(&nothing);
            let proto = protocol(service);
            let vips = addresses.get(&key(service)).map_or(&[][..], Vec::as_slice);
            async move {
                let (answers, tries) = match service.transport {
                    Some(transport) if !vips.is_empty() => try_often(from, vips, transport).await,
                    _ => (Vec::new(), TRIES),
                };
                let has_others = answers.iter().any(|name| !service.endpoints.contains(name));
                // If weft gave the Service no address, it has logged the reason.
                let is_served = is_served(facts, service).filter(|_| !vips.is_empty());
                let expected = match policies.pass_to_service(from.name(), service, pod_facts) {
                    Some(true) => is_served,
                    Some(false) => Some(false),
                    None => is_served.filter(|is_served| !is_served),
                };
                Service {
                    from: from.name().to_owned(),
                    to: service.name.clone(),
                    port: service.port,
                    proto,
                    reached: answers.len() == tries && !has_others,
                    is_as_expected: match expected {
                        None => !has_others,
                        Some(true) => answers.len() == tries && !has_others,
                        Some(false) => answers.is_empty(),
                    },
                    endpoints: BTreeSet::from_iter(answers).into_iter().collect(),
                }
            }
        })
        .buffered(AT_A_TIME)
        .collect()
        .await
}

/// Probes the addresses of a Service in turns. Returns the pods that answered, and the number of
/// attempts. If no address answers its first attempt, it stops there, because every failed attempt
/// takes a second.
async fn try_often(from: &Pod, vips: &[SocketAddr], transport: Transport) -> (Vec<String>, usize) {
    let turns = vips.iter().cycle().take(TRIES.max(vips.len()));
    let mut answers = Vec::new();
    for (tried, vip) in turns.enumerate() {
        if tried >= vips.len() && answers.is_empty() {
            break;
        }
        answers.extend(ask(from, *vip, transport).await);
    }
    (answers, TRIES.max(vips.len()))
}

/// Renders one line for each port of a Service.
pub(super) fn render(services: &[Service], colour: Colour) -> String {
    let mut ports: Vec<(&str, &str, u16)> = Vec::new();
    for row in services {
        let port = (row.to.as_str(), row.proto, row.port);
        if !ports.contains(&port) {
            ports.push(port);
        }
    }
    let label = |(to, proto, port): &(&str, &str, u16)| format!("{to} {port}/{proto}");
    let width = ports.iter().map(|port| label(port).chars().count()).max();
    let width = width.unwrap_or(0);
    let mut text = String::new();
    for port in &ports {
        let rows = || {
            services
                .iter()
                .filter(|row| (row.to.as_str(), row.proto, row.port) == *port)
        };
        let reached = rows().filter(|row| row.reached).count();
        let endpoints: BTreeSet<&str> = rows()
            .flat_map(|row| row.endpoints.iter().map(String::as_str))
            .collect();
        let wrong: Vec<&str> = rows()
            .filter(|row| !row.is_as_expected)
            .map(|row| row.from.as_str())
            .collect();
        let tone = match (wrong.is_empty(), reached) {
            (false, _) => Tone::Bad,
            (true, 0) => Tone::Faint,
            (true, _) => Tone::Good,
        };
        let from = colour.paint(tone, format!("from {reached} of {} pods", rows().count()));
        let by = match endpoints.is_empty() {
            true => "no pod answers".to_owned(),
            false => Vec::from_iter(endpoints).join(", "),
        };
        let _ = writeln!(text, "  {:width$}   {from}   {by}", label(port));
        if !wrong.is_empty() {
            let line = format!("unexpected result from {}", wrong.join(", "));
            let _ = writeln!(text, "  {:width$}   {}", "", colour.paint(Tone::Bad, line));
        }
    }
    text
}

/// Attempts for each pod and port.
const TRIES: usize = 20;
const AT_A_TIME: usize = 64;

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::demo::manifests::Reader;

    fn row(from: &str, to: &str, endpoints: &[&str], is_as_expected: bool) -> Service {
        Service {
            from: from.to_owned(),
            to: to.to_owned(),
            port: 80,
            proto: "tcp",
            reached: !endpoints.is_empty(),
            endpoints: endpoints.iter().map(|name| (*name).to_owned()).collect(),
            is_as_expected,
        }
    }

    #[test]
    fn the_facts_of_the_example_have_the_expected_endpoints() {
        let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/services");
        let router = |namespace: &str| (namespace == "red").then(|| "red".to_owned());
        let objects = Reader::new(&directory).objects().expect("read");
        let facts = facts(&objects, router, &Running::default());
        let lines: Vec<String> = facts
            .iter()
            .map(|facts| {
                let endpoints = Vec::from_iter(facts.endpoints.iter().map(String::as_str));
                format!("{} {} {}", facts.name, facts.port, endpoints.join(" "))
            })
            .collect();
        assert_eq!(
            lines,
            [
                "office/names 53 office/names-0 office/names-1",
                "office/names 53 office/names-0 office/names-1",
                "red/app 80 red/app-0 red/app-1",
                "shop/sold-out 80 ",
                "shop/web 80 shop/blue-0 shop/blue-1 shop/green-0",
            ]
        );
        let on = |router: Option<&str>| PodFacts {
            router: router.map(str::to_owned),
            ..PodFacts::default()
        };
        let served = |from| Vec::from_iter(facts.iter().map(|facts| is_served(&on(from), facts)));
        let yes = Some(true);
        let no = Some(false);
        assert_eq!(served(None), [yes, yes, no, no, yes]);
        assert_eq!(served(Some("red")), [no, no, yes, no, no]);
    }

    #[test]
    fn each_port_has_a_line_with_its_endpoints_and_unexpected_results() {
        let rows = [
            row("a/x", "a/web", &["a/y", "a/x"], true),
            row("a/x", "a/none", &[], true),
            row("a/y", "a/web", &["a/y"], true),
            row("a/y", "a/none", &[], false),
        ];
        assert_eq!(
            render(&rows, Colour::Off),
            "  a/web 80/tcp    from 2 of 2 pods   a/x, a/y\n  \
             a/none 80/tcp   from 0 of 2 pods   no pod answers\n  \
             \x20               unexpected result from a/y\n"
        );
    }
}
