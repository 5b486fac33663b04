//! [`Scan`]: visits the entries of a range that are visible at a sequence and a time.

use std::ops::Bound;

use crossbeam_epoch as epoch;
use ferrokit_engine::damage::add_place;
use ferrokit_engine::{Direction, Entry, Error, UnixMillis};

use super::View;
use super::deleted_run::DeletedRun;
use super::doubt::spare_newer_versions;
use super::empty_ranges::{EmptyRanges, SkippableRanges};
use super::expiry_queue::{ExpiredVersion, QueuedExpiries};
use super::merge::MergeIter;
use super::view::RangeDeletesRef;
use crate::records::Kind;
use crate::records::key::{StoredKey, StoredRange, after, user_key};
use crate::tables::sst::hole::Hole;
use crate::tables::sst::iter::PlainWalk;
use crate::tables::{CachedBlocks, Fault, Found, HeldBlocks};

/// A scan pauses after this many expired entries, so that they are removed.
const EXPIRED_MAX: usize = 256;

/// A step of a sweep may examine this many versions in addition to those it visits. That limits its
/// work among tombstones.
const EXAMINED_SPARE: usize = 4096;

/// The limits on the values that a scan fetches from the value log at a time: their number, and
/// about their bytes.
const VALUES_AHEAD_MAX: usize = 64;
const VALUES_AHEAD_BYTES: u64 = 1 << 20;

/// After this many versions of one key the scan skips the others by a search. A hot key has
/// thousands in a memtable.
const ROW_MAX: usize = 8;

/// After this many versions the scan unpins its thread for a moment, so that evicted blocks can be
/// freed.
const PINNED_MAX: usize = 1 << 16;

/// The state of a scan. After a [`Fault`] it goes on after the last key that was decided.
pub(crate) struct Scan {
    range: StoredRange,
    direction: Direction,
    sequence: u64,
    /// At the current position, a range delete hides all versions up to this sequence.
    hidden: u64,
    now: UnixMillis,
    entries_left: usize,
    bytes_left: usize,
    examined_left: usize,
    /// The number of versions since the thread was pinned.
    passed: usize,
    /// Whether the newest visible version of the current key was found.
    is_decided: bool,
    /// Whether the scan has advanced since the last fault.
    has_moved: bool,
    pub(crate) visited: usize,
    /// The last key that was decided when a limit was reached, visited or not.
    pub(crate) last: Option<StoredKey>,
    /// The ranges that the scan skips, and the runs of deleted keys that later scans may skip.
    skippable: SkippableRanges,
    deleted: DeletedRun,
    /// Whether expired entries are collected, and those found since the last pause.
    notes_expired: bool,
    expired: Vec<ExpiredVersion>,
    /// Versions that count as expired at any time.
    queued_expiries: QueuedExpiries,
    /// Whether the values are not needed.
    keys_only: bool,
    /// The lengths of the visited values, if they are wanted without the values.
    pub(crate) value_lens: Option<Vec<usize>>,
    /// Set when a value has to be fetched. The scan then goes on without visiting entries, to find
    /// the values that it will need next.
    missing_values: Option<Box<MissingValues>>,
    /// The holes in the range. Their keys in doubt are not visited.
    holes: Vec<Hole>,
    /// The damage that the scan has passed. Its caller decides whether that is a failure.
    pub(crate) damage: Vec<Error>,
}

/// Values that have to be fetched, and the state of the scan before the first of them.
struct MissingValues {
    from: StoredKey,
    has_moved: bool,
    examined_left: usize,
    /// The number and the size of the entries since then.
    entries: usize,
    bytes: usize,
    fault: Fault,
}

impl MissingValues {
    /// Counts an entry that will be visited once the values are there.
    fn pass(&mut self, bytes: usize) {
        self.entries += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }

