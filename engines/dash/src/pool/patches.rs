//! The log record of a commit, and [`Patches`]: the stores of many records, by page.
//!
//! ```text
//! record = length of the patches(4) patch* changes for the feed
//! patch  = head(8) word*      head: address / 8 (bits 63..21), words (20..1), all zeros (0)
//! ```
//! A patch of zeros has no words. Applying a patch twice does no harm.

use std::ops::Range;

use ferrokit_engine::{Error, Result};
use ferrokit_primitives::prefetch;
use ferrokit_storage::{LogPosition, PmemRegion};

use super::commit::Commit;
use super::layout::{PAGE_BYTES, pages_of};

const LENGTH_BYTES: usize = 4;
/// Collected words lie in blocks of this size, so that none are copied as they grow.
const BLOCK_BYTES: usize = 256 << 10;
/// The bits of a page's number that one pass of the sort takes. Their counters fit the first cache.
const RADIX_BITS: u32 = 11;
/// The words of a piece are prefetched so many pieces ahead.
const PREFETCHED_PIECES: usize = 8;
const PATCH_WORDS_MAX: u64 = (1 << 20) - 1;

#[derive(Clone, Copy)]
struct Head {
    at: u64,
    words: u64,
    is_zeros: bool,
}

impl Head {
    fn encode(self) -> [u8; 8] {
        ((self.at / 8) << 21 | self.words << 1 | u64::from(self.is_zeros)).to_le_bytes()
    }

    fn decode(bytes: [u8; 8]) -> Self {
        let word = u64::from_le_bytes(bytes);
        Self { at: (word >> 21) * 8, words: word >> 1 & PATCH_WORDS_MAX, is_zeros: word & 1 != 0 }
    }

    /// The heads that cover a range with words of their own.
    fn covering(range: &Range<u64>) -> impl Iterator<Item = Self> {
        let end = range.end;
        let head =
            move |at| Self { at, words: ((end - at) / 8).min(PATCH_WORDS_MAX), is_zeros: false };
        range.clone().step_by(PATCH_WORDS_MAX as usize * 8).map(head)
    }
}

/// Begins the record of a commit, as one without patches.
pub(super) fn begin_record(commit: &mut Commit) {
    commit.record.clear();
    commit.record.extend_from_slice(&[0; LENGTH_BYTES]);
}

/// Adds the patches of a commit to its record.
pub(super) fn add_patches(region: &PmemRegion, commit: &mut Commit) {
    let record = &mut commit.record;
    for head in commit.erased.iter().flat_map(Head::covering) {
        record.extend_from_slice(&Head { is_zeros: true, ..head }.encode());
    }
    for head in commit.fresh.iter().flat_map(Head::covering) {
        record.extend_from_slice(&head.encode());
        let start = record.len();
        record.resize(start + head.words as usize * 8, 0);
        region.read(head.at, &mut record[start..]);
    }
    for stores in [&commit.early, &commit.stores] {
        let runs = stores.chunk_by(|a, b| a.at + 8 == b.at);
        for run in runs.flat_map(|run| run.chunks(PATCH_WORDS_MAX as usize)) {
            let head = Head { at: run[0].at, words: run.len() as u64, is_zeros: false };
            record.extend_from_slice(&head.encode());
            record.extend(run.iter().flat_map(|store| store.value.to_le_bytes()));
        }
    }
    let length = (record.len() - LENGTH_BYTES) as u32;
    record[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
}

/// The patches and the changes of a record.
pub(crate) fn split_record(position: LogPosition, record: &[u8]) -> Result<(&[u8], &[u8])> {
    let parts = record
        .split_first_chunk()
        .and_then(|(length, rest)| rest.split_at_checked(u32::from_le_bytes(*length) as usize));
    parts.ok_or_else(|| malformed(position))
}

pub(crate) fn malformed(position: LogPosition) -> Error {
    Error::corruption("dash.log", "the record is none of this engine", "log", position.0)
}

/// The part of a patch that lies in one page.
#[derive(Debug, Clone, Copy)]
struct Piece {
    at: u64,
    len: u16,
    /// Where [`Patches::blocks`] have its words. `None` for zeros.
    source: Option<usize>,
    /// The end of its record.
    position: LogPosition,
}

/// Collects the patches of records, in the order of the log.
pub(crate) struct PatchCollector {
    patches: Patches,
    capacity_bytes: u64,
}

impl PatchCollector {
    /// A collector that refuses patches beyond `capacity_bytes`.
    pub(crate) fn new(capacity_bytes: u64) -> Self {
        Self { patches: Patches::default(), capacity_bytes }
    }

    /// Adds the record that ends at `position`.
    pub(crate) fn add(&mut self, position: LogPosition, record: &[u8]) -> Result<()> {
        let (mut rest, _) = split_record(position, record)?;
        while !rest.is_empty() {
            let (head, words) = rest.split_first_chunk().ok_or_else(|| malformed(position))?;
            let head = Head::decode(*head);
            let end = head.at + head.words * 8;
            if end > self.capacity_bytes {
                let message = "the pool in the log is longer than its capacity; raise `capacity`";
                return Err(Error::invalid("dash.open", message));
            }
            let stored_bytes = if head.is_zeros { 0 } else { head.words as usize * 8 };
            rest = words;
            let words = rest.split_off(..stored_bytes).ok_or_else(|| malformed(position))?;
            let mut at = head.at;
            while at < end {
                let len = (PAGE_BYTES - at % PAGE_BYTES).min(end - at);
                let keep = || self.patches.keep(&words[(at - head.at) as usize..][..len as usize]);
                let source = (!head.is_zeros).then(keep);
                self.patches.pieces.push(Piece { at, len: len as u16, source, position });
                at += len;
            }
        }
        Ok(())
    }

    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.patches.allocated_bytes()
    }

    pub(crate) fn finish(mut self) -> Patches {
        sort_by_page(&mut self.patches.pieces);
        self.patches
    }
}

