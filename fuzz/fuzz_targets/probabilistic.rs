//! Fuzzes the states of filters, the headers of their chunks, and the estimates of a t-digest.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ferrokit_probabilistic::fuzz(bytes));
