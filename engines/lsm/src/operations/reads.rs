//! The read operations of the engine API, for the engine and its snapshots.

use std::ops::Bound;
use std::sync::Arc;

use arc_swap::Guard;
use ferrokit_engine::{
    CommitTicket, Completion, Direction, Entry, Error, KeyRange, KeyspaceId, Op, Parts,
    ReadOptions, Result, ScanLimits, Scanned, Seen, Span, SweepCursor, Swept, UnixMillis, damage,
};
use ferrokit_primitives::leb128;
use smallvec::SmallVec;

use super::expiry;
use crate::lookup::expiry_queue::{ExpiredVersion, QueuedExpiries};
use crate::lookup::get_many::{GROUP_MAX, get_group};
use crate::lookup::scan::{Scan, ScanEnd};
use crate::lookup::{self, View};
use crate::memtable;
use crate::records::Kind;
use crate::records::encoding::Reader;
use crate::records::key::{HashedKey, StoredKey, StoredRange, user_key};
use crate::records::keyspaces::KeyspaceMap;
use crate::tables::{Fault, Found, HeldBlocks, Missing};
use crate::tree::Tree;
use crate::tree::counters::count;
use crate::tree::snapshots::SnapshotPoint;

/// The first byte of this engine's sweep cursors. The end of the sweep follows, with its length,
/// and then the last key passed.
const SWEEP_CURSOR: u8 = 1;

/// Prefetches the newest versions of keys in the active memtable.
pub(crate) fn prefetch(tree: &Tree, keyspace: KeyspaceId, keys: &[&[u8]]) {
    for group in keys.chunks(memtable::GROUP_MAX) {
        let view = tree.view.load();
        let physical = view.keyspaces.physical(keyspace);
        let valid = group.iter().filter(|key| key.len() <= tree.capabilities.max_key_bytes);
        let hashes: SmallVec<[u64; memtable::GROUP_MAX]> =
            valid.map(|key| HashedKey::new(physical, key).hash).collect();
        view.active.prefetch(hashes.iter().copied());
    }
}

/// The moment at which a read sees the data.
#[derive(Clone, Copy)]
pub(crate) enum ReadAt<'a> {
    /// The present.
    Now,
    /// The moment when a snapshot was opened.
    Snapshot(&'a SnapshotPoint),
}

/// What a step of a sweep visits: about so many entries, or only their keys and expiries.
#[derive(Clone, Copy)]
pub(crate) enum SweepBudget {
    Entries(usize),
    Keys(usize),
}

/// What a read at that moment needs.
struct ReadPoint<'a> {
    view: Guard<Arc<View>>,
    sequence: u64,
    snapshot: Option<&'a SnapshotPoint>,
    queued_expiries: QueuedExpiries,
    /// Expired versions that this read has met, and must remove before it completes.
    unremoved: Vec<ExpiredVersion>,
}

impl<'a> ReadPoint<'a> {
    fn of(tree: &Tree, at: ReadAt<'a>) -> Self {
        let queued_expiries = tree.expiry.queued();
        let (view, visible) = tree.read_point();
        let unremoved = Vec::new();
        match at {
            ReadAt::Now => {
                Self { view, sequence: visible, snapshot: None, queued_expiries, unremoved }
            }
            ReadAt::Snapshot(point) => {
                let queued_expiries = QueuedExpiries::default();
                let sequence = point.sequence;
                Self { view, sequence, snapshot: Some(point), queued_expiries, unremoved }
            }
        }
    }

    /// Replaces the quick guard of the view by a reference. A thread has only a few quick guards,
    /// and must not hold one while it waits.
    fn unguarded(mut self) -> Self {
        self.view = Guard::from_inner(Guard::into_inner(self.view));
        self
    }

    fn keyspaces(&self) -> &KeyspaceMap {
        self.snapshot.map_or(&self.view.keyspaces, |snapshot| &snapshot.keyspaces)
    }

    /// The time at which scans evaluate expiry.
    fn now(&self, tree: &Tree) -> UnixMillis {
        self.snapshot.map_or_else(|| tree.clock.now(), |snapshot| snapshot.opened_at)
    }

