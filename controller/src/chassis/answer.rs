//! Writes answers to the rows of interfaces: addresses, gateways, MTU, and whether the port's flows
//! are installed.
//!
//! Invariants:
//! - An answer is written only if the interface still claims the same logical port.
//! - `ovn-installed` is never set before the other keys. Only a [refusal](Answer::refusal)
//!   removes it.

use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use rustc_hash::FxBuildHasher;
use uuid::Uuid;
use weft_ovsdb::{Condition, Operation};
use weft_schema::internal::holder::AnyInterface;
use weft_schema::vswitch::Interface;
use weft_schema::{Table, keys};

use crate::external_ids::{includes, set_keys};

/// Configuration of an interface, according to its logical switch port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// Name of the logical switch port.
    pub port: Arc<str>,
    /// MAC address, if the port has one.
    pub mac: Option<String>,
    /// `ADDRESS/LENGTH…`, separated by spaces, IPv4 first.
    pub addresses: String,
    /// Gateways, separated by spaces, IPv4 first.
    pub gateways: String,
    /// Secondary interfaces of the pod, in the format of [`keys::SECONDARY`].
    pub further: String,
    /// Networks that are routed through this interface, in the format of [`keys::PEERS`]. Empty
    /// means all.
    pub peers: String,
    /// MTU in bytes: the largest packet that fits through the tunnels, or the direct path.
    pub mtu: u16,
    /// Time when the node acknowledged the port's flows, in milliseconds since the epoch. `None`
    /// before that.
    pub installed_ms: Option<u64>,
}

impl Answer {
    /// Returns the answer to a refused claim. It has no MTU, and only removes `ovn-installed`, by
    /// which a restarted controller would take the interface for the port's holder.
    pub(crate) fn refusal(port: Arc<str>) -> Answer {
        Answer {
            port,
            mac: None,
            addresses: String::new(),
            gateways: String::new(),
            further: String::new(),
            peers: String::new(),
            mtu: 0,
            installed_ms: None,
        }
    }

    /// Returns a hash of all fields.
    pub(crate) fn digest(&self) -> u64 {
        let networks = (&self.addresses, &self.gateways, &self.further, &self.peers);
        digest((&self.port, &self.mac, networks, self.mtu, self.installed_ms))
    }
}

/// An [`Answer`] with one allocation for its texts. A chassis keeps it to repair the row.
#[derive(Debug)]
pub(super) struct Kept {
    pub(super) port: Arc<str>,
    /// MAC, addresses, gateways, secondary interfaces and peers, with [`SEPARATOR`] between them.
    texts: Box<str>,
    pub(super) mtu: u16,
    /// Apart from the time, because an `Option` of it would take 8 bytes more.
    is_installed: bool,
    installed_ms: u64,
}

impl Kept {
    pub(super) fn of(answer: &Answer) -> Kept {
        let texts = [
            answer.mac.as_deref().unwrap_or_default(),
            &answer.addresses,
            &answer.gateways,
            &answer.further,
            &answer.peers,
        ];
        Kept {
            port: Arc::clone(&answer.port),
            texts: texts.join(SEPARATOR).into(),
            mtu: answer.mtu,
            is_installed: answer.installed_ms.is_some(),
            installed_ms: answer.installed_ms.unwrap_or_default(),
        }
    }

    pub(super) fn is_refusal(&self) -> bool {
        self.mtu == 0
    }

    fn texts(&self) -> [&str; 5] {
        let mut texts = self.texts.split(SEPARATOR);
        [(); 5].map(|()| texts.next().unwrap_or_default())
    }
}

/// Hashes of the values that an interface has for [`KEYS`]. A node that finds a collision only
/// keeps a wrong value in its own row.
#[derive(Debug)]
pub(super) struct Written([[u8; 5]; KEYS.len()]);

impl Written {
    pub(super) fn of(interface: &AnyInterface) -> Written {
        Written(KEYS.map(|key| short_digest(interface.external_ids.get(key))))
    }

    pub(super) fn is_installed(&self) -> bool {
        self.has(keys::OVN_INSTALLED, Some("true"))
    }

    /// Returns whether a key has this value. `None`: whether it is absent.
    fn has(&self, key: &str, value: Option<&str>) -> bool {
        let mut all = KEYS.iter().zip(self.0);
        all.any(|(known, hash)| *known == key && hash == short_digest(value))
    }
}

fn digest(value: impl Hash) -> u64 {
    FxBuildHasher.hash_one(value)
}

