//! The instructions of the filters (`filters.rs`), as an eBPF object file.
//!
//! The filters only choose the next interface of a frame. A VLAN tag tells the switch where a frame
//! is from, because its userspace datapath reads no packet marks.
//!
//! Sources: RFC 9669 for the instructions, and `linux/bpf.h` for `__sk_buff` and the helpers.
//!
//! Must not: trust the content of a frame. A pod chooses all of it, but not the mark, which the
//! kernel clears between network namespaces.

use object::write::{Object, Symbol, SymbolSection};
use object::{Architecture, BinaryFormat, Endianness};
use object::{SectionKind, SymbolFlags, SymbolKind, SymbolScope};
use weft_schema::internal::cover::{OF_HOST, OF_NETWORK};

/// Name of the program for frames that the veth receives.
pub(super) const FROM_POD: &str = "weft_from_pod";
/// Name of the program for frames that the veth sends.
pub(super) const TO_POD: &str = "weft_to_pod";
/// Name of the program for frames that the free end receives.
pub(super) const FROM_SWITCH: &str = "weft_from_port";
/// Name of the program that drops all frames.
pub(super) const HOLD: &str = "weft_hold";

/// Returns the programs for the interfaces with these indexes.
pub(super) fn object_file(veth: u32, free: u32) -> object::write::Result<Vec<u8>> {
    let (veth, free) = (veth.cast_signed(), free.cast_signed());
    let mut file = Object::new(BinaryFormat::Elf, Architecture::Bpf, Endianness::default());
    let section = file.add_section(Vec::new(), b"classifier".into(), SectionKind::Text);
    for (name, body) in [
        (FROM_POD, from_pod(free)),
        (TO_POD, to_pod(free)),
        (FROM_SWITCH, from_switch(veth)),
        (HOLD, end(DROP)),
    ] {
        let code = [one(MOVE_REGISTER, (FRAME, 1), 0, 0), body].concat();
        let symbol = file.add_symbol(Symbol {
            name: name.into(),
            value: 0,
            size: 0,
            kind: SymbolKind::Text,
            scope: SymbolScope::Dynamic,
            weak: false,
            section: SymbolSection::Undefined,
            flags: SymbolFlags::None,
        });
        file.add_symbol_data(symbol, section, code.as_flattened(), 8);
    }
    file.write()
}

/// Sends a pod's frame to the switch, or passes one that has come back from there.
fn from_pod(free: i32) -> Code {
    let pass = [write(MARK, 0), end(CONTINUE)].concat();
    [
        when(read(MARK), Is(CHECKED), pass),
        when(read(HAS_TAG), IsNot(0), end(DROP)),
        redirect(free, OUT),
    ]
    .concat()
}

/// Tags a frame of the other network and sends it to the switch, or passes one from there.
fn to_pod(free: i32) -> Code {
    let tagged = |vlan: u16| {
        let tag = [set(2, 0x8100u16.to_be().into()), set(3, vlan.into())].concat();
        let failed = when([tag, call(PUSH_TAG)].concat(), IsNot(0), end(DROP));
        [write(MARK, 0), failed, redirect(free, OUT)].concat()
    };
    // The host's own packets have entered by no interface. Neither have the fragments that it cuts
    // when it forwards IPv6, but those belong to no socket.
    let of_host = when(call(SOCKET), IsNot(0), tagged(OF_HOST));
    [
        when(read(ENTRANCE), Is(free), end(CONTINUE)),
        when(read(HAS_TAG), IsNot(0), end(DROP)),
        when(read(ENTRANCE), Is(0), of_host),
        tagged(OF_NETWORK),
    ]
    .concat()
}

/// Sends a frame without a tag to the pod. The veth receives any other, as if from the pod.
fn from_switch(veth: i32) -> Code {
    [
        when(read(HAS_TAG), Is(0), redirect(veth, OUT)),
        when(call(POP_TAG), IsNot(0), end(DROP)),
        write(MARK, CHECKED),
        redirect(veth, IN),
    ]
    .concat()
}

type Code = Vec<[u8; 8]>;

enum Test {
    Is(i32),
    IsNot(i32),
}
use Test::{Is, IsNot};

/// Runs `value`, and then `body` if register 0 passes the test.
fn when(value: Code, test: Test, body: Code) -> Code {
    let length = body.len().try_into().unwrap_or(i16::MAX);
    let skip = match test {
        Is(operand) => one(JUMP_IF_OTHER, (0, 0), length, operand),
        IsNot(operand) => one(JUMP_IF_EQUAL, (0, 0), length, operand),
    };
    [value, skip, body].concat()
}

/// Reads a field of the frame into register 0.
fn read(field: i16) -> Code {
    one(LOAD, (0, FRAME), field, 0)
}

fn write(field: i16, value: i32) -> Code {
    [set(0, value), one(STORE, (FRAME, 0), field, 0)].concat()
}

/// Calls a helper with the frame as its first argument. Register 0 has the result.
fn call(helper: i32) -> Code {
    [
        one(MOVE_REGISTER, (1, FRAME), 0, 0),
        one(CALL, (0, 0), 0, helper),
    ]
    .concat()
}

fn redirect(interface: i32, way: i32) -> Code {
    let call = one(CALL, (0, 0), 0, REDIRECT);
    [
        set(1, interface),
        set(2, way),
        call,
        one(EXIT, (0, 0), 0, 0),
    ]
    .concat()
}

fn end(verdict: i32) -> Code {
    [set(0, verdict), one(EXIT, (0, 0), 0, 0)].concat()
}

fn set(register: u8, value: i32) -> Code {
    one(MOVE, (register, 0), 0, value)
}

/// Encodes one instruction. The order of the registers is that of little-endian processors.
fn one(operation: u8, (destination, source): (u8, u8), offset: i16, operand: i32) -> Code {
    let ([a, b], [c, d, e, f]) = (offset.to_le_bytes(), operand.to_le_bytes());
    vec![[operation, source << 4 | destination, a, b, c, d, e, f]]
}

/// The mark of a pod's frame that the switch has let pass. It lasts until the veth receives it.
const CHECKED: i32 = 0x7765_6674;

/// The register that keeps the frame across calls.
const FRAME: u8 = 6;

// Operations.
const LOAD: u8 = 0x61;
const STORE: u8 = 0x63;
const MOVE: u8 = 0xb7;
const MOVE_REGISTER: u8 = 0xbf;
const JUMP_IF_EQUAL: u8 = 0x15;
const JUMP_IF_OTHER: u8 = 0x55;
const CALL: u8 = 0x85;
const EXIT: u8 = 0x95;

// Offsets of `mark`, `vlan_present` and `ingress_ifindex`.
const MARK: i16 = 8;
const HAS_TAG: i16 = 20;
const ENTRANCE: i16 = 36;

// `bpf_skb_vlan_push`, `bpf_skb_vlan_pop`, `bpf_get_socket_cookie`, and `bpf_redirect` with its
// ways.
const PUSH_TAG: i32 = 18;
const POP_TAG: i32 = 19;
const SOCKET: i32 = 46;
const REDIRECT: i32 = 23;
const OUT: i32 = 0;
const IN: i32 = 1;

// `TC_ACT_UNSPEC`, after which the next filter runs, and `TC_ACT_SHOT`.
const CONTINUE: i32 = -1;
const DROP: i32 = 2;