    /// Whether a version has expired.
    #[inline]
    fn is_expired(&self, tree: &Tree, key: &HashedKey, found: &Found<'_>) -> bool {
        match self.snapshot {
            None => expiry::has_expired(tree, &self.queued_expiries, &key.key, found),
            Some(snapshot) => Entry::is_expired_at(found.expire_at, snapshot.opened_at),
        }
    }

    /// Prepares a scan to skip empty ranges, and to collect the expired entries it meets.
    fn prepare_scan(&self, tree: &Tree, scan: Scan) -> Scan {
        let scan = scan.skipping_empty_ranges(&tree.empty_ranges);
        match self.snapshot {
            None => scan.noting_expired(self.queued_expiries.clone()),
            Some(_) => scan,
        }
    }

    /// Removes expired entries that were found. A snapshot has a time of its own, and removes none.
    #[inline]
    fn remove(&mut self, tree: &Tree, held: &HeldBlocks, expired: &mut Vec<ExpiredVersion>) {
        if !expired.is_empty() {
            let expired = std::mem::take(expired);
            if self.snapshot.is_none() {
                let queued = expiry::remove(tree, &self.view, self.sequence, held, expired);
                self.unremoved.extend(queued);
            }
        }
    }

    /// Waits until the expired entries that were found are removed.
    async fn finish_removal(&mut self, tree: &Tree) {
        expiry::remove_queued(tree, std::mem::take(&mut self.unremoved)).await;
    }

    fn key(&self, keyspace: KeyspaceId, key: &[u8]) -> HashedKey {
        HashedKey::new(self.keyspaces().physical(keyspace), key)
    }
}

/// The tickets of the writes that a read of `key` may have seen.
fn ticket_of(tree: &Tree, point: &ReadPoint<'_>, key: &HashedKey) -> CommitTicket {
    if point.snapshot.is_some() {
        // Opening the snapshot waited for them.
        return CommitTicket::NONE;
    }
    let range_deletes = point.view.range_delete_ticket();
    tree.core.pending().ticket(key.hash).join(point.keyspaces().ticket).join(range_deletes)
}

/// Calls `visit` if the version is an entry that exists, and returns whether it did. An expired
/// entry is added to `expired`.
fn visit_found(
    tree: &Tree,
    point: &ReadPoint<'_>,
    key: &HashedKey,
    found: Found<'_>,
    expired: &mut Vec<ExpiredVersion>,
    visit: impl FnOnce() -> Result<(), Fault>,
) -> Result<bool, Fault> {
    if found.kind == Kind::Delete
        || point.view.is_range_deleted(&key.key, found.sequence, point.sequence)
    {
        return Ok(false);
    }
    if point.is_expired(tree, key, &found) {
        expired.push((key.key.clone(), found.sequence));
        return Ok(false);
    }
    visit()?;
    Ok(true)
}

type VisitOne<'a> = dyn FnMut(Entry<'_>) + Send + 'a;

fn try_get(
    tree: &Tree,
    point: &mut ReadPoint<'_>,
    key: &HashedKey,
    held: &HeldBlocks,
    visit: &mut impl FnMut(Found<'_>, &HeldBlocks) -> Result<(), Fault>,
) -> Result<bool, Fault> {
    let mut expired = Vec::new();
    let found = lookup::get(&point.view, key, point.sequence, held, |found| {
        visit_found(tree, point, key, found, &mut expired, || visit(found, held))
    })?;
    point.remove(tree, held, &mut expired);
    found.unwrap_or(Ok(false))
}

pub(crate) fn get<'a>(
    tree: &'a Tree,
    at: ReadAt<'a>,
    keyspace: KeyspaceId,
    key: &'a [u8],
    options: &ReadOptions,
    visit: &'a mut VisitOne<'a>,
) -> Op<'a, Seen> {
    get_version(tree, at, keyspace, key, options, |found, held| found.lend(held, &mut *visit))
}

pub(crate) fn get_parts<'a>(
    tree: &'a Tree,
    keyspace: KeyspaceId,
    key: &'a [u8],
    spans: &'a [Span],
    options: &ReadOptions,
    visit: &'a mut (dyn FnMut(Parts<'_>) + Send + 'a),
) -> Op<'a, Seen> {
    get_version(tree, ReadAt::Now, keyspace, key, options, move |found, held| {
        if !spans.is_empty()
            && let Some(value) = found.cached_value(held, &tree.cache.values, &tree.budget)?
        {
            visit(Parts::of(found.entry(&value), spans));
            // A newly cached value takes its memory from the blocks.
            tree.cache.make_room();
            return Ok(());
        }
        found.lend_parts(spans, held, &mut *visit)
    })
}

