//! Edits in place: the words of a record that an edit changes, as stores of a commit.
//!
//! An edit is made by a copy instead if the value is short, outgrows its room, would leave most of
//! it unused, is borrowed by a reader, or changes so much that the copy is cheaper.

use std::collections::BTreeMap;

use ferrokit_engine::{Edit, EditEffect, Splices, UnixMillis};

use super::Writer;
use crate::pool::Medium;
use crate::pool::commit::{Commit, WordStore};
use crate::table::record::{Record, SHORT_VALUE_BYTES_MAX, SPARE_BYTES_MAX};

/// An edit in place changes at most one part in so many of a value, unless that is [small].
///
/// [small]: SMALL_BYTES
const IN_PLACE_SHARE: usize = 4;
/// Up to this many bytes are compared word by word, so that a log gets only the changed ones.
const SMALL_BYTES: usize = 64 << 10;
/// A writer looks for loans once for so many bytes that it would have to copy.
const BYTES_PER_PAUSE: usize = 4096;

/// New words of a value, by their index in it.
type Words = Vec<(usize, u64)>;

impl Writer<'_, '_> {
    /// Adds the stores of an edit to a commit, and returns the record as it is then. `None` if the
    /// edit has to be made by a copy. The record's home bucket is latched.
    pub(super) fn edit_in_place(
        &self,
        old: Record,
        value: &[u8],
        splices: Splices<'_>,
        expire_at: Option<UnixMillis>,
        commit: &mut Commit,
    ) -> Option<Record> {
        if expire_at.is_some() && !old.has_expiry_word() {
            return None;
        }
        let mut new = old.with_expiry(expire_at);
        let mut stores = Vec::new();
        if !splices.as_bytes().is_empty() {
            let effect = splices.effect(value.len());
            stores = self.value_stores(old, value, splices, effect)?;
            new = new.with_value(effect.len, old.room_bytes());
        }
        let words = (old.at()..).step_by(8).zip(old.header_words().zip(new.header_words()));
        words.filter(|(_, (old, new))| old != new).for_each(|(at, (_, new))| commit.store(at, new));
        commit.stores.append(&mut stores);
        Some(new)
    }

    fn value_stores(
        &self,
        old: Record,
        value: &[u8],
        splices: Splices<'_>,
        effect: EditEffect,
    ) -> Option<Vec<WordStore>> {
        let unused_bytes = old.room_bytes().checked_sub(effect.len)?;
        // An intent, and the room behind a value, would keep old bytes.
        let is_possible = !self.heap.space.zeroizes
            && old.is_long()
            && effect.len > SHORT_VALUE_BYTES_MAX
            && unused_bytes <= effect.len.min(SPARE_BYTES_MAX);
        if !is_possible {
            return None;
        }
        let share_bytes = value.len() / IN_PLACE_SHARE;
        let bytes_max = share_bytes.max(SMALL_BYTES);
        let words = match effect.only_writes {
            true => written_words(value, splices, effect.len, bytes_max)?,
            false => shifted_words(value, splices, effect.len_max, bytes_max)?,
        };
        let is_changed = |(index, word): &(usize, u64)| {
            index * 8 >= value.len() || word_of(value, *index) != *word
        };
        let store = |(index, value): (usize, u64)| WordStore {
            at: old.value_at() + index as u64 * 8,
            value,
        };
        let stores: Vec<_> = words.into_iter().filter(is_changed).map(store).collect();
        // There each word is written three times: twice for the intent.
        if self.heap.pool.medium() == Medium::Direct && stores.len() * 8 > share_bytes {
            return None;
        }
        let pauses = value.len() / BYTES_PER_PAUSE;
        self.heap.loans.are_returned_within(old.at(), pauses).then_some(stores)
    }
}

/// A word of a value, with zeros behind its end.
fn word_of(value: &[u8], index: usize) -> u64 {
    let rest = value.get(index * 8..).unwrap_or_default();
    match rest.first_chunk() {
        Some(bytes) => u64::from_le_bytes(*bytes),
        None => rest.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    }
}

/// The words that splices touch which only overwrite and append. `None` beyond `bytes_max`.
fn written_words(
    value: &[u8],
    splices: Splices<'_>,
    new_len: usize,
    bytes_max: usize,
) -> Option<Words> {
    if splices.as_bytes().len() + (new_len - value.len()) > bytes_max {
        return None;
    }
    let appended = value.len().div_ceil(8)..new_len.div_ceil(8);
    let mut words: BTreeMap<usize, [u8; 8]> = appended.map(|index| (index, [0; 8])).collect();
    for splice in splices.iter() {
        let mut offset = splice.offset;
        let mut rest = splice.inserted;
        while let Some(part) =
            rest.split_off(..rest.len().min(8 - offset % 8)).filter(|it| !it.is_empty())
        {
            let old = || word_of(value, offset / 8).to_le_bytes();
            let word = words.entry(offset / 8).or_insert_with(old);
            word[offset % 8..][..part.len()].copy_from_slice(part);
            offset += part.len();
        }
    }
    Some(words.into_iter().map(|(index, word)| (index, u64::from_le_bytes(word))).collect())
}

/// The words from the first splice to the end of the edited value. `None` beyond `bytes_max`.
fn shifted_words(
    value: &[u8],
    splices: Splices<'_>,
    len_max: usize,
    bytes_max: usize,
) -> Option<Words> {
    let first = splices.iter().map(|splice| splice.offset).fold(value.len(), usize::min) / 8;
    let start = first * 8;
    if len_max - start > bytes_max {
        return None;
    }
    let mut shifted = Edit::new();
    for splice in splices.iter() {
        shifted.splice(splice.offset - start, splice.removed, splice.inserted);
    }
    let mut tail = value[start..].to_vec();
    shifted.splices().apply(&mut tail);
    Some((0..tail.len().div_ceil(8)).map(|index| (first + index, word_of(&tail, index))).collect())
}
