//! Edits: in place where that is safe, otherwise by a copy.
//!
//! The first edit of a long value copies it into an *editable* record, which has room to grow.
//! Later writes change its words in place, under the latch of the home bucket. If several words
//! change, an undo record makes them atomic:
//!
//! ```text
//! undo record = count(8) (address(8) old word(8))*
//! ```

use std::collections::BTreeMap;

use ferrokit_engine::{Result, Splices, UnixMillis};
use ferrokit_storage::PmemRegion;
use ferrokit_storage::pmem::CACHE_LINE_BYTES;

use super::recovery::{check_range, corrupt};
use super::{Growth, Prepared, Table};
use crate::record::{
    EXPIRY_AT, LENGTHS_AT, Probe, RECORD_HEADER_BYTES, RecordHeader, RecordView, capacity,
};

/// A shorter value is always copied: that takes fewer fences than an undo record.
const EDITABLE_BYTES_MIN: usize = 1024;
/// An edit that is longer than this part of its value is made by a copy.
const IN_PLACE_SHARE: usize = 8;
/// A writer looks for loans once for so many bytes that it would have to copy.
const BYTES_PER_ATTEMPT: usize = 4096;

impl Table {
    /// Writes a record with the edited value. The caller has checked the splices.
    pub(crate) fn prepare_edited(
        &self,
        probe: &Probe<'_>,
        old: &[u8],
        splices: Splices<'_>,
        expire_at: Option<UnixMillis>,
    ) -> Result<Prepared<'_>> {
        let mut value = old.to_vec();
        splices.apply(&mut value);
        let mut header = RecordHeader::new(probe, value.len(), expire_at);
        if value.len() >= EDITABLE_BYTES_MIN {
            header.is_editable = true;
            // A later write beyond the end relies on these zeros.
            value.resize(capacity(value.len()), 0);
        }
        self.prepare_record(&header, probe.key, &value)
    }

    /// Edits a record whose home bucket is latched. `None` if it has to be copied.
    pub(super) fn edit_in_place(
        &self,
        view: &RecordView<'_>,
        splices: Splices<'_>,
        expire_at: Option<UnixMillis>,
    ) -> Result<Option<Growth>> {
        let (at, old) = (view.at(), view.header);
        let effect = splices.effect(old.value_len);
        let new = RecordHeader { value_len: effect.len, expire_at, ..old };
        let mut header = [
            (at + LENGTHS_AT, new.lengths_word()),
            (at + EXPIRY_AT, expire_at.unwrap_or_default().0),
        ];
        if splices.as_bytes().is_empty() {
            // The flag is set only while the expiry is valid, so this needs no undo record.
            if expire_at.is_some() {
                header.reverse();
            }
            header.into_iter().try_for_each(|(at, word)| self.region.store_persist(at, word))?;
            return Ok(Some(Growth::default()));
        }
        let fits = old.is_editable
            && effect.only_writes
            && effect.len <= capacity(old.value_len)
            && splices.as_bytes().len() <= old.value_len / IN_PLACE_SHARE;
        if !fits || !self.loans.are_returned(at, (old.value_len / BYTES_PER_ATTEMPT) as u32) {
            return Ok(None);
        }
        let mut words = BTreeMap::from(header);
        for splice in splices.iter() {
            let (mut to, mut rest) =
                (at + RECORD_HEADER_BYTES + splice.offset as u64, splice.inserted);
            while !rest.is_empty() {
                let (word_at, skipped) = (to & !7, (to & 7) as usize);
                let (part, behind) = rest.split_at(rest.len().min(8 - skipped));
                let word = words.entry(word_at).or_insert_with(|| self.region.load(word_at));
                let mut bytes = word.to_le_bytes();
                bytes[skipped..][..part.len()].copy_from_slice(part);
                (*word, to, rest) = (u64::from_le_bytes(bytes), word_at + 8, behind);
            }
        }
        words.retain(|at, word| self.region.load(*at) != *word);
        self.store_atomically(&words, old.undo_link_at(at))?;
        Ok(Some(Growth::of(Some(&old), Some(new.payload_bytes()))))
    }

    /// Stores words of one record, so that a crash leaves all or none. After a failed fence the
    /// undo record may be linked, so its space is not freed.
    fn store_atomically(&self, words: &BTreeMap<u64, u64>, link_at: u64) -> Result<()> {
        let region = &self.region;
        if words.len() <= 1 {
            return store_all(region, words);
        }
        let bytes = 8 + 16 * words.len() as u64;
        // Each size class takes a chunk, so undo records use few of them.
        let undo = self.alloc.allocate(bytes.next_power_of_two())?;
        region.store(undo, words.len() as u64);
        for (pair, at) in (undo + 8..).step_by(16).zip(words.keys()) {
            region.store(pair, *at);
            region.store(pair + 8, region.load(*at));
        }
        region.persist(undo, bytes)?;
        region.store_persist(link_at, undo)?;
        store_all(region, words)?;
        region.store_persist(link_at, 0)?;
        self.alloc.free(undo, bytes.next_power_of_two());
        Ok(())
    }
}

/// Takes back an edit of the editable record at `at` that a crash has interrupted. It can be
/// repeated, because the link is cleared last.
pub(super) fn roll_back(region: &PmemRegion, at: u64, header: &RecordHeader) -> Result<()> {
    let link_at = header.undo_link_at(at);
    let undo = region.load(link_at);
    if undo == 0 {
        return Ok(());
    }
    check_range(region, link_at, undo, 8, 8)?;
    let count = region.load(undo);
    check_range(region, undo, undo + 8, count.saturating_mul(16), 8)?;
    let mut words = BTreeMap::new();
    for pair in (0..count).map(|index| undo + 8 + index * 16) {
        let to = region.load(pair);
        if !(at + LENGTHS_AT..header.key_at(at)).contains(&to) || !to.is_multiple_of(8) {
            return Err(corrupt("an undo record leads outside its record", pair));
        }
        words.insert(to, region.load(pair + 8));
    }
    store_all(region, &words)?;
    if RecordHeader::load(region, at).record_bytes() != header.record_bytes() {
        return Err(corrupt("an undo record changes the size of its record", undo));
    }
    region.store_persist(link_at, 0)
}

fn store_all(region: &PmemRegion, words: &BTreeMap<u64, u64>) -> Result<()> {
    words.iter().for_each(|(at, word)| region.store(*at, *word));
    let mut flushed = None;
    for line in words.keys().map(|at| at - at % CACHE_LINE_BYTES) {
        if flushed.replace(line) != Some(line) {
            region.flush(line, CACHE_LINE_BYTES);
        }
    }
    region.fence()
}
