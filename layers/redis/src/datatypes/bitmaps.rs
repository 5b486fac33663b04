//! Commands on the bits of strings: SETBIT, GETBIT, BITOP and BITFIELD. The algorithms
//! are in [`bits`].

use std::ops::Range;

use ferrokit_engine::{Entry, Span};
use ferrokit_protocol::refusal::{Refusal, Result};
use ferrokit_work::Holding;

use super::strings::StringEntry;
use super::strings::parts::{StringEdit, StringParts, read_string_parts, write_string_parts};
use crate::algorithms::bits::{
    self, BitOperation, BitSelection, BitsError, Combination, FieldProgram, Selection, Written,
};
use crate::concurrency::pace::note_bytes;
use crate::db::{Db, ManyVisitor};
use crate::layout::type_name::KeyType;
use crate::layout::value::StringWriter;
use crate::listeners::events::Event;

const SET_BIT: Event = Event::string("setbit");
/// A BITFIELD with fields in more places than these reads all bytes between them.
const FIELD_SPANS_MAX: usize = 256;
/// BITOP holds a source, up to two strings of bits, and then the stored form of its result.
const COPIES_OF_RESULT: usize = 3;

/// The result of BITOP over the sources so far.
enum BitResult {
    Combined(BitOperation, Combination),
    Selected(Selection),
}

/// Combines strings as they are visited.
struct BitOpVisitor {
    result: BitResult,
    /// The first key that holds another type than a string.
    refused_at: Option<usize>,
    /// The error is a lack of memory, after which the result is incomplete.
    memory: Result<Holding>,
}

impl ManyVisitor for BitOpVisitor {
    fn restart(&mut self) {
        match &mut self.result {
            BitResult::Combined(operation, combination) => {
                *combination = Combination::new(*operation)
            }
            BitResult::Selected(selection) => selection.clear(),
        }
        self.refused_at = None;
    }

    fn visit(&mut self, index: usize, entry: Entry<'_>) {
        let Ok(memory) = &mut self.memory else { return };
        if let Err(stop) = memory.raise_to(COPIES_OF_RESULT * entry.value.len()) {
            self.memory = Err(stop.into());
            return;
        }
        note_bytes(entry.value.len());
        match (StringEntry::of(entry), &mut self.result) {
            (Ok(string), BitResult::Combined(_, combination)) => combination.add(string.bytes),
            (Ok(string), BitResult::Selected(selection)) => selection.add(index, string.bytes),
            (Err(_), _) => {
                self.refused_at = Some(self.refused_at.map_or(index, |first| first.min(index)));
            }
        }
    }

    fn refused_at(&self) -> Option<usize> {
        self.refused_at
    }
}

