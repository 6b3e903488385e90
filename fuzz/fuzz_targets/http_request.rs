//! Fuzzer for HTTP requests and rules. The properties that it checks are in
//! `fuzz/src/http_request.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::internal::check_http_request(data));