    /// Whether to fetch the values now.
    fn is_enough(&self, entries_left: usize, bytes_left: usize) -> bool {
        match &self.fault {
            Fault::Failed(_) => true,
            Fault::Missing(missing) => {
                let (count, bytes) = missing.size();
                self.entries >= entries_left
                    || self.bytes >= bytes_left
                    || count >= VALUES_AHEAD_MAX
                    || bytes >= VALUES_AHEAD_BYTES
            }
        }
    }
}

/// How a scan ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanEnd {
    /// The range has been visited completely.
    Exhausted,
    /// A limit was reached. The scan can go on after the last key.
    Limit,
}

/// Called with stored keys.
type Visit<'a> = dyn FnMut(&[u8], Entry<'_>) + Send + 'a;

impl Scan {
    pub(crate) fn new(
        range: StoredRange,
        direction: Direction,
        sequence: u64,
        now: UnixMillis,
        entries: usize,
        bytes: usize,
    ) -> Self {
        let entries_left = entries.max(1);
        Self {
            range,
            direction,
            sequence,
            hidden: 0,
            now,
            entries_left,
            bytes_left: bytes,
            examined_left: usize::MAX,
            passed: 0,
            is_decided: false,
            has_moved: false,
            visited: 0,
            last: None,
            skippable: SkippableRanges::default(),
            deleted: DeletedRun::new(direction),
            notes_expired: false,
            expired: Vec::new(),
            queued_expiries: QueuedExpiries::default(),
            keys_only: false,
            value_lens: None,
            missing_values: None,
            holes: Vec::new(),
            damage: Vec::new(),
        }
    }

    /// Visits all entries with an empty value, and so fetches nothing from the value log.
    #[must_use]
    pub(crate) fn of_keys(mut self) -> Self {
        self.keys_only = true;
        self
    }

    /// Skips ranges that are known to be empty. The reader must know its sequence already.
    #[must_use]
    pub(crate) fn skipping_empty_ranges(mut self, empty: &EmptyRanges) -> Self {
        self.skippable = empty.skippable();
        self.deleted.note_from(empty.deleted_min());
        self
    }

    /// The number of versions it examined.
    #[cfg(test)]
    pub(crate) fn examined(&self) -> usize {
        usize::MAX - self.examined_left
    }

    /// The longest run of deleted keys, if it is worth skipping: its first key, and the first key
    /// after it.
    pub(crate) fn take_deleted(&mut self) -> Option<(StoredKey, StoredKey)> {
        self.deleted.take()
    }

    /// Collects the expired entries it meets. Versions in `queued_expiries` count as expired.
    #[must_use]
    pub(crate) fn noting_expired(mut self, queued_expiries: QueuedExpiries) -> Self {
        self.notes_expired = true;
        self.queued_expiries = queued_expiries;
        self
    }

    /// Takes the collected expired entries. Also returns whether the scan paused only because of
    /// them.
    pub(crate) fn take_expired(&mut self) -> (Vec<ExpiredVersion>, bool) {
        let goes_on = self.has_many_expired() && !self.has_reached_limit();
        (std::mem::take(&mut self.expired), goes_on)
    }

    fn has_many_expired(&self) -> bool {
        self.expired.len() >= EXPIRED_MAX
    }

    fn has_reached_limit(&self) -> bool {
        self.entries_left == 0 || self.bytes_left == 0 || self.examined_left == 0
    }

    /// Whether a version has expired.
    #[inline]
    fn is_expired(&self, key: &[u8], found: &Found<'_>) -> bool {
        found.expire_at.is_some()
            && (Entry::is_expired_at(found.expire_at, self.now)
                || self.queued_expiries.has(key, found.sequence))
    }

    /// Runs until the range is exhausted or a limit is reached. `visit` gets user keys.
    pub(crate) fn run(
        &mut self,
        view: &View,
        held: &HeldBlocks,
        visit: &mut Visit<'_>,
    ) -> Result<ScanEnd, Fault> {
        self.run_over(view, held, |stored, entry| visit(user_key(stored), entry))
    }

