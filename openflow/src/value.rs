//! Text of field values, as `ovs-ofctl` prints it: addresses, flags, numbers, masks.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::error::TextError;
use crate::field::{Field, Format, low_bits};
use crate::port::PortNo;
use crate::text::Piece;

/// Names of the `ct_state` bits, lowest bit first.
const CT_STATES: [&str; 8] = ["new", "est", "rel", "rpl", "inv", "trk", "snat", "dnat"];
/// Names of the `tcp_flags` bits, lowest bit first.
const TCP_FLAGS: [&str; 12] = [
    "fin", "syn", "rst", "psh", "ack", "urg", "ece", "cwr", "ns", "[200]", "[400]", "[800]",
];
/// Names of the `tun_flags` bits, lowest bit first.
const TUN_FLAGS: [&str; 1] = ["oam"];
/// `nw_frag`: text, value, mask.
const FRAGMENTS: [(&str, u128, u128); 5] = [
    ("no", 0, 3),
    ("yes", 1, 1),
    ("first", 1, 3),
    ("later", 3, 3),
    ("not_later", 0, 2),
];

/// Formats a value and its mask for a `set_field` action.
pub(crate) fn set_field_text(field: Field, value: u128, mask: u128) -> String {
    let spec = field.spec();
    let is_exact = mask == field.all_ones();
    match spec.format {
        Format::Decimal | Format::Port | Format::Port32 if !is_exact => {
            format!("{value}/{mask:#x}")
        }
        Format::Hexadecimal if !is_exact => format!("{}/{}", hex(value), hex(mask)),
        Format::Hexadecimal => hex(value),
        Format::Decimal => value.to_string(),
        Format::TunnelFlags => flags(&TUN_FLAGS, value, mask, is_exact),
        format => special_text(format, value, mask, is_exact),
    }
}

/// Formats a value and its mask in a format that matches and actions share, such as an address.
/// Decimal and hexadecimal numbers differ between the two, so the callers format them.
pub(crate) fn special_text(format: Format, value: u128, mask: u128, is_exact: bool) -> String {
    match format {
        Format::Ethernet if is_exact => ethernet(value),
        Format::Ethernet => format!("{}/{}", ethernet(value), ethernet(mask)),
        Format::Ipv4 => format!("{}{}", ipv4(value), suffix(mask, 32, ipv4)),
        Format::Ipv6 => format!(
            "{}{}",
            Ipv6Addr::from_bits(value),
            suffix(mask, 128, |mask| Ipv6Addr::from_bits(mask).to_string())
        ),
        Format::Port => PortNo::from_u16(u16::try_from(value).unwrap_or(u16::MAX)).to_string(),
        Format::Port32 => PortNo(u32::try_from(value).unwrap_or(u32::MAX)).to_string(),
        Format::Fragment => {
            let name = FRAGMENTS
                .iter()
                .find(|(_, v, m)| (*v, *m) == (value, mask))
                .map(|(name, _, _)| (*name).to_owned());
            name.unwrap_or_else(|| format!("{value:#x}/{mask:#x}"))
        }
        Format::TcpFlags => flags(&TCP_FLAGS, value, mask, is_exact),
        Format::CtState => flags(&CT_STATES, value, mask, is_exact),
        Format::TunnelFlags => flags(&TUN_FLAGS, value, mask, false),
        Format::Decimal | Format::Hexadecimal => format!("{value:#x}/{mask:#x}"),
    }
}

/// Formats a number with `0x`, and zero as `0`.
pub(crate) fn hex(number: u128) -> String {
    match number {
        0 => "0".to_owned(),
        _ => format!("{number:#x}"),
    }
}

/// Formats flags: `syn|ack` for an exact match, else `+syn-ack`.
fn flags(names: &[&str], value: u128, mask: u128, is_exact: bool) -> String {
    let bits = || (0..128_u32).map(|bit| 1_u128 << bit).zip(names);
    if is_exact {
        let set: Vec<&str> = bits()
            .filter(|(bit, _)| value & bit != 0)
            .map(|(_, name)| *name)
            .collect();
        return if set.is_empty() {
            "0".to_owned()
        } else {
            set.join("|")
        };
    }
    let mut text = String::new();
    for (bit, name) in bits().filter(|(bit, _)| mask & bit != 0) {
        text.push(if value & bit != 0 { '+' } else { '-' });
        text.push_str(name);
    }
    text
}

fn ethernet(value: u128) -> String {
    let [.., a, b, c, d, e, f] = value.to_be_bytes();
    format!("{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{f:02x}")
}

fn ipv4(value: u128) -> String {
    Ipv4Addr::from_bits(u32::try_from(value).unwrap_or(u32::MAX)).to_string()
}

/// Formats the mask of an address: nothing for an exact match, `/24` for a prefix, else `/` and the
/// mask.
fn suffix(mask: u128, bits: u32, text: impl Fn(u128) -> String) -> String {
    let ones = mask.count_ones();
    match mask == prefix_mask(bits, ones) {
        true if ones == bits => String::new(),
        true => format!("/{ones}"),
        false => format!("/{}", text(mask)),
    }
}

