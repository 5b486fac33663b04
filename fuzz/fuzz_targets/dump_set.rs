//! Fuzzes the reader and the writer of the DUMP payloads of sets, in all encodings.
#![no_main]

mod payloads;

use ferrokit_redis::Type;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|body: &[u8]| {
    payloads::check(Type::Set, &[2, 11, 20], body);
});
