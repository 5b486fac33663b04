//! [`RunningSweeps`]: what the engine keeps between the calls of sweeps in log order.
//!
//! A sweep visits every key without any of this. With it, a sweep reads each byte once, and seldom
//! repeats a key.
//!
//! Compaction that passed a sweep would make it repeat keys, and callers rely on meeting each key
//! once while nobody writes. So a sweep *holds* the pages from its own on until the next write.

use std::collections::{HashSet, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ferrokit_primitives::lock;

use crate::key_list::ListedKey;
use crate::store::listing::Stretch;

/// The most sweeps that are remembered.
const SWEEPS_MAX: usize = 16;

/// What one call of a sweep leaves to the next.
#[derive(Default)]
pub(super) struct SweepMemory {
    pub(super) stretch: Stretch,
    /// Keys that were written during the sweep, and visited at one of their older records.
    pub(super) rewritten: HashSet<ListedKey>,
}

#[derive(Clone, Copy)]
pub(super) struct Hold {
    /// The first page that is held.
    pub(super) page: u64,
    /// When the hold ends, in case the sweep was abandoned.
    pub(super) until: Duration,
}

struct RunningSweep {
    /// Each call gives the sweep another token. So a cursor that is used twice finds no memory.
    token: u64,
    hold: Option<Hold>,
    memory: SweepMemory,
}

#[derive(Default)]
struct Table {
    /// The sweep that was continued last comes last.
    sweeps: VecDeque<RunningSweep>,
    last_token: u64,
    /// The page whose records compaction is moving.
    claimed_page: Option<u64>,
    is_compaction_waiting: bool,
}

impl Table {
    fn add(&mut self, hold: Option<Hold>, memory: SweepMemory) -> u64 {
        if self.sweeps.len() == SWEEPS_MAX {
            let may_end = |it: &RunningSweep| it.hold.is_none_or(|hold| hold.until < Duration::MAX);
            self.sweeps.remove(self.sweeps.iter().position(may_end).unwrap_or(0));
        }
        self.last_token += 1;
        self.sweeps.push_back(RunningSweep { token: self.last_token, hold, memory });
        self.last_token
    }

    fn remove_hold(&mut self, token: u64) -> Option<Hold> {
        let at = self.sweeps.iter().position(|sweep| sweep.token == token)?;
        self.sweeps.remove(at)?.hold
    }
}

/// The latest sweeps in log order. Its lock is innermost.
#[derive(Default)]
pub(crate) struct RunningSweeps {
    table: Mutex<Table>,
    may_hold: AtomicBool,
}

/// Compaction's right to move the records of a page.
pub(crate) struct PageClaim<'s>(&'s RunningSweeps);

impl Drop for PageClaim<'_> {
    fn drop(&mut self) {
        lock(&self.0.table).claimed_page = None;
    }
}

impl RunningSweeps {
    /// Adds a sweep that holds all pages. Returns its token, and the page that compaction is in.
    pub(super) fn begin(&self, until: Duration) -> (u64, Option<u64>) {
        let mut table = lock(&self.table);
        self.may_hold.store(true, Ordering::Relaxed);
        (table.add(Some(Hold { page: 0, until }), SweepMemory::default()), table.claimed_page)
    }

    pub(super) fn is_claimed(&self, page: u64) -> bool {
        lock(&self.table).claimed_page == Some(page)
    }

    pub(super) fn take_memory(&self, token: u64) -> SweepMemory {
        let mut table = lock(&self.table);
        let sweep = table.sweeps.iter_mut().find(|sweep| sweep.token == token);
        sweep.map(|sweep| std::mem::take(&mut sweep.memory)).unwrap_or_default()
    }

    /// Keeps a sweep's memory, and moves its hold if it still has one. Returns its next token.
    pub(super) fn advance(&self, token: u64, hold: Hold, memory: SweepMemory) -> u64 {
        let mut table = lock(&self.table);
        let hold = table.remove_hold(token).map(|_| hold);
        table.add(hold, memory)
    }

    pub(super) fn end(&self, token: u64) {
        lock(&self.table).remove_hold(token);
    }

    /// Whether a claim was refused since the last call.
    pub(crate) fn take_compaction_waiting(&self) -> bool {
        std::mem::take(&mut lock(&self.table).is_compaction_waiting)
    }

    /// Ends all holds, because a caller writes. Returns whether there may have been any.
    #[inline]
    pub(crate) fn note_write(&self) -> bool {
        let may_hold = self.may_hold.load(Ordering::Relaxed);
        if may_hold {
            self.end_holds();
        }
        may_hold
    }

    #[cold]
    pub(crate) fn end_holds(&self) {
        let mut table = lock(&self.table);
        self.may_hold.store(false, Ordering::Relaxed);
        table.sweeps.iter_mut().for_each(|sweep| sweep.hold = None);
    }

    /// Claims a page for compaction, unless a sweep holds it.
    pub(crate) fn claim(&self, page: u64, now: Duration) -> Option<PageClaim<'_>> {
        let mut table = lock(&self.table);
        let mut holds = table.sweeps.iter().filter_map(|sweep| sweep.hold);
        if holds.any(|hold| hold.page <= page && now < hold.until) {
            table.is_compaction_waiting = true;
            return None;
        }
        table.claimed_page = Some(page);
        Some(PageClaim(self))
    }
}