fn short_digest(value: Option<&str>) -> [u8; 5] {
    let [short @ .., _, _, _] = digest(value).to_le_bytes();
    short
}

/// Returns the operation that writes what an interface lacks of its answer. `None` if it lacks
/// nothing.
pub(super) fn operation(row: Uuid, written: &Written, answer: &Kept) -> Option<Operation> {
    if answer.is_refusal() {
        let marks = vec![keys::OVN_INSTALLED, keys::OVN_INSTALLED_TS];
        return written
            .is_installed()
            .then(|| mutation(row, &answer.port, &[], marks));
    }
    let [mac, addresses, gateways, further, peers] = answer.texts();
    let mtu = answer.mtu.to_string();
    let lacks_mark = answer.is_installed && !written.is_installed();
    let installed_ms = lacks_mark.then(|| answer.installed_ms.to_string());
    let mut wanted: Vec<(&str, &str)> = Vec::with_capacity(KEYS.len());
    wanted.push((keys::ADDRESSES, addresses));
    wanted.push((keys::GATEWAYS, gateways));
    wanted.push((keys::MTU, &mtu));
    // These keys are absent if they have no value.
    let mut emptied: Vec<&str> = Vec::new();
    for (key, value) in [
        (keys::MAC, mac),
        (keys::SECONDARY, further),
        (keys::PEERS, peers),
    ] {
        if !value.is_empty() {
            wanted.push((key, value));
        } else if !written.has(key, None) {
            emptied.push(key);
        }
    }
    if let Some(installed_ms) = &installed_ms {
        wanted.push((keys::OVN_INSTALLED, "true"));
        wanted.push((keys::OVN_INSTALLED_TS, installed_ms));
    }
    wanted.retain(|(key, value)| !written.has(key, Some(value)));
    if wanted.is_empty() && emptied.is_empty() {
        return None;
    }
    Some(mutation(row, &answer.port, &wanted, emptied))
}

/// Returns the operation that sets and removes keys of an interface, if it still claims `port`.
fn mutation(row: Uuid, port: &str, wanted: &[(&str, &str)], emptied: Vec<&str>) -> Operation {
    let conditions = vec![Condition::uuid(row), includes(keys::IFACE_ID, port)];
    let wanted = wanted.iter().map(|(key, value)| (*key, Some(value)));
    let all = wanted.chain(emptied.into_iter().map(|key| (key, None)));
    set_keys(Interface::NAME, conditions, all)
}

/// The texts of an answer come from a database, which stores no U+0000.
const SEPARATOR: &str = "\0";
/// The keys of `external_ids` that answers have.
const KEYS: [&str; 8] = [
    keys::ADDRESSES,
    keys::GATEWAYS,
    keys::MTU,
    keys::MAC,
    keys::SECONDARY,
    keys::PEERS,
    keys::OVN_INSTALLED,
    keys::OVN_INSTALLED_TS,
];

#[cfg(test)]
mod tests {
    use weft_ovsdb::{Atom, Datum};

    use super::*;

    #[test]
    fn a_key_without_a_value_is_removed_from_the_interface() {
        let row = Uuid::from_u128(1);
        let ids = [
            (keys::IFACE_ID, "p1"),
            (keys::MAC, "0a:58:0a:00:00:05"),
            (keys::ADDRESSES, "10.0.0.5/24"),
            (keys::GATEWAYS, ""),
            (keys::PEERS, "10.1.0.0/16"),
            (keys::MTU, "1438"),
        ];
        let mut interface = AnyInterface {
            external_ids: ids.into_iter().collect(),
            ..AnyInterface::default()
        };
        let answer = Answer {
            port: "p1".into(),
            mac: Some("0a:58:0a:00:00:05".to_owned()),
            addresses: "10.0.0.5/24".to_owned(),
            gateways: String::new(),
            further: String::new(),
            peers: String::new(),
            mtu: 1438,
            installed_ms: None,
        };
        let answer = Kept::of(&answer);
        let Some(Operation::Mutate { mutations, .. }) =
            operation(row, &Written::of(&interface), &answer)
        else {
            panic!("the key has to go")
        };
        let keys: weft_ovsdb::Set = [Atom::from(keys::PEERS)].into_iter().collect();
        assert_eq!(mutations[0].value, Datum::Set(keys));
        assert_eq!(mutations[1].value, Datum::Map(weft_ovsdb::Map::default()));
        interface.external_ids.remove(keys::PEERS);
        assert_eq!(operation(row, &Written::of(&interface), &answer), None);
    }
}
