//! Fuzzer for packets. The properties that it checks are in `fuzz/src/frame.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::frame::check(data));
