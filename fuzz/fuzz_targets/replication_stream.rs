//! Fuzzes what a replica reads from a ferrokit primary: blocks, messages and deltas.
#![no_main]

use ferrokit_server::fuzzing::Commands;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let _either = Commands::new().expect("a server").follow(bytes);
});
