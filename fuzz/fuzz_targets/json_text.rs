//! Fuzzes the parser and the printer of JSON texts.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ferrokit_json::fuzz_text(bytes));
