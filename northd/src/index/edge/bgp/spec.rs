//! Parses MetalLB's BGPPeer, BGPAdvertisement, BFDProfile and Community.
//!
//! An invalid value makes weft ignore the whole object. So does a field that weft cannot honour, if
//! routes would otherwise reach more routers than intended.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

use k8s_openapi::api::core::v1::SecretReference;
use k8s_openapi::jiff::SignedDuration;
use serde::Deserialize;
use serde_json::Value;
use weft_bgp::internal::{Bfd, Password, Peer, PeerAsn};

use crate::index::edge::metallb::{Advertisement, Selectors, WrittenSelectors};
use crate::index::objects::annotations;
use crate::index::objects::document::{Document, Problem, Unknown, check_unknown};

/// The meaning of an object of any of the kinds for BGP.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) enum Content {
    Peer(Box<WrittenPeer>),
    Advertisement(Box<WrittenAdvertisement>),
    Profile(Bfd),
    /// Communities by their names.
    Aliases(BTreeMap<String, Community>),
    /// The object has no effect.
    #[default]
    Ignored,
}

/// A BGPPeer, before its profile is looked up.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WrittenPeer {
    pub(super) peer: Peer,
    /// Name of the Secret with the password.
    pub(super) secret: Option<String>,
    /// Name of its BFDProfile.
    pub(super) profile: Option<String>,
    pub(super) is_dual_stack: bool,
    /// The nodes that may be next hops of its routes.
    pub(super) nodes: Selectors,
}

/// A BGPAdvertisement, before its peers and communities are looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WrittenAdvertisement {
    pub(super) selection: Advertisement,
    pub(super) origins: BTreeSet<Origin>,
    /// Lengths of the prefixes that addresses of pools are rounded to: for IPv4, and for IPv6.
    pub(super) lengths: (u8, u8),
    pub(super) local_preference: Option<u32>,
    pub(super) communities: Vec<String>,
    /// Names of BGPPeers. Empty for all.
    pub(super) peers: Vec<String>,
}

/// The kind of addresses that a route leads to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// A load balancer address of a pool.
    Pools,
    /// A block of pod addresses.
    Pods,
    /// An egress address.
    Egress,
}

/// A community (RFC 1997), or a large one (RFC 8092).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Community {
    Standard(u32),
    Large([u32; 3]),
}

impl Community {
    /// Parses `65000:1` or `large:65000:1:2`.
    pub(super) fn parse(text: &str) -> Option<Self> {
        match Vec::from_iter(text.splitn(5, ':'))[..] {
            ["large", a, b, c] => Some(Self::Large([
                a.parse().ok()?,
                b.parse().ok()?,
                c.parse().ok()?,
            ])),
            [high, low] => {
                let (high, low): (u16, u16) = (high.parse().ok()?, low.parse().ok()?);
                Some(Self::Standard(u32::from(high) << 16 | u32::from(low)))
            }
            _ => None,
        }
    }
}

pub(crate) fn read_peer(
    object: &Document,
    problems: &mut Vec<Problem>,
) -> Result<Content, Problem> {
    let spec: PeerSpec = object.spec()?;
    check_unknown("spec", &spec.unknown, &["nodeSelectors"], problems)?;
    if given(spec.vrf).is_some() {
        return Err(problem("vrf", "is not supported; remove it"));
    }
    if given(spec.interface).is_some() {
        return Err(problem("interface", "is not supported; write peerAddress"));
    }
    let address: IpAddr = parsed("peerAddress", spec.peer_address)?
        .filter(|it: &IpAddr| !it.is_unspecified() && !it.is_multicast())
        .ok_or_else(|| problem("peerAddress", "must be the address of a router"))?;
    if matches!(address, IpAddr::V6(it) if it.is_unicast_link_local()) {
        return Err(problem(
            "peerAddress",
            "is link-local; write a global address",
        ));
    }
    let source: Option<IpAddr> = parsed("sourceAddress", spec.source_address)?;
    if source.is_some_and(|it| it.is_ipv4() != address.is_ipv4()) {
        let message = "is of another family than peerAddress";
        return Err(problem("sourceAddress", message));
    }
    let port = spec.peer_port.filter(|it| *it != 0).unwrap_or(PORT);
    let secret = given(spec.password_secret.and_then(|it| it.name));
    let password = match spec.password {
        None => None,
        Some(Value::String(text)) => given(Some(text)).map(|it| Password::new(&it)),
        Some(_) => return Err(problem("password", "is no text; put it in quotes")),
    };
    if secret.is_some() && password.is_some() {
        return Err(problem("password", "and passwordSecret exclude each other"));
    }
    let hold_time = duration("holdTime", spec.hold_time, 3)?.unwrap_or(HOLD_TIME);
    let keepalive_time = duration("keepaliveTime", spec.keepalive_time, 1)?;
    if keepalive_time.is_some_and(|it| it >= hold_time) {
        return Err(problem("keepaliveTime", "must be shorter than holdTime"));
    }
    let my_asn = within("myASN", spec.my_asn.unwrap_or(0), 1..=u32::MAX)?;
    let peer = Peer {
        address: SocketAddr::new(address, port),
        source,
        my_asn: spec.local_asn.filter(|it| *it != 0).unwrap_or(my_asn),
        peer_asn: peer_asn(spec.peer_asn, given(spec.dynamic_asn))?,
        router_id: parsed::<Ipv4Addr>("routerID", spec.router_id)?,
        hold_time,
        keepalive_time,
        connect_time: duration("connectTime", spec.connect_time, 1)?,
        password: password.transpose().map_err(|it| problem("password", it))?,
        is_multihop: spec.ebgp_multi_hop == Some(true),
        restart_time: (spec.enable_graceful_restart != Some(false)).then_some(RESTART_TIME),
        bfd: None,
    };
    Ok(Content::Peer(Box::new(WrittenPeer {
        peer,
        secret,
        profile: given(spec.bfd_profile),
        is_dual_stack: spec.dual_stack_address_family == Some(true),
        nodes: Selectors::read("spec.nodeSelectors", spec.node_selectors)?,
    })))
}

