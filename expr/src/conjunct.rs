//! A conjunction of masked field values and port names: the match of one flow. It may also refer to
//! sets by name.
//!
//! Invariants: no mask is 0, and no value has bits outside its mask or field. So two conjuncts that
//! match the same packets are equal.

use std::fmt;
use std::sync::Arc;

use crate::eval::Packet;
use crate::symbol::{Field, Part, PortSymbol, Symbol};

/// Bits of a field, and their required values.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Masked {
    /// Required value of the bits in the mask. All other bits are 0.
    pub value: u128,
    /// The bits that are tested. Never 0.
    pub mask: u128,
}

/// A set that is kept by its name: the packet must have one of the members.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Reference {
    /// `ip4.src == $name`.
    Addresses(Symbol, Arc<str>),
    /// `outport == @name`.
    Ports(PortSymbol, Arc<str>),
}

impl Reference {
    const fn tested(&self) -> Tested {
        match self {
            Reference::Addresses(symbol, _) => Tested::Field(symbol.info().field),
            Reference::Ports(symbol, _) => Tested::Port(*symbol),
        }
    }
}

/// Required values of fields and ports. The default requires nothing and so matches every packet.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Conjunct {
    /// Sorted by field. A map would be slower: conjuncts have few fields, and very many are
    /// created.
    fields: Vec<(Field, Masked)>,
    /// Sorted by symbol.
    ports: Vec<(PortSymbol, Arc<str>)>,
    /// Sorted.
    references: Vec<Reference>,
}

/// A field or port that a conjunct tests.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Tested {
    Field(Field),
    Port(PortSymbol),
}

impl Conjunct {
    /// `part == value/mask`.
    pub(crate) fn part(part: Part, value: u128, mask: u128) -> Conjunct {
        let mask = (mask & part.mask()) << part.field_offset();
        let value = ((value & part.mask()) << part.field_offset()) & mask;
        let mut conjunct = Conjunct::default();
        if mask != 0 {
            conjunct.fields.push((part.field(), Masked { value, mask }));
        }
        conjunct
    }

    pub(crate) fn reference(reference: Reference) -> Conjunct {
        Conjunct {
            references: vec![reference],
            ..Conjunct::default()
        }
    }

    /// `symbol == "name"`.
    pub(crate) fn port(symbol: PortSymbol, name: Arc<str>) -> Conjunct {
        Conjunct {
            ports: vec![(symbol, name)],
            ..Conjunct::default()
        }
    }

