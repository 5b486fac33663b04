//! [`Table`]: the hash table in a region. Dash extendible hashing (Lu, Hao, Wang, Lo, "Dash:
//! Scalable Hashing on Persistent Memory", VLDB 2020).
//!
//! | module | subject |
//! |---|---|
//! | [`layout`] | offsets and sizes |
//! | [`lock`] | version locks and the lock order |
//! | [`bucket`], [`segment`], [`directory`] | the structure |
//! | [`modify`], [`batch`], [`split`] | changes: one key, several keys, a full segment |
//! | [`edit`] | changes of a record in place |
//! | [`purge`] | removal of dead records |
//! | [`recovery`] | creates a table, or recovers one from a region |
//!
//! Readers are optimistic and lock nothing. Writers latch buckets, and hold a latch until what they
//! published under it is persistent. So a reader never returns data that a crash could undo.

pub(crate) mod batch;
pub(crate) mod bucket;
pub(crate) mod directory;
pub(crate) mod edit;
pub(crate) mod layout;
pub(crate) mod lock;
pub(crate) mod modify;
pub(crate) mod purge;
pub(crate) mod recovery;
pub(crate) mod segment;
mod split;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_epoch::Guard;
use ferrokit_engine::{Result, UnixMillis};
use ferrokit_storage::PmemRegion;

use crate::alloc::Allocator;
use crate::hash::KeyHash;
use crate::loans::Loans;
use crate::record::{self, Probe, RecordHeader, RecordView};
use bucket::SlotWord;
use directory::Directory;
use lock::{LockStamp, VersionLock};
use segment::{Identity, Segment};

/// A hash table in a region.
pub(crate) struct Table {
    region: PmemRegion,
    seed: u64,
    directory: Directory,
    alloc: Allocator,
    loans: Loans,
    segments: AtomicU64,
    retries: AtomicU64,
}

/// What the table asks its user about records that may have expired or belong to a cleared
/// keyspace.
pub(crate) trait Liveness {
    /// Whether no reader can see the record any more.
    fn is_dead(&self, header: &RecordHeader) -> bool;

    /// Called after a dead record was removed.
    fn dropped(&self, header: &RecordHeader);
}

/// By how much a write has changed the number of entries, and the bytes of their keys and values.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Growth {
    pub(crate) entries: i64,
    pub(crate) bytes: i64,
}

impl Growth {
    /// From the record `old` to one whose key and value have `new` bytes.
    pub(crate) fn of(old: Option<&RecordHeader>, new: Option<usize>) -> Self {
        Self {
            entries: i64::from(new.is_some()) - i64::from(old.is_some()),
            bytes: new.unwrap_or(0) as i64 - old.map_or(0, RecordHeader::payload_bytes) as i64,
        }
    }
}

/// The result of a consistent read, and the version that tells whether it is still current.
pub(crate) struct Found<'g> {
    pub(crate) view: Option<RecordView<'g>>,
    lock: VersionLock<'g>,
    version: LockStamp,
}

impl Found<'_> {
    /// Whether the key's bucket has not changed since the read.
    #[inline]
    pub(crate) fn is_current(&self) -> bool {
        self.lock.validate(self.version)
    }
}

/// A record that is persistent but not published. Dropping it frees the space.
pub(crate) struct Prepared<'t> {
    alloc: &'t Allocator,
    at: u64,
    bytes: u64,
    payload_bytes: usize,
}

impl Prepared<'_> {
    /// Retires a record that was published and then removed again. Readers may have seen it.
    pub(crate) fn retire(self, pinned: &Guard) {
        self.alloc.retire(pinned, self.at, self.bytes);
        std::mem::forget(self);
    }

    /// The slot that publishes the record.
    fn publish(self, hash: KeyHash) -> SlotWord {
        let word = SlotWord::new(hash, self.at);
        std::mem::forget(self);
        word
    }
}

impl Drop for Prepared<'_> {
    fn drop(&mut self) {
        self.alloc.free(self.at, self.bytes);
    }
}

impl Table {
    /// The hash of a key in this table.
    #[inline]
    pub(crate) fn hash(&self, physical: crate::keyspaces::PhysicalKeyspace, key: &[u8]) -> KeyHash {
        KeyHash::new(self.seed, physical, key)
    }

