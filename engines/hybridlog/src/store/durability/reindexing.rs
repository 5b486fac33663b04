//! Adding the records that a checkpoint's index lacks, during [recovery](super::recovery).
//!
//! Most records just become the entry of their tag. The others are copied to the tail: those of
//! shared buckets, and those that find no slot in an index of its largest size.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use ferrokit_engine::Result;
use ferrokit_primitives::lock;

use crate::address::LogicalAddress;
use crate::disk::damaged::DamagedRecord;
use crate::disk::image::{StoredRecord, read_record};
use crate::epoch::Guard;
use crate::index::entry::KeyHash;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::owner_of;
use crate::log::Purpose;
use crate::log::record::Blueprint;
use crate::store::Store;
use crate::store::operations::chain::Lookup;
use crate::store::operations::long::lost;
use crate::store::operations::write::{Stored, blueprint};
use crate::store::tiers::Tiers;

/// The buckets of so many records are fetched together.
const PREFETCHED_RECORDS: usize = 16;

type HashedRecord = (KeyHash, LogicalAddress);
/// The records that the index does not lead to, by page.
type Unindexed = BTreeMap<u64, Vec<HashedRecord>>;

impl Store {
    /// Makes the index lead to the records of these pages. Afterwards its buckets may be shared.
    pub(super) fn reindex(&self, pages: Range<u64>) -> Result<()> {
        let mut unindexed = self.index_pages(pages)?;
        // While a thread found no slot, another may have been making one for the same tag. A copy of
        // the older record would then hide the newer one.
        for records in unindexed.values_mut() {
            *records = self.index_records(records)?;
        }
        self.index.allow_sharing(&self.epochs.enter());
        self.copy_to_tail(unindexed)
    }

    /// Adds the records of pages to an index that was copied before they were written.
    ///
    /// Records were linked at the head of their chain in address order, so the highest address
    /// becomes the entry. Records marked removed had no effect, and are skipped. See
    /// `docs/design.md`, "Incremental checkpoints". Returns the records that it could not add.
    fn index_pages(&self, pages: Range<u64>) -> Result<Unindexed> {
        let Some(tiers) = &self.tiers else { return Ok(Unindexed::new()) };
        let unindexed = Mutex::new(Unindexed::new());
        self.for_each_page(pages, |page| {
            let bytes = tiers.segments.read_page_as_it_is(page)?;
            let mut records = Vec::new();
            let mut at = 0;
            while at < bytes.len() {
                let address = LogicalAddress::new(page, at as u64 / 8, tiers.page_words_log2);
                let mut damaged = None;
                let record = record_or_marker(tiers, &bytes[at..], address, &mut damaged)?;
                at += record.size_bytes;
                if !record.header.is_removed() {
                    records.push((self.name(record.physical, record.key).hash, address));
                }
            }
            let left = self.index_records(&records)?;
            if !left.is_empty() {
                lock(&unindexed).insert(page, left);
            }
            Ok(())
        })?;
        Ok(unindexed.into_inner().unwrap_or_else(PoisonError::into_inner))
    }

    /// Returns the records that it could not add.
    fn index_records(&self, records: &[HashedRecord]) -> Result<Vec<HashedRecord>> {
        let mut left = Vec::new();
        for group in records.chunks(PREFETCHED_RECORDS) {
            let indexed = self.attempt("hybridlog.open", |guard| self.index_group(guard, group));
            left.extend(indexed.map_err(|interrupt| interrupt.into_error("hybridlog.open"))?);
        }
        Ok(left)
    }

    /// As [`index_records`](Self::index_records). Repeating it does no harm.
    fn index_group(
        &self,
        guard: &Guard<'_>,
        records: &[HashedRecord],
    ) -> Attempt<Vec<HashedRecord>> {
        let current = &self.index.tables(guard).current;
        records.iter().for_each(|(hash, _)| current.prefetch(*hash));
        records
            .iter()
            .for_each(|(hash, _)| current.prefetch_overflow(current.bucket_of(hash.low())));
        let mut left = Vec::new();
        for &(hash, address) in records {
            if !self.index_record(guard, hash, address)? {
                left.push((hash, address));
            }
        }
        Ok(left)
    }

