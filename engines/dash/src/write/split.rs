//! How a table grows: by its first segment, by splits, and by doubling its directory.
//!
//! A split writes both halves into new segments, and one commit makes the directory name them. The
//! old segment stays latched and unchanged until then, so a crash leaves it or both halves.

use ferrokit_engine::{Error, ErrorKind};

use super::Writer;
use crate::alloc::Request;
use crate::pool::Step;
use crate::pool::catalog::{Catalog, name_word};
use crate::pool::commit::{Commit, WordStore};
use crate::pool::layout::BLOCK_BYTES;
use crate::table::Table;
use crate::table::bucket::SLOTS;
use crate::table::directory::{DEPTH_MAX, DirectoryGuard, StoredDirectory, entry_word};
use crate::table::hash::{KeyHash, WINDOW_BITS};
use crate::table::placement::Arrangement;
use crate::table::segment::{HashRange, Location, SEGMENT_SLOTS, Segment};
use crate::table::slot::{Marker, Slot, Tag};
use crate::wait::spin_locked;

/// A full segment is not split if removing expired entries frees one slot in so many.
const EXPIRED_SHARE: usize = 8;

impl<'a> Writer<'a, '_> {
    /// Gives an empty table a directory and a segment.
    #[cold]
    pub(super) fn add_first_segment(&mut self, table: &'a Table) -> Step<()> {
        let guard = table.directory.lock();
        if !table.directory.is_empty() {
            return Ok(());
        }
        let pool = &self.heap.pool;
        let mut commit = Commit::default();
        let all = HashRange { depth: 0, prefix: 0 };
        let segment = self.new_segment(table, all, &Arrangement::empty(), &mut commit)?;
        if let Some(row) = table.row() {
            // In the same log record, so that no repair finds the root under an earlier name.
            let at = Catalog::of(pool).name_at(row);
            commit.early.push(WordStore { at, value: name_word(table.keyspace()) });
        }
        let added = self.add_directory(table, 0, &mut commit, |_| entry_word(segment));
        added.inspect_err(|_| self.discard_segment(segment))?;
        guard.begin(0);
        guard.publish(Segment::new(pool, segment.at(), table.number, all));
        self.heap.count_segments(table, 1);
        Ok(())
    }

    /// Writes a directory, and commits the root that names it together with `commit`.
    fn add_directory(
        &mut self,
        table: &Table,
        depth: u32,
        commit: &mut Commit,
        entry: impl Fn(u64) -> u64,
    ) -> Step<StoredDirectory> {
        let new = StoredDirectory { at: self.allocate(Request::Bytes(8 << depth))?, depth };
        self.write_directory(table, new, commit, entry).map(|()| new)
    }

    /// The same in space that is allocated. A failure frees it.
    pub(super) fn write_directory(
        &mut self,
        table: &Table,
        new: StoredDirectory,
        commit: &mut Commit,
        entry: impl Fn(u64) -> u64,
    ) -> Step<()> {
        let pool = &self.heap.pool;
        pool.region().store_all(new.at, (0..1_usize << new.depth).map(|index| entry(index as u64)));
        pool.flush(new.at..new.at + new.bytes(), &mut self.lane.costs);
        commit.fresh.push(new.at..new.at + new.bytes());
        commit.store(table.root_at(pool), new.root_word());
        self.commit(commit).inspect_err(|_| self.free(new.at, new.bytes())).map(drop)
    }

    /// Makes room in a full segment: removes its expired entries, or splits it. Does nothing if
    /// another writer has split it.
    #[cold]
    pub(super) fn make_room(&mut self, table: &'a Table, old: Segment<'a>) -> Step<()> {
        drop(spin_locked(&self.heap.split_pause));
        let Some(_latches) = old.latch_all() else { return Ok(()) };
        if self.remove_expired(table, old, old.slots(), |_, _, _| {})?
            >= SEGMENT_SLOTS / EXPIRED_SHARE
        {
            return Ok(());
        }
        let depth = old.range().depth;
        if depth == DEPTH_MAX {
            let message = "the directory is at its greatest depth";
            return Err(Error::new(ErrorKind::OutOfSpace, "dash.split", message).into());
        }
        let entries = self.entries_for_halves(old)?;
        self.index_halves(table, old, &entries)?;
        let mut commit = Commit::default();
        let mut halves = Vec::new();
        let made = old.range().halves().into_iter().zip([false, true]).try_for_each(
            |(range, is_upper)| {
                // A lost key may belong to either half.
                let half = entries
                    .iter()
                    .filter(|(_, slot, upper)| *upper == is_upper || slot.marks_loss());
                let arrangement =
                    Arrangement::of(half.map(|(location, slot, _)| (*location, *slot)));
                halves.push(self.new_segment(table, range, &arrangement, &mut commit)?);
                Ok(())
            },
        );
        if let Err(stop) = made.and_then(|()| self.publish_halves(table, &halves, &mut commit)) {
            halves.into_iter().for_each(|half| self.discard_segment(half));
            return Err(stop);
        }
        old.retire();
        self.lane.retired_segment = Some(old.at());
        self.lane.counters.splits += 1;
        self.lane.counters.split_entries += entries.len() as u64;
        self.heap.count_segments(table, 1);
        Ok(())
    }

    /// The entries of a latched segment: where each is, its slot one level deeper, and whether it
    /// belongs to the upper half. The records are read only when the window of the hash is used up.
    fn entries_for_halves(&self, old: Segment<'_>) -> Step<Vec<(Location, Slot, bool)>> {
        let depth = old.range().depth;
        if !(depth + 1).is_multiple_of(WINDOW_BITS) {
            return Ok(old
                .slots()
                .map(|(at, slot)| (at, slot, slot.tag().is_upper(depth)))
                .collect());
        }
        let entries = old.checked_entries(&self.heap.pool, self.heap.seed)?;
        let deeper = entries.sound.into_iter().map(|(found, hash)| {
            let expires = found.record.expire_at().is_some();
            let slot = Slot::new(Tag::new(hash, depth + 1), found.record.at(), expires);
            (found.location, slot, old.tag(hash).is_upper(depth))
        });
        let lost = entries.damaged.into_iter().map(|(location, slot, _)| {
            let deeper = match old.damaged_key(&self.heap.pool, slot) {
                Some(key) => {
                    let tag = Tag::new(KeyHash::new(self.heap.seed, &key), depth + 1);
                    Slot::new(tag, slot.record(), slot.expires())
                }
                None => Slot::marking(slot.tag(), slot.marker().unwrap_or(Marker::Lost)),
            };
            (location, deeper, slot.tag().is_upper(depth))
        });
        let mut all: Vec<_> = deeper.chain(lost).collect();
        all.sort_by_key(|(location, ..)| location.bucket);
        Ok(all)
    }

    /// Writes a segment that no directory names yet.
    fn new_segment(
        &mut self,
        table: &Table,
        range: HashRange,
        arrangement: &Arrangement,
        commit: &mut Commit,
    ) -> Step<Segment<'a>> {
        let pool = &self.heap.pool;
        let segment = match self.lane.retired_segment.take() {
            // Its locks may be in use.
            Some(at) => Segment::new(pool, at, table.number, range),
            None => {
                let segment =
                    Segment::new(pool, self.allocate(Request::Block)?, table.number, range);
                segment.reset_locks();
                segment
            }
        };
        self.fill_segment(segment, arrangement, commit);
        Ok(segment)
    }

    pub(super) fn fill_segment(
        &mut self,
        segment: Segment<'_>,
        arrangement: &Arrangement,
        commit: &mut Commit,
    ) {
        let pool = &self.heap.pool;
        let slots_of = |bucket| {
            let first = segment.slot_at(Location { bucket, slot: 0 });
            first..first + SLOTS as u64 * 8
        };
        for (bucket, slots) in arrangement.buckets.iter().enumerate() {
            pool.region().store_all(slots_of(bucket).start, slots.iter().map(|slot| slot.0));
        }
        // Before the write-backs, which may push the slots out of the cache.
        segment.derive_first_lines();
        if self.heap.space.is_withholding() {
            // A retired segment is used again without being freed, so an erasure would miss it.
            return self.add_whole_segment(segment, commit);
        }
        for slots in (0..arrangement.buckets.len()).map(slots_of) {
            pool.flush(slots.clone(), &mut self.lane.costs);
            commit.fresh.push(slots);
        }
    }

    /// Gives up a new segment. The first one may have been a retired one, and becomes that again.
    fn discard_segment(&mut self, segment: Segment<'_>) {
        segment.retire();
        match self.lane.retired_segment {
            None => self.lane.retired_segment = Some(segment.at()),
            Some(_) => self.free(segment.at(), BLOCK_BYTES),
        }
    }

    fn publish_halves(
        &mut self,
        table: &Table,
        halves: &[Segment<'_>],
        commit: &mut Commit,
    ) -> Step<()> {
        let guard = table.directory.lock();
        let mut directory = self.stored_directory(table)?;
        if directory.depth < halves[0].range().depth {
            directory = self.double(table, directory, &guard)?;
        }
        for half in halves {
            let entries = half.range().entries(directory.depth);
            entries.for_each(|index| commit.store(directory.entry_at(index), entry_word(*half)));
        }
        self.commit(commit)?;
        halves.iter().for_each(|half| guard.publish(*half));
        Ok(())
    }

    fn double(
        &mut self,
        table: &Table,
        old: StoredDirectory,
        guard: &DirectoryGuard<'_>,
    ) -> Step<StoredDirectory> {
        let region = self.heap.pool.region();
        let entry = |index: u64| region.load(old.entry_at(index / 2));
        let new = self.add_directory(table, old.depth + 1, &mut Commit::default(), entry)?;
        guard.double();
        self.free(old.at, old.bytes());
        Ok(new)
    }
}
