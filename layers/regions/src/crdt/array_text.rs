//! Finds the items and the numbers in the text of a JSON array. Damaged text gives some ranges too.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64;

/// The items of an array, or `None` if the text is none.
pub(super) fn items_of(array: &[u8]) -> Option<impl Iterator<Item = &[u8]> + Clone> {
    let mut rest = array.strip_prefix(b"[")?.strip_suffix(b"]")?;
    Some(std::iter::from_fn(move || {
        let mut depth = 0_usize;
        let mut at = 0;
        while let Some(&byte) = rest.get(at) {
            match byte {
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth = depth.saturating_sub(1),
                b',' if depth == 0 => break,
                _ => {}
            }
            at = end_of_token(rest, at);
        }
        let item = rest.get(..at).filter(|_| !rest.is_empty())?;
        rest = rest.get(at + 1..).unwrap_or_default();
        Some(item)
    }))
}

/// Where the numbers of an item are.
pub(super) fn numbers_in(item: &[u8]) -> impl Iterator<Item = Range<usize>> {
    let mut at = 0;
    std::iter::from_fn(move || {
        loop {
            let start = at;
            let is_number = begins_number(*item.get(start)?);
            at = end_of_token(item, start);
            if is_number {
                return Some(start..at);
            }
        }
    })
}

/// The hash of an item with a `0` in the place of each number. `scratch` saves allocations.
pub(super) fn shape_of(item: &[u8], scratch: &mut Vec<u8>) -> u64 {
    scratch.clear();
    let mut copied = 0;
    for number in numbers_in(item) {
        scratch.extend_from_slice(&item[copied..number.start]);
        scratch.push(b'0');
        copied = number.end;
    }
    scratch.extend_from_slice(&item[copied..]);
    xxh3_64(scratch)
}

fn begins_number(byte: u8) -> bool {
    byte == b'-' || byte.is_ascii_digit()
}

/// A token is a string, a number or any other byte.
fn end_of_token(text: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    if text[start] == b'"' {
        while let Some(&byte) = text.get(at) {
            at += if byte == b'\\' { 2 } else { 1 };
            if byte == b'"' {
                break;
            }
        }
    } else if begins_number(text[start]) {
        while let Some(b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-') = text.get(at) {
            at += 1;
        }
    }
    at.min(text.len())
}
