//! Fuzzes the filters and the options of the time series commands, and the stored form of a series.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ferrokit_timeseries::fuzz(bytes));