    /// Reads a key.
    #[inline]
    pub(crate) fn read<'g>(&'g self, probe: &Probe<'_>, pinned: &'g Guard) -> Found<'g> {
        let mut attempt = 0;
        loop {
            let segment = self.directory.segment(probe.hash, pinned);
            let home = segment.bucket(probe.hash.home());
            let lock = home.lock();
            let version = lock.read_begin();
            if Identity::from_word(home.identity()).holds(probe.hash) {
                let view = segment.find(probe, pinned).map(|(_, view)| view.on_loan(&self.loans));
                if lock.validate(version) {
                    return Found { view, lock, version };
                }
            }
            // The bucket was written or its segment split during the read.
            self.retries.fetch_add(1, Ordering::Relaxed);
            lock::pause(attempt);
            attempt = attempt.saturating_add(1);
        }
    }

    /// Prefetches the bucket of a hash.
    #[inline]
    pub(crate) fn prefetch_bucket(&self, hash: KeyHash, pinned: &Guard) {
        self.directory.segment(hash, pinned).bucket(hash.home()).prefetch();
    }

    /// Prefetches the record that the bucket's fingerprints suggest for a hash.
    #[inline]
    pub(crate) fn prefetch_record(&self, hash: KeyHash, pinned: &Guard) {
        self.directory.segment(hash, pinned).prefetch_record(hash);
    }

    /// Reads the entries of the home bucket `home` in the segment that holds `hash`. Returns the
    /// segment's identity at the same moment.
    pub(crate) fn read_home<'g>(
        &'g self,
        hash: KeyHash,
        home: usize,
        pinned: &'g Guard,
        entries: &mut Vec<RecordView<'g>>,
    ) -> Identity {
        let mut located = Vec::new();
        loop {
            let segment = self.directory.segment(hash, pinned);
            let bucket = segment.bucket(home);
            let lock = bucket.lock();
            let version = lock.read_begin();
            let identity = Identity::from_word(bucket.identity());
            segment.entries_of(home, pinned, &mut located);
            entries.clear();
            entries.extend(located.drain(..).map(|(_, view)| view.on_loan(&self.loans)));
            if lock.validate(version) && identity.holds(hash) {
                return identity;
            }
            // A writer may wait for these loans.
            entries.clear();
        }
    }

    /// Writes a record that no reader can reach yet.
    pub(crate) fn prepare(
        &self,
        probe: &Probe<'_>,
        value: &[u8],
        expire_at: Option<UnixMillis>,
    ) -> Result<Prepared<'_>> {
        self.prepare_record(&RecordHeader::new(probe, value.len(), expire_at), probe.key, value)
    }

    fn prepare_record(
        &self,
        header: &RecordHeader,
        key: &[u8],
        value: &[u8],
    ) -> Result<Prepared<'_>> {
        let (bytes, payload_bytes) = (header.record_bytes(), header.payload_bytes());
        let at = self.alloc.allocate(bytes)?;
        let prepared = Prepared { alloc: &self.alloc, at, bytes, payload_bytes };
        record::write(&self.region, at, header, key, value)?;
        Ok(prepared)
    }

    pub(crate) fn segments(&self) -> u64 {
        self.segments.load(Ordering::Relaxed)
    }

    pub(crate) fn directory_depth(&self) -> u32 {
        self.directory.root().depth
    }

    pub(crate) fn read_retries(&self) -> u64 {
        self.retries.load(Ordering::Relaxed)
    }

    pub(crate) fn taken_bytes(&self) -> u64 {
        self.alloc.taken_bytes()
    }

    /// Retired records and directories that are not free yet.
    pub(crate) fn retired(&self) -> usize {
        self.alloc.retired()
    }

    /// See [`Allocator::reclaim_retired`].
    pub(crate) fn reclaim_retired(&self, target: usize, own: bool) {
        self.alloc.reclaim_retired(target, own);
    }

    fn segment_at(&self, at: u64) -> Segment<'_> {
        Segment::new(&self.region, at)
    }

    fn retire(&self, pinned: &Guard, view: &RecordView<'_>) {
        self.alloc.retire(pinned, view.at(), view.header.record_bytes());
    }
}
