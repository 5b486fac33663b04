//! Commands that pass over a range of bits: BITCOUNT and BITPOS.
//!
//! A long range is read piece by piece. So each piece is still in the processor's cache when it is
//! searched, and the command needs no copy of the string.

use std::ops::ControlFlow;

use ferrokit_engine::{Offset, Span};
use ferrokit_protocol::refusal::Result;

use super::strings::parts::{StringParts, read_string_parts, search_string};
use crate::algorithms::bits::{self, BitRange};
use crate::concurrency::Boxed;
use crate::concurrency::pace::note_bytes;
use crate::db::{Db, PART_BYTES_MAX, STREAMED_BYTES_MIN};
use crate::layout::paged_strings::INLINE_BYTES_MAX;

const PIECE_BYTES: usize = 64 << 10;
/// BITPOS reads so many bytes at first.
const FIRST_SEARCHED_BYTES: usize = 1024;
/// It searches so far without a snapshot, which would make a writer copy the whole string.
const NEAR_BYTES: usize = 512 << 10;

/// Receives a piece of a string, its offset, and the bits of it that belong to the range.
type Fold<T> = fn(T, &[u8], usize, BitRange) -> ControlFlow<T, T>;

/// The result of a pass over the pieces of a range.
struct Folded<T> {
    value: T,
    string_len: usize,
}

impl Db<'_> {
    /// BITCOUNT. An absent key has no ones.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn bit_count(&mut self, key: &[u8], range: BitRange) -> Result<u64> {
        let count =
            |string: StringParts<'_>| bits::count_in(string.len(), |it| string.get(it), range);
        let span = range.span();
        if may_be_long(span) && self.store().engine().reads_parts_alone() {
            // A string under its key takes one read. This one also tells whether the range is long.
            let mut range_bytes = 0;
            let if_short = |string: StringParts<'_>, searched: Span| {
                let bytes = range.bytes(string.len());
                range_bytes = bytes.len();
                (bytes.end <= searched.within(string.len()).end).then(|| count(string))
            };
            let lens = INLINE_BYTES_MAX..=INLINE_BYTES_MAX;
            if let Some(ones) = search_string(self, key, span, lens, if_short).await? {
                return Ok(ones);
            }
            let add: Fold<u64> =
                |ones, piece, _, range| ControlFlow::Continue(ones + bits::count(piece, range));
            if range_bytes >= STREAMED_BYTES_MIN
                && let Some(folded) = self.fold_pieces(key, range, 0, add).await?
            {
                return Ok(folded.value);
            }
        }
        read_string_parts(self, key, &[span], count).await
    }

    /// BITPOS. An absent key has only zeros.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn bit_position(
        &mut self,
        key: &[u8],
        bit: bool,
        range: BitRange,
    ) -> Result<Option<u64>> {
        let find = |string: StringParts<'_>, searched: Span| {
            if !string.exists() {
                return Some((!bit).then_some(0));
            }
            let end = searched.within(string.len()).end;
            range.position_before(end, string.len(), |it| string.get(it), bit)
        };
        let near = FIRST_SEARCHED_BYTES..=NEAR_BYTES;
        if let Some(found) = search_string(self, key, range.span(), near, find).await? {
            return Ok(found);
        }
        let search: Fold<Option<u64>> =
            if bit { search_piece::<true> } else { search_piece::<false> };
        if let Some(Folded { value, string_len }) =
            self.fold_pieces(key, range, None, search).await?
        {
            let ends_in_zeros = !bit && range.end.is_none();
            return Ok(value.or(ends_in_zeros.then_some(8 * string_len as u64)));
        }
        let far = 4 * NEAR_BYTES..=usize::MAX;
        Ok(search_string(self, key, range.span(), far, find).await?.flatten())
    }

    /// Passes over a range as it was at one moment. `None` if it must be read at once instead.
    fn fold_pieces<'a, T: Copy + Send + Sync + 'a>(
        &'a mut self,
        key: &'a [u8],
        range: BitRange,
        mut value: T,
        fold: Fold<T>,
    ) -> Boxed<'a, Option<Folded<T>>> {
        Box::pin(async move {
            // A small part of a string is cheaper to copy than the whole, which a writer would save.
            let if_large = |len: usize| {
                let bytes = range.bytes(len);
                if bytes.len() > PART_BYTES_MAX.min(len / 2) { bytes } else { 0..0 }
            };
            let Some(mut reader) = self.open_string(key, if_large).await? else { return Ok(None) };
            let store = self.store();
            let string_len = reader.string_len();
            let mut flow = ControlFlow::Continue(value);
            while flow.is_continue() && reader.remaining() > 0 {
                let offset = reader.offset();
                let bits = range.in_piece(string_len, offset);
                let visit = |piece: &[u8]| flow = fold(value, piece, offset, bits);
                // A flush may have ended the snapshot. The other way meets any lasting error again.
                if reader.read(store, PIECE_BYTES, visit).await.is_err() {
                    return Ok(None);
                }
                let (ControlFlow::Continue(next) | ControlFlow::Break(next)) = flow;
                value = next;
                note_bytes(PIECE_BYTES);
                store.pause().await;
            }
            Ok(Some(Folded { value, string_len }))
        })
    }
}

/// Whether a span can be long enough for pieces, in a string of any length.
fn may_be_long(span: Span) -> bool {
    let bytes_max = match (span.start, span.end) {
        (Offset::FromStart(start), Offset::FromStart(end)) => end.saturating_sub(start),
        (Offset::FromEnd(start), Offset::FromEnd(end)) => start.saturating_sub(end),
        (Offset::FromEnd(start), Offset::FromStart(end)) => start.min(end),
        (Offset::FromStart(_), Offset::FromEnd(_)) => usize::MAX,
    };
    bytes_max >= STREAMED_BYTES_MIN
}

fn search_piece<const BIT: bool>(
    _: Option<u64>,
    piece: &[u8],
    offset: usize,
    range: BitRange,
) -> ControlFlow<Option<u64>, Option<u64>> {
    match bits::position(piece, BIT, range) {
        Some(position) => ControlFlow::Break(Some(8 * offset as u64 + position)),
        None => ControlFlow::Continue(None),
    }
}