impl Db<'_> {
    /// SETBIT: returns the previous bit. The string grows as far as the offset requires.
    ///
    /// # Errors
    /// `WRONG_TYPE`, an offset beyond the longest string; the engine's errors.
    pub async fn set_bit(&mut self, key: &[u8], offset: u64, bit: bool) -> Result<bool> {
        let bytes_max = self.store().string_bytes_max();
        let at = bits::len_with(0, offset) - 1;
        let set = |string: StringParts<'_>, edit: &mut StringEdit<'_>| {
            let mut byte = [string.get(at..at + 1).first().copied().unwrap_or(0)];
            let before = bits::get(&byte, offset % 8);
            if at < string.len() && before == bit {
                return Ok((before, false));
            }
            if string.len().max(at + 1) > bytes_max {
                return Err(beyond_longest(bytes_max));
            }
            bits::set(&mut byte, offset % 8, bit);
            edit.write(at, &byte);
            Ok((before, true))
        };
        let (before, is_changed) = write_string_parts(self, key, &[Span::at(at, 1)], set).await?;
        if is_changed {
            self.happened_in_place(SET_BIT, key);
        }
        Ok(before)
    }

    /// GETBIT. An absent key has only zeros.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn get_bit(&mut self, key: &[u8], offset: u64) -> Result<bool> {
        let at = bits::len_with(0, offset) - 1;
        let get = |string: StringParts<'_>| bits::get(string.get(at..at + 1), offset % 8);
        read_string_parts(self, key, &[Span::at(at, 1)], get).await
    }

    /// BITOP: returns the length of the result. An empty result removes the destination.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn bit_op(
        &mut self,
        operation: BitOperation,
        destination: &[u8],
        sources: &[&[u8]],
    ) -> Result<usize> {
        let result = BitResult::Combined(operation, Combination::new(operation));
        self.store_bits(result, destination, sources).await
    }

    /// Like [`bit_op`](Self::bit_op), for DIFF, DIFF1, ANDOR and ONE.
    ///
    /// # Errors
    /// `WRONG_TYPE`; the engine's errors.
    pub async fn bit_select(
        &mut self,
        operation: BitSelection,
        destination: &[u8],
        sources: &[&[u8]],
    ) -> Result<usize> {
        self.store_bits(BitResult::Selected(Selection::new(operation)), destination, sources).await
    }

    async fn store_bits(
        &mut self,
        result: BitResult,
        destination: &[u8],
        sources: &[&[u8]],
    ) -> Result<usize> {
        let keys = sources.iter().copied().chain([destination]);
        let mut scope = self.begin(self.key_set(keys)).await;
        let mut db = self.within(&mut scope);
        let mut combining =
            BitOpVisitor { result, refused_at: None, memory: Ok(Holding::default()) };
        let found = db.look_up_many(sources, &mut combining).await?;
        let _memory = combining.memory?;
        if combining.refused_at.is_some() {
            // The commit also sends the notifications of missed keys.
            self.commit(scope).await?;
            return Err(Refusal::WRONG_TYPE);
        }
        let result = match combining.result {
            BitResult::Combined(_, mut combination) => {
                if found < sources.len() {
                    combination.add(b"");
                }
                combination.finish()
            }
            BitResult::Selected(selection) => selection.finish(),
        };
        if result.is_empty() {
            if db.remove(destination).await? {
                db.happened(Event::generic("del"), destination);
            }
        } else {
            db.put_built_string(destination, &result).await?;
            db.happened(Event::SET, destination);
        }
        self.commit(scope).await?;
        Ok(result.len())
    }

    /// Stores a computed string, whatever the key held before.
    pub(crate) async fn put_built_string(&mut self, key: &[u8], bytes: &[u8]) -> Result<()> {
        let mut stored = Vec::with_capacity(bytes.len() + 1);
        let mut writer = StringWriter::edited(&mut stored);
        writer.extend(bytes);
        writer.finish();
        let replaced = self.replaced_type(key).await?;
        self.put_stored(key, &stored, None).await?;
        self.notify_replaced(key, replaced, KeyType::STRING);
        Ok(())
    }

    /// BITFIELD: appends the answers to `answers`.
    ///
    /// # Errors
    /// `WRONG_TYPE`, a write beyond the longest string; the engine's errors.
    pub async fn bit_field(
        &mut self,
        key: &[u8],
        program: &FieldProgram,
        answers: &mut Vec<Option<i64>>,
    ) -> Result<()> {
        let from = answers.len();
        let bytes_max = self.store().string_bytes_max();
        let (ranges, compacted) = program.compacted();
        let spans: Vec<Span> = match &ranges[..] {
            [first, .., last] if ranges.len() > FIELD_SPANS_MAX => {
                vec![Span::at(first.start, last.end - first.start)]
            }
            few => few.iter().map(|range| Span::at(range.start, range.len())).collect(),
        };
        if program.only_reads() {
            let read = |string: StringParts<'_>| {
                answers.extend(compacted.read(&gathered(string, &ranges)).map(Some))
            };
            return read_string_parts(self, key, &spans, read).await;
        }
        let run = |string: StringParts<'_>, edit: &mut StringEdit<'_>| {
            answers.truncate(from);
            if program.last_begin().is_some_and(|byte| byte >= bytes_max as u64) {
                return Err(beyond_longest(bytes_max));
            }
            let len = program.len_after(string.len());
            let mut bytes = gathered(string, &ranges);
            let written = compacted.run(&mut bytes, answers);
            let mut rest = &bytes[..];
            // Fields that are only read may lie beyond the new end.
            for range in ranges.iter().take_while(|range| range.start < len) {
                let new = &rest[..range.end.min(len) - range.start];
                if new != string.get(range.clone()) {
                    edit.write(range.start, new);
                }
                rest = &rest[range.len()..];
            }
            Ok(written == Written::Changed || len > string.len() && written == Written::Same)
        };
        if write_string_parts(self, key, &spans, run).await? {
            self.happened_in_place(SET_BIT, key);
        }
        Ok(())
    }
}

/// Redis' error, with the limit, which may be the engine's and far below that of Redis.
#[cold]
fn beyond_longest(bytes_max: usize) -> Refusal {
    let error = BitsError::Offset.text();
    Refusal::Text(format!("{error}: a string may have at most {bytes_max} bytes").into())
}

/// Returns ranges of a string, one after the other. Beyond its end they have zeros.
fn gathered(string: StringParts<'_>, ranges: &[Range<usize>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for range in ranges {
        let end = bytes.len() + range.len();
        bytes.extend_from_slice(string.get(range.clone()));
        bytes.resize(end, 0);
    }
    bytes
}
