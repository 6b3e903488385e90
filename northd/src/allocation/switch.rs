//! The addresses of one logical switch: which can be allocated, and which are in use.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::Ipv4Net;
use uuid::Uuid;
use weft_expr::Mac;
use weft_schema::internal::http::is_reserved;
use weft_schema::{keys, nb::LogicalSwitch};

use super::Request;

/// The addresses of one logical switch.
#[derive(Debug, Default)]
pub(super) struct Pool {
    name: String,
    subnet: Option<Ipv4Net>,
    prefix: Option<Ipv6Addr>,
    /// True if ports get a MAC address even without `subnet` and `prefix`.
    mac_only: bool,
    /// `exclude_ips`: first and last.
    excluded: Vec<(Ipv4Addr, Ipv4Addr)>,
    addresses: BTreeSet<IpAddr>,
    macs: BTreeSet<String>,
}

impl Pool {
    /// Reads `other_config`. A value that cannot be read is reported and ignored.
    pub(super) fn new(switch: &LogicalSwitch, complaints: &mut BTreeSet<String>) -> Pool {
        let mut pool = Pool {
            name: switch.name.clone(),
            ..Pool::default()
        };
        let mut report = |key: &str, text: &str, expected: &str| {
            complaints.insert(format!(
                "Logical_Switch {:?} other_config:{key}: {text:?} is not an {expected}",
                switch.name
            ));
        };
        let config = |key: &str| switch.other_config.get(key).map(String::as_str);
        if let Some(text) = config("subnet") {
            match text.parse::<Ipv4Net>() {
                Ok(subnet) => pool.subnet = Some(subnet.trunc()),
                Err(_) => report("subnet", text, "IPv4 subnet; write one such as 10.0.0.0/24"),
            }
        }
        if let Some(text) = config("ipv6_prefix") {
            match text.split('/').next().unwrap_or_default().parse() {
                Ok(prefix) => pool.prefix = Some(prefix),
                Err(_) => report(
                    "ipv6_prefix",
                    text,
                    "IPv6 prefix; write one such as fd00:1::",
                ),
            }
        }
        pool.mac_only = keys::is_true(&switch.other_config, "mac_only");
        for word in config("exclude_ips").unwrap_or_default().split_whitespace() {
            let (first, last) = word.split_once("..").unwrap_or((word, word));
            match (first.parse(), last.parse()) {
                (Ok(first), Ok(last)) => pool.excluded.push((first, last)),
                _ => report(
                    "exclude_ips",
                    word,
                    "IPv4 address or range; write one such as 10.0.0.2..10.0.0.9",
                ),
            }
        }
        pool
    }

    /// Marks every address and MAC address in a text as used.
    pub(super) fn take_all(&mut self, text: &str) {
        for word in text.split_whitespace() {
            match word.split('/').next().unwrap_or(word).parse() {
                Ok(address) => drop(self.addresses.insert(address)),
                Err(_) => drop(self.macs.insert(word.to_ascii_lowercase())),
            }
        }
    }

    /// Marks what a port has as used, if it still fits the request and no other port uses it.
    /// Returns whether the port keeps it.
    pub(super) fn keep(&mut self, request: &Request, had: Option<&str>) -> bool {
        let words: Vec<&str> = had.into_iter().flat_map(str::split_whitespace).collect();
        let Some((mac, addresses)) = words.split_first() else {
            return false;
        };
        let Ok(parsed): Result<Vec<IpAddr>, _> = addresses.iter().map(|it| it.parse()).collect()
        else {
            return false;
        };
        let ipv4 = parsed.iter().find_map(|address| match address {
            IpAddr::V4(address) => Some(*address),
            IpAddr::V6(_) => None,
        });
        let ipv6 = parsed.iter().find_map(|address| match address {
            IpAddr::V6(address) => Some(*address),
            IpAddr::V4(_) => None,
        });
        let ipv4_fits = match request.ipv4 {
            Some(wanted) => ipv4 == Some(wanted),
            None => {
                ipv4.is_some() == self.subnet.is_some()
                    && ipv4.is_none_or(|address| self.may_give(address))
            }
        };
        let ipv6_fits = ipv6 == request.ipv6.or(self.derived(mac));
        let mac_fits = request.mac.as_deref().is_none_or(|wanted| wanted == *mac);
        let is_free = !self.macs.contains(&mac.to_ascii_lowercase())
            && parsed
                .iter()
                .all(|address| !self.addresses.contains(address));
        if !(ipv4_fits && ipv6_fits && mac_fits && is_free) {
            return false;
        }
        self.macs.insert(mac.to_ascii_lowercase());
        self.addresses.extend(parsed);
        true
    }

