//! Type checks of comparisons, for parsed expressions and for those built in Rust.

use crate::expr::{Constant, Operand, Relation};
use crate::symbol::{Level, Part, Predicate};

/// An invalid comparison, or one that no flow can express.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TypeError {
    /// `!=` or negation of a field that allows only `==`.
    #[error(
        "{0} allows only ==, without != or !, because a flow cannot match all other values; list the values to match instead"
    )]
    NominalNegated(Part),
    /// Negation of a predicate that tests such a field.
    #[error(
        "{0} cannot be negated, because a flow cannot match all other packets; name the packets to match instead"
    )]
    PredicateNegated(Predicate),
    /// `<` or a similar relation on a field without order.
    #[error("{part} does not support {}, because its values have no order; use ==", .relation.text())]
    NoOrder {
        /// The field.
        part: Part,
        /// The relation.
        relation: Relation,
    },
    /// A mask on a field that can only be compared as a whole.
    #[error("{0} does not support masks; write the value without one")]
    NotMaskable(Part),
    /// `<` or a similar relation with a set.
    #[error("{} requires a single constant; use == or != with a set", .0.text())]
    OrderOfSet(Relation),
    /// `<` or a similar relation with a masked constant.
    #[error("{} requires a constant without a mask; use == or != with a mask", .0.text())]
    OrderOfMasked(Relation),
    /// A constant wider than its field.
    #[error("{value:#x} is too large for {part}, which has {} bits", .part.width())]
    TooWide {
        /// The field.
        part: Part,
        /// The constant or its mask.
        value: u128,
    },
    /// `inport != …`, or an equivalent negation.
    #[error("inport and outport allow only ==, without != or !; list the ports to match instead")]
    PortNegated,
    /// A set without members.
    #[error("the set is empty; add a value or remove the comparison")]
    EmptySet,
}

/// Checks a comparison. `negated` is whether it is inside an odd number of `!`.
pub(crate) fn check_comparison(
    part: Part,
    relation: Relation,
    operands: &[Operand],
    negated: bool,
) -> Result<(), TypeError> {
    let is_order = !matches!(relation, Relation::Equal | Relation::NotEqual);
    let effective = if negated {
        relation.inverse()
    } else {
        relation
    };
    if part.symbol().info().level == Level::Nominal {
        if is_order {
            return Err(TypeError::NoOrder { part, relation });
        }
        if effective == Relation::NotEqual {
            return Err(TypeError::NominalNegated(part));
        }
    }
    if operands.is_empty() {
        return Err(TypeError::EmptySet);
    }
    for operand in operands {
        match operand {
            _ if is_order && operands.len() > 1 => return Err(TypeError::OrderOfSet(relation)),
            Operand::AddressSet(_) if is_order => return Err(TypeError::OrderOfSet(relation)),
            Operand::AddressSet(_) => {}
            Operand::Constant(constant) => check_constant(part, relation, *constant)?,
        }
    }
    Ok(())
}

fn check_constant(part: Part, relation: Relation, constant: Constant) -> Result<(), TypeError> {
    for value in [Some(constant.value()), constant.mask()]
        .into_iter()
        .flatten()
    {
        if value & !part.mask() != 0 {
            return Err(TypeError::TooWide { part, value });
        }
    }
    if constant.mask().is_some_and(|mask| mask != part.mask()) {
        if part.symbol().info().level == Level::Nominal {
            return Err(TypeError::NotMaskable(part));
        }
        if !matches!(relation, Relation::Equal | Relation::NotEqual) {
            return Err(TypeError::OrderOfMasked(relation));
        }
    }
    Ok(())
}

/// Checks a predicate. `negated` is whether it is inside an odd number of `!`.
pub(crate) fn check_predicate(predicate: Predicate, negated: bool) -> Result<(), TypeError> {
    match negated && predicate.level() == Level::Nominal {
        true => Err(TypeError::PredicateNegated(predicate)),
        false => Ok(()),
    }
}
