//! Sizes in Redis' notation.

use ferrokit_primitives::units::Units;

const BYTES: Units = Units(&[
    ("gb", 1 << 30),
    ("g", 1_000_000_000),
    ("mb", 1 << 20),
    ("m", 1_000_000),
    ("kb", 1 << 10),
    ("k", 1000),
    ("b", 1),
    ("", 1),
]);

/// Parses `10`, `2k` (thousands) or `1mb` (powers of two), in any case. An empty text is 0.
pub fn memory_bytes(text: &[u8]) -> Option<u64> {
    if text.is_empty() {
        return Some(0);
    }
    BYTES.parse(&str::from_utf8(text).ok()?.to_ascii_lowercase())
}
