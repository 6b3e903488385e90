//! Fuzzer for rows of the northbound database. The properties that it checks are in
//! `fuzz/src/nb_row.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::nb_row::check(data));
