//! Parser for expressions and actions. Its errors name the column and suggest a correction.
//!
//! ovn-sb(5) defines the grammar (`Logical_Flow`, columns `match` and `actions`). Mixing `&&` and
//! `||` requires parentheses, and so does `!` before a comparison. A range is written
//! `a <= field <= b`.
//!
//! Invariants: the length of the text and the depth of recursion are limited. Parsing printed text
//! returns the same value.

mod actions;
mod error;

pub use actions::parse_actions;
pub use error::{ParseError, Problem};

use crate::expr::{Constant, Expr, Operand, PortOperand, Relation};
use crate::lexer::{Literal, Sign, Spanned, Token, tokens};
use crate::symbol::{Format, Level, Part, PortSymbol, Predicate, Symbol};
use crate::type_check::{TypeError, check_comparison, check_predicate};

/// Parses a match expression.
///
/// # Errors
/// If the text is not a valid expression. The message names the column and the problem, and
/// suggests a correction if it can.
pub fn parse_match(text: &str) -> Result<Expr, ParseError> {
    let mut parser = Parser::new(text)?;
    let expr = parser.expression(0, false)?;
    match parser.peek() {
        Token::End => Ok(expr),
        _ => Err(parser.unexpected("&&, || or the end")),
    }
}

impl std::str::FromStr for Expr {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Expr, ParseError> {
        parse_match(text)
    }
}

/// A cursor over the tokens of one text.
struct Parser<'a> {
    text: &'a str,
    tokens: Vec<Spanned>,
    position: usize,
}

/// The side of a comparison that is not a constant.
enum Side {
    Part(Part),
    Port(PortSymbol),
    Predicate(Predicate),
}

/// One constant of a comparison.
enum Member {
    Integer(Literal),
    AddressSet(String),
    Port(PortOperand),
}

/// A single constant, or a set of constants in braces.
struct Constants {
    members: Vec<(Member, usize)>,
    column: usize,
    is_set: bool,
}