/// Calls `visit` with the version of a key that is present, again after each of its faults.
#[inline]
fn get_version<'a>(
    tree: &'a Tree,
    at: ReadAt<'a>,
    keyspace: KeyspaceId,
    key: &'a [u8],
    options: &ReadOptions,
    mut visit: impl FnMut(Found<'_>, &HeldBlocks) -> Result<(), Fault> + Send + 'a,
) -> Op<'a, Seen> {
    if let Err(error) = check(tree, "lsm.get", keyspace, key) {
        return Op::err(error);
    }
    let mut point = ReadPoint::of(tree, at);
    let key = point.key(keyspace, key);
    let mut held = HeldBlocks::default();
    let completion = options.completion;
    let seen = move |found: bool, ticket| Seen { found: usize::from(found), ticket };
    let mut attempt = match try_get(tree, &mut point, &key, &held, &mut visit) {
        Ok(found) if point.unremoved.is_empty() => {
            let ticket = ticket_of(tree, &point, &key);
            return tree.core.answer(completion, ticket, |ticket| seen(found, ticket));
        }
        Err(Fault::Failed(error)) => return Op::err(error),
        attempt => attempt,
    };
    let mut point = point.unguarded();
    Op::pending(async move {
        count(&tree.counters.cold_reads);
        let found = loop {
            match attempt {
                Ok(found) => break found,
                Err(Fault::Failed(error)) => return Err(error),
                Err(Fault::Missing(missing)) => held.fetch(&tree.cache, [missing]).await?,
            }
            attempt = try_get(tree, &mut point, &key, &held, &mut visit);
        };
        point.finish_removal(tree).await;
        let ticket = ticket_of(tree, &point, &key);
        tree.core.answer(completion, ticket, |ticket| seen(found, ticket)).await
    })
}

type VisitMany<'a> = dyn FnMut(usize, Entry<'_>) + Send + 'a;

/// The number of cold keys that are read together. A block is held for each.
const COLD_KEYS_MAX: usize = 256;
/// About the bytes of long values that are held for them.
const COLD_VALUES_BYTES_MAX: u64 = 16 << 20;

/// The index of a key that has to wait, and what it waits for.
type ColdKey = (usize, Missing);

/// How many of these keys to fetch together so that their long values stay within the limit; at
/// least one.
fn count_fitting(cold: &[ColdKey]) -> usize {
    let mut bytes = 0;
    let fits = |(_, missing): &&ColdKey| {
        let has_room = bytes < COLD_VALUES_BYTES_MAX;
        bytes += missing.size().1;
        has_room
    };
    cold.iter().take_while(fits).count()
}

/// A read of many keys, and its result so far.
struct ManyKeys<'a> {
    point: ReadPoint<'a>,
    keyspace: KeyspaceId,
    keys: &'a [&'a [u8]],
    found: usize,
    expired: Vec<ExpiredVersion>,
    ticket: CommitTicket,
}

