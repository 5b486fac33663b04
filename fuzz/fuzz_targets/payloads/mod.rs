//! The checks that the targets for the payloads of collections share.

mod unsafe_allocator;

use ferrokit_redis::Type;
use ferrokit_redis::dump::{VERSION, contents_bytes_max, crc64, read, write};

const STRING_BYTES_MAX: usize = 512 << 20;
/// A vector that grows holds up to three times its contents. Decompressed nodes come on top.
const SLACK: usize = 4;

/// Reads a payload without its footer, in one of the `encodings` of a type. The reader must stay
/// within its memory, and what it accepts must survive a round trip.
pub fn check(kind: Type, encodings: &[u8], body: &[u8]) {
    let mut payload = body.to_vec();
    let Some(encoding) = payload.first_mut() else { return };
    if !encodings.contains(encoding) {
        *encoding = encodings[usize::from(*encoding) % encodings.len()];
    }
    // Without a valid footer, the checksum would reject every mutated input.
    payload.extend_from_slice(&VERSION.to_le_bytes());
    payload.extend_from_slice(&crc64(&payload).to_le_bytes());

    let (contents, peak_bytes) = unsafe_allocator::measure(|| read(&payload, STRING_BYTES_MAX));
    assert!(peak_bytes <= SLACK * contents_bytes_max(payload.len()), "{peak_bytes} bytes");
    let Ok(contents) = contents else { return };
    assert_eq!(contents.kind(), kind);
    let written = write(&contents).expect("entries below 4 GiB");
    assert_eq!(read(&written, STRING_BYTES_MAX), Ok(contents));
}
