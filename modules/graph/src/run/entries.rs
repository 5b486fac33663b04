//! [`Entries`]: the state, table and tree of a graph's value, for code on a fiber.

use std::ops::{ControlFlow, Range};
use std::time::Duration;

use ferrokit_cypher::graph::Host;
use ferrokit_cypher::{Error, ErrorKind, Result};
use ferrokit_module::env::Env;
use ferrokit_module::types::{ValueReader, ValueWriter, VisitEntry};
use ferrokit_module::work::{self, Turn};
use ferrokit_module::{End, Refusal, pace};

use super::{Budget, Limits, Part, Patch, Patches, Waiter};

const STEPS_PER_LOOK: usize = 256;
const STEPS_PER_ACCESS: usize = 16;
/// A query lets the other clients of its thread run after so long. It is short, because the
/// thread looks at its sockets only after some dozens of turns.
const TURN_TIME: Duration = Duration::from_micros(100);
/// A reader holds up writers for so long. Its further reads from a snapshot cost more.
const LATCHED_TIME: Duration = Duration::from_micros(500);
/// A turn also ends after so many steps, whatever the clock says.
const TURN_STEPS: usize = 64 * STEPS_PER_LOOK;
/// The copies of pages that a reader keeps.
const READ_PAGES_MAX: usize = 2048;
/// A writer that holds more, or more than its limit of memory, goes on in a copy of the graph.
const WRITTEN_BYTES_MAX: usize = 128 << 20;
/// A query that holds more waits until few others do.
const LARGE_BYTES: usize = 4 << 20;
const PAGE_BYTES: usize = 4 << 10;
/// A cache may take this part of what a writer may hold.
const CACHE_SHARE: usize = 8;
const ACCESSES_PER_SPILL: usize = 4096;
/// A long value counts as several accesses.
const BYTES_PER_ACCESS: usize = 2048;

pub(crate) enum Opened<'q, 'c> {
    Reader(&'q mut ValueReader<'c>),
    Writer(&'q mut ValueWriter<'c>),
}

pub(crate) struct Entries<'q, 'c> {
    value: Opened<'q, 'c>,
    waiter: &'q Waiter<'q>,
    env: &'q Env,
    budget: Budget,
    time_max: Option<Duration>,
    /// Present once the query is large. The inner `None` is a program without turns.
    large_turn: Option<Option<Turn>>,
    began: Duration,
    began_millis: i64,
    turn_ends: Duration,
    turn_steps: usize,
    steps: usize,
    accesses: usize,
    written_bytes_max: usize,
    read_pages_max: usize,
    accesses_per_spill: usize,
    /// The changes, while a feed reads them.
    patches: Option<Patches>,
    /// The cause of an error of the kind `Storage`.
    pub(crate) failure: Option<Refusal>,
}

impl<'c> Opened<'_, 'c> {
    fn reader(&mut self) -> &mut ValueReader<'c> {
        match self {
            Self::Reader(reader) => reader,
            Self::Writer(writer) => writer,
        }
    }

    fn writer(&mut self) -> Result<&mut ValueWriter<'c>> {
        match self {
            Self::Reader(_) => Err(Error::new(ErrorKind::Semantic, "the query may only read")),
            Self::Writer(writer) => Ok(writer),
        }
    }
}

impl<'q, 'c> Entries<'q, 'c> {
    pub(crate) fn new(
        mut value: Opened<'q, 'c>,
        waiter: &'q Waiter<'q>,
        env: &'q Env,
        limits: Limits,
    ) -> Self {
        let is_described = matches!(&value, Opened::Writer(writer) if writer.is_described());
        let held_bytes_max = work::bytes_to_hold();
        let bytes_max = held_bytes_max.min(limits.bytes.unwrap_or(usize::MAX));
        Self {
            patches: is_described.then(|| Patches::new(value.reader().step_bytes_max())),
            began: env.clock.monotonic(),
            began_millis: value.reader().now().0 as i64,
            value,
            waiter,
            env,
            budget: Budget::new(limits),
            time_max: limits.time,
            large_turn: None,
            turn_ends: LATCHED_TIME,
            turn_steps: 0,
            steps: 0,
            accesses: 0,
            written_bytes_max: WRITTEN_BYTES_MAX.min(bytes_max),
            read_pages_max: READ_PAGES_MAX.min(held_bytes_max / CACHE_SHARE / PAGE_BYTES),
            accesses_per_spill: ACCESSES_PER_SPILL.min(held_bytes_max / PAGE_BYTES),
            failure: None,
        }
    }