impl ManyKeys<'_> {
    /// Reads the keys with these indexes. Returns those that need a block or a value which is not
    /// in memory.
    fn read(
        &mut self,
        tree: &Tree,
        indexes: impl Iterator<Item = usize>,
        held: &HeldBlocks,
        visit: &mut VisitMany<'_>,
    ) -> Result<Vec<ColdKey>> {
        let point = &self.point;
        let mut cold = Vec::new();
        let mut group: SmallVec<[(usize, HashedKey); GROUP_MAX]> = SmallVec::new();
        let mut indexes = indexes.peekable();
        while indexes.peek().is_some() {
            group.clear();
            for index in indexes.by_ref().take(GROUP_MAX) {
                let Some(key) = self.keys.get(index) else { continue };
                group.push((index, point.key(self.keyspace, key)));
            }
            get_group(
                &point.view,
                &group,
                point.sequence,
                held,
                |(index, key), found| {
                    let visit = || found.lend(held, |entry| visit(*index, entry));
                    let expired = &mut self.expired;
                    let is_there = visit_found(tree, point, key, found, expired, visit)?;
                    self.found += usize::from(is_there);
                    Ok(())
                },
                |(index, _), missing| cold.push((*index, missing)),
            )?;
            for (_, key) in &group {
                self.ticket = self.ticket.join(ticket_of(tree, point, key));
            }
        }
        self.point.remove(tree, held, &mut self.expired);
        Ok(cold)
    }

    /// Reads cold keys. Their fetches overlap.
    async fn read_cold(
        &mut self,
        tree: &Tree,
        mut cold: Vec<ColdKey>,
        visit: &mut VisitMany<'_>,
    ) -> Result<()> {
        while !cold.is_empty() {
            let mut rest = cold.split_off(cold.len().min(COLD_KEYS_MAX));
            let mut held = HeldBlocks::default();
            while !cold.is_empty() {
                rest.extend(cold.split_off(count_fitting(&cold)));
                let mut missing: Vec<Missing> = Vec::with_capacity(cold.len());
                for (_, block) in &cold {
                    if !missing.iter().any(|known| known.is_same(block)) {
                        missing.push(block.clone());
                    }
                }
                held.fetch(&tree.cache, missing).await?;
                cold = self.read(tree, cold.iter().map(|(index, _)| *index), &held, visit)?;
            }
            cold = rest;
        }
        Ok(())
    }
}

pub(crate) fn get_many<'a>(
    tree: &'a Tree,
    at: ReadAt<'a>,
    keyspace: KeyspaceId,
    keys: &'a [&'a [u8]],
    options: &ReadOptions,
    visit: &'a mut VisitMany<'a>,
) -> Op<'a, Seen> {
    if let Err(error) = tree.core.check_open("lsm.get_many").and_then(|()| {
        keys.iter().try_for_each(|key| {
            tree.capabilities.with_partitions().check_key("lsm.get_many", keyspace, key)
        })
    }) {
        return Op::err(error);
    }
    let point = ReadPoint::of(tree, at);
    let expired = Vec::new();
    let ticket = CommitTicket::NONE;
    let mut many = ManyKeys { point, keyspace, keys, found: 0, expired, ticket };
    let completion = options.completion;
    let cold = match many.read(tree, 0..keys.len(), &HeldBlocks::default(), visit) {
        Ok(cold) => cold,
        Err(error) => return Op::err(error),
    };
    if cold.is_empty() && many.point.unremoved.is_empty() {
        return tree
            .core
            .answer(completion, many.ticket, |ticket| Seen { found: many.found, ticket });
    }
    many.point = many.point.unguarded();
    Op::pending(async move {
        count(&tree.counters.cold_reads);
        many.read_cold(tree, cold, visit).await?;
        many.point.finish_removal(tree).await;
        tree.core.answer(completion, many.ticket, |ticket| Seen { found: many.found, ticket }).await
    })
}

type VisitKeyed<'a> = dyn FnMut(&[u8], Entry<'_>) + Send + 'a;

/// A scan that can go on after a fault.
///
/// A sweep visits a keyspace in key order. It ends at the key that was the greatest when it began.
/// Keys added after that were not present during the whole sweep, and could keep it from ending.
struct ResumableScan {
    /// Finds the end of a sweep; `None` once it is known.
    end: Option<Box<Scan>>,
    /// The expired entries that this scan met.
    behind_end: Vec<ExpiredVersion>,
    /// The greatest user key that a sweep visits.
    last: Vec<u8>,
    scan: Scan,
}

impl ResumableScan {
    fn run(
        &mut self,
        view: &View,
        held: &HeldBlocks,
        visit: &mut VisitKeyed<'_>,
    ) -> Result<ScanEnd, Fault> {
        if let Some(end) = &mut self.end {
            end.run(view, held, &mut |_, _| {})?;
            self.scan.damage.append(&mut end.damage);
            // Its expired entries are removed, too.
            self.behind_end = end.take_expired().0;
            let Some(last) = &end.last else { return Ok(ScanEnd::Exhausted) };
            self.last = user_key(last).to_vec();
            self.scan.end_at(last);
            self.end = None;
        }
        self.scan.run(view, held, visit)
    }

