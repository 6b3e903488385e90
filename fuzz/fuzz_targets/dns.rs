//! Fuzzer for DNS answers. The properties that it checks are in `fuzz/src/dns.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::internal::check_dns(data));
