//! Fuzzer for match expressions and actions. The properties that it checks are in
//! `fuzz/src/expr_match.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::expr_match::check(data));
