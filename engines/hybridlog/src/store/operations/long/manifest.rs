//! [`Manifest`]: the bytes of a long record, and of its pieces.

use std::ops::Range;

use ferrokit_engine::{Error, Result};

use super::lost::loss_of;
use crate::log::record::Latched;
use crate::store::operations::scratch::Scratch;
use crate::store::operations::write::Stored;

/// Bytes of an encoded manifest.
pub(crate) const MANIFEST_BYTES: usize = 24;
/// Bytes of a piece's key.
const PIECE_KEY_BYTES: usize = 12;
/// Words of a piece's record besides its bytes and its owner's key.
const PIECE_WORDS: usize = 7;

/// Where a long value is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) id: u64,
    pub(crate) len: usize,
    /// The last piece may be shorter, or be filled up with zeros.
    pub(crate) piece_bytes: usize,
}

impl Manifest {
    pub(crate) fn encode(self) -> [u8; MANIFEST_BYTES] {
        let mut bytes = [0; MANIFEST_BYTES];
        let words = [self.id, self.len as u64, self.piece_bytes as u64];
        for (chunk, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
            *chunk = word.to_le_bytes();
        }
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; MANIFEST_BYTES] = bytes.try_into().ok()?;
        let mut words = [0; 3];
        for (word, chunk) in words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_le_bytes(*chunk);
        }
        let [id, len, piece_bytes] = words;
        let is_sound = (1..=u64::from(u32::MAX)).contains(&piece_bytes)
            && len.div_ceil(piece_bytes) <= u64::from(u32::MAX);
        is_sound.then_some(Self {
            id,
            len: len.try_into().ok()?,
            piece_bytes: piece_bytes as usize,
        })
    }

    /// Decodes the value of a long record.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self> {
        Self::decode(bytes).ok_or_else(|| loss_of(bytes).unwrap_or_else(damaged))
    }

    /// Returns the manifest of a long record; `None` for any other record.
    #[inline]
    pub(crate) fn of(latched: &Latched<'_>) -> Result<Option<Self>> {
        if !latched.is_long() {
            return Ok(None);
        }
        let mut bytes = Scratch::take();
        latched.copy_value(&mut bytes);
        Self::parse(&bytes).map(Some)
    }

    /// Returns the numbers of the pieces that hold a range of the value, and the range in each.
    pub(crate) fn pieces_in(
        self,
        mut range: Range<usize>,
    ) -> impl Iterator<Item = (u32, Range<usize>)> {
        std::iter::from_fn(move || {
            let rest = Some(range.len()).filter(|len| *len > 0)?;
            let number = range.start / self.piece_bytes;
            let start = range.start % self.piece_bytes;
            let len = rest.min(self.piece_bytes - start);
            range.start += len;
            Some((number as u32, start..start + len))
        })
    }

    /// Returns how many bytes of the value a piece holds.
    fn bytes_in(self, number: u32) -> usize {
        self.len.saturating_sub(number as usize * self.piece_bytes).min(self.piece_bytes)
    }

    /// Returns the least length of the value of a piece's record.
    pub(crate) fn record_len(self, number: u32, owner: &[u8]) -> usize {
        self.bytes_in(number) + owner.len() + 2
    }

    /// Fills the value of a piece's record, or an empty one, up with zeros if it is too short. It
    /// gets room for the value to double, so that appends rarely move it.
    pub(crate) fn filled_up(self, number: u32, mut piece: Vec<u8>, owner: &[u8]) -> Vec<u8> {
        if piece.len() < self.record_len(number, owner) {
            piece.truncate(split_owner(&piece).map_or(0, |(bytes, _)| bytes.len()));
            piece.resize(self.piece_bytes.min(2 * self.len), 0);
            push_owner(&mut piece, owner);
        }
        piece
    }

    pub(crate) fn pieces(self) -> u32 {
        self.len.div_ceil(self.piece_bytes) as u32
    }

    /// Returns the words of the first `pieces` pieces, without the owner's key.
    pub(super) fn words(self, pieces: u32) -> usize {
        let pieces = pieces as usize;
        (pieces * self.piece_bytes).min(self.len).div_ceil(8) + pieces * PIECE_WORDS
    }

    /// Returns the words of a long record's pieces; 0 for any other record.
    pub(crate) fn words_of(stored: Stored<'_>) -> usize {
        let manifest = Some(stored).filter(|it| it.is_long).and_then(|it| Self::decode(it.bytes));
        manifest.map_or(0, |manifest| manifest.words(manifest.pieces()))
    }

    /// As [`words_of`](Self::words_of), for a record in memory.
    pub(crate) fn words_behind(latched: &Latched<'_>) -> usize {
        Self::of(latched).ok().flatten().map_or(0, |manifest| manifest.words(manifest.pieces()))
    }

    pub(crate) fn key(self, number: u32) -> [u8; PIECE_KEY_BYTES] {
        let mut key = [0; PIECE_KEY_BYTES];
        key[..8].copy_from_slice(&self.id.to_le_bytes());
        key[8..].copy_from_slice(&number.to_le_bytes());
        key
    }

    pub(super) fn id_of(piece_key: &[u8]) -> Option<u64> {
        piece_key.first_chunk().map(|id| u64::from_le_bytes(*id))
    }
}

