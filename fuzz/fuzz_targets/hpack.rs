//! Fuzzer for the headers of HTTP/2. The properties that it checks are in `fuzz/src/hpack.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::internal::check_hpack(data));
