//! Fuzzes the reader and the writer of the DUMP payloads of hashes, in all encodings.
#![no_main]

mod payloads;

use ferrokit_redis::Type;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|body: &[u8]| {
    payloads::check(Type::Hash, &[4, 9, 13, 16], body);
});
