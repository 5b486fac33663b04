//! Reads of keys. They lock nothing, and write nothing unless a value is long.
//!
//! A read takes the version of the key's home bucket and the sequence number of the lanes, finds the
//! record, and copies or borrows its value. If either number has changed, it has read garbage, which
//! it discards along with any error.

use ferrokit_engine::{CommitTicket, Entry, KeyspaceId, Seen, UnixMillis};

use super::Store;
use crate::pool::{Medium, Step};
use crate::table::Table;
use crate::table::directory::Lookup;
use crate::table::hash::{Key, KeyHash};
use crate::table::loans::Loan;
use crate::table::lock::{LockStamp, VersionLock};
use crate::table::record::{Record, SHORT_VALUE_BYTES_MAX};
use crate::table::segment::{PREFETCH_GROUP, Segment, prefetch_group};
use crate::wait::Backoff;

/// Passes of a read of several keys over those that have changed. Then it stops the writes.
const OPTIMISTIC_PASSES: usize = 8;

/// A home bucket as it was at one moment.
#[derive(Clone, Copy)]
pub(super) struct BucketView<'a> {
    lock: VersionLock<'a>,
    stamp: LockStamp,
}

impl<'a> BucketView<'a> {
    /// `None` if the bucket is latched, or its segment was split.
    #[inline]
    pub(super) fn begin(segment: Segment<'a>, home: usize) -> Option<Self> {
        let lock = segment.bucket(home).lock();
        let stamp = lock.read_begin()?;
        segment.is_current(home).then_some(Self { lock, stamp })
    }

    #[inline]
    pub(super) fn is_current(&self) -> bool {
        self.lock.validate(self.stamp)
    }
}

/// The value of a record: a copy in a buffer that several share, or a loan.
pub(super) struct HeldValue<'a> {
    pub(super) record: Record,
    start: usize,
    loan: Option<Loan<'a>>,
}

/// One key of a read of several.
struct KeyRead<'a, 'k> {
    key: Key<'k>,
    /// Where the prefetching has found it.
    segment: Option<Segment<'a>>,
    /// `None` until it is read.
    view: Option<BucketView<'a>>,
    value: Option<HeldValue<'a>>,
}

impl KeyRead<'_, '_> {
    #[inline]
    fn is_current(&self) -> bool {
        self.view.as_ref().is_some_and(BucketView::is_current)
    }
}

