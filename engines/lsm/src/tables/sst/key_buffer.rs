//! [`KeyBuffer`]: joins the prefix of a block and the suffix of a record into a whole key.

use std::ops::Deref;

use smallvec::SmallVec;

/// A suffix up to this length is copied together with what follows it. A copy of a fixed length is
/// two moves, and one of any length is a call.
const COPIED_BYTES: usize = 32;
const INLINE_BYTES: usize = 96;

pub(super) struct KeyBuffer {
    /// The key, and then bytes without a meaning. It never shrinks.
    bytes: SmallVec<[u8; INLINE_BYTES]>,
    len: usize,
}

impl KeyBuffer {
    pub(super) fn new() -> Self {
        Self { bytes: SmallVec::from_buf([0; INLINE_BYTES]), len: 0 }
    }

    /// Replaces the key from `at` on by the first `len` bytes of `source`.
    #[inline]
    pub(super) fn replace_from(&mut self, at: usize, source: &[u8], len: usize) {
        let room = self.bytes.get_mut(at..).and_then(<[u8]>::first_chunk_mut::<COPIED_BYTES>);
        match (room, source.first_chunk()) {
            (Some(room), Some(source)) if len <= COPIED_BYTES => *room = *source,
            _ => self.copy_exactly(at, source.get(..len).unwrap_or_default()),
        }
        self.len = at + len;
    }

    #[inline(never)]
    fn copy_exactly(&mut self, at: usize, source: &[u8]) {
        let end = at + source.len();
        if self.bytes.len() < end {
            self.bytes.resize(end + COPIED_BYTES, 0);
        }
        if let Some(room) = self.bytes.get_mut(at..end) {
            room.copy_from_slice(source);
        }
    }
}

impl Deref for KeyBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.bytes.get(..self.len).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_whole_at_every_length_of_its_parts() {
        let source: Vec<u8> = (0..=255).collect();
        for prefix_len in [0, 1, 63, 64, 65, 96, 200] {
            let mut key = KeyBuffer::new();
            key.replace_from(0, &source, prefix_len);
            for (suffix_len, spare) in
                [(32, 0), (33, 9), (0, 0), (5, 40), (5, 3), (100, 1), (31, 1)]
            {
                let tail = &source[100..100 + suffix_len + spare];
                key.replace_from(prefix_len, tail, suffix_len);
                assert_eq!(*key, *[&source[..prefix_len], &tail[..suffix_len]].concat());
            }
        }
    }
}