/// A stable radix sort. Pools have far fewer pages than a log has pieces, so it takes few passes.
fn sort_by_page(pieces: &mut Vec<Piece>) {
    let last_page = pieces.iter().map(|piece| piece.at / PAGE_BYTES).max().unwrap_or(0);
    let mut sorted = pieces.clone();
    for shift in (0..u64::BITS - last_page.leading_zeros()).step_by(RADIX_BITS as usize) {
        let digit = |piece: &Piece| ((piece.at / PAGE_BYTES) >> shift) as usize % (1 << RADIX_BITS);
        let mut places = [0; 1 << RADIX_BITS];
        pieces.iter().for_each(|piece| places[digit(piece)] += 1);
        let mut start = 0;
        for place in &mut places {
            start += std::mem::replace(place, start);
        }
        for piece in pieces.iter() {
            sorted[places[digit(piece)]] = *piece;
            places[digit(piece)] += 1;
        }
        std::mem::swap(pieces, &mut sorted);
    }
}

/// The stores of some log records.
#[derive(Default)]
pub(crate) struct Patches {
    blocks: Vec<Vec<u8>>,
    /// By page, and within a page in the order of the log.
    pieces: Vec<Piece>,
}

impl Patches {
    /// Copies the words of a piece into a block. Returns their [source](Piece::source).
    fn keep(&mut self, words: &[u8]) -> usize {
        if self.blocks.last().is_none_or(|block| block.len() + words.len() > BLOCK_BYTES) {
            self.blocks.push(Vec::with_capacity(BLOCK_BYTES));
        }
        let number = self.blocks.len() - 1;
        let source = number * BLOCK_BYTES + self.blocks[number].len();
        self.blocks[number].extend_from_slice(words);
        source
    }

    fn kept(&self, source: usize, len: usize) -> &[u8] {
        &self.blocks[source / BLOCK_BYTES][source % BLOCK_BYTES..][..len]
    }

    pub(crate) fn allocated_bytes(&self) -> u64 {
        (self.blocks.len() * BLOCK_BYTES + self.pieces.capacity() * size_of::<Piece>()) as u64
    }

    /// The numbers of the patched pages, in rising order.
    pub(crate) fn pages(&self) -> impl Iterator<Item = u64> {
        let pages = self.pieces.chunk_by(|a, b| a.at / PAGE_BYTES == b.at / PAGE_BYTES);
        pages.map(|pieces| pieces[0].at / PAGE_BYTES)
    }

    /// The end of the last patched page.
    pub(crate) fn end(&self) -> u64 {
        self.pieces.last().map_or(0, |piece| (piece.at + 1).next_multiple_of(PAGE_BYTES))
    }

    /// The pieces of a page and of all later ones.
    fn pieces_from(&self, page: u64) -> &[Piece] {
        &self.pieces[self.pieces.partition_point(|piece| piece.at / PAGE_BYTES < page)..]
    }

    fn pieces_of(&self, page: u64) -> impl Iterator<Item = &Piece> {
        self.pieces_from(page).iter().take_while(move |piece| piece.at / PAGE_BYTES == page)
    }

    /// Whether one patch overwrites the whole page.
    pub(crate) fn replace(&self, page: u64) -> bool {
        self.pieces_of(page).any(|piece| u64::from(piece.len) == PAGE_BYTES)
    }

    /// The end of the last record that changes a range.
    pub(crate) fn last_change(&self, range: Range<u64>) -> Option<LogPosition> {
        let overlaps = |it: &&Piece| it.at < range.end && range.start < it.at + u64::from(it.len);
        let pieces = pages_of(&range).flat_map(|page| self.pieces_of(page));
        pieces.filter(overlaps).map(|piece| piece.position).max()
    }

    /// Applies the patches of those records whose end `is_wanted` accepts to a page.
    pub(crate) fn apply(
        &self,
        page: u64,
        bytes: &mut [u8],
        is_wanted: impl Fn(LogPosition) -> bool,
    ) {
        let pieces = self.pieces_from(page);
        let of_page = pieces.iter().enumerate().take_while(|(_, it)| it.at / PAGE_BYTES == page);
        for (index, piece) in of_page.filter(|(_, piece)| is_wanted(piece.position)) {
            // The words lie in the order of the log, so each piece would miss the cache.
            if let Some(&Piece { source: Some(source), len, .. }) =
                pieces.get(index + PREFETCHED_PIECES)
            {
                self.kept(source, len.into()).iter().step_by(64).take(8).for_each(prefetch);
            }
            let target = &mut bytes[(piece.at % PAGE_BYTES) as usize..][..usize::from(piece.len)];
            match piece.source {
                Some(source) => target.copy_from_slice(self.kept(source, target.len())),
                None => target.fill(0),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn pieces_are_sorted_by_page_and_then_as_in_the_log(
            pages in proptest::collection::vec((0..4_u64, 0..36_u32), 0..200),
        ) {
            let piece = |(index, (page, shift)): (u64, (u64, u32))| Piece {
                at: (page << shift) * PAGE_BYTES + index * 8,
                len: 8,
                source: None,
                position: LogPosition(index),
            };
            let mut pieces: Vec<_> = (0..).zip(pages).map(piece).collect();
            let mut wanted: Vec<_> = pieces.iter().map(|piece| piece.at).collect();
            wanted.sort_unstable();
            sort_by_page(&mut pieces);
            assert_eq!(pieces.iter().map(|piece| piece.at).collect::<Vec<_>>(), wanted);
        }
    }
}
