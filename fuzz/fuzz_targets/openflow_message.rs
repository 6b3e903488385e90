//! Fuzzer for OpenFlow messages. The properties that it checks are in
//! `fuzz/src/openflow_message.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::openflow_message::check(data));
