//! Fuzzes the parser of paths into JSON documents.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ferrokit_json::fuzz_path(bytes));