    /// As [`run`](Self::run), but `visit` gets stored keys.
    pub(crate) fn run_stored(
        &mut self,
        view: &View,
        held: &HeldBlocks,
        visit: &mut Visit<'_>,
    ) -> Result<ScanEnd, Fault> {
        self.run_over(view, held, visit)
    }

    fn run_over(
        &mut self,
        view: &View,
        held: &HeldBlocks,
        mut visit: impl FnMut(&[u8], Entry<'_>),
    ) -> Result<ScanEnd, Fault> {
        let end = match view.table_set.holes.is_empty() && held.holes().is_empty() {
            true => self.run_pinned(view, held, &mut visit),
            false => self.run_among_holes(view, held, &mut visit),
        };
        end.map_err(|fault| fault.of_scan(std::mem::take(&mut self.has_moved)))
    }

    #[cold]
    fn run_among_holes(
        &mut self,
        view: &View,
        held: &HeldBlocks,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> Result<ScanEnd, Fault> {
        for hole in held.holes() {
            spare_newer_versions(
                hole,
                &view.table_set,
                &mut CachedBlocks::new(&epoch::pin(), held),
            )?;
        }
        let mut passed = self.range.clone();
        let holes = view.table_set.holes.iter().chain(held.holes());
        self.holes = holes.filter(|hole| self.misses_in(view, hole, &passed)).cloned().collect();
        let end = self.run_pinned(view, held, visit);
        if !matches!(end, Ok(ScanEnd::Exhausted)) {
            let (rest, edge) = match self.direction {
                Direction::Forward => (&self.range.start, &mut passed.end),
                Direction::Backward => (&self.range.end, &mut passed.start),
            };
            *edge = match rest {
                Bound::Included(key) => Bound::Excluded(key.clone()),
                Bound::Excluded(key) => Bound::Included(key.clone()),
                Bound::Unbounded => return end,
            };
        }
        for hole in std::mem::take(&mut self.holes) {
            if self.misses_in(view, &hole, &passed) {
                add_place(&mut self.damage, hole.error);
            }
        }
        end
    }

    /// Whether a hole has a part in `range` that no range delete hides.
    fn misses_in(&self, view: &View, hole: &Hole, range: &StoredRange) -> bool {
        let mut left = Some(hole.range(self.sequence).intersection(range));
        while let Some(range) = left.filter(|range| !range.is_nothing()) {
            let (hidden, _, rest) = self.next_part(range, &view.range_deletes());
            if hidden <= hole.sequence_max {
                return true;
            }
            left = rest;
        }
        false
    }

    fn run_pinned(
        &mut self,
        view: &View,
        held: &HeldBlocks,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> Result<ScanEnd, Fault> {
        let range_deletes = view.range_deletes();
        loop {
            let (range, behind) =
                match self.skippable.next(&self.range, self.direction, self.sequence) {
                    None => (self.range.clone(), None),
                    Some(empty) => {
                        let (before, behind) = empty.split(&self.range, self.direction);
                        if before.is_nothing() {
                            if self.skip_to(behind) {
                                continue;
                            }
                            return Ok(ScanEnd::Exhausted);
                        }
                        (before, Some(behind))
                    }
                };
            // The range is scanned in parts with the same range deletes. Tables that such a delete
            // hides completely are not read.
            let (part, rest);
            (self.hidden, part, rest) = match range_deletes.is_empty() {
                true => (0, range, None),
                false => self.next_part(range, &range_deletes),
            };
            let newer = (self.hidden > 0).then(|| view.table_set.newer_within(&part, self.hidden));
            let tables = newer.as_ref().unwrap_or(&view.table_set);
            let pinned = epoch::pin();
            let mut blocks = CachedBlocks::new(&pinned, held);
            let mut merge = MergeIter::new(view.memtables(), tables, &part, self.direction);
            merge.start(&mut blocks)?;
            let end = match self.direction {
                Direction::Forward => self.forward(&mut merge, &mut blocks, held, visit),
                Direction::Backward => self.backward(&mut merge, &mut blocks, held, visit),
            };
            if let Some(missing_values) = self.missing_values.take() {
                return Err(self.go_back(*missing_values));
            }
            match (end?, rest) {
                (None, _) => {}
                (Some(ScanEnd::Exhausted), Some(rest)) => {
                    match self.direction {
                        Direction::Forward => self.range.start = rest.start,
                        Direction::Backward => self.range.end = rest.end,
                    }
                    self.has_moved = true;
                }
                (Some(ScanEnd::Exhausted), None) => {
                    self.deleted.end_with(&part);
                    if !behind.is_some_and(|behind| self.skip_to(behind)) {
                        return Ok(ScanEnd::Exhausted);
                    }
                }
                (Some(end), _) => return Ok(end),
            }
        }
    }

    /// Goes on after an empty range. Returns whether anything is left there.
    fn skip_to(&mut self, behind: StoredRange) -> bool {
        self.range = behind;
        self.has_moved = true;
        self.deleted.begin();
        !self.range.is_nothing()
    }

    /// Splits off the first part of a range that has the same newest range delete. Returns that
    /// delete, the part and the rest.
    fn next_part(
        &self,
        range: StoredRange,
        range_deletes: &[RangeDeletesRef],
    ) -> (u64, StoredRange, Option<StoredRange>) {
        let mut hidden = 0;
        let mut cut: Option<StoredKey> = None;
        match self.direction {
            Direction::Forward => {
                let at = match &range.start {
                    Bound::Included(key) => key.clone(),
                    Bound::Excluded(key) => after(key),
                    Bound::Unbounded => StoredKey::new(),
                };
                for deletes in range_deletes {
                    let (newest, until) = deletes.from(&at, self.sequence);
                    hidden = hidden.max(newest);
                    cut = cut.into_iter().chain(until.cloned()).min();
                }
                match cut.filter(|cut| !range.is_after(cut)) {
                    None => (hidden, range, None),
                    Some(cut) => {
                        let end = Bound::Excluded(cut.clone());
                        let part = StoredRange { start: range.start, end };
                        let rest = StoredRange { start: Bound::Included(cut), end: range.end };
                        (hidden, part, Some(rest))
                    }
                }
            }
            Direction::Backward => {
                let at = match &range.end {
                    Bound::Included(key) => Some(after(key)),
                    Bound::Excluded(key) => Some(key.clone()),
                    Bound::Unbounded => None,
                };
                for deletes in range_deletes {
                    let (newest, since) = deletes.before(at.as_deref(), self.sequence);
                    hidden = hidden.max(newest);
                    cut = cut.into_iter().chain(since.cloned()).max();
                }
                match cut.filter(|cut| !range.is_before(cut)) {
                    None => (hidden, range, None),
                    Some(cut) => {
                        let start = Bound::Included(cut.clone());
                        let part = StoredRange { start, end: range.end };
                        let rest = StoredRange { start: range.start, end: Bound::Excluded(cut) };
                        (hidden, part, Some(rest))
                    }
                }
            }
        }
    }

    /// Limits the number of versions examined. A step may then end without visiting an entry, but
    /// never without passing a key.
    #[must_use]
    pub(crate) fn with_bounded_work(mut self) -> Self {
        self.examined_left = self.entries_left.saturating_mul(8).saturating_add(EXAMINED_SPARE);
        self
    }

    /// Ends the scan after `key`.
    pub(crate) fn end_at(&mut self, key: &StoredKey) {
        self.range.end = Bound::Included(key.clone());
    }

    /// Allows another `entries` entries.
    pub(crate) fn renew(&mut self, entries: usize) {
        self.entries_left = entries.max(1);
    }

    /// Scans forward. `None` means that the scan has to go on with a new pin.
    fn forward<'b>(
        &mut self,
        merge: &mut MergeIter<'b, &'b [u8]>,
        blocks: &mut CachedBlocks<'b>,
        held: &HeldBlocks,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> Result<Option<ScanEnd>, Fault> {
        self.is_decided = false;
        self.passed = 0;
        let mut row = 0;
        while let Some((key, found)) = merge.current() {
            let goes_on = self.pass(key, found, merge.repeats(), held, visit)
                && self.pass_plain(merge, visit)?
                && merge.walk(|key, found, repeats| self.pass(key, found, repeats, held, visit))?;
            let Some((key, _)) = merge.current() else { break };
            if !goes_on {
                return Ok(Some(self.end_behind(key)));
            }
            if self.passed > PINNED_MAX && self.is_decided {
                self.go_on_from(Bound::Excluded(key));
                return Ok(None);
            }
            row = if merge.repeats() { row + 1 } else { 0 };
            if row == ROW_MAX {
                // All versions after the newest visible one are hidden by it.
                merge.skip_versions(if self.is_decided { 0 } else { self.sequence });
                row = 0;
            }
            if let Err(fault) = merge.advance(blocks) {
                if let Some((key, _)) = merge.current() {
                    let is_decided = self.is_decided;
                    self.go_on_from(if is_decided {
                        Bound::Excluded(key)
                    } else {
                        Bound::Included(key)
                    });
                }
                return Err(fault);
            }
        }
        Ok(Some(ScanEnd::Exhausted))
    }

    /// Does what [`pass`](Self::pass) would for the plain records that follow in the current block,
    /// which needs few of its checks. Returns whether to go on.
    #[inline]
    fn pass_plain<'b>(
        &mut self,
        merge: &mut MergeIter<'b, &'b [u8]>,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> Result<bool, Fault> {
        if !merge.has_run()
            || self.keys_only
            || !self.holes.is_empty()
            || self.missing_values.is_some()
            || !self.deleted.is_ended()
        {
            return Ok(true);
        }
        let mut plain = PlainWalk {
            hidden: self.hidden,
            sequence: self.sequence,
            entries_left: self.entries_left.min(self.examined_left),
            bytes_left: self.bytes_left,
        };
        let walked = merge.walk_plain(&mut plain, visit)?;
        if walked == 0 {
            return Ok(true);
        }
        self.is_decided = true;
        self.examined_left -= walked;
        self.passed += walked;
        self.visited += walked;
        self.entries_left -= walked;
        self.bytes_left = plain.bytes_left;
        Ok(!self.is_full())
    }

    /// Examines the next version. Returns whether to go on.
    #[inline]
    fn pass(
        &mut self,
        key: &[u8],
        found: Found<'_>,
        repeats: bool,
        held: &HeldBlocks,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> bool {
        self.examined_left = self.examined_left.saturating_sub(1);
        self.passed += 1;
        self.is_decided &= repeats;
        if !self.is_decided && found.sequence <= self.sequence {
            // The newest visible version of its key. It hides the older ones that follow.
            self.is_decided = true;
            self.decide(key, found, held, visit);
            return !self.is_full();
        }
        self.examined_left > 0 || !self.is_decided
    }

    /// As [`forward`](Self::forward), in the other direction. Here the oldest version of a key
    /// comes first. The newest visible one is known when the key changes.
    fn backward<'b>(
        &mut self,
        merge: &mut MergeIter<'b, &'b [u8]>,
        blocks: &mut CachedBlocks<'b>,
        held: &HeldBlocks,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) -> Result<Option<ScanEnd>, Fault> {
        let mut passing = StoredKey::new();
        let mut newest: Option<Found<'b>> = None;
        let mut passed: usize = 0;
        let mut row: usize = 0;
        loop {
            let current = merge.current();
            if passed > 0 && (current.is_none() || !merge.repeats()) {
                if let Some(newest) = newest.take() {
                    self.decide(&passing, newest, held, visit);
                }
                if self.is_full() {
                    return Ok(Some(self.end_behind(&passing)));
                }
                if passed > PINNED_MAX {
                    self.go_on_from(Bound::Excluded(&passing));
                    return Ok(None);
                }
            }
            let Some((key, found)) = current else { return Ok(Some(ScanEnd::Exhausted)) };
            self.examined_left = self.examined_left.saturating_sub(1);
            if passed == 0 || !merge.repeats() {
                passing.clear();
                passing.extend_from_slice(key);
            }
            passed += 1;
            if found.sequence <= self.sequence {
                newest = merge.lent();
            }
            row = if merge.repeats() { row + 1 } else { 0 };
            if row == ROW_MAX {
                merge.skip_versions(self.sequence);
                row = 0;
            }
            if let Err(fault) = merge.advance(blocks) {
                // Newer versions of the key may follow.
                self.go_on_from(Bound::Included(&passing));
                return Err(fault);
            }
        }
    }

    /// Visits the entry, unless it is deleted or expired.
    #[inline]
    fn decide(
        &mut self,
        key: &[u8],
        found: Found<'_>,
        held: &HeldBlocks,
        visit: &mut impl FnMut(&[u8], Entry<'_>),
    ) {
        if found.kind == Kind::Delete || found.sequence <= self.hidden {
            if self.missing_values.is_none() {
                self.deleted.pass(key, &self.range);
            }
            return;
        }
        self.deleted.end_at(key);
        if self.holes.iter().any(|hole| hole.doubts(key, found.sequence, self.sequence)) {
            return;
        }
        if self.is_expired(key, &found) {
            if self.notes_expired && self.missing_values.is_none() {
                self.expired.push((StoredKey::from_slice(key), found.sequence));
            }
            return;
        }
        let visited = match self.keys_only {
            false => found.lend(held, |entry| self.visit(key, entry, visit)),
            true => self.note_len(&found, held).map(|()| self.visit(key, found.entry(&[]), visit)),
        };
        if let Err(fault) = visited
            && !self.passes_lost_value(key, &found, held)
        {
            self.note_missing_value(key, fault);
        }
    }

    /// Whether the value of a version was fetched and is damaged.
    #[cold]
    fn passes_lost_value(&mut self, key: &[u8], found: &Found<'_>, held: &HeldBlocks) -> bool {
        let Ok(Some((file, at))) = found.value_pointer() else { return false };
        let Some(error) = held.loss_of(file, at) else { return false };
        if self.missing_values.is_none() {
            add_place(&mut self.damage, error.clone().with_key(user_key(key)));
        }
        true
    }

    fn note_len(&mut self, found: &Found<'_>, held: &HeldBlocks) -> Result<(), Fault> {
        if let Some(lens) = &mut self.value_lens {
            let len = found.len(held)?;
            lens.extend(self.missing_values.is_none().then_some(len));
        }
        Ok(())
    }

    /// Visits an entry, unless an earlier one waits for its value.
    #[inline]
    fn visit(&mut self, key: &[u8], entry: Entry<'_>, visit: &mut impl FnMut(&[u8], Entry<'_>)) {
        let bytes = key.len() + entry.value.len();
        if let Some(missing_values) = &mut self.missing_values {
            return missing_values.pass(bytes);
        }
        visit(key, entry);
        self.visited += 1;
        self.entries_left = self.entries_left.saturating_sub(1);
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }

    /// Notes that a value has to be fetched.
    #[cold]
    fn note_missing_value(&mut self, key: &[u8], fault: Fault) {
        let bytes = match &fault {
            Fault::Missing(missing) => key.len() + missing.size().1 as usize,
            Fault::Failed(_) => 0,
        };
        match (&mut self.missing_values, fault) {
            (None, fault) => {
                let from = StoredKey::from_slice(key);
                let edge = match self.direction {
                    Direction::Forward => &self.range.start,
                    Direction::Backward => &self.range.end,
                };
                let is_same = matches!(edge, Bound::Included(edge) if *edge == from);
                let has_moved = self.has_moved || !is_same;
                let examined_left = self.examined_left;
                let missing_values =
                    MissingValues { from, has_moved, examined_left, entries: 1, bytes, fault };
                self.missing_values = Some(Box::new(missing_values));
            }
            (Some(missing_values), Fault::Missing(more)) => {
                missing_values.pass(bytes);
                if let Fault::Missing(missing) = &mut missing_values.fault {
                    missing.extend(more);
                }
            }
            // The scan will meet this error again after it has visited the entries before it.
            (Some(_), Fault::Failed(_)) => {}
        }
    }

    /// Goes back to the first entry whose value is missing.
    fn go_back(&mut self, missing_values: MissingValues) -> Fault {
        self.go_on_from(Bound::Included(&missing_values.from));
        self.has_moved = missing_values.has_moved;
        self.examined_left = missing_values.examined_left;
        self.last = None;
        missing_values.fault
    }

    /// Sets where the scan goes on.
    fn go_on_from(&mut self, key: Bound<&[u8]>) {
        let rest = key.map(StoredKey::from_slice);
        let before = match self.direction {
            Direction::Forward => &mut self.range.start,
            Direction::Backward => &mut self.range.end,
        };
        self.has_moved |= *before != rest;
        *before = rest;
    }

    /// Ends the scan at a limit.
    fn end_behind(&mut self, key: &[u8]) -> ScanEnd {
        self.deleted.end_behind(key);
        self.go_on_from(Bound::Excluded(key));
        self.last = Some(StoredKey::from_slice(key));
        ScanEnd::Limit
    }

    fn is_full(&self) -> bool {
        self.has_reached_limit()
            || self.has_many_expired()
            || self
                .missing_values
                .as_ref()
                .is_some_and(|it| it.is_enough(self.entries_left, self.bytes_left))
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{KeyspaceId, KvEngine, WriteOptions};
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::{LsmConfig, LsmEngine};

    /// The keys and sequences that a reader sees, and the number of versions it examined.
    fn seen(engine: &LsmEngine, direction: Direction, sequence: u64) -> (Vec<(u8, u64)>, usize) {
        let view = engine.tree().view.load_full();
        let held = HeldBlocks::default();
        let mut scan =
            Scan::new(StoredRange::all(), direction, sequence, UnixMillis(0), 100, usize::MAX);
        let mut seen = Vec::new();
        let mut visit =
            |key: &[u8], entry: Entry<'_>| seen.push((key[0], entry.sequence.unwrap().0));
        assert!(matches!(scan.run(&view, &held, &mut visit), Ok(ScanEnd::Exhausted)));
        (seen, usize::MAX - scan.examined_left)
    }

    #[test]
    fn a_scan_skips_old_versions_of_a_hot_key() {
        let machine = SimMachine::new(1);
        let engine = LsmEngine::open(&machine.host(), LsmConfig::new("db")).unwrap();
        let put = |key: &[u8]| {
            let options = WriteOptions::default();
            engine.put(KeyspaceId::DEFAULT, key, b"v", None, &options).wait().unwrap();
        };
        put(b"a");
        (0..3000).for_each(|_| put(b"b"));
        put(b"c");
        for (sequence, mut wanted) in [
            (u64::MAX, vec![(b'a', 1), (b'b', 3001), (b'c', 3002)]),
            (1500, vec![(b'a', 1), (b'b', 1500)]),
            (2, vec![(b'a', 1), (b'b', 2)]),
            (1, vec![(b'a', 1)]),
        ] {
            for direction in [Direction::Forward, Direction::Backward] {
                let (seen, examined) = seen(&engine, direction, sequence);
                assert_eq!(seen, wanted, "{direction:?} up to {sequence}");
                assert!(examined < 50, "{examined} versions, {direction:?} up to {sequence}");
                wanted.reverse();
            }
        }
    }
}
