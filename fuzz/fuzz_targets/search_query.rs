//! Fuzzes the parser and the planner of search queries.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| ferrokit_search::fuzzing::query(bytes));
