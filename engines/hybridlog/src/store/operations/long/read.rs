//! Reading a long value from its pieces, whole or in parts.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_work::{Purpose, Reservation};

use super::{Manifest, damaged};
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Gathered, Interrupt};
use crate::keyspaces::pieces_of;
use crate::log::record::{Copied, Unreadable};
use crate::store::cold::answers::{ColdAnswers, ColdRequest};
use crate::store::operations::chain::Lookup;
use crate::store::operations::scratch::Scratch;
use crate::store::{Name, Store};

/// The pieces of about so many bytes are read at a time.
const BYTES_AT_A_TIME: usize = 2 << 20;

impl Store {
    /// If `out[start..]` is a manifest, replaces it with the long value.
    #[inline]
    pub(crate) fn resolve(
        &self,
        answers: &ColdAnswers,
        physical: u64,
        copied: Copied,
        out: &mut Vec<u8>,
        start: usize,
    ) -> Attempt<Copied> {
        if !copied.is_long {
            return Ok(copied);
        }
        let manifest =
            Manifest::parse(&out[start..]).inspect_err(|error| self.note_damage(error))?;
        let (value, expire_at) = self.whole(answers, physical, manifest)?;
        out.truncate(start);
        out.extend_from_slice(&value);
        let expire_at = expire_at.unwrap_or(copied.expire_at);
        Ok(Copied { value_len: value.len(), expire_at, is_long: false })
    }

    /// Returns the long value of a manifest, and its expiry if an edit has set that meanwhile.
    /// Interrupts with a cold request if the value was not read yet.
    #[cold]
    pub(crate) fn whole<'k>(
        &self,
        answers: &'k ColdAnswers,
        physical: u64,
        manifest: Manifest,
    ) -> Attempt<(Cow<'k, [u8]>, Option<u64>)> {
        let settled = match answers.long_copy(manifest.id) {
            Some((subscription, Some(copy))) => subscription.settle(copy, manifest),
            // A piece is missing, although the key's newest record still refers to it.
            Some((_, None)) => {
                self.note_damage(&damaged());
                return Err(damaged().into());
            }
            None => None,
        };
        settled.ok_or_else(|| Interrupt::Cold(vec![ColdRequest::Whole { physical, manifest }]))
    }

    /// Counts a loss whose page compaction may have dropped before the engine was opened.
    fn note_damage(&self, error: &Error) {
        self.tiers.iter().for_each(|tiers| tiers.segments.damage.note(error));
    }

    /// Copies the pieces of a value of a key in `physical`.
    ///
    /// # Errors
    /// `Corruption`, `Io`; `OutOfSpace` if there is no memory for it.
    pub(crate) async fn read_long_value(
        &self,
        physical: u64,
        manifest: Manifest,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let subscription = answers.take_subscription(manifest.id);
        let subscription =
            subscription.unwrap_or_else(|| self.long_values.readers.subscribe(manifest.id));
        subscription.renew();
        let mut copy = Vec::new();
        let no_memory = || Error::new(ErrorKind::OutOfSpace, "get", "no memory for a long value");
        // The caller cannot know the length, and many such reads may wait for the disk at once.
        let mut memory = Reservation::default();
        memory.cover(Purpose::Values, manifest.len).map_err(|_| no_memory())?;
        // A record is copied in whole words.
        copy.try_reserve_exact(manifest.len.saturating_add(16)).map_err(|_| no_memory())?;
        let mut is_whole = true;
        while is_whole && copy.len() < manifest.len {
            let start = copy.len();
            let end =
                manifest.len.min(start + BYTES_AT_A_TIME.next_multiple_of(manifest.piece_bytes));
            let read = self.run("get", |guard, answers| {
                // No search may run while operations are paused.
                self.keyspaces.load(guard)?;
                copy.truncate(start);
                let ranges = std::iter::once(start..end);
                self.read_pieces(guard, answers, physical, manifest, ranges, &mut copy)
            });
            is_whole = read.await?;
        }
        answers.add_long_copy(manifest.id, subscription, is_whole.then_some(copy), memory);
        Ok(())
    }

    /// Appends ranges of a long value to `out`. Returns `false` if a piece is missing.
    pub(crate) fn read_pieces(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        physical: u64,
        manifest: Manifest,
        ranges: impl Iterator<Item = Range<usize>>,
        out: &mut Vec<u8>,
    ) -> Attempt<bool> {
        let mut gathered = Gathered::default();
        let mut requested = BTreeSet::new();
        for (number, within) in ranges.flat_map(|range| manifest.pieces_in(range)) {
            if requested.contains(&number) {
                continue;
            }
            let key = manifest.key(number);
            let end = out.len() + within.len();
            let name = self.name(pieces_of(physical), &key);
            let read = gathered.add(self.read_piece(guard, answers, &name, within, out))?;
            if read.is_none() {
                requested.insert(number);
            } else if out.len() != end {
                return Ok(false);
            }
        }
        gathered.finish().map(|()| true)
    }

    /// Appends a range of a piece to `out`, as far as it exists.
    fn read_piece(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        name: &Name<'_>,
        range: Range<usize>,
        out: &mut Vec<u8>,
    ) -> Attempt<()> {
        match self.find(self.table_for(name, guard)?, name, Access::Shared)? {
            Lookup::Absent(_) => {}
            Lookup::Found(found) => {
                let span = ferrokit_engine::Span::at(range.start, range.len());
                if let Err(Unreadable::Dead | Unreadable::Latched) =
                    found.record.read_spans(&[span], out)
                {
                    return Err(Interrupt::Again);
                }
            }
            Lookup::Cold(cold) => {
                let mut piece = Scratch::take();
                self.read_cold(&cold, name, guard, answers, &mut piece)?;
                out.extend_from_slice(piece.get(range).unwrap_or_default());
            }
        }
        Ok(())
    }
}
