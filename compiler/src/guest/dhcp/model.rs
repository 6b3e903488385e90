//! The parsed form of a row of `DHCP_Options`, and the userdata of a port's flow.
//!
//! Wire format of the userdata: version, opcode, family, the server's MAC and address, and the
//! client's address. The options follow, each with 2 bytes of code and 2 bytes of length.
//!
//! Invariant: decoding accepts any bytes and never panics.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use weft_expr::Mac;

use crate::punts::packet::kind::Kind;
use crate::punts::packet::userdata::{family, put_address, take, take_address, take_u16};

/// A valid row of `DHCP_Options`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Subnet {
    /// Ports get an address of this network.
    pub(crate) cidr: IpNet,
    /// The source of replies.
    pub(crate) server: (Mac, IpAddr),
    /// True if DHCPv6 gives no addresses.
    pub(crate) is_stateless: bool,
    pub(crate) options: Options,
}

/// All that the controller needs to reply to one client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Lease {
    pub(super) server: (Mac, IpAddr),
    /// The client's address, of the same family as the server's. `::` if the server is stateless.
    pub(super) address: IpAddr,
    pub(super) options: Options,
}

impl Lease {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Kind::Dhcp.userdata(&[family(self.address)]);
        bytes.extend(self.server.0.0);
        put_address(&mut bytes, self.server.1);
        put_address(&mut bytes, self.address);
        for (code, value) in &self.options.0 {
            put_option(&mut bytes, *code, value);
        }
        bytes
    }

    pub(super) fn decode(userdata: &[u8]) -> Option<Lease> {
        let mut rest = Kind::Dhcp.body(userdata)?;
        let [family] = take(&mut rest)?;
        let server = (Mac(take(&mut rest)?), take_address(&mut rest, family)?);
        let address = take_address(&mut rest, family)?;
        if rest.len() > Options::BYTES_MAX {
            return None;
        }
        let mut options = Options::default();
        while !rest.is_empty() {
            let (code, value) = take_option(&mut rest)?;
            options.0.insert(code, value.to_vec());
        }
        Some(Lease {
            server,
            address,
            options,
        })
    }
}

/// The values of options as they are sent, by code. Together they fit into one reply.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Options(BTreeMap<u16, Vec<u8>>);

impl Options {
    /// Most bytes of all options, with 4 for each header. A reply then has at most 1,280 bytes of
    /// IP.
    const BYTES_MAX: usize = 1000;

    /// Adds or replaces an option. If it does not fit, returns the remedy.
    pub(super) fn insert(&mut self, code: u16, value: Vec<u8>) -> Result<(), String> {
        let others = self.0.iter().filter(|(other, _)| **other != code);
        let values = others.map(|(_, value)| value).chain([&value]);
        if values.map(|it| it.len().saturating_add(4)).sum::<usize>() > Options::BYTES_MAX {
            return Err(format!(
                "shorten the options to {} bytes in all",
                Options::BYTES_MAX
            ));
        }
        self.0.insert(code, value);
        Ok(())
    }

    pub(super) fn get(&self, code: u16) -> Option<&[u8]> {
        self.0.get(&code).map(Vec::as_slice)
    }

    /// Returns the options for a client, sorted by code. Firmware gets [`FIRMWARE_BOOT_FILE`] as
    /// the option `boot_file`, and so can load iPXE, which then gets the usual file.
    pub(super) fn for_client(&self, boot_file: u16, is_ipxe: bool) -> BTreeMap<u16, &[u8]> {
        let sent = self.0.range(..FIRMWARE_BOOT_FILE);
        let mut sent = BTreeMap::from_iter(sent.map(|(code, value)| (*code, value.as_slice())));
        if let Some(file) = self.get(FIRMWARE_BOOT_FILE)
            && !(is_ipxe && sent.contains_key(&boot_file))
        {
            sent.insert(boot_file, file);
        }
        sent
    }
}

/// Appends an option with 2 bytes of code and 2 bytes of length, as in DHCPv6.
pub(super) fn put_option(bytes: &mut Vec<u8>, code: u16, value: &[u8]) {
    if let Ok(length) = u16::try_from(value.len()) {
        bytes.extend(code.to_be_bytes());
        bytes.extend(length.to_be_bytes());
        bytes.extend(value);
    }
}

/// Takes such an option from the front of `rest`. `None` if it is truncated.
pub(super) fn take_option<'a>(rest: &mut &'a [u8]) -> Option<(u16, &'a [u8])> {
    let (code, length) = (take_u16(rest)?, take_u16(rest)?);
    Some((code, rest.split_off(..usize::from(length))?))
}

// These codes are no options on the wire. They are higher than all that are.
/// `bootfile_name_alt`: the boot file for clients other than iPXE.
pub(super) const FIRMWARE_BOOT_FILE: u16 = 0xff00;
/// `next_server`: the field `siaddr` of DHCPv4.
pub(super) const NEXT_SERVER: u16 = 0xff01;
