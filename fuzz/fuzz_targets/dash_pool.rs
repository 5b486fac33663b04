//! Fuzzes the Dash engine on a damaged pool.
#![no_main]

use ferrokit_dash::fuzzing::use_damaged_pool;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|damage: &[u8]| {
    use_damaged_pool(damage);
});
