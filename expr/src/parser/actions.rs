//! Parser for lists of actions.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::num::NonZeroU16;

use super::{ParseError, Parser, Problem, Side};
use crate::action::{
    Action, Backend, HashField, NatSide, Pipeline, Replacement, Severity, Verdict,
};
use crate::lexer::{Literal, Sign, Token};
use crate::symbol::{Access, Format, Part, PortSymbol, Symbol};
use crate::type_check::TypeError;

/// Parses a list of actions. An empty list drops the packet, like `drop;`.
///
/// # Errors
/// If the text is not a valid list. The message names the column and the problem, and suggests a
/// correction if it can.
pub fn parse_actions(text: &str) -> Result<Vec<Action>, ParseError> {
    let mut parser = Parser::new(text)?;
    let mut actions = Vec::new();
    while *parser.peek() != Token::End {
        let column = parser.column();
        let action = parser.action()?;
        if !actions.is_empty() && (action == Action::Drop || actions.contains(&Action::Drop)) {
            return Err(parser.error_at(column, Problem::DropNotAlone));
        }
        actions.push(action);
        if actions.len() > MAX_ACTIONS {
            let problem = Problem::TooManyActions {
                count: actions.len(),
                limit: MAX_ACTIONS,
            };
            return Err(parser.error_at(column, problem));
        }
    }
    Ok(actions)
}

