//! Fuzzes the filters of vector sets: an expression, a zero byte, and attributes.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ferrokit_vector_sets::fuzz_filter(bytes));