    /// Allocates addresses for a port: `MAC [IPv4] [IPv6]`, or `None` if the switch is not
    /// configured to allocate any.
    pub(super) fn allocate(
        &mut self,
        request: &Request,
        port: Uuid,
    ) -> Result<Option<String>, String> {
        let has_nothing = self.subnet.is_none() && self.prefix.is_none() && !self.mac_only;
        if has_nothing && request.ipv4.is_none() && request.ipv6.is_none() {
            return Ok(None);
        }
        let ipv4 = match (request.ipv4, self.subnet) {
            (Some(address), _) => Some(address),
            (None, Some(subnet)) => {
                let mut free = subnet.hosts().filter(|address| self.may_give(*address));
                let free = free.find(|address| !self.addresses.contains(&IpAddr::V4(*address)));
                Some(free.ok_or_else(|| {
                    format!("switch {:?} has no address of {subnet} left", self.name)
                })?)
            }
            _ => None,
        };
        let mac = match &request.mac {
            Some(mac) => mac.clone(),
            None => self.free_mac(ipv4, port),
        };
        let ipv6 = request.ipv6.or(self.derived(&mac));
        let addresses = [ipv4.map(IpAddr::V4), ipv6.map(IpAddr::V6)];
        let addresses = Vec::from_iter(addresses.into_iter().flatten());
        for address in &addresses {
            if !self.addresses.insert(*address) {
                return Err(format!(
                    "{address} is in use by another port on switch {:?}",
                    self.name
                ));
            }
        }
        self.macs.insert(mac.to_ascii_lowercase());
        let texts = addresses.iter().map(IpAddr::to_string);
        let words: Vec<String> = std::iter::once(mac).chain(texts).collect();
        Ok(Some(words.join(" ")))
    }

    /// Returns whether an address may be allocated at all. The first address of a host is a
    /// router's by convention.
    fn may_give(&self, address: Ipv4Addr) -> bool {
        let Some(subnet) = self.subnet else {
            return false;
        };
        let is_excluded =
            |(first, last): &(Ipv4Addr, Ipv4Addr)| (*first..=*last).contains(&address);
        let first = subnet.hosts().next();
        subnet.contains(&address)
            && address != subnet.network()
            && address != subnet.broadcast()
            && first != Some(address)
            && !self.excluded.iter().any(is_excluded)
    }

    /// The IPv6 address that follows from a MAC address (RFC 4291, appendix A).
    fn derived(&self, mac: &str) -> Option<Ipv6Addr> {
        let prefix = self.prefix?;
        let Mac([a, b, c, d, e, f]) = mac.parse().ok()?;
        let low = u64::from_be_bytes([a ^ 2, b, c, 0xff, 0xfe, d, e, f]);
        let high = prefix.to_bits() >> 64 << 64;
        Some(Ipv6Addr::from_bits(high | u128::from(low)))
    }

    /// A MAC address that contains the IPv4 address. Without one, or if it is in use, the MAC
    /// address follows from the port's UUID.
    fn free_mac(&self, ipv4: Option<Ipv4Addr>, port: Uuid) -> String {
        let text = |bytes| Mac(bytes).to_string();
        let from_address = ipv4.map(|address| {
            let [a, b, c, d] = address.octets();
            text([0x0a, 0x58, a, b, c, d])
        });
        let from_port = (0u32..).map(|salt| {
            let hash = Uuid::new_v5(&port, &salt.to_be_bytes());
            let [a, b, c, d, e, ..] = *hash.as_bytes();
            [0x0e, a, b, c, d, e]
        });
        let from_port = from_port.filter(|it| !is_reserved(*it)).map(text);
        let mut candidates = from_address.into_iter().chain(from_port);
        let free = candidates.find(|mac| !self.macs.contains(mac));
        free.unwrap_or_default()
    }
}