fn peer_asn(number: Option<u32>, dynamic: Option<String>) -> Result<PeerAsn, Problem> {
    match (number.filter(|it| *it != 0), dynamic.as_deref()) {
        (Some(number), None) => Ok(PeerAsn::Exactly(number)),
        (None, Some("internal")) => Ok(PeerAsn::Internal),
        (None, Some("external")) => Ok(PeerAsn::External),
        (None, Some(_)) => Err(problem("dynamicASN", "must be internal or external")),
        (None, None) => Err(problem(
            "peerASN",
            "is missing; write the router's AS number",
        )),
        (Some(_), Some(_)) => Err(problem("peerASN", "and dynamicASN exclude each other")),
    }
}

pub(crate) fn read_advertisement(
    object: &Document,
    problems: &mut Vec<Problem>,
) -> Result<Content, Problem> {
    let spec: AdvertisementSpec = object.spec()?;
    check_unknown(
        "spec",
        &spec.unknown,
        &[&Advertisement::FIELDS[..], &["peers"]].concat(),
        problems,
    )?;
    let communities = spec.communities.unwrap_or_default();
    if communities.len() > COMMUNITIES_MAX {
        let message = format!("has more than {COMMUNITIES_MAX} entries");
        return Err(problem("communities", message));
    }
    let annotation = object.metadata.annotations.as_ref();
    let annotation = annotation.and_then(|it| it.get(ADVERTISE));
    let origins = annotation.map_or("pools", String::as_str).split(',');
    let origins = origins.map(|word| match word.trim() {
        "pools" => Ok(Origin::Pools),
        "pods" => Ok(Origin::Pods),
        "egress" => Ok(Origin::Egress),
        word => Err((
            annotations::field(ADVERTISE),
            format!("{word:?} is unknown; write pools, pods or egress, separated by commas"),
        )),
    });
    let (ipv4, ipv6) = (spec.aggregation_length, spec.aggregation_length_v6);
    Ok(Content::Advertisement(Box::new(WrittenAdvertisement {
        selection: Advertisement::read(
            spec.ip_address_pools,
            spec.ip_address_pool_selectors,
            spec.node_selectors,
            spec.service_selectors,
        )?,
        origins: origins.collect::<Result<_, _>>()?,
        lengths: (
            within("aggregationLength", ipv4.unwrap_or(32), 1..=32)?,
            within("aggregationLengthV6", ipv6.unwrap_or(128), 1..=128)?,
        ),
        local_preference: spec.local_pref.filter(|it| *it != 0),
        communities,
        peers: spec.peers.unwrap_or_default(),
    })))
}

pub(crate) fn read_profile(
    object: &Document,
    problems: &mut Vec<Problem>,
) -> Result<Content, Problem> {
    let spec: ProfileSpec = object.spec()?;
    check_unknown("spec", &spec.unknown, &[], problems)?;
    if spec.echo_mode == Some(true) {
        let message = "has no effect, because weft sends no echo packets; remove it";
        problems.push(problem("echoMode", message));
    }
    let interval = |field, ms: Option<u64>| {
        within(field, ms.unwrap_or(300), 10..=60_000).map(Duration::from_millis)
    };
    let minimum_ttl = spec.minimum_ttl.map(|it| within("minimumTtl", it, 1..=254));
    let multiplier = spec.detect_multiplier.unwrap_or(3);
    Ok(Content::Profile(Bfd {
        receive_interval: interval("receiveInterval", spec.receive_interval)?,
        transmit_interval: interval("transmitInterval", spec.transmit_interval)?,
        detect_multiplier: within("detectMultiplier", multiplier, 2..=255)?,
        is_passive: spec.passive_mode == Some(true),
        minimum_ttl: minimum_ttl.transpose()?,
    }))
}