impl Parser<'_> {
    fn action(&mut self) -> Result<Action, ParseError> {
        let Token::Word(name) = self.peek() else {
            return self.simple_action();
        };
        let mut all = Replacement::ALL.into_iter();
        match all.find(|one| one.name() == name) {
            Some(with) => self.replacement(with),
            None => self.simple_action(),
        }
    }

    /// Parses a name and actions in braces. These must not contain another replacement, so the
    /// parser does not recurse.
    fn replacement(&mut self, with: Replacement) -> Result<Action, ParseError> {
        self.advance();
        self.expect(Sign::BraceOpen, "{")?;
        let mut actions = Vec::new();
        while !self.accept(Sign::BraceClose) {
            let column = self.column();
            if actions.len() >= MAX_ACTIONS {
                let (count, limit) = (actions.len().saturating_add(1), MAX_ACTIONS);
                return Err(self.error_at(column, Problem::TooManyActions { count, limit }));
            }
            let action = match self.frag_mtu()? {
                Some(action) => action,
                None => self.simple_action()?,
            };
            if action == Action::Drop {
                return Err(self.error_at(column, Problem::DropNotAlone));
            }
            actions.push(action);
        }
        self.expect(Sign::Semicolon, ";")?;
        Ok(Action::Replace { with, actions })
    }

    fn frag_mtu(&mut self) -> Result<Option<Action>, ParseError> {
        let error = match self.peek() {
            Token::Word(word) if word == "icmp4.frag_mtu" => Replacement::Icmp4,
            Token::Word(word) if word == "icmp6.frag_mtu" => Replacement::Icmp6,
            _ => return Ok(None),
        };
        self.advance();
        self.expect(Sign::Assign, "=")?;
        let mtu = self.length()?;
        self.expect(Sign::Semicolon, ";")?;
        Ok(Some(Action::FragMtu { error, mtu }))
    }

    /// Parses the length of a packet.
    fn length(&mut self) -> Result<u16, ParseError> {
        self.number("a number of bytes", "length", "0 to 65535")
    }

    /// Parses a number that fits its type. `what` and `range` describe it if it is too large.
    fn number<T: TryFrom<u128>>(
        &mut self,
        wanted: &'static str,
        what: &'static str,
        range: &'static str,
    ) -> Result<T, ParseError> {
        let column = self.column();
        let value = self.take(self.peek_integer(), wanted)?;
        let problem = Problem::OutOfRange { what, value, range };
        T::try_from(value).map_err(|_| self.error_at(column, problem))
    }

    /// Consumes the next token if it is this word.
    fn accept_word(&mut self, name: &str) -> bool {
        let found = matches!(self.peek(), Token::Word(word) if word == name);
        if found {
            self.advance();
        }
        found
    }

    /// Parses the rest of `check_pkt_larger`.
    fn check_larger(&mut self, destination: Part, column: usize) -> Result<Action, ParseError> {
        if destination.width() != 1 {
            return Err(self.error_at(column, Problem::NoBit(destination)));
        }
        self.expect(Sign::ParenOpen, "(")?;
        let length = self.length()?;
        self.expect(Sign::ParenClose, ")")?;
        Ok(Action::CheckLarger {
            destination,
            length,
        })
    }

    fn simple_action(&mut self) -> Result<Action, ParseError> {
        let column = self.column();
        let Token::Word(name) = self.peek() else {
            return Err(self.unexpected("an action"));
        };
        let name = name.clone();
        let action = match name.as_str() {
            "output" => self.word(Action::Output),
            "drop" => self.word(Action::Drop),
            "next" => {
                self.advance();
                self.next_stage()?
            }
            "ct_clear" => self.word(Action::CtClear),
            "ct_next" => self.word(Action::CtNext),
            "ct_commit" => self.commit()?,
            "log" => self.log()?,
            "ct_lb_mark" => {
                self.advance();
                self.load_balancing()?
            }
            "lb_affinity" => {
                self.advance();
                self.expect(Sign::ParenOpen, "(")?;
                let timeout = self.seconds()?;
                self.expect(Sign::ParenClose, ")")?;
                Action::Affinity { timeout }
            }
            "ct_snat" => self.translation(NatSide::Source)?,
            "ct_dnat" => self.translation(NatSide::Destination)?,
            "forward" => {
                self.advance();
                self.expect(Sign::ParenOpen, "(")?;
                let node = self.quoted("the name of a node in quotation marks")?;
                self.expect(Sign::ParenClose, ")")?;
                Action::forward(node)
            }
            "deliver" | "locate" => {
                self.advance();
                self.expect(Sign::ParenOpen, "(")?;
                let datapath = self.quoted("the name of a switch or router in quotation marks")?;
                self.expect(Sign::Comma, ",")?;
                let port = self.quoted("the name of a port in quotation marks")?;
                self.expect(Sign::ParenClose, ")")?;
                match name == "deliver" {
                    true => Action::deliver(datapath, port),
                    false => Action::locate(datapath, port),
                }
            }
            _ => match self.side() {
                Ok(side) => self.assignment(side, column)?,
                Err(error) => return Err(self.as_action(error, name, column)),
            },
        };
        self.expect(Sign::Semicolon, ";")?;
        Ok(action)
    }

    /// Parses `ct_commit { ct_mark.blocked = 0; ct_label.label = reg3; }`.
    fn commit(&mut self) -> Result<Action, ParseError> {
        self.advance();
        self.expect(Sign::BraceOpen, "{")?;
        self.key(Symbol::CtBlocked.name(), "ct_mark.blocked =")?;
        let bit = self.peek_integer().filter(|value| *value <= 1);
        let is_blocked = self.take(bit, "0 or 1")? == 1;
        self.expect(Sign::Semicolon, ";")?;
        let mut label = None;
        if !self.accept(Sign::BraceClose) {
            self.key(Symbol::CtAclLabel.name(), "ct_label.label = or }")?;
            let wanted = "a register of 32 bits";
            label = match self.side()? {
                Side::Part(part) if part.width() == Symbol::CtAclLabel.width() => Some(part),
                _ => return Err(self.unexpected(wanted)),
            };
            self.expect(Sign::Semicolon, ";")?;
            self.expect(Sign::BraceClose, "}")?;
        }
        Ok(Action::CtCommit { is_blocked, label })
    }

    /// Parses `log(name="db:in0", severity=info, verdict=drop, meter="slow")`. The meter is
    /// optional.
    fn log(&mut self) -> Result<Action, ParseError> {
        self.advance();
        self.expect(Sign::ParenOpen, "(")?;
        self.key("name", "name=")?;
        let name = self.quoted("a name in quotation marks")?;
        self.expect(Sign::Comma, ",")?;
        self.key("severity", "severity=")?;
        let severity = self.one_of(Severity::from_name, "alert, warning, notice, info or debug")?;
        self.expect(Sign::Comma, ",")?;
        self.key("verdict", "verdict=")?;
        let verdict = self.one_of(Verdict::from_name, "allow, drop, reject or pass")?;
        let mut meter = None;
        if self.accept(Sign::Comma) {
            self.key("meter", "meter=")?;
            meter = Some(self.quoted("a name in quotation marks")?.into());
        }
        self.expect(Sign::ParenClose, ")")?;
        Ok(Action::Log {
            name: name.into(),
            severity,
            verdict,
            meter,
        })
    }

    fn one_of<T>(
        &mut self,
        read: fn(&str) -> Option<T>,
        wanted: &'static str,
    ) -> Result<T, ParseError> {
        let found = match self.peek() {
            Token::Word(word) => read(word),
            _ => None,
        };
        self.take(found, wanted)
    }

    /// Parses the rest of `select`: the numbers 0, 1, 2 and so on. Other numbers and OVN's weights
    /// are not supported.
    fn select(&mut self, destination: Part) -> Result<Action, ParseError> {
        self.expect(Sign::ParenOpen, "(")?;
        let mut choices = 0u16;
        loop {
            let limit = u128::from(MAX_CHOICES - 1).min(destination.mask());
            let is_next = |value: &u128| *value == u128::from(choices) && *value <= limit;
            let next = self.peek_integer().filter(is_next);
            self.take(next, "the next number, counting from 0")?;
            choices = choices.saturating_add(1);
            if !self.accept(Sign::Comma) {
                break;
            }
        }
        if choices < 2 {
            return Err(self.unexpected("a second choice"));
        }
        self.expect(Sign::ParenClose, ", or )")?;
        Ok(Action::Select {
            destination,
            choices,
        })
    }

    /// Parses `ct_snat` or `ct_dnat`, with an optional address and ports in parentheses.
    fn translation(&mut self, side: NatSide) -> Result<Action, ParseError> {
        self.advance();
        if !self.accept(Sign::ParenOpen) {
            return Ok(Action::CtNat {
                side,
                address: None,
                ports: None,
            });
        }
        let wanted = "an address";
        let Backend {
            address,
            port: None,
        } = self.address(wanted)?
        else {
            return Err(self.unexpected(wanted));
        };
        let ports = match self.accept(Sign::Comma) {
            true => Some(self.ports()?),
            false => None,
        };
        self.expect(Sign::ParenClose, ", or )")?;
        Ok(Action::CtNat {
            side,
            address: Some(address),
            ports,
        })
    }

    /// Parses a range of ports, such as `1024-32767`.
    fn ports(&mut self) -> Result<(u16, u16), ParseError> {
        let first = self.port(1)?;
        self.expect(Sign::Minus, "-")?;
        Ok((first, self.port(first)?))
    }

    fn port(&mut self, least: u16) -> Result<u16, ParseError> {
        let port = self.peek_decimal().and_then(|it| u16::try_from(it).ok());
        let port = port.filter(|port| *port >= least);
        self.take(port, "a port from 1 to 65535, the lower one first")
    }

    /// Parses the rest of `ct_lb_mark`: nothing, or `(backends=…; hash_fields="…"; skip_snat)`.
    fn load_balancing(&mut self) -> Result<Action, ParseError> {
        if !self.accept(Sign::ParenOpen) {
            return Ok(Action::CtLb);
        }
        self.key("backends", "backends=")?;
        let mut backends = vec![self.backend()?];
        while self.accept(Sign::Comma) {
            backends.push(self.backend()?);
        }
        let (mut fields, mut skips_snat) = (Vec::new(), false);
        while !skips_snat && self.accept(Sign::Semicolon) {
            if self.accept_word("skip_snat") {
                skips_snat = true;
                continue;
            }
            if !fields.is_empty() {
                return Err(self.unexpected("skip_snat"));
            }
            self.key("hash_fields", "hash_fields= or skip_snat")?;
            let column = self.column();
            for name in self
                .quoted("names of fields in quotation marks")?
                .split(',')
            {
                let mut all = HashField::ALL.iter().copied();
                let field = all.find(|field| field.name() == name);
                fields.push(field.ok_or_else(|| {
                    let found = format!("{:?}", name.chars().take(20).collect::<String>());
                    let wanted =
                        "eth_src, eth_dst, ip_src, ip_dst, or _src or _dst of tcp, udp or sctp";
                    self.error_at(column, Problem::Unexpected { found, wanted })
                })?);
            }
        }
        self.expect(Sign::ParenClose, ", ; or )")?;
        Ok(Action::CtLbTo {
            backends: backends.into(),
            fields,
            skips_snat,
        })
    }

    fn seconds(&mut self) -> Result<NonZeroU16, ParseError> {
        let seconds = self.peek_integer().and_then(|it| u16::try_from(it).ok());
        self.take(seconds.and_then(NonZeroU16::new), "1 to 65535 seconds")
    }

    fn key(&mut self, name: &str, wanted: &'static str) -> Result<(), ParseError> {
        if !self.accept_word(name) {
            return Err(self.unexpected(wanted));
        }
        self.expect(Sign::Assign, "=")
    }

    fn backend(&mut self) -> Result<Backend, ParseError> {
        self.address("an address with an optional port")
    }

    fn address(&mut self, wanted: &'static str) -> Result<Backend, ParseError> {
        let backend = match *self.peek() {
            Token::Endpoint(endpoint) => Some(Backend {
                address: endpoint.ip(),
                port: Some(endpoint.port()),
            }),
            Token::Integer(Literal {
                value,
                mask: None,
                format,
            }) => {
                let address = match format {
                    Format::Ip4 => u32::try_from(value)
                        .ok()
                        .map(|bits| Ipv4Addr::from_bits(bits).into()),
                    Format::Ip6 => Some(Ipv6Addr::from_bits(value).into()),
                    _ => None,
                };
                address.map(|address| Backend {
                    address,
                    port: None,
                })
            }
            _ => None,
        };
        self.take(backend, wanted)
    }

    fn word(&mut self, action: Action) -> Action {
        self.advance();
        action
    }

    /// Reports an unknown word as an action instead of a field, unless something is assigned to it.
    fn as_action(&self, error: ParseError, name: String, column: usize) -> ParseError {
        let is_assigned = matches!(
            self.peek(),
            Token::Sign(Sign::Assign | Sign::Exchange | Sign::Decrement)
        );
        match error.problem {
            Problem::UnknownField { .. } if !is_assigned => {
                self.error_at(column, Problem::unknown_action(name))
            }
            _ => error,
        }
    }

    pub(super) fn quoted(&mut self, wanted: &'static str) -> Result<String, ParseError> {
        let Token::Text(text) = self.peek() else {
            return Err(self.unexpected(wanted));
        };
        let text = text.clone();
        self.advance();
        Ok(text)
    }

    /// Parses the rest of `next`: nothing, `(5)`, or `(pipeline=egress, table=5)` in any order.
    fn next_stage(&mut self) -> Result<Action, ParseError> {
        if !self.accept(Sign::ParenOpen) {
            return Ok(Action::next());
        }
        if let Token::Integer(_) = self.peek() {
            let table = Some(self.table()?);
            self.expect(Sign::ParenClose, ")")?;
            return Ok(Action::Next {
                pipeline: None,
                table,
            });
        }
        let (mut pipeline, mut table) = (None, None);
        loop {
            if !matches!(self.peek(), Token::Word(_)) {
                return Err(self.unexpected("pipeline= or table="));
            }
            if pipeline.is_none() && self.accept_word("pipeline") {
                self.expect(Sign::Assign, "=")?;
                pipeline = Some(self.pipeline()?);
            } else if table.is_none() && self.accept_word("table") {
                self.expect(Sign::Assign, "=")?;
                table = Some(self.table()?);
            } else {
                return Err(self.unexpected("pipeline= or table=, each once"));
            }
            if !self.accept(Sign::Comma) {
                break;
            }
        }
        if table.is_none() {
            return Err(self.unexpected(", table="));
        }
        self.expect(Sign::ParenClose, ", or )")?;
        Ok(Action::Next { pipeline, table })
    }

    fn pipeline(&mut self) -> Result<Pipeline, ParseError> {
        let read = |word: &str| {
            let mut all = [Pipeline::Ingress, Pipeline::Egress].into_iter();
            all.find(|each| each.name() == word)
        };
        self.one_of(read, "ingress or egress")
    }

    fn table(&mut self) -> Result<u8, ParseError> {
        self.number("the number of a table", "table", "0 to 255")
    }

    fn assignment(&mut self, left: Side, column: usize) -> Result<Action, ParseError> {
        match left {
            Side::Predicate(predicate) => {
                Err(self.error_at(column, Problem::AssignPredicate(predicate)))
            }
            Side::Port(destination) => self.assign_port(destination),
            Side::Part(destination) => self.assign_part(destination, column),
        }
    }

    fn assign_port(&mut self, destination: PortSymbol) -> Result<Action, ParseError> {
        self.expect(Sign::Assign, "=")?;
        if let Token::Text(_) = self.peek() {
            let name = self.quoted("a name")?.into();
            return Ok(Action::AssignPort { destination, name });
        }
        let column = self.column();
        match self.side()? {
            Side::Port(source) => Ok(Action::MovePort {
                destination,
                source,
            }),
            _ => Err(self.error_at(column, Problem::KindsDiffer)),
        }
    }

    fn assign_part(&mut self, destination: Part, column: usize) -> Result<Action, ParseError> {
        let writable = |parser: &Self, part: Part, column| match part.symbol().info().access {
            Access::Writable => Ok(()),
            Access::ReadOnly => Err(parser.error_at(column, Problem::ReadOnly(part.symbol()))),
        };
        writable(self, destination, column)?;
        if self.accept(Sign::Decrement) {
            return match destination == Symbol::IpTtl.whole() {
                true => Ok(Action::DecrementTtl),
                false => Err(self.error_at(column, Problem::Decrement(destination))),
            };
        }
        let is_exchange = self.accept(Sign::Exchange);
        if !is_exchange {
            self.expect(Sign::Assign, "=, <-> or --")?;
        }
        let right_column = self.column();
        if let (Token::Integer(literal), false) = (self.peek(), is_exchange) {
            let literal = *literal;
            self.check_form(destination, literal, right_column)?;
            if literal.mask.is_some() {
                return Err(
                    self.error_at(right_column, Problem::AssignMasked(destination.symbol()))
                );
            }
            if literal.value & !destination.mask() != 0 {
                let error = TypeError::TooWide {
                    part: destination,
                    value: literal.value,
                };
                return Err(self.error_at(right_column, error));
            }
            self.advance();
            return Ok(Action::Assign {
                destination,
                value: literal.value,
            });
        }
        if !is_exchange && self.accept_word("select") {
            return self.select(destination);
        }
        if !is_exchange && self.accept_word("check_pkt_larger") {
            return self.check_larger(destination, column);
        }
        let source = match self.side()? {
            Side::Part(source) => source,
            Side::Port(_) => return Err(self.error_at(right_column, Problem::KindsDiffer)),
            Side::Predicate(predicate) => {
                return Err(self.error_at(right_column, Problem::AssignPredicate(predicate)));
            }
        };
        if destination.width() != source.width() {
            let problem = Problem::WidthsDiffer {
                left: destination,
                right: source,
            };
            return Err(self.error_at(right_column, problem));
        }
        if !is_exchange {
            return Ok(Action::Move {
                destination,
                source,
            });
        }
        writable(self, source, right_column)?;
        Ok(Action::Exchange {
            left: destination,
            right: source,
        })
    }
}

/// Limit for the choices of `select`. Open vSwitch computes a hash for each of them when it selects
/// one.
const MAX_CHOICES: u16 = 256;
/// Limit for the number of actions in a list.
const MAX_ACTIONS: usize = 1_000;
