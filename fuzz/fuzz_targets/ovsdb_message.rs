//! Fuzzer for messages from an OVSDB client. The properties that it checks are in
//! `fuzz/src/ovsdb_message.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::ovsdb_message::check(data));
