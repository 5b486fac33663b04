//! Fuzzes the expressions of FT.AGGREGATE.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ferrokit_search::fuzzing::expression(bytes));