    /// The expired entries it met, and whether it stopped only because there were many.
    fn take_expired(&mut self) -> (Vec<ExpiredVersion>, bool) {
        let (mut expired, goes_on) = self.scan.take_expired();
        expired.append(&mut self.behind_end);
        (expired, goes_on)
    }

    fn cursor(&self) -> Option<SweepCursor> {
        let at = self.scan.last.as_ref()?;
        let mut bytes = vec![SWEEP_CURSOR];
        leb128::push_bytes(&mut bytes, &self.last);
        bytes.extend_from_slice(user_key(at));
        Some(SweepCursor::from_bytes(&bytes))
    }
}

/// Runs a scan to its end or to the next fault, and removes the expired entries that it meets.
/// `None` if it goes on after their removal, which has to wait.
fn run_resumable(
    tree: &Tree,
    point: &mut ReadPoint<'_>,
    scan: &mut ResumableScan,
    held: &HeldBlocks,
    visit: &mut VisitKeyed<'_>,
) -> Result<Option<ScanEnd>, Fault> {
    loop {
        let end = scan.run(&point.view, held, visit);
        scan.scan.damage.drain(..).try_for_each(damage::skip)?;
        let end = end?;
        let (mut expired, goes_on) = scan.take_expired();
        point.remove(tree, held, &mut expired);
        if !goes_on {
            // A later scan must not skip a damaged block as an empty range.
            if let (None, Some(deleted)) = (point.snapshot, scan.scan.take_deleted())
                && held.holes().is_empty()
            {
                note_empty_range(tree, deleted, point.sequence);
            }
            return Ok(Some(end));
        }
        if !point.unremoved.is_empty() {
            return Ok(None);
        }
    }
}

/// Runs a scan to its end and fetches what is missing. `make` builds the answer.
fn run_scan<'a, T: Send + 'a>(
    tree: &'a Tree,
    mut point: ReadPoint<'a>,
    mut scan: ResumableScan,
    direction: Direction,
    completion: Completion,
    visit: &'a mut VisitKeyed<'a>,
    make: impl FnOnce(&ResumableScan, ScanEnd, CommitTicket) -> T + Send + 'a,
) -> Op<'a, T> {
    let mut held = HeldBlocks::for_scan(direction);
    let finish = move |tree: &Tree, point: &ReadPoint<'a>, scan: &ResumableScan, end: ScanEnd| {
        let mut ticket = CommitTicket::NONE;
        if point.snapshot.is_none() {
            ticket = tree.core.pending().ticket_all().join(point.keyspaces().ticket);
        }
        tree.core.answer(completion, ticket, |ticket| make(scan, end, ticket))
    };
    let mut attempt = match run_resumable(tree, &mut point, &mut scan, &held, visit) {
        Ok(Some(end)) if point.unremoved.is_empty() => return finish(tree, &point, &scan, end),
        Err(Fault::Failed(error)) => return Op::err(error),
        attempt => attempt,
    };
    let mut point = point.unguarded();
    Op::pending(async move {
        count(&tree.counters.cold_reads);
        let end = loop {
            point.finish_removal(tree).await;
            match attempt {
                Ok(Some(end)) => break end,
                Ok(None) => {}
                Err(Fault::Failed(error)) => return Err(error),
                Err(Fault::Missing(missing)) => held.fetch(&tree.cache, [missing]).await?,
            }
            attempt = run_resumable(tree, &mut point, &mut scan, &held, visit);
        };
        finish(tree, &point, &scan, end).await
    })
}

#[expect(
    clippy::too_many_arguments,
    reason = "the arguments of the contract, the tree and the moment"
)]
pub(crate) fn scan<'a>(
    tree: &'a Tree,
    at: ReadAt<'a>,
    keyspace: KeyspaceId,
    range: &'a KeyRange,
    direction: Direction,
    limits: ScanLimits,
    options: &ReadOptions,
    visit: &'a mut VisitKeyed<'a>,
) -> Op<'a, Scanned> {
    if let Err(error) = check(tree, "lsm.scan", keyspace, &[]) {
        return Op::err(error);
    }
    if range.is_empty() {
        return Op::ok(Scanned { rest: None, visited: 0, ticket: CommitTicket::NONE });
    }
    let point = ReadPoint::of(tree, at);
    let stored = StoredRange::new(point.keyspaces().physical(keyspace), range);
    let now = point.now(tree);
    let state = Scan::new(stored, direction, point.sequence, now, limits.entries, limits.bytes);
    let scan = point.prepare_scan(tree, state);
    let state = ResumableScan { end: None, behind_end: Vec::new(), last: Vec::new(), scan };
    run_scan(tree, point, state, direction, options.completion, visit, move |done, end, ticket| {
        let rest = match (end, &done.scan.last) {
            (ScanEnd::Limit, Some(last)) => {
                Some(range.after(user_key(last), direction)).filter(|rest| !rest.is_empty())
            }
            _ => None,
        };
        Scanned { rest, visited: done.scan.visited, ticket }
    })
}