pub(crate) fn read_aliases(
    object: &Document,
    problems: &mut Vec<Problem>,
) -> Result<Content, Problem> {
    let spec: AliasesSpec = object.spec()?;
    check_unknown("spec", &spec.unknown, &[], problems)?;
    let mut aliases = BTreeMap::new();
    for (number, Alias { name, value }) in spec.communities.into_iter().flatten().enumerate() {
        let Some(community) = Community::parse(&value) else {
            let message = format!("{value:?} is no community; write 65000:1 or large:65000:1:2");
            return Err(problem(format!("communities[{number}].value"), message));
        };
        aliases.insert(name, community);
    }
    Ok(Content::Aliases(aliases))
}

/// Returns a problem of a field of `spec`.
pub(super) fn problem(field: impl Display, message: impl Display) -> Problem {
    (format!("spec.{field}"), message.to_string())
}

/// Charts write an empty text for a value that is not set.
fn given(text: Option<String>) -> Option<String> {
    text.filter(|it| !it.is_empty())
}

fn parsed<T: std::str::FromStr<Err: Display>>(
    field: &str,
    text: Option<String>,
) -> Result<Option<T>, Problem> {
    let parse = |text: String| {
        let value = text.parse();
        value.map_err(|error| problem(field, format!("{text:?}: {error}")))
    };
    given(text).map(parse).transpose()
}

fn within<T: PartialOrd + Display>(
    field: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<T, Problem> {
    let (least, most) = (range.start(), range.end());
    match range.contains(&value) {
        true => Ok(value),
        false => Err(problem(field, format!("must be from {least} to {most}"))),
    }
}

/// Parses a duration of at least `least` seconds, such as `1m30s`. Zero means that it is not set.
fn duration(field: &str, text: Option<String>, least: u64) -> Result<Option<Duration>, Problem> {
    let written = parsed::<SignedDuration>(field, text)?;
    let Some(written) = written.filter(|it| !it.is_zero()) else {
        return Ok(None);
    };
    match u64::try_from(written.as_secs()) {
        Ok(seconds) if (least..=65_535).contains(&seconds) => {
            Ok(Some(Duration::from_secs(seconds)))
        }
        _ => Err(problem(field, format!("must be from {least}s to 65535s"))),
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PeerSpec {
    #[serde(rename = "myASN")]
    my_asn: Option<u32>,
    /// Replaces `myASN` in the session and in its routes.
    #[serde(rename = "localASN")]
    local_asn: Option<u32>,
    #[serde(rename = "peerASN")]
    peer_asn: Option<u32>,
    #[serde(rename = "dynamicASN")]
    dynamic_asn: Option<String>,
    peer_address: Option<String>,
    peer_port: Option<u16>,
    source_address: Option<String>,
    #[serde(rename = "routerID")]
    router_id: Option<String>,
    hold_time: Option<String>,
    keepalive_time: Option<String>,
    connect_time: Option<String>,
    node_selectors: WrittenSelectors,
    /// Not a `String`, because the error for another type would quote the value.
    password: Option<Value>,
    password_secret: Option<SecretReference>,
    bfd_profile: Option<String>,
    enable_graceful_restart: Option<bool>,
    ebgp_multi_hop: Option<bool>,
    dual_stack_address_family: Option<bool>,
    /// Asks for what is the default here: only routes of the session's own family.
    #[serde(rename = "disableMP")]
    _disable_mp: Option<bool>,
    vrf: Option<String>,
    interface: Option<String>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AdvertisementSpec {
    ip_address_pools: Option<Vec<String>>,
    ip_address_pool_selectors: WrittenSelectors,
    node_selectors: WrittenSelectors,
    service_selectors: WrittenSelectors,
    aggregation_length: Option<u8>,
    aggregation_length_v6: Option<u8>,
    local_pref: Option<u32>,
    communities: Option<Vec<String>>,
    peers: Option<Vec<String>>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ProfileSpec {
    receive_interval: Option<u64>,
    transmit_interval: Option<u64>,
    detect_multiplier: Option<u8>,
    passive_mode: Option<bool>,
    minimum_ttl: Option<u8>,
    echo_mode: Option<bool>,
    #[serde(rename = "echoInterval")]
    _echo_interval: Option<u64>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Default, Deserialize)]
struct AliasesSpec {
    communities: Option<Vec<Alias>>,
    #[serde(flatten)]
    unknown: Unknown,
}

#[derive(Deserialize)]
struct Alias {
    name: String,
    value: String,
}

/// Annotation of a BGPAdvertisement: the [origins](Origin) of the routes that it announces.
pub(crate) const ADVERTISE: &str = "weft.dev/advertise";

const PORT: u16 = 179;
const HOLD_TIME: Duration = Duration::from_secs(90);
/// Time for which a router keeps the routes of a speaker that has gone.
const RESTART_TIME: Duration = Duration::from_secs(120);
const COMMUNITIES_MAX: usize = 64;