    /// Returns the tested fields, in order.
    pub fn fields(&self) -> impl Iterator<Item = (Field, Masked)> + '_ {
        self.fields.iter().map(|(field, masked)| (*field, *masked))
    }

    /// Returns the tested ports, with their required names.
    pub fn ports(&self) -> impl Iterator<Item = (PortSymbol, &Arc<str>)> + '_ {
        self.ports.iter().map(|(symbol, name)| (*symbol, name))
    }

    /// Returns the sets that are kept by name, in order.
    pub fn references(&self) -> impl Iterator<Item = &Reference> {
        self.references.iter()
    }

    /// Returns the required bits of a field, or `None` if the field is not tested.
    #[must_use]
    pub fn field(&self, field: Field) -> Option<Masked> {
        let at = self.find(field).ok()?;
        self.fields.get(at).map(|(_, masked)| *masked)
    }

    fn find(&self, field: Field) -> Result<usize, usize> {
        self.fields
            .binary_search_by_key(&field, |(field, _)| *field)
    }

    fn port_name(&self, symbol: PortSymbol) -> Option<&Arc<str>> {
        let mut ports = self.ports.iter();
        ports
            .find(|(known, _)| *known == symbol)
            .map(|(_, name)| name)
    }

    /// Adds a requirement for a field. Returns `false` if it contradicts an earlier one, so that no
    /// packet matches any more.
    pub(crate) fn narrow(&mut self, field: Field, masked: Masked) -> bool {
        if masked.mask == 0 {
            return true;
        }
        match self.find(field) {
            Err(at) => self.fields.insert(at, (field, masked)),
            Ok(at) => {
                let Some((_, known)) = self.fields.get_mut(at) else {
                    return false;
                };
                if (known.value ^ masked.value) & known.mask & masked.mask != 0 {
                    return false;
                }
                known.value |= masked.value;
                known.mask |= masked.mask;
            }
        }
        true
    }

    /// Adds a requirement for a port, like [`Conjunct::narrow`].
    pub(crate) fn narrow_port(&mut self, symbol: PortSymbol, name: &Arc<str>) -> bool {
        if let Some(known) = self.port_name(symbol) {
            return known == name;
        }
        let at = self.ports.partition_point(|(known, _)| *known < symbol);
        self.ports.insert(at, (symbol, Arc::clone(name)));
        true
    }

    /// Adds all requirements of another conjunct, like [`Conjunct::narrow`].
    pub(crate) fn narrow_by(&mut self, other: &Conjunct) -> bool {
        let mut fields = other.fields.iter();
        let mut ports = other.ports.iter();
        for reference in &other.references {
            if let Err(at) = self.references.binary_search(reference) {
                self.references.insert(at, reference.clone());
            }
        }
        fields.all(|(field, masked)| self.narrow(*field, *masked))
            && ports.all(|(symbol, name)| self.narrow_port(*symbol, name))
    }

    /// Returns whether a packet meets all requirements. A conjunct that refers to sets holds for no
    /// packet, because their members are unknown here.
    #[must_use]
    pub fn holds(&self, packet: &Packet) -> bool {
        self.references.is_empty()
            && self
                .fields
                .iter()
                .all(|(field, masked)| packet.field(*field) & masked.mask == masked.value)
            && self
                .ports
                .iter()
                .all(|(symbol, name)| packet.port(*symbol) == name)
    }

    /// Returns the conjunction of both, or `None` if no packet can meet both.
    #[must_use]
    pub fn and(&self, other: &Conjunct) -> Option<Conjunct> {
        let (small, large) = match self.fields.len() < other.fields.len() {
            true => (self, other),
            false => (other, self),
        };
        let mut both = large.clone();
        both.narrow_by(small).then_some(both)
    }

    /// Returns whether this conjunct holds for every packet for which `other` holds.
    #[must_use]
    pub fn covers(&self, other: &Conjunct) -> bool {
        self.fields.iter().all(|(field, masked)| {
            other.field(*field).is_some_and(|narrower| {
                masked.mask & !narrower.mask == 0 && narrower.value & masked.mask == masked.value
            })
        }) && self
            .ports
            .iter()
            .all(|(symbol, name)| other.port_name(*symbol) == Some(name))
            && self
                .references
                .iter()
                .all(|reference| other.references.binary_search(reference).is_ok())
    }

    /// Returns the requirements that all `members` have in common, or `None` if there are no
    /// members.
    pub(crate) fn shared(members: &[Conjunct]) -> Option<Conjunct> {
        let (first, others) = members.split_first()?;
        let mut shared = first.clone();
        for other in others {
            shared.fields.retain_mut(|(field, ours)| {
                let Some(theirs) = other.field(*field) else {
                    return false;
                };
                ours.mask &= theirs.mask & !(ours.value ^ theirs.value);
                ours.value &= ours.mask;
                ours.mask != 0 && (field.is_maskable() || ours.mask == field.mask())
            });
            shared
                .ports
                .retain(|(symbol, name)| other.port_name(*symbol) == Some(name));
            shared
                .references
                .retain(|reference| other.references.binary_search(reference).is_ok());
        }
        Some(shared)
    }

    /// Returns the fields and ports that this conjunct tests and `common` does not already decide.
    pub(crate) fn tested_beyond(&self, common: &Conjunct) -> Vec<Tested> {
        let fields = self
            .fields
            .iter()
            .filter(|(field, masked)| common.field(*field) != Some(*masked));
        let ports = self
            .ports
            .iter()
            .map(|(symbol, _)| symbol)
            .filter(|symbol| common.port_name(**symbol).is_none());
        let references = self.references.iter();
        let references = references.filter(|reference| !common.references.contains(reference));
        fields
            .map(|(field, _)| Tested::Field(*field))
            .chain(ports.map(|symbol| Tested::Port(*symbol)))
            .chain(references.map(Reference::tested))
            .collect()
    }
}

/// Sorts the conjuncts, and removes those that another one covers.
pub(crate) fn minimized(mut conjuncts: Vec<Conjunct>) -> Vec<Conjunct> {
    conjuncts.sort();
    conjuncts.dedup();
    if !(2..=MAX_COMPARED).contains(&conjuncts.len()) {
        return conjuncts;
    }
    let is_needed = |conjunct: &Conjunct| {
        // Two different conjuncts never cover each other, so at least one of them stays.
        !conjuncts
            .iter()
            .any(|other| other != conjunct && other.covers(conjunct))
    };
    let mut needed = Vec::from_iter(conjuncts.iter().map(is_needed)).into_iter();
    conjuncts.retain(|_| needed.next() == Some(true));
    conjuncts
}

impl fmt::Display for Conjunct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (symbol, name) in &self.ports {
            write!(f, "{separator}{symbol}={name:?}")?;
            separator = ",";
        }
        for reference in &self.references {
            match reference {
                Reference::Addresses(symbol, name) => write!(f, "{separator}{symbol}=${name}")?,
                Reference::Ports(symbol, name) => write!(f, "{separator}{symbol}=@{name}")?,
            }
            separator = ",";
        }
        for (field, Masked { value, mask }) in &self.fields {
            write!(f, "{separator}{field:?}={value:#x}")?;
            if *mask != field.mask() {
                write!(f, "/{mask:#x}")?;
            }
            separator = ",";
        }
        match separator {
            "" => f.write_str("any"),
            _ => Ok(()),
        }
    }
}

/// Number of conjuncts above which only duplicates are removed. Comparing all pairs would cost more
/// than it saves in flows.
const MAX_COMPARED: usize = 256;
