//! Compaction: gathers the scattered free space at the pool's end, and cuts it off.
//!
//! 1. A pass over all segments merges the sparse ones.
//! 2. A pass empties the last slabs of each size class into the gaps of the others.
//! 3. A pass moves every object below a *ceiling*, which is a little more than the used bytes.
//! 4. The pool shrinks. If objects are left far above the ceiling, step 3 is repeated with a higher one.
//! 5. Long objects that fit no gap can keep a pool at its capacity. Then a pass empties the stretch
//!    that has the most gaps.
//!
//! A pass reads only the slots, and the records that it moves. It runs in bounded steps, for a job or
//! for a write that has found the pool full.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::{Result, Stats};

use super::Store;
use crate::alloc::Victims;
use crate::pool::Step;
use crate::pool::layout::{BLOCK_BYTES, HEAP};
use crate::table::Table;
use crate::table::hash::KeyHash;
use crate::wait::{give_way, spin_locked};
use crate::write::Writer;
use crate::write::moves::Moves;

/// A step moves about so many bytes. They must fit into the log's reserve on a full device.
const STEP_BYTES: u64 = 16 << 10;
/// The least room that a ceiling leaves for new records, and for slabs that are partly used.
const HEADROOM_BYTES_MIN: u64 = 256 << 10;
const CEILINGS_MAX: u32 = 4;

#[derive(Default)]
pub(super) struct Compactions {
    /// It is held during a step.
    running: Mutex<Option<Compaction>>,
    ended: AtomicU64,
    moved_bytes: AtomicU64,
}

impl Compactions {
    pub(super) fn stats_into(&self, stats: &mut Stats) {
        stats.push("compactions", self.ended.load(Ordering::Relaxed));
        stats.push("compaction_moved_bytes", self.moved_bytes.load(Ordering::Relaxed));
    }
}

#[derive(Default)]
struct Compaction {
    /// `None` in the pass that merges.
    victims: Option<Victims>,
    position: Position,
    /// The moved bytes of this step, and the stranded ones of this pass.
    moves: Moves,
    ceilings: u32,
    /// A caller has asked for it, and wants even the space that takes more passes.
    is_requested: bool,
}

/// How far a pass has come.
#[derive(Clone, Copy, Default)]
struct Position {
    table: usize,
    hash: u64,
    /// The offset of the next slot in the segment.
    slot_offset: u64,
}

/// Ends a requested compaction whose caller has gone.
struct Requested<'a>(&'a Store);

impl Drop for Requested<'_> {
    fn drop(&mut self) {
        let running = &mut *spin_locked(&self.0.compactions.running);
        if running.as_ref().is_some_and(|it| it.is_requested) {
            self.0.end_compaction(running);
        }
    }
}

impl Store {
    /// Frees cleared and expired entries, and does one compaction however little is free.
    pub(crate) async fn compact_all(&self) -> Result<()> {
        self.maintain_until(|| Ok(false)).await?;
        self.remove_due(usize::MAX, None).await?;
        let allocator = &self.heap.space.allocator;
        if allocator.is_marking() {
            return Err(self
                .heap
                .pool
                .corrupt("damage hides which space is free; repair the store", HEAP));
        }
        let ended = || self.compactions.ended.load(Ordering::Relaxed);
        let before = {
            // It takes the place of a compaction that is running or due.
            let running = &mut *spin_locked(&self.compactions.running);
            self.end_compaction(running);
            allocator.begin_compaction();
            *running = Some(Compaction { is_requested: true, ..Compaction::default() });
            ended()
        };
        let _requested = Requested(self);
        while ended() == before && self.compact(1).await? {}
        Ok(())
    }

    /// Does up to `steps_max` steps of the compactions that are due. Returns whether more are left.
    pub(crate) async fn compact(&self, steps_max: u64) -> Result<bool> {
        for _ in 0..steps_max {
            // Only a pool whose free space is known can be compacted.
            match self.logging(|| Ok(self.maintain()? || self.compact_step()?)).await {
                Ok(true) => give_way().await,
                Ok(false) => return Ok(false),
                Err(error) => {
                    // A compaction that stayed due would never start the job again.
                    self.heap.space.allocator.begin_compaction();
                    self.end_compaction(&mut spin_locked(&self.compactions.running));
                    return Err(error);
                }
            }
        }
        Ok(true)
    }

    /// Returns whether there was a step to do.
    fn compact_step(&self) -> Step<bool> {
        let allocator = &self.heap.space.allocator;
        let running = &mut *spin_locked(&self.compactions.running);
        if running.is_none() && (allocator.is_marking() || !allocator.begin_compaction()) {
            return Ok(false);
        }
        self.heap.pool.check_writable()?;
        let compaction = running.get_or_insert_default();
        let goes_on = match self.keyspaces.tables_from(compaction.position.table).next() {
            Some(table) => self.compact_segment(table, compaction).map(|()| true),
            None => self.end_pass(compaction),
        };
        let moved_bytes = std::mem::take(&mut compaction.moves.moved_bytes);
        self.compactions.moved_bytes.fetch_add(moved_bytes, Ordering::Relaxed);
        if !goes_on? {
            self.end_compaction(running);
            self.compactions.ended.fetch_add(1, Ordering::Relaxed);
        }
        Ok(true)
    }

