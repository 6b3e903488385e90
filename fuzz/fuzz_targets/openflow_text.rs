//! Fuzzer for flows, groups and matches as text. The properties that it checks are in
//! `fuzz/src/openflow_text.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::openflow_text::check(data));