/// Decodes a piece's key into the value's id and the piece's number.
pub(crate) fn piece_of(key: &[u8]) -> Option<(u64, u32)> {
    let (id, number) = key.split_first_chunk()?;
    Some((u64::from_le_bytes(*id), u32::from_le_bytes(number.try_into().ok()?)))
}

/// Assembles a long value from the pieces that `read` returns. Returns `None` if one is missing.
///
/// # Errors
/// Those of `read`.
pub(crate) fn assemble(
    manifest: &[u8],
    mut read: impl FnMut(u64, u32) -> Result<Option<Vec<u8>>>,
) -> Result<Option<Vec<u8>>> {
    let Some(manifest) = Manifest::decode(manifest) else { return Ok(None) };
    let mut value = Vec::new();
    for number in 0..manifest.pieces() {
        let Some(piece) = read(manifest.id, number)? else { return Ok(None) };
        let Some((bytes, _)) = split_owner(&piece) else { return Ok(None) };
        value.extend_from_slice(bytes);
    }
    value.truncate(manifest.len);
    Ok(Some(value).filter(|value| value.len() == manifest.len))
}

/// The bytes of a piece, and its owner's key.
pub(super) fn split_owner(piece: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, len) = piece.split_last_chunk()?;
    rest.split_at_checked(rest.len().checked_sub(usize::from(u16::from_le_bytes(*len)))?)
}

/// Ends a piece with its owner's key.
pub(super) fn push_owner(piece: &mut Vec<u8>, owner: &[u8]) {
    piece.extend_from_slice(owner);
    piece.extend_from_slice(&(owner.len() as u16).to_le_bytes());
}

pub(crate) fn damaged() -> Error {
    Error::corruption("get", "a long value lacks a part", "records", 0)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_round_trips_and_invalid_ones_are_rejected() {
        let manifest = Manifest { id: 9, len: 1001, piece_bytes: 100 };
        let bytes = manifest.encode();
        assert_eq!(Manifest::decode(&bytes), Some(manifest));
        assert_eq!(manifest.pieces(), 11);
        assert_eq!(Manifest::decode(&bytes[1..]), None);
        let none = Manifest { piece_bytes: 0, ..manifest };
        let endless = Manifest { len: usize::MAX, piece_bytes: 1, ..manifest };
        for unsound in [none, endless] {
            assert_eq!(Manifest::decode(&unsound.encode()), None);
        }
    }

    #[test]
    fn a_piece_splits_into_bytes_and_owner_key() {
        assert_eq!(split_owner(b"bytesk\x01\x00"), Some((&b"bytes"[..], &b"k"[..])));
        assert_eq!(split_owner(b"\x00\x00"), Some((&b""[..], &b""[..])));
        for damaged in [&b""[..], b"\x00", b"x\x02\x00"] {
            assert_eq!(split_owner(damaged), None);
        }
    }
}