fn prefix_mask(bits: u32, ones: u32) -> u128 {
    let all = low_bits(bits);
    all & !all.checked_shr(ones).unwrap_or(0)
}

/// Parses `VALUE` or `VALUE/MASK` of a field.
pub(crate) fn parse(field: Field, piece: Piece<'_>) -> Result<(u128, u128), TextError> {
    let spec = field.spec();
    let all = field.all_ones();
    let special = match spec.format {
        Format::Fragment => FRAGMENTS
            .iter()
            .find(|(name, _, _)| *name == piece.text)
            .map(|(_, v, m)| (*v, *m)),
        Format::TcpFlags => parse_flags(&TCP_FLAGS, piece, all)?,
        Format::CtState => parse_flags(&CT_STATES, piece, all)?,
        Format::TunnelFlags => parse_flags(&TUN_FLAGS, piece, all)?,
        _ => None,
    };
    if let Some((value, mask)) = special {
        return Ok((value, mask));
    }
    let (value, mask) = piece.split_optional("/");
    let value = parse_number(field, value)?;
    let mask = match mask {
        None => all,
        Some(mask) => parse_mask(field, mask)?,
    };
    Ok((value & mask, mask))
}

fn parse_number(field: Field, piece: Piece<'_>) -> Result<u128, TextError> {
    let all = field.all_ones();
    match field.spec().format {
        Format::Ethernet => parse_ethernet(piece),
        Format::Ipv4 => match piece.text.parse::<Ipv4Addr>() {
            Ok(address) => Ok(address.to_bits().into()),
            Err(_) => Err(piece.error("expected an IPv4 address")),
        },
        Format::Ipv6 => match piece.text.parse::<Ipv6Addr>() {
            Ok(address) => Ok(address.to_bits()),
            Err(_) => Err(piece.error("expected an IPv6 address")),
        },
        Format::Port => match PortNo::parse(piece.text).and_then(PortNo::to_u16) {
            Some(port) => Ok(u128::from(port)),
            None => piece.number(all),
        },
        Format::Port32 => match PortNo::parse(piece.text) {
            Some(port) if port.name().is_some() => Ok(u128::from(port.0)),
            _ => piece.number(all),
        },
        _ => piece.number(all),
    }
}

fn parse_mask(field: Field, piece: Piece<'_>) -> Result<u128, TextError> {
    let bits = match field.spec().format {
        Format::Ipv4 => 32,
        Format::Ipv6 => 128,
        Format::Port | Format::Port32 => return piece.number(field.all_ones()),
        _ => return parse_number(field, piece),
    };
    let length = piece
        .text
        .parse()
        .ok()
        .filter(|ones: &u32| *ones <= bits && !piece.text.starts_with('+'));
    match length {
        Some(ones) => Ok(prefix_mask(bits, ones)),
        None => parse_number(field, piece),
    }
}

fn parse_ethernet(piece: Piece<'_>) -> Result<u128, TextError> {
    let error = || piece.error("expected an Ethernet address such as 0a:58:0a:80:00:09");
    let mut value = 0_u128;
    let mut count = 0_usize;
    for digits in piece.text.split(':') {
        let is_byte =
            (1..=2).contains(&digits.len()) && digits.bytes().all(|c| c.is_ascii_hexdigit());
        let byte = is_byte
            .then_some(digits)
            .and_then(|digits| u128::from_str_radix(digits, 16).ok());
        value = (value << 8) | byte.ok_or_else(error)?;
        count = count.saturating_add(1);
        if count > 6 {
            break;
        }
    }
    match count {
        6 => Ok(value),
        _ => Err(error()),
    }
}

/// Parses flags by name. Returns `None` if the text is a number.
fn parse_flags(
    names: &[&str],
    piece: Piece<'_>,
    all: u128,
) -> Result<Option<(u128, u128)>, TextError> {
    let bit = |name: &str| -> Result<u128, TextError> {
        let place = names
            .iter()
            .position(|known| *known == name)
            .and_then(|place| u32::try_from(place).ok());
        let error = || {
            piece.error(format!(
                "unknown flag {name:?}; possible flags are {}",
                names.join(", ")
            ))
        };
        place
            .and_then(|place| 1_u128.checked_shl(place))
            .ok_or_else(error)
    };
    let text = piece.text;
    if text.is_empty() || text.starts_with(|c: char| c.is_ascii_digit()) {
        return Ok(None);
    }
    if !text.starts_with(['+', '-']) {
        let value = text
            .split('|')
            .try_fold(0, |value, name| Ok(value | bit(name)?))?;
        return Ok(Some((value, all)));
    }
    let (mut value, mut mask) = (0, 0);
    for flag in text
        .split_inclusive(|c| ['+', '-'].contains(&c))
        .collect::<Vec<_>>()
        .windows(2)
    {
        let [sign, name] = flag else { continue };
        let bit = bit(name.trim_end_matches(['+', '-']))?;
        mask |= bit;
        value = if sign.ends_with('+') {
            value | bit
        } else {
            value & !bit
        };
    }
    Ok(Some((value, mask)))
}
