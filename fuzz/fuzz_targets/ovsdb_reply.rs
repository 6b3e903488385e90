//! Fuzzer for messages from an OVSDB server. The properties that it checks are in
//! `fuzz/src/ovsdb_reply.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::ovsdb_reply::check(data));
