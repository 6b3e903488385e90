//! Requests to the controller to create a packet. A request is the `userdata` of a flow's
//! `controller` action.
//!
//! ```text
//!   icmp4 { icmp4.type = 11; icmp4.code = 0; ip4.dst = ip4.src; …; next(ingress, 11); }
//!       │ lowering                                                      ▲
//!       ▼                                                               │ PACKET_OUT: registers as they were, then the actions
//!   controller(userdata = Request { opcode, message, mtu, actions }) ───┴▶ session: creates the packet from the one that it received
//! ```
//!
//! The request contains everything that the controller needs, as in OVN. So the controller can
//! answer without knowing the logical network.
//!
//! Wire format: version, opcode, ICMP type and ICMP code (1 byte each), frag_mtu (2 bytes), 2 zero
//! bytes, then the actions as in OpenFlow.
//!
//! To refuse a packet, for a Service without endpoints or an ACL's `reject`, use
//! `reject { outport = inport; flags.loopback = 1; output; };` or `reject { next(…); };`.
//!
//! Must not: contain anything specific to a node, because the same flow goes to many nodes.

pub(crate) mod neighbour;
pub mod packet;

use bytes::{BufMut, Bytes, BytesMut};
use openflow_rs::{Action, DecodeError, EncodeError};
use weft_expr::Replacement;

use crate::punts::packet::kind::{Kind, VERSION};

/// A request to create a packet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The kind of packet.
    pub opcode: Opcode,
    /// ICMP type and code. Used by ICMP errors only.
    pub message: (u8, u8),
    /// MTU in bytes that an ICMP error reports. 0 if it reports none.
    pub frag_mtu: u16,
    /// Actions that the switch runs on the created packet.
    pub actions: Vec<Action>,
}

/// The kind of packet to create.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Opcode {
    /// An ICMP error.
    Icmp4 = Kind::Icmp4 as isize,
    /// An ICMPv6 error.
    Icmp6 = Kind::Icmp6 as isize,
    /// A TCP reset. It has the addresses of the original packet, in the same direction.
    TcpReset = Kind::TcpReset as isize,
    /// An answer to the sender: a reset to TCP, port unreachable to everything else.
    Reject = Kind::Reject as isize,
    /// An ARP request without addresses. The request's actions set them.
    Arp = Kind::Arp as isize,
    /// An IPv6 neighbour solicitation, also without addresses.
    NeighbourSolicitation = Kind::NeighbourSolicitation as isize,
}

impl Opcode {
    const ALL: [Opcode; 6] = [
        Opcode::Icmp4,
        Opcode::Icmp6,
        Opcode::TcpReset,
        Opcode::Reject,
        Opcode::Arp,
        Opcode::NeighbourSolicitation,
    ];
}

impl From<Replacement> for Opcode {
    fn from(replacement: Replacement) -> Opcode {
        match replacement {
            Replacement::Icmp4 | Replacement::Icmp4Error => Opcode::Icmp4,
            Replacement::Icmp6 | Replacement::Icmp6Error => Opcode::Icmp6,
            Replacement::TcpReset => Opcode::TcpReset,
            Replacement::Reject => Opcode::Reject,
        }
    }
}

/// Why userdata cannot be decoded.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The userdata is too short, or from another version of weft.
    #[error("the userdata is not a request that this version of weft can read")]
    Version,
    /// The opcode is unknown.
    #[error("the request has the unknown opcode {0}")]
    Opcode(u8),
    /// The actions cannot be decoded.
    #[error(transparent)]
    Actions(#[from] DecodeError),
}

impl Request {
    /// Encodes the request as userdata.
    ///
    /// # Errors
    /// If the actions cannot be encoded.
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[VERSION, self.opcode as u8, self.message.0, self.message.1]);
        bytes.put_u16(self.frag_mtu);
        bytes.put_u16(0);
        bytes.put_slice(&Action::encode_list(&self.actions)?);
        Ok(bytes.freeze())
    }

    /// Returns the action that sends a packet to the controller with this request.
    pub(crate) fn action(&self) -> Result<Action, EncodeError> {
        let userdata = self.encode()?.to_vec();
        let kind = Kind::of(&userdata).expect("every opcode is a kind");
        Ok(kind.action(userdata))
    }

    /// Decodes userdata.
    ///
    /// # Errors
    /// If the userdata is not a request, or its actions cannot be decoded.
    pub fn decode(userdata: &[u8]) -> Result<Request, RequestError> {
        let [VERSION, opcode, kind, code, high, low, 0, 0, actions @ ..] = userdata else {
            return Err(RequestError::Version);
        };
        let known = Opcode::ALL.into_iter().find(|one| *one as u8 == *opcode);
        Ok(Request {
            opcode: known.ok_or(RequestError::Opcode(*opcode))?,
            message: (*kind, *code),
            frag_mtu: u16::from_be_bytes([*high, *low]),
            actions: Action::decode_list(actions)?,
        })
    }
}

/// The previous path of [`crate::service::health_check`].
#[deprecated(note = "renamed to `weft_compiler::health_check`")]
pub mod monitor {
    pub use crate::service::health_check::{
        Answer, HealthCheck as ServiceMonitor, MAC, Response, Response as Said, SOURCE_PORTS,
        SOURCE_PORTS_MASK, Token,
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_survives_encoding_and_other_userdata_is_refused() {
        let request = Request {
            opcode: Opcode::Icmp4,
            message: (3, 4),
            frag_mtu: 1400,
            actions: vec![Action::DecTtl, Action::Resubmit { table: 51 }],
        };
        let bytes = request.encode().unwrap();
        assert_eq!(Request::decode(&bytes), Ok(request));
        for end in 0..bytes.len() {
            let cut = Request::decode(&bytes[..end]);
            // Cut between two actions, the userdata is a valid request with fewer actions.
            assert!(cut.is_err() || end >= 8, "{end}: {cut:?}");
        }
        let refused = |userdata: &[u8]| Request::decode(userdata).unwrap_err().to_string();
        assert_eq!(
            refused(&[1, 9, 0, 0, 0, 0, 0, 0]),
            "the request has the unknown opcode 9"
        );
        assert_eq!(
            refused(&[2, 1, 0, 0, 0, 0, 0, 0]),
            "the userdata is not a request that this version of weft can read"
        );
    }
}