    /// For the parts of a value that never wait, such as its state.
    pub(crate) fn reader(&mut self) -> &ValueReader<'c> {
        self.value.reader()
    }

    /// For each cache of the query.
    #[inline]
    pub(crate) fn cache_bytes_max(&self) -> usize {
        self.written_bytes_max / CACHE_SHARE
    }

    /// For a cache. Returns whether there is memory for it.
    pub(crate) fn try_reserve(&mut self, bytes: usize) -> bool {
        self.budget.try_reserve(bytes)
    }

    pub(crate) fn may_write(&self) -> bool {
        matches!(self.value, Opened::Writer(_))
    }

    /// For the changes that never wait, such as those of the state.
    pub(crate) fn writer(&mut self) -> Result<&mut ValueWriter<'c>> {
        self.value.writer()
    }

    pub(crate) fn table_get(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.reader().table_get(key)))
    }

    pub(crate) fn table_put(&mut self, key: &[u8], value: &[u8]) -> Result<bool> {
        self.note_put(Part::Table, key, value)?;
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.writer()?.table_put(key, value)))
    }

    pub(crate) fn table_remove(&mut self, key: &[u8]) -> Result<bool> {
        self.describe(&Patch::Remove(Part::Table, key))?;
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.writer()?.table_remove(key)))
    }

    pub(crate) fn tree_get(&mut self, key: &[u8]) -> Result<Option<&[u8]>> {
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.reader().tree_get(key)))
    }

    pub(crate) fn tree_rank(&mut self, key: &[u8]) -> Result<usize> {
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.reader().tree_rank(key)))
    }

    pub(crate) fn tree_visit(
        &mut self,
        ranks: Range<usize>,
        visit: &mut VisitEntry<'_, ControlFlow<()>>,
    ) -> Result<()> {
        self.note_access()?;
        let visiting = self.value.reader().tree_visit(ranks, End::Front, visit);
        noted(&mut self.failure, self.waiter.wait(visiting))
    }

    pub(crate) fn tree_put(&mut self, key: &[u8], value: &[u8]) -> Result<bool> {
        self.note_put(Part::Tree, key, value)?;
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.writer()?.tree_put(key, value)))
    }

    pub(crate) fn tree_remove(&mut self, key: &[u8]) -> Result<bool> {
        self.describe(&Patch::Remove(Part::Tree, key))?;
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.writer()?.tree_remove(key)))
    }

    pub(crate) fn tree_remove_range(&mut self, ranks: Range<usize>) -> Result<()> {
        self.describe(&Patch::RemoveRanks(ranks.start, ranks.end))?;
        self.note_access()?;
        noted(&mut self.failure, self.waiter.wait(self.value.writer()?.tree_remove_range(ranks)))
    }

    /// Visits the entries of the tree from a key on.
    pub(crate) fn tree_visit_from(
        &mut self,
        key: &[u8],
        visit: &mut VisitEntry<'_, ControlFlow<()>>,
    ) -> Result<()> {
        let rank = self.tree_rank(key)?;
        self.tree_visit(rank..usize::MAX, visit)
    }

    /// The key with a rank, or nothing.
    pub(crate) fn tree_key_at(&mut self, rank: usize) -> Result<Vec<u8>> {
        let mut found = Vec::new();
        self.tree_visit(rank..rank + 1, &mut |key, _| {
            found.extend_from_slice(key);
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// The ranks of the tree's keys that begin with `prefix`.
    pub(crate) fn tree_ranks_of(&mut self, prefix: &[u8]) -> Result<Range<usize>> {
        let start = self.tree_rank(prefix)?;
        let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) else {
            return Ok(start..self.reader().tree_len());
        };
        let behind = [&prefix[..last], &[prefix[last] + 1]].concat();
        Ok(start..self.tree_rank(&behind)?)
    }

    pub(crate) fn table_scan(
        &mut self,
        cursor: u64,
        count: usize,
        visit: &mut VisitEntry<'_>,
    ) -> Result<u64> {
        self.work(count)?;
        noted(
            &mut self.failure,
            self.waiter.wait(self.value.reader().table_scan(cursor, count, visit)),
        )
    }

    /// Notes a change for feeds. The methods that change entries do that by themselves.
    pub(crate) fn describe(&mut self, patch: &Patch<'_>) -> Result<()> {
        let Some(patches) = &mut self.patches else { return Ok(()) };
        patches.add(patch);
        if patches.has_full_step() { self.flush_description() } else { Ok(()) }
    }

    pub(crate) fn flush_description(&mut self) -> Result<()> {
        if let Some(patches) = self.patches.as_mut().filter(|it| !it.is_empty()) {
            self.value.writer()?.describe(|steps| patches.move_to(steps));
        }
        Ok(())
    }

    fn note_put(&mut self, part: Part, key: &[u8], value: &[u8]) -> Result<()> {
        self.accesses += value.len() / BYTES_PER_ACCESS;
        let Some(patches) = &mut self.patches else { return Ok(()) };
        let old = match part {
            Part::Table => self.waiter.wait(self.value.reader().table_get(key)),
            Part::Tree => self.waiter.wait(self.value.reader().tree_get(key)),
        };
        patches.add_put(part, key, noted(&mut self.failure, old)?.unwrap_or_default(), value);
        if patches.has_full_step() { self.flush_description() } else { Ok(()) }
    }

    fn note_access(&mut self) -> Result<()> {
        self.accesses += 1;
        match &mut self.value {
            Opened::Reader(reader) => reader.forget_pages(self.read_pages_max),
            Opened::Writer(writer) if self.accesses >= self.accesses_per_spill => {
                self.accesses = 0;
                noted(&mut self.failure, self.waiter.wait(writer.spill(self.written_bytes_max)))?;
            }
            Opened::Writer(_) => {}
        }
        self.work(STEPS_PER_ACCESS)
    }

    #[cold]
    fn look_at_clock(&mut self) -> Result<()> {
        self.turn_steps = self.turn_steps.saturating_add(std::mem::take(&mut self.steps));
        let elapsed = self.elapsed();
        if elapsed >= self.turn_ends || self.turn_steps >= TURN_STEPS {
            self.turn_steps = 0;
            self.value.reader().admit_writers();
            self.waiter.wait(pace::give_way());
            self.turn_ends = self.elapsed() + TURN_TIME;
        }
        self.budget.check_time(elapsed)
    }

    #[cold]
    fn await_large_turn(&mut self) -> Result<()> {
        self.value.reader().admit_writers();
        let time_left = self.time_max.map(|time| time.saturating_sub(self.elapsed()));
        self.large_turn = Some(self.waiter.wait_within(self.env, time_left, work::large_turn())?);
        Ok(())
    }
}

impl Host for Entries<'_, '_> {
    #[inline]
    fn work(&mut self, steps: usize) -> Result<()> {
        if self.waiter.is_deep() {
            return Err(Error::new(ErrorKind::Limit, "The query is nested too deeply"));
        }
        self.steps = self.steps.saturating_add(steps);
        if self.steps < STEPS_PER_LOOK { Ok(()) } else { self.look_at_clock() }
    }

    fn reserve(&mut self, bytes: usize) -> Result<()> {
        if self.budget.held_bytes().saturating_add(bytes) > LARGE_BYTES && self.large_turn.is_none()
        {
            self.await_large_turn()?;
        }
        self.budget.reserve(bytes)
    }

    fn release(&mut self, bytes: usize) {
        self.budget.release(bytes);
    }

    fn now_millis(&self) -> i64 {
        self.began_millis
    }

    fn elapsed(&self) -> Duration {
        self.env.clock.monotonic().saturating_sub(self.began)
    }

    fn random(&mut self) -> u64 {
        self.env.random.next_u64()
    }
}

/// The error for stored bytes that make no sense.
#[cold]
pub(crate) fn damaged() -> Error {
    Error::new(ErrorKind::Storage, "The graph is damaged, or a newer version has written it")
}

fn noted<T>(failure: &mut Option<Refusal>, outcome: Result<T, Refusal>) -> Result<T> {
    outcome.map_err(|refusal| {
        *failure = Some(refusal);
        Error::new(ErrorKind::Storage, "the store has failed")
    })
}
