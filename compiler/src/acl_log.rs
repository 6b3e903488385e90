//! Reports about packets that an ACL with `log` applies to.
//!
//! ```text
//!   log(name="db:in0", severity=info, verdict=drop); ──▶ controller(userdata = AclLog) ──▶ a line in the controller's log
//! ```
//!
//! Wire format: version, opcode, severity, verdict and direction (1 byte each), then the name.

use std::fmt::Write as _;
use std::net::{Ipv4Addr, Ipv6Addr};

use weft_expr::{Packet, Pipeline, Severity, Symbol, Verdict};

use crate::interpret::frame::Frame;
use crate::punt::VERSION;

/// A report about a packet, without the packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AclLog {
    /// Name of the ACL. Empty if it has none.
    pub name: String,
    /// How important the report is.
    pub severity: Severity,
    /// What happened to the packet.
    pub verdict: Verdict,
    /// Ingress for packets from a port, egress for packets to one.
    pub pipeline: Pipeline,
}

impl AclLog {
    /// Returns whether a packet with this userdata is a report.
    #[must_use]
    pub fn is_report(userdata: &[u8]) -> bool {
        userdata.starts_with(&[VERSION, OPCODE])
    }

    /// Encodes the report as userdata.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let is_ingress = u8::from(self.pipeline == Pipeline::Ingress);
        let (severity, verdict) = (self.severity as u8, self.verdict as u8);
        let mut bytes = vec![VERSION, OPCODE, severity, verdict, is_ingress];
        bytes.extend_from_slice(self.name.as_bytes());
        bytes
    }

    /// Decodes userdata. `None` if it is not a report.
    #[must_use]
    pub fn decode(userdata: &[u8]) -> Option<AclLog> {
        let [VERSION, OPCODE, severity, verdict, is_ingress, name @ ..] = userdata else {
            return None;
        };
        let pipeline = match is_ingress {
            0 => Pipeline::Egress,
            _ => Pipeline::Ingress,
        };
        Some(AclLog {
            name: String::from_utf8_lossy(name)
                .chars()
                .take(NAME_MAX)
                .collect(),
            severity: *Severity::ALL.get(usize::from(*severity))?,
            verdict: *Verdict::ALL.get(usize::from(*verdict))?,
            pipeline,
        })
    }

    /// The report as a line, in the words of OVN's log: `name="db:in0", verdict=drop, severity=info, direction=to-lport: tcp 10.0.0.1:4242 > 10.0.0.2:80`.
    #[must_use]
    pub fn line(&self, packet: &[u8]) -> String {
        let (verdict, severity) = (self.verdict.name(), self.severity.name());
        let direction = match self.pipeline {
            Pipeline::Ingress => "from-lport",
            Pipeline::Egress => "to-lport",
        };
        let packet = describe(packet);
        let name = &self.name;
        format!(
            "name={name:?}, verdict={verdict}, severity={severity}, direction={direction}: {packet}"
        )
    }
}

/// Returns protocol, addresses and ports of an Ethernet frame: `tcp 10.0.0.1:4242 > 10.0.0.2:80`.
#[must_use]
pub fn describe(frame: &[u8]) -> String {
    match Frame::parse(frame) {
        Ok(frame) => summary(&frame.fields),
        Err(error) => error.to_string(),
    }
}

fn summary(packet: &Packet) -> String {
    let number = |symbol| packet.get(symbol);
    let ip4 = |symbol| Ipv4Addr::from_bits(u32::try_from(number(symbol)).unwrap_or(0)).to_string();
    let ip6 = |symbol| Ipv6Addr::from_bits(number(symbol)).to_string();
    let kind = number(Symbol::EthType);
    let (source, destination) = match kind {
        0x0800 => (ip4(Symbol::Ip4Src), ip4(Symbol::Ip4Dst)),
        0x86dd => (
            format!("[{}]", ip6(Symbol::Ip6Src)),
            format!("[{}]", ip6(Symbol::Ip6Dst)),
        ),
        0x0806 => return format!("arp {} > {}", ip4(Symbol::ArpSpa), ip4(Symbol::ArpTpa)),
        _ => return format!("Ethernet type {kind:#06x}"),
    };
    let (protocol, ports) = match number(Symbol::IpProto) {
        6 => ("tcp", Some((Symbol::TcpSrc, Symbol::TcpDst))),
        17 => ("udp", Some((Symbol::UdpSrc, Symbol::UdpDst))),
        132 => ("sctp", Some((Symbol::SctpSrc, Symbol::SctpDst))),
        1 | 58 => ("icmp", None),
        _ => ("ip", None),
    };
    let mut text = format!("{protocol} {source}");
    let port = |text: &mut String, symbol| {
        // Writing to a string always succeeds.
        let _written = write!(text, ":{}", packet.get(symbol));
    };
    if let Some((source, _)) = ports {
        port(&mut text, source);
    }
    text += &format!(" > {destination}");
    if let Some((_, destination)) = ports {
        port(&mut text, destination);
    }
    text
}

/// Second byte of the userdata.
const OPCODE: u8 = 9;

/// Length of an ACL's name in the schema, in characters. A node may send a longer one.
const NAME_MAX: usize = 63;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_names_the_acl_and_the_packet() {
        let report = AclLog {
            name: "np:shop/db:in".to_owned(),
            severity: Severity::Info,
            verdict: Verdict::Drop,
            pipeline: Pipeline::Egress,
        };
        let userdata = report.encode();
        assert!(AclLog::is_report(&userdata));
        assert_eq!(AclLog::decode(&userdata), Some(report.clone()));
        assert_eq!(AclLog::decode(&userdata[..4]), None);
        let mut frame = Frame::default();
        for (symbol, value) in [
            (Symbol::EthType, 0x800u32),
            (Symbol::IpProto, 6),
            (Symbol::IpTtl, 64),
            (Symbol::Ip4Src, 0x0a00_0001),
            (Symbol::Ip4Dst, 0x0a00_0002),
            (Symbol::TcpSrc, 4242),
            (Symbol::TcpDst, 80),
        ] {
            frame.fields.set(symbol, value);
        }
        assert_eq!(
            report.line(&frame.build()),
            r#"name="np:shop/db:in", verdict=drop, severity=info, direction=to-lport: tcp 10.0.0.1:4242 > 10.0.0.2:80"#
        );
        assert!(
            report
                .line(&[0; 3])
                .ends_with("the Ethernet header is truncated")
        );
    }
}