/// Decodes a cursor: the end of the sweep and the last key passed.
fn parse_cursor(cursor: &SweepCursor, key_bytes_max: usize) -> Result<(Vec<u8>, Vec<u8>)> {
    let foreign = || Error::invalid("lsm.sweep", "the cursor belongs to another engine");
    let rest = cursor.as_bytes().strip_prefix(&[SWEEP_CURSOR]).ok_or_else(foreign)?;
    let mut reader = Reader::new(rest);
    let last = reader.bytes().map_err(|_| foreign())?;
    let at = reader.take(reader.remaining()).map_err(|_| foreign())?;
    if last.len() > key_bytes_max || at.len() > key_bytes_max || at > last {
        return Err(foreign());
    }
    Ok((last.to_vec(), at.to_vec()))
}

pub(crate) fn sweep<'a>(
    tree: &'a Tree,
    at: ReadAt<'a>,
    keyspace: KeyspaceId,
    cursor: &'a SweepCursor,
    budget: SweepBudget,
    options: &ReadOptions,
    visit: &'a mut VisitKeyed<'a>,
) -> Op<'a, Swept> {
    if let Err(error) = check(tree, "lsm.sweep", keyspace, &[]) {
        return Op::err(error);
    }
    let (last, range) = if cursor.is_start() {
        (None, KeyRange::ALL)
    } else {
        match parse_cursor(cursor, tree.capabilities.max_key_bytes) {
            Ok((last, at)) => {
                let end = Bound::Included(last.clone());
                (Some(last), KeyRange { start: Bound::Excluded(at), end })
            }
            Err(error) => return Op::err(error),
        }
    };
    let point = ReadPoint::of(tree, at);
    let stored = StoredRange::new(point.keyspaces().physical(keyspace), &range);
    let now = point.now(tree);
    let scan = |direction, entries| {
        let scan = Scan::new(stored.clone(), direction, point.sequence, now, entries, usize::MAX);
        point.prepare_scan(tree, scan)
    };
    let to_end = || Box::new(scan(Direction::Backward, 1).with_bounded_work().of_keys());
    let sweep = ResumableScan {
        // The scan for the end has bounded work. Wherever it stops is a valid end, because no entry
        // exists after that.
        end: last.is_none().then(to_end),
        behind_end: Vec::new(),
        last: last.unwrap_or_default(),
        scan: match budget {
            SweepBudget::Entries(most) => scan(Direction::Forward, most).with_bounded_work(),
            SweepBudget::Keys(most) => scan(Direction::Forward, most).with_bounded_work().of_keys(),
        },
    };
    let forward = Direction::Forward;
    run_scan(tree, point, sweep, forward, options.completion, visit, |sweep, end, ticket| {
        let next = if end == ScanEnd::Limit { sweep.cursor() } else { None };
        Swept { next, visited: sweep.scan.visited, ticket }
    })
}

fn check(tree: &Tree, operation: &'static str, keyspace: KeyspaceId, key: &[u8]) -> Result<()> {
    tree.core.check_open(operation)?;
    tree.capabilities.with_partitions().check_key(operation, keyspace, key)
}

/// Lets later scans skip a range in which a reader at `sequence` found only deleted entries.
#[cold]
fn note_empty_range(tree: &Tree, (from, to): (StoredKey, StoredKey), sequence: u64) {
    if tree.empty_ranges.note(&from, &to, sequence) {
        // All earlier writes are visible now, and all later ones see the watched range.
        let writer = tree.lock_writer();
        tree.empty_ranges.watch(from, to, writer.last_sequence);
    }
}
