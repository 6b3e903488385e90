//! Fuzzer for OVSDB transactions. The properties that it checks are in
//! `fuzz/src/ovsdb_transact.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::ovsdb_transact::check(data));