impl Store {
    /// Copies or borrows a value. The caller validates afterwards.
    #[inline]
    pub(super) fn hold(&self, record: Record, copies: &mut Vec<u8>) -> HeldValue<'_> {
        let start = copies.len();
        if record.is_long() {
            return HeldValue { record, start, loan: Some(self.heap.loans.take(record.at())) };
        }
        copies.resize(start + record.value_len().next_multiple_of(8), 0);
        self.heap.pool.region().read(record.value_at(), &mut copies[start..]);
        HeldValue { record, start, loan: None }
    }

    /// The entry of a value that was validated.
    #[inline]
    pub(super) fn entry<'v>(&'v self, held: &'v HeldValue<'_>, copies: &'v [u8]) -> Entry<'v> {
        held.record.entry(match &held.loan {
            Some(loan) => held.record.lent_value(&self.heap.pool, loan),
            None => &copies[held.start..][..held.record.value_len()],
        })
    }

    /// Repairs a segment for a reader.
    #[cold]
    pub(super) fn repair(&self, keyspace: KeyspaceId, hash: KeyHash) -> Step<()> {
        self.write(|writer| writer.segment(self.keyspaces.table(keyspace), hash).map(drop))
    }

    #[inline]
    pub(super) fn has_expired(&self, record: Record) -> bool {
        record.is_expired(|| self.heap.clock.now())
    }

    /// What the reader of a key has to wait for.
    #[inline(always)]
    pub(super) fn ticket_of(&self, hash: KeyHash) -> CommitTicket {
        match self.heap.pool.medium() {
            Medium::Logged => self.heap.ticket_of(hash).join(self.keyspaces.ticket()),
            Medium::Direct | Medium::Volatile => CommitTicket::NONE,
        }
    }

    /// What the reader of all keys has to wait for.
    pub(crate) fn ticket_of_all(&self) -> CommitTicket {
        let pending = self.heap.pool.journal().map(|journal| journal.core().pending().ticket_all());
        pending.unwrap_or_default().join(self.keyspaces.ticket())
    }

    /// Reads one key.
    #[inline(always)]
    pub(crate) fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        visit: &mut (impl FnMut(Entry<'_>) + ?Sized),
    ) -> Step<Seen> {
        let key = self.key(key);
        if self.is_surely_absent(keyspace, key.hash) {
            return Ok(Seen { found: 0, ticket: self.ticket_of(key.hash) });
        }
        self.search(keyspace, key, visit)
    }

    /// The short way for most absent keys. With so few instructions the processor overlaps the cache
    /// misses of consecutive reads.
    #[inline(always)]
    fn is_surely_absent(&self, keyspace: KeyspaceId, hash: KeyHash) -> bool {
        let Some(sequence) = self.lanes.read_begin() else { return false };
        let table = self.keyspaces.table(keyspace);
        let Lookup::Found(segment) = table.lookup(&self.heap.pool, hash) else { return false };
        segment.prefetch(hash.home());
        let Some(view) = BucketView::begin(segment, hash.home()) else { return false };
        let is_absent =
            segment.rules_out(hash) && view.is_current() && self.lanes.validate(sequence);
        if is_absent {
            self.read_counters.sample(hash, None);
        }
        is_absent
    }

    #[inline(never)]
    fn search(
        &self,
        keyspace: KeyspaceId,
        key: Key<'_>,
        visit: &mut (impl FnMut(Entry<'_>) + ?Sized),
    ) -> Step<Seen> {
        let mut backoff = Backoff::default();
        loop {
            if let Some(is_found) = self.try_get(keyspace, key, visit)? {
                return Ok(Seen { found: is_found.into(), ticket: self.ticket_of(key.hash) });
            }
            self.read_counters.note_retry();
            backoff.pause();
        }
    }

    /// Returns whether the key is present. `None` if a writer has interfered.
    #[inline]
    fn try_get(
        &self,
        keyspace: KeyspaceId,
        key: Key<'_>,
        visit: &mut (impl FnMut(Entry<'_>) + ?Sized),
    ) -> Step<Option<bool>> {
        let pool = &self.heap.pool;
        let Some(sequence) = self.lanes.read_begin() else { return Ok(None) };
        let segment = match self.keyspaces.table(keyspace).lookup(pool, key.hash) {
            Lookup::Found(segment) => segment,
            Lookup::Empty => return Ok(self.lanes.validate(sequence).then_some(false)),
            Lookup::Unrepaired => return self.repair(keyspace, key.hash).map(|()| None),
        };
        let Some(view) = BucketView::begin(segment, key.hash.home()) else { return Ok(None) };
        let is_valid = || view.is_current() && self.lanes.validate(sequence);
        let found = match segment.find(pool, key) {
            Err(_) if !is_valid() => return Ok(None),
            found => found?,
        };
        self.read_counters.sample(key.hash, found);
        let Some(record) = found.map(|found| found.record) else {
            return Ok(is_valid().then_some(false));
        };
        let mut copy = [0; SHORT_VALUE_BYTES_MAX];
        let loan = record.is_long().then(|| self.heap.loans.take(record.at()));
        if loan.is_none() {
            pool.region()
                .read(record.value_at(), &mut copy[..record.value_len().next_multiple_of(8)]);
        }
        if !is_valid() {
            return Ok(None);
        }
        if self.has_expired(record) {
            drop(loan);
            self.remove_expired(keyspace, key.bytes, record.expire_at());
            return Ok(Some(false));
        }
        visit(record.entry(match &loan {
            Some(loan) => record.lent_value(pool, loan),
            None => &copy[..record.value_len()],
        }));
        Ok(Some(true))
    }

    /// Reads several keys. All are read before the first is visited, and all at one moment, so that
    /// a batch is seen as a whole or not at all.
    pub(crate) fn get_many(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        visit: &mut (impl FnMut(usize, Entry<'_>) + ?Sized),
    ) -> Step<Seen> {
        let unread = |key| KeyRead { key: self.key(key), segment: None, view: None, value: None };
        let mut reads: Vec<_> = keys.iter().copied().map(unread).collect();
        let mut copies = Vec::with_capacity(keys.len().min(PREFETCH_GROUP) * 128);
        let mut backoff = Backoff::default();
        for attempt in 1_usize.. {
            // A compaction stops the writes so often that a long read might never validate.
            let passes =
                if attempt.is_multiple_of(OPTIMISTIC_PASSES) { 0 } else { OPTIMISTIC_PASSES };
            if self.try_read_all(keyspace, passes, &mut reads, &mut copies)? {
                break;
            }
            reads.iter_mut().for_each(|read| *read = unread(read.key.bytes));
            copies.clear();
            backoff.pause();
        }
        let mut seen = Seen::default();
        let mut expired: Vec<(&[u8], Option<UnixMillis>)> = Vec::new();
        for (index, read) in reads.iter().enumerate() {
            seen.ticket = seen.ticket.join(self.ticket_of(read.key.hash));
            match &read.value {
                Some(held) if self.has_expired(held.record) => {
                    expired.push((read.key.bytes, held.record.expire_at()));
                }
                Some(held) => {
                    visit(index, self.entry(held, &copies));
                    seen.found += 1;
                }
                None => {}
            }
        }
        drop(reads);
        expired
            .into_iter()
            .for_each(|(key, expire_at)| self.remove_expired(keyspace, key, expire_at));
        Ok(seen)
    }

    /// Returns whether the reads are those of one moment. If not, they have to begin again.
    fn try_read_all<'a>(
        &'a self,
        keyspace: KeyspaceId,
        optimistic_passes: usize,
        reads: &mut [KeyRead<'a, '_>],
        copies: &mut Vec<u8>,
    ) -> Step<bool> {
        let Some(sequence) = self.lanes.read_begin() else { return Ok(false) };
        let table = self.keyspaces.table(keyspace);
        if table.directory.is_empty() {
            return Ok(self.lanes.validate(sequence));
        }
        let mut backoff = Backoff::default();
        for pass in 0..optimistic_passes {
            for group in reads.chunks_mut(PREFETCH_GROUP) {
                if pass == 0 {
                    self.prefetch_group(table, group);
                }
                for read in group.iter_mut().filter(|read| !read.is_current()) {
                    match self.read_one(table, read, copies) {
                        Err(_) if !self.lanes.validate(sequence) => return Ok(false),
                        Ok(Lookup::Unrepaired) => self.repair(keyspace, read.key.hash)?,
                        result => _ = result?,
                    }
                }
            }
            if reads.iter().all(KeyRead::is_current) {
                return Ok(self.lanes.validate(sequence));
            }
            backoff.pause();
        }
        let _stopped = self.lanes.stop();
        let table = self.keyspaces.table(keyspace);
        for read in reads.iter_mut() {
            read.segment = None;
            self.read_one(table, read, copies)?;
        }
        Ok(reads.iter().all(KeyRead::is_current))
    }

    /// One optimistic attempt. Returns what the directory has said.
    #[inline]
    fn read_one<'a>(
        &'a self,
        table: &Table,
        read: &mut KeyRead<'a, '_>,
        copies: &mut Vec<u8>,
    ) -> Step<Lookup<'a>> {
        let pool = &self.heap.pool;
        read.view = None;
        read.value = None;
        let lookup =
            read.segment.take().map_or_else(|| table.lookup(pool, read.key.hash), Lookup::Found);
        let Lookup::Found(segment) = lookup else { return Ok(lookup) };
        let Some(view) = BucketView::begin(segment, read.key.hash.home()) else {
            return Ok(lookup);
        };
        let found = match segment.find(pool, read.key) {
            Err(_) if !view.is_current() => return Ok(lookup),
            found => found?,
        };
        self.read_counters.sample(read.key.hash, found);
        read.value = found.map(|found| self.hold(found.record, copies));
        read.view = Some(view);
        Ok(lookup)
    }

    /// Prefetches the entries of some keys, and notes their segments.
    #[inline]
    fn prefetch_group<'a>(&'a self, table: &Table, group: &mut [KeyRead<'a, '_>]) {
        let pool = &self.heap.pool;
        let locate = |read: &mut KeyRead<'a, '_>| {
            read.segment = table.lookup(pool, read.key.hash).found();
            Some((read.segment?, read.key.hash))
        };
        prefetch_group(pool, group.iter_mut().filter_map(locate));
    }

    /// Prefetches the entries of keys that are about to be used.
    pub(crate) fn prefetch(&self, keyspace: KeyspaceId, keys: &[&[u8]]) {
        let pool = &self.heap.pool;
        for group in keys.chunks(PREFETCH_GROUP) {
            let table = self.keyspaces.table(keyspace);
            let hashes = group.iter().map(|key| self.key(key).hash);
            prefetch_group(
                pool,
                hashes.filter_map(|it| Some((table.lookup(pool, it).found()?, it))),
            );
        }
    }
}
