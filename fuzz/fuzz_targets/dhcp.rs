//! Fuzzer for DHCP requests and router solicitations. The properties that it checks are in
//! `fuzz/src/dhcp.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::internal::check_dhcp(data));
