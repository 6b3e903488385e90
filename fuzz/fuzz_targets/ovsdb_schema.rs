//! Fuzzer for OVSDB schemas. The properties that it checks are in `fuzz/src/ovsdb_schema.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::ovsdb_schema::check(data));