    fn end_compaction(&self, running: &mut Option<Compaction>) {
        *running = None;
        self.heap.space.allocator.avoid(None);
    }

    /// Runs `write` while all other writes are stopped.
    fn write_alone<'a, T>(&'a self, write: impl FnOnce(&mut Writer<'a, '_>) -> Step<T>) -> Step<T> {
        let mut stopped = self.stop_writes()?;
        write(&mut Writer { heap: &self.heap, lane: &mut stopped.lanes[0] })
    }

    fn compact_segment(&self, table: &Table, compaction: &mut Compaction) -> Step<()> {
        let Compaction { victims, position, moves, .. } = compaction;
        let start_of = |table| Position { table, ..Position::default() };
        if position.table != table.number as usize {
            *position = start_of(table.number as usize);
        }
        let hash = KeyHash(position.hash);
        // The table may have been cleared. The next step skips it then.
        let Some(segment) = self.write(|writer| writer.segment(table, hash))? else {
            return Ok(());
        };
        let next = segment.range().next_hash();
        if let Some(victims) = victims {
            if !self.write(|writer| move_records(writer, table, position, victims, moves))? {
                return Ok(());
            }
            if victims.zone_to_leave(segment.at()).is_some() {
                self.write_alone(|writer| writer.move_segment(table, hash, victims, moves))?;
            }
            if next.is_none() {
                self.write_alone(|writer| writer.move_directory(table, victims, moves))?;
            }
        } else if self.write(|writer| writer.sparse_halves(table, hash))?.is_some()
            && self.write_alone(|writer| writer.merge(table, hash, moves))?
        {
            // The result may be merged again.
            return Ok(());
        }
        *position = match next {
            Some(next) => Position { hash: next.0, ..start_of(position.table) },
            None => start_of(position.table + 1),
        };
        Ok(())
    }

    /// Shrinks the pool by a step, or begins the next pass. Returns whether the compaction goes on.
    fn end_pass(&self, compaction: &mut Compaction) -> Step<bool> {
        let allocator = &self.heap.space.allocator;
        let mut stopped = self.stop_writes()?;
        self.drain_lanes(&mut stopped);
        if let Some(Victims::From(ceiling)) = compaction.victims {
            self.heap.space.note_loans_above(ceiling);
        }
        drop(stopped);
        let used_bytes = allocator.used_bytes();
        let free_share = if compaction.is_requested { 32 } else { 4 };
        let headroom_bytes =
            (used_bytes / 16).max(HEADROOM_BYTES_MIN).min(allocator.free_bytes() / free_share);
        let above = |at: u64| (at + headroom_bytes).next_multiple_of(BLOCK_BYTES);
        let victims = match compaction.victims {
            None => allocator.surplus_slabs(),
            Some(Victims::Slabs(_)) => Victims::From(above(used_bytes)),
            Some(Victims::From(ceiling)) => {
                if self.write(|writer| writer.shrink())? {
                    return Ok(true);
                }
                compaction.ceilings += 1;
                let higher = above(ceiling + compaction.moves.stranded_bytes);
                let is_compact = self.heap.pool.len_bytes() <= higher + self.heap.reserve_bytes();
                if is_compact || compaction.ceilings == CEILINGS_MAX {
                    let Some(stretch) = allocator.scattered_stretch() else { return Ok(false) };
                    stretch
                } else {
                    Victims::From(higher)
                }
            }
            Some(Victims::Within(_)) => return Ok(false),
        };
        allocator.avoid(Some(&victims));
        self.drain_lanes(&mut self.stop_writes()?);
        compaction.position = Position::default();
        compaction.moves = Moves::default();
        let victims = compaction.victims.insert(victims);
        self.write_alone(|writer| writer.move_spill_area(victims, &mut compaction.moves))?;
        self.write_alone(|writer| writer.move_catalog(victims, &mut compaction.moves))?;
        Ok(true)
    }
}

/// Moves some records of a segment. Returns whether it has come to the last one.
fn move_records<'a>(
    writer: &mut Writer<'a, '_>,
    table: &'a Table,
    position: &mut Position,
    victims: &Victims,
    moves: &mut Moves,
) -> Step<bool> {
    let Some(segment) = writer.segment(table, KeyHash(position.hash))? else { return Ok(true) };
    for (location, slot) in segment.slots() {
        let slot_offset = segment.slot_at(location) - segment.at();
        if slot_offset >= position.slot_offset
            && let Some(avoided) = victims.zone_to_leave(slot.record())
        {
            position.slot_offset = slot_offset;
            if moves.moved_bytes >= STEP_BYTES {
                return Ok(false);
            }
            writer.move_record(segment, (location, slot), avoided, moves)?;
        }
    }
    Ok(true)
}