impl Constants {
    /// Returns the value of a lone `0` or `1`.
    fn truth(&self) -> Option<bool> {
        let [(Member::Integer(literal), _)] = self.members.as_slice() else {
            return None;
        };
        let is_truth = !self.is_set && literal.mask.is_none() && literal.value <= 1;
        is_truth.then_some(literal.value == 1)
    }
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Result<Parser<'a>, ParseError> {
        Ok(Parser {
            text,
            tokens: tokens(text)?,
            position: 0,
        })
    }

    fn peek(&self) -> &Token {
        self.tokens
            .get(self.position)
            .map_or(&Token::End, |spanned| &spanned.token)
    }

    fn column(&self) -> usize {
        self.tokens
            .get(self.position)
            .or(self.tokens.last())
            .map_or(1, |spanned| spanned.column)
    }

    fn advance(&mut self) {
        self.position = self.position.saturating_add(1);
    }

    fn accept(&mut self, sign: Sign) -> bool {
        let found = *self.peek() == Token::Sign(sign);
        if found {
            self.advance();
        }
        found
    }

    fn expect(&mut self, sign: Sign, wanted: &'static str) -> Result<(), ParseError> {
        match self.accept(sign) {
            true => Ok(()),
            false => Err(self.unexpected(wanted)),
        }
    }

    /// Consumes the next token, which the caller has read as `found`. `None` is an error that names
    /// what is `wanted`.
    fn take<T>(&mut self, found: Option<T>, wanted: &'static str) -> Result<T, ParseError> {
        let found = found.ok_or_else(|| self.unexpected(wanted))?;
        self.advance();
        Ok(found)
    }

    /// Returns the value of the next token, if that is an integer without a mask.
    fn peek_integer(&self) -> Option<u128> {
        match self.peek() {
            Token::Integer(literal) if literal.mask.is_none() => Some(literal.value),
            _ => None,
        }
    }

    /// Like [`Parser::peek_integer`], for a decimal number.
    fn peek_decimal(&self) -> Option<u128> {
        let is_decimal = matches!(self.peek(), Token::Integer(it) if it.format == Format::Decimal);
        self.peek_integer().filter(|_| is_decimal)
    }

    fn error_at(&self, column: usize, problem: impl Into<Problem>) -> ParseError {
        ParseError::new(self.text, column, problem.into())
    }

    fn unexpected(&self, wanted: &'static str) -> ParseError {
        let found = error::describe(self.peek());
        self.error_at(self.column(), Problem::Unexpected { found, wanted })
    }

    /// `negated` is whether the expression is inside an odd number of `!`. Nominal fields cannot be
    /// negated.
    fn expression(&mut self, depth: usize, negated: bool) -> Result<Expr, ParseError> {
        let first = self.primary(depth, negated)?;
        let operator = match self.peek() {
            Token::Sign(sign @ (Sign::And | Sign::Or)) => *sign,
            _ => return Ok(first),
        };
        let mut members = vec![first];
        while self.accept(operator) {
            members.push(self.primary(depth, negated)?);
        }
        if matches!(self.peek(), Token::Sign(Sign::And | Sign::Or)) {
            return Err(self.error_at(self.column(), Problem::MixedOperators));
        }
        Ok(if operator == Sign::And {
            Expr::all(members)
        } else {
            Expr::any(members)
        })
    }

    fn primary(&mut self, depth: usize, negated: bool) -> Result<Expr, ParseError> {
        if depth >= MAX_DEPTH {
            return Err(self.error_at(self.column(), Problem::TooDeep { limit: MAX_DEPTH }));
        }
        let depth = depth.saturating_add(1);
        if self.accept(Sign::Not) {
            let column = self.column();
            let inner = match self.peek() {
                Token::Sign(Sign::ParenOpen | Sign::Not) => self.primary(depth, !negated)?,
                _ => {
                    let inner = self.comparison(!negated)?;
                    let previous = self
                        .position
                        .checked_sub(1)
                        .and_then(|position| self.tokens.get(position));
                    let is_name = matches!(
                        previous.map(|spanned| &spanned.token),
                        Some(Token::Word(_) | Token::Sign(Sign::BracketClose))
                    );
                    let is_name = is_name || matches!(inner, Expr::Resident(_));
                    // `!a == b` is ambiguous.
                    if !is_name || self.is_relation_since(column) {
                        return Err(self.error_at(column, Problem::NegatedComparison));
                    }
                    inner
                }
            };
            return Ok(!inner);
        }
        if self.accept(Sign::ParenOpen) {
            let inner = self.expression(depth, negated)?;
            self.expect(Sign::ParenClose, "&&, || or )")?;
            return Ok(inner);
        }
        self.comparison(negated)
    }

    /// Returns whether a relational operator was read at or after `column`.
    fn is_relation_since(&self, column: usize) -> bool {
        let read = self.tokens.iter().take(self.position).rev();
        read.take_while(|spanned| spanned.column >= column)
            .any(|spanned| matches!(spanned.token, Token::Relation(_)))
    }

    fn comparison(&mut self, negated: bool) -> Result<Expr, ParseError> {
        match self.peek() {
            Token::Word(word) if word == RESIDENT => self.resident(),
            Token::Word(_) => {
                let column = self.column();
                let side = self.side()?;
                let Token::Relation(relation) = *self.peek() else {
                    return self.bare(side, column, negated);
                };
                self.advance();
                let constants = self.constants()?;
                self.compare(&side, column, relation, constants, negated)
            }
            Token::Integer(_) | Token::Text(_) | Token::Sign(Sign::BraceOpen) => {
                self.constants_first(negated)
            }
            Token::AddressSet(_) | Token::PortGroup(_) => self.constants_first(negated),
            _ => Err(self.unexpected("a field, a predicate, a constant, ! or (")),
        }
    }

    /// Parses `is_chassis_resident("port")`.
    fn resident(&mut self) -> Result<Expr, ParseError> {
        self.advance();
        self.expect(Sign::ParenOpen, "(")?;
        let port = self.quoted("the name of a port in quotation marks")?;
        self.expect(Sign::ParenClose, ")")?;
        Ok(Expr::Resident(port.into()))
    }

    /// Parses a comparison that starts with a constant, such as `80 == tcp.dst` or
    /// `1024 <= tcp.dst <= 49151`, or a lone `0` or `1`.
    fn constants_first(&mut self, negated: bool) -> Result<Expr, ParseError> {
        let constants = self.constants()?;
        let Token::Relation(relation) = *self.peek() else {
            return match constants.truth() {
                Some(true) => Ok(Expr::True),
                Some(false) => Ok(Expr::False),
                None => Err(self.error_at(constants.column, Problem::BareConstant)),
            };
        };
        self.advance();
        let column = self.column();
        let side = self.side()?;
        let Token::Relation(second) = *self.peek() else {
            return self.compare(&side, column, relation.mirrored(), constants, negated);
        };
        let second_column = self.column();
        self.advance();
        let is_up = |relation| matches!(relation, Relation::Less | Relation::AtMost);
        let is_down = |relation| matches!(relation, Relation::Greater | Relation::AtLeast);
        if !(is_up(relation) && is_up(second) || is_down(relation) && is_down(second)) {
            return Err(self.error_at(second_column, Problem::BadRange));
        }
        let upper = self.constants()?;
        let one = self.compare(&side, column, relation.mirrored(), constants, negated)?;
        let other = self.compare(&side, column, second, upper, negated)?;
        Ok(one & other)
    }

    /// Parses a field, a part of a field, a port or a predicate.
    fn side(&mut self) -> Result<Side, ParseError> {
        let column = self.column();
        let Token::Word(name) = self.peek() else {
            return Err(self.unexpected("a field or a predicate"));
        };
        let name = name.clone();
        self.advance();
        if let Some(symbol) = Symbol::from_name(&name) {
            return self.part(symbol).map(Side::Part);
        }
        if let Some(predicate) = Predicate::from_name(&name) {
            return Ok(Side::Predicate(predicate));
        }
        match PortSymbol::ALL.iter().find(|symbol| symbol.name() == name) {
            Some(symbol) => Ok(Side::Port(*symbol)),
            None => Err(self.error_at(column, Problem::unknown_field(name))),
        }
    }

    /// Parses the rest of a field reference: `[5]`, `[0..7]` or nothing.
    fn part(&mut self, symbol: Symbol) -> Result<Part, ParseError> {
        let column = self.column();
        if !self.accept(Sign::BracketOpen) {
            return Ok(symbol.whole());
        }
        let low = self.bit_index()?;
        let high = if self.accept(Sign::DotDot) {
            self.bit_index()?
        } else {
            low
        };
        self.expect(Sign::BracketClose, ".. or ]")?;
        let part = match (u8::try_from(low), u8::try_from(high)) {
            (Ok(low), Ok(high)) => Part::new(symbol, low, high),
            _ => None,
        };
        let part =
            part.ok_or_else(|| self.error_at(column, Problem::NoSuchBits { symbol, low, high }))?;
        if symbol.info().level == Level::Nominal && !part.is_whole() {
            return Err(self.error_at(column, Problem::NominalBits(symbol)));
        }
        Ok(part)
    }

    fn bit_index(&mut self) -> Result<u128, ParseError> {
        self.take(self.peek_decimal(), "a bit number")
    }

    fn bare(&self, side: Side, column: usize, negated: bool) -> Result<Expr, ParseError> {
        match side {
            Side::Predicate(predicate) => {
                check_predicate(predicate, negated)
                    .map_err(|error| self.error_at(column, error))?;
                Ok(Expr::Predicate(predicate))
            }
            Side::Part(part) if part.width() == 1 => Ok(part.is(1u8)),
            Side::Part(part) => Err(self.error_at(column, Problem::BareField(part))),
            Side::Port(symbol) => Err(self.error_at(column, Problem::BarePort(symbol))),
        }
    }

    fn constants(&mut self) -> Result<Constants, ParseError> {
        let column = self.column();
        let is_set = self.accept(Sign::BraceOpen);
        let mut members = Vec::new();
        while !(is_set && self.accept(Sign::BraceClose)) {
            let at = self.column();
            let member = match self.peek() {
                Token::Integer(literal) => Member::Integer(*literal),
                Token::Text(name) => Member::Port(PortOperand::Name(name.as_str().into())),
                Token::PortGroup(name) => Member::Port(PortOperand::Group(name.as_str().into())),
                Token::AddressSet(name) => Member::AddressSet(name.clone()),
                _ if is_set => return Err(self.unexpected("a constant or }")),
                Token::Word(_) => return Err(self.error_at(at, Problem::TwoFields)),
                _ => return Err(self.unexpected("a constant")),
            };
            members.push((member, at));
            self.advance();
            if !is_set {
                break;
            }
            self.accept(Sign::Comma);
        }
        if members.is_empty() {
            return Err(self.error_at(column, TypeError::EmptySet));
        }
        Ok(Constants {
            members,
            column,
            is_set,
        })
    }

    fn compare(
        &self,
        side: &Side,
        column: usize,
        relation: Relation,
        constants: Constants,
        negated: bool,
    ) -> Result<Expr, ParseError> {
        match side {
            Side::Part(part) => self.compare_part(*part, column, relation, constants, negated),
            Side::Port(symbol) => self.compare_port(*symbol, column, relation, constants, negated),
            Side::Predicate(predicate) => {
                self.compare_predicate(*predicate, column, relation, &constants, negated)
            }
        }
    }

    fn compare_part(
        &self,
        part: Part,
        column: usize,
        relation: Relation,
        constants: Constants,
        negated: bool,
    ) -> Result<Expr, ParseError> {
        let mut operands = Vec::new();
        for (member, at) in constants.members {
            let literal = match member {
                Member::Integer(literal) => literal,
                Member::AddressSet(name) => {
                    operands.push(Operand::AddressSet(name.into()));
                    continue;
                }
                Member::Port(_) => return Err(self.error_at(at, Problem::NameForField(part))),
            };
            self.check_form(part, literal, at)?;
            let constant = match literal.mask {
                Some(mask) => Constant::masked(literal.value, mask),
                None => Constant::new(literal.value),
            };
            // Check each constant by itself, so that the error names its column and not that of the
            // whole comparison.
            let operand = [Operand::Constant(constant)];
            match check_comparison(part, Relation::Equal, &operand, false) {
                Err(error @ (TypeError::TooWide { .. } | TypeError::NotMaskable(_))) => {
                    return Err(self.error_at(at, error));
                }
                _ => operands.extend(operand),
            }
        }
        check_comparison(part, relation, &operands, negated)
            .map_err(|error| self.error_at(column, error))?;
        Ok(Expr::compare(part, relation, operands))
    }

    /// Refuses an address of another kind than the field, such as an IPv4 address for `eth.src`.
    /// The bits might fit, but it is surely a mistake.
    fn check_form(&self, part: Part, literal: Literal, column: usize) -> Result<(), ParseError> {
        let is_address = |format| matches!(format, Format::Ethernet | Format::Ip4 | Format::Ip6);
        let wanted = part.symbol().info().format;
        let is_register =
            matches!(wanted, Format::Register) || part.symbol().name().starts_with("xxreg");
        if part.is_whole() && !is_register && is_address(literal.format) && literal.format != wanted
        {
            let form = literal.format;
            return Err(self.error_at(column, Problem::AddressForm { part, form }));
        }
        Ok(())
    }

    fn compare_port(
        &self,
        symbol: PortSymbol,
        column: usize,
        relation: Relation,
        constants: Constants,
        negated: bool,
    ) -> Result<Expr, ParseError> {
        let mut operands = Vec::new();
        for (member, at) in constants.members {
            match member {
                Member::Port(operand) => operands.push(operand),
                _ => return Err(self.error_at(at, Problem::IntegerForPort(symbol))),
            }
        }
        let is_not = match relation {
            Relation::Equal => false,
            Relation::NotEqual => true,
            _ => return Err(self.error_at(column, Problem::PortOrder(symbol))),
        };
        if is_not != negated {
            return Err(self.error_at(column, TypeError::PortNegated));
        }
        Ok(Expr::Port {
            symbol,
            negated: is_not,
            operands,
        })
    }

    fn compare_predicate(
        &self,
        predicate: Predicate,
        column: usize,
        relation: Relation,
        constants: &Constants,
        negated: bool,
    ) -> Result<Expr, ParseError> {
        let Some(value) = constants.truth() else {
            return Err(self.error_at(constants.column, Problem::PredicateValue(predicate)));
        };
        let is_positive = match relation {
            Relation::Equal => value,
            Relation::NotEqual => !value,
            _ => return Err(self.error_at(column, Problem::PredicateValue(predicate))),
        };
        check_predicate(predicate, negated == is_positive)
            .map_err(|error| self.error_at(column, error))?;
        Ok(if is_positive {
            Expr::Predicate(predicate)
        } else {
            !predicate
        })
    }
}

/// The condition of [`Expr::Resident`].
pub(crate) const RESIDENT: &str = "is_chassis_resident";
/// Limit for the nesting of parentheses and `!`.
const MAX_DEPTH: usize = 100;