    /// Returns whether the index now leads to the record.
    fn index_record(
        &self,
        guard: &Guard<'_>,
        hash: KeyHash,
        address: LogicalAddress,
    ) -> Attempt<bool> {
        let table = self.index.settle(hash.low(), self, guard)?;
        // The pages do not tell which entry of a shared bucket led to a record.
        if table.is_shared(hash) {
            return Ok(false);
        }
        let (slot, head) = match table.find_or_create(hash, Access::Shared, self.hot_begin()) {
            Err(Interrupt::IndexFull) if table.primaries() >= self.index.primaries_max() => {
                return Ok(false);
            }
            found => found?,
        };
        if head.address() < address && !slot.exchange(head, head.with_address(address)) {
            return Err(Interrupt::Again);
        }
        self.help_index(guard);
        Ok(true)
    }

    /// Links a copy of each record, in their order, unless its keyspace was cleared. The checkpoint has counted their keys already.
    fn copy_to_tail(&self, unindexed: Unindexed) -> Result<()> {
        let Some(tiers) = &self.tiers else { return Ok(()) };
        for (page, records) in unindexed {
            let bytes = tiers.segments.read_page_as_it_is(page)?;
            for (_, address) in records {
                let at = address.offset(tiers.page_words_log2) * 8;
                let mut damaged = None;
                let record = record_or_marker(tiers, &bytes[at..], address, &mut damaged)?;
                if !self.keyspaces.load_paused(&self.epochs.enter()).has_records_of(record.physical)
                {
                    continue;
                }
                let name = self.name(record.physical, record.key);
                let stored = Stored { bytes: record.value, is_long: record.header.is_long() };
                let is_tombstone = record.header.is_tombstone();
                let plan =
                    Blueprint { is_tombstone, ..blueprint(&name, stored, record.expire_at, 0) };
                let linked = self.attempt("hybridlog.open", |guard| {
                    let table = self.table_for(&name, guard)?;
                    let place = match self.find(table, &name, Access::Shared)? {
                        Lookup::Found(found) => {
                            let latched = found.record.latch().ok_or(Interrupt::Again)?;
                            return self.relocate(&found, latched, &plan, Purpose::Write);
                        }
                        Lookup::Cold(cold) => cold.entry,
                        Lookup::Absent(place) => place,
                    };
                    self.insert(table, place, &name, &plan, None)?.map(drop).ok_or(Interrupt::Again)
                });
                linked.map_err(|interrupt| interrupt.into_error("hybridlog.open"))?;
                self.count_moved_expiry(
                    self.keyspaces.load_paused(&self.epochs.enter()),
                    address,
                    &plan,
                );
            }
        }
        Ok(())
    }
}

/// Returns the record at the start of `bytes` or, if it is damaged, a loss marker for its key, which
/// borrows from `damaged`. A damaged piece becomes a tombstone.
///
/// # Errors
/// `Corruption` if the key cannot be told: the index might lead to its older value.
fn record_or_marker<'b>(
    tiers: &Tiers,
    bytes: &'b [u8],
    address: LogicalAddress,
    damaged: &'b mut Option<(DamagedRecord, Vec<u8>)>,
) -> Result<StoredRecord<'b>> {
    if let Some(record) = read_record(bytes, address) {
        return Ok(record);
    }
    let error = tiers.damaged(address);
    tiers.segments.damage.note(&error);
    let marker = lost::marker(&error);
    let record = DamagedRecord::of(bytes, address).filter(DamagedRecord::is_proven).ok_or(error)?;
    let (record, marker) = damaged.insert((record, marker));
    let DamagedRecord { header, physical, size_bytes, .. } = *record;
    let (header, value) = match header.is_tombstone() || owner_of(physical).is_some() {
        true => (header.as_tombstone(), &[][..]),
        false => (header.as_long(), &marker[..]),
    };
    Ok(StoredRecord { header, physical, key: &record.key, value, expire_at: 0, size_bytes })
}
