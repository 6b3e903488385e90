//! Replacement of both CAs in two steps, during which every certificate in use stays trusted.
//!
//! ```text
//!            nodes' certificates   controllers trust   controllers' certificates   nodes trust
//!            are signed by                             are signed by
//!  before    old                   old                 old                         old
//!  begin ─▶  new                   new, old            old                         old, new
//!  end ───▶  new                   new                 new                         new
//! ```
//!
//! Between `begin` and `end` every node is set up again: it gets a certificate of the new CA, and
//! trusts both controllers' CAs. After `end` it is set up once more, and then trusts only the new
//! one.

use std::collections::BTreeMap;

use weft_stream::pki::{Authority, Period, PkiError};

use super::{CONTROLLERS, NODES};

/// Certificates and private keys, as PEM, by their key in the Secret.
pub(super) type Data = BTreeMap<String, String>;

/// Creates both CAs.
pub(super) fn new() -> Result<Data, PkiError> {
    let mut data = Data::new();
    for ((certificate, key), name) in [(CONTROLLERS, "weft controllers"), (NODES, "weft nodes")] {
        let (_, issued) = Authority::create(name, Period::days(VALID))?;
        data.insert(certificate.to_owned(), issued.certificate);
        data.insert(key.to_owned(), issued.private_key.reveal().to_owned());
    }
    Ok(data)
}

pub(super) fn is_under_way(data: &Data) -> bool {
    data.contains_key(NEXT.0)
}

/// Adds the new CAs, so that both sides trust old and new ones.
pub(super) fn begin(mut data: Data, mut new: Data) -> Data {
    if let Some(before) = data.remove(NODES.0) {
        data.insert(BEFORE.to_owned(), before);
    }
    for (name, later) in [(CONTROLLERS.0, NEXT.0), (CONTROLLERS.1, NEXT.1)] {
        data.extend(new.remove(name).map(|text| (later.to_owned(), text)));
    }
    data.extend(new);
    data
}

/// Removes the old CAs.
pub(super) fn end(mut data: Data) -> Data {
    data.remove(BEFORE);
    for (name, later) in [(CONTROLLERS.0, NEXT.0), (CONTROLLERS.1, NEXT.1)] {
        let text = data.remove(later);
        data.extend(text.map(|text| (name.to_owned(), text)));
    }
    data
}

/// The new controllers' CA, until it replaces the old one: certificate and key.
pub(super) const NEXT: (&str, &str) = ("controllers-ca-next.pem", "controllers-ca-next.key");
/// The old nodes' CA: its certificate only, because it signs nothing more.
pub(super) const BEFORE: &str = "nodes-ca-before.pem";
/// Validity of a CA in days: ten years.
const VALID: u16 = 3650;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_in_use_stay_trusted_while_cas_change() {
        let (old, new) = (new().unwrap(), new().unwrap());
        let between = begin(old.clone(), new.clone());
        assert!(is_under_way(&between));
        // New certificates of nodes are signed by the new CA at once. Those of controllers are
        // signed by the old one, because some nodes do not trust the new one yet.
        assert_eq!(between[NODES.1], new[NODES.1]);
        assert_eq!(between[BEFORE], old[NODES.0]);
        assert_eq!(between[CONTROLLERS.1], old[CONTROLLERS.1]);
        assert_eq!(between[NEXT.0], new[CONTROLLERS.0]);
        assert_eq!(end(between), new);
        assert!(!is_under_way(&new));
    }
}
