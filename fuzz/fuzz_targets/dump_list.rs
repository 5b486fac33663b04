//! Fuzzes the reader and the writer of the DUMP payloads of lists, in all encodings.
#![no_main]

mod payloads;

use ferrokit_redis::Type;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|body: &[u8]| {
    payloads::check(Type::List, &[1, 10, 14, 18], body);
});
