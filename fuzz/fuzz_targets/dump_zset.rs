//! Fuzzes the reader and the writer of the DUMP payloads of sorted sets, in all encodings.
#![no_main]

mod payloads;

use ferrokit_redis::Type;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|body: &[u8]| {
    payloads::check(Type::SortedSet, &[3, 5, 12, 17], body);
});
