//! The keys of pages and owner records, and the marks that lie among those.
//!
//! The pages of each [`PageKind`] are numbered from 0 without a gap. So they can be copied and
//! deleted without a look into them, on an unordered engine too.

use std::hash::{Hash, Hasher};

use ferrokit_engine::KeyspaceId;
use smallvec::SmallVec;

use super::header::CollectionId;
use super::keyspaces::{OWNERS, PAGES};

/// This key of [`OWNERS`] exists once any collection has had pages.
pub(crate) const HAS_PAGED: &[u8] = b"paged";

/// The key of the [`FieldMark`] in [`OWNERS`]. It is too short to be taken for an owner record.
pub(crate) const HAS_FIELD_EXPIRIES: &[u8] = b"fields";

/// Whether hashes have deadlines, and whether these have timers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldMark {
    /// No field has ever had an expiry.
    Absent,
    /// An empty value: a sweep must set the timers. Releases without timers write this before their
    /// first deadline after each opening.
    Untimed,
    /// Two bytes, little-endian, with a bit for each database that was swapped. A timer of such a
    /// database holds for all of them.
    Timed { swapped: u16 },
}

impl FieldMark {
    pub(crate) fn encode(self) -> Vec<u8> {
        match self {
            Self::Timed { swapped } => swapped.to_le_bytes().into(),
            Self::Absent | Self::Untimed => Vec::new(),
        }
    }

    pub(crate) fn decode(stored: &[u8]) -> Self {
        let timed = |bytes| Self::Timed { swapped: u16::from_le_bytes(bytes) };
        stored.try_into().map_or(Self::Untimed, timed)
    }
}

/// What a page holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PageKind {
    /// A node of a tree, a long element of a table, a record of detached subtrees, or a link of
    /// the list of free nodes.
    Node = 0,
    /// A bucket of the table.
    Bucket = 1,
}

/// Names a page within its collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PageNumber(pub(crate) PageKind, pub(crate) u32);

/// The key of a page in the engine.
pub(crate) type PageKey = SmallVec<[u8; 16]>;

impl PageNumber {
    /// Returns `id (8) | number * 2 + kind`, big-endian, the latter without leading zeros.
    #[inline]
    pub(crate) fn key(self, id: CollectionId) -> PageKey {
        let number = u64::from(self.1) * 2 + self.0 as u64;
        let len = 8 - (number | 1).leading_zeros() as usize / 8;
        let key = u128::from(id) << 64 | u128::from(number << (64 - 8 * len));
        SmallVec::from_buf_and_len(key.to_be_bytes(), 8 + len)
    }

    /// The inverse of [`key`](Self::key).
    #[inline]
    pub(crate) fn of_key(key: &[u8]) -> Option<(CollectionId, Self)> {
        let (id, digits) = key.split_first_chunk().filter(|(_, digits)| digits.len() <= 5)?;
        let number = digits.iter().fold(0, |number, digit| number << 8 | u64::from(*digit));
        let kind = if number % 2 == 0 { PageKind::Node } else { PageKind::Bucket };
        let id = u64::from_be_bytes(*id);
        let page = Self(kind, u32::try_from(number / 2).ok()?);
        (page.key(id).len() == key.len()).then_some((id, page))
    }
}

impl Hash for PageNumber {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The numbers are dense, so one multiplication spreads them.
        let number = u64::from(self.1) * 2 + self.0 as u64;
        state.write_u64(number.wrapping_mul(0x9E37_79B9_7F4A_7C15));
    }
}

/// Counts through the pages of one kind.
pub(crate) struct PageCursor(CollectionId, PageNumber);

impl PageCursor {
    pub(crate) fn both_kinds(id: CollectionId) -> [Self; 2] {
        [PageKind::Node, PageKind::Bucket].map(|kind| Self(id, PageNumber(kind, 0)))
    }

    pub(crate) fn next_key(&mut self) -> SmallVec<[u8; 16]> {
        let Self(id, number) = self;
        let key = number.key(*id);
        number.1 += 1;
        key
    }
}

/// Returns the key of the first node, which is the only page of a string.
pub(crate) fn first_page_key(id: CollectionId) -> PageKey {
    PageNumber(PageKind::Node, 0).key(id)
}

/// Returns the collection of a page or of an owner record. `None` for other keys.
pub(crate) fn id_of(keyspace: KeyspaceId, key: &[u8]) -> Option<CollectionId> {
    let id = key.first_chunk().filter(|_| keyspace == PAGES || keyspace == OWNERS)?;
    Some(u64::from_be_bytes(*id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_leads_back_to_its_page_and_other_keys_to_none() {
        for number in [0, 1, 127, 128, 40_000, u32::MAX] {
            for page in [PageKind::Node, PageKind::Bucket].map(|kind| PageNumber(kind, number)) {
                assert_eq!(PageNumber::of_key(&page.key(7)), Some((7, page)));
            }
        }
        for key in [&b"short"[..], b"12345678\0\x02", b"12345678123456"] {
            assert_eq!(PageNumber::of_key(key), None);
        }
    }
}
