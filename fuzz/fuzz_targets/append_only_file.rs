//! Fuzzes the reader of append-only files, which also reads the commands that Redis sends to a replica.
#![no_main]

use ferrokit_server::fuzzing::Commands;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    // A script may loop for ever, as it would in Redis.
    let has = |name: &[u8]| bytes.windows(name.len()).any(|it| it.eq_ignore_ascii_case(name));
    if has(b"eval") || has(b"fcall") {
        return;
    }
    let _either = Commands::new().expect("a server").replay(bytes);
});
