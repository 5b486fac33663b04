//! Fuzzes the reader and the writer of the DUMP payloads of streams, in all encodings.
#![no_main]

mod payloads;

use ferrokit_redis::Type;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|body: &[u8]| {
    payloads::check(Type::Stream, &[15, 19, 21], body);
});
