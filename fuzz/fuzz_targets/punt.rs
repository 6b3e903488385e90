//! Fuzzer for packets that a switch sends to the controller. The properties that it checks are in
//! `fuzz/src/punt.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::punt::check(data));
