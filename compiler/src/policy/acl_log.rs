//! Reports about packets that an ACL with `log` applies to.
//!
//! ```text
//!   log(name="db:in0", severity=info, verdict=drop); ──▶ controller(userdata = AclLog) ──▶ a line in the controller's log
//! ```
//!
//! Wire format: version, opcode, severity, verdict and direction (1 byte each), then the name.

use std::net::IpAddr;

use etherparse::EtherType;
use weft_expr::{Pipeline, Severity, Verdict};

use crate::punts::packet::Ethernet;
use crate::punts::packet::kind::Kind;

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
        Kind::of(userdata) == Some(Kind::AclLog)
    }

    /// Encodes the report as userdata.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let is_ingress = u8::from(self.pipeline == Pipeline::Ingress);
        let (severity, verdict) = (self.severity as u8, self.verdict as u8);
        let mut bytes = Kind::AclLog.userdata(&[severity, verdict, is_ingress]);
        bytes.extend_from_slice(self.name.as_bytes());
        bytes
    }

    /// Decodes userdata. `None` if it is not a report.
    #[must_use]
    pub fn decode(userdata: &[u8]) -> Option<AclLog> {
        let [severity, verdict, is_ingress, name @ ..] = Kind::AclLog.body(userdata)? else {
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

    /// The report as a line, in the words of OVN's log: `name="db:in0", verdict=drop,
    /// severity=info, direction=to-lport: tcp 10.0.0.1:4242 > 10.0.0.2:80`.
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
    let Some(frame) = Ethernet::parse(frame) else {
        return "the Ethernet header is truncated".to_owned();
    };
    if let Some(arp) = frame.arp() {
        return format!(
            "arp {} > {}",
            arp.sender_ipv4_addr(),
            arp.target_ipv4_addr()
        );
    }
    let Some(ip) = frame.ip() else {
        return match frame.ether_type {
            EtherType::IPV4 | EtherType::IPV6 => "the IP header is malformed".to_owned(),
            EtherType(other) => format!("Ethernet type {other:#06x}"),
        };
    };
    let [source, destination] = [ip.source, ip.destination].map(|address| match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    });
    let protocol = ip.protocol_name();
    match ip.ports() {
        Some((from, to)) => format!("{protocol} {source}:{from} > {destination}:{to}"),
        None => format!("{protocol} {source} > {destination}"),
    }
}

/// Length of an ACL's name in the schema, in characters. A node may send a longer one.
const NAME_MAX: usize = 63;

#[cfg(test)]
mod tests {
    use weft_expr::Symbol;

    use super::*;
    use crate::interpret::frame::Frame;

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

    #[test]
    fn tagged_packets_fragments_and_other_protocols_are_described() {
        use Symbol::{ArpSpa, ArpTpa, EthType, Ip6Dst, IpFrag, IpProto, UdpDst, VlanTci};
        let udp6 = [
            (EthType, 0x86dd_u32),
            (IpProto, 17),
            (Ip6Dst, 2),
            (UdpDst, 53),
        ];
        for (changes, expected) in [
            (&[(VlanTci, 0x1007)][..], "udp [::]:0 > [::2]:53"),
            (&[(IpFrag, 1)], "udp [::]:0 > [::2]:53"),
            (&[(IpFrag, 3)], "udp [::]:0 > [::2]:0"),
            (&[(IpProto, 58)], "icmp [::] > [::2]"),
            (
                &[(EthType, 0x806), (ArpSpa, 1), (ArpTpa, 2)],
                "arp 0.0.0.1 > 0.0.0.2",
            ),
            (&[(EthType, 0x88cc)], "Ethernet type 0x88cc"),
        ] {
            let mut frame = Frame::default();
            for (symbol, value) in udp6.iter().chain(changes) {
                frame.fields.set(*symbol, *value);
            }
            assert_eq!(describe(&frame.build()), expected);
        }
    }
}
