//! [`Census`]: the number and the bytes of the live entries.
//!
//! It is off until a data limit needs it, because a write must then read the record that it
//! replaces. A record is *counted* if it was written since then, or if the count of the older
//! records has passed it. A write takes its old record off the census only if that was counted.

use ferrokit_engine::Usage;

use crate::address::LogicalAddress;
use crate::disk::image::StoredRecord;
use crate::keyspaces::{PhysicalKeyspace, UsageCounter};
use crate::log::record::{Blueprint, Latched};
use crate::primitive::{AtomicU64, CachePadded, Ordering};
use crate::store::cold::answers::ColdKey;
use crate::store::operations::long::Manifest;
use crate::store::operations::write::Stored;

/// What an entry takes beside its key and value: the record's header, padding, and the index.
const ENTRY_BYTES: u64 = 40;

/// The bytes of an entry that is counted. `None` stands for any other record, or for none.
pub(crate) type Counted = Option<u64>;

/// The usage outside the partitions. Its addresses change only while operations are paused.
#[derive(Default)]
pub(crate) struct Census {
    /// The records that are not counted. The end is 0 while the census is off.
    uncounted: [AtomicU64; 2],
    total: CachePadded<UsageCounter>,
}

#[inline]
fn entry_bytes(key_len: usize, stored: Stored<'_>) -> u64 {
    let manifest = stored.is_long.then(|| Manifest::parse(stored.bytes).ok()).flatten();
    ENTRY_BYTES + (key_len + manifest.map_or(stored.bytes.len(), |manifest| manifest.len)) as u64
}

#[inline]
pub(super) fn latched_bytes(latched: &Latched<'_>) -> Option<u64> {
    let manifest = if latched.is_long() { Manifest::of(latched).ok().flatten() } else { None };
    let len = manifest.map_or(latched.value_len(), |it| it.len);
    (!latched.is_tombstone()).then_some(ENTRY_BYTES + (latched.key_len() + len) as u64)
}

pub(super) fn stored_bytes(record: &StoredRecord<'_>) -> u64 {
    entry_bytes(record.key.len(), Stored { bytes: record.value, is_long: record.header.is_long() })
}

pub(super) fn cold_bytes(answer: &ColdKey) -> Option<u64> {
    Some(entry_bytes(answer.key.len(), answer.value.as_ref()?.stored()))
}

impl Census {
    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.uncounted[1].load(Ordering::Acquire) != 0
    }

    pub(crate) fn usage(&self) -> Usage {
        self.total.0.get()
    }

    pub(super) fn uncounted(&self) -> std::ops::Range<LogicalAddress> {
        let [start, end] = self.uncounted.each_ref().map(|it| it.load(Ordering::Acquire));
        LogicalAddress::from_low_bits(start)..LogicalAddress::from_low_bits(end)
    }

    pub(super) fn set_uncounted(&self, addresses: std::ops::Range<LogicalAddress>) {
        self.uncounted[0].store(addresses.start.get(), Ordering::Release);
        self.uncounted[1].store(addresses.end.get(), Ordering::Release);
    }

    #[inline]
    pub(crate) fn counts(&self, address: LogicalAddress) -> bool {
        self.is_on() && !self.uncounted().contains(&address)
    }

    #[inline]
    pub(crate) fn of_latched(&self, address: LogicalAddress, latched: &Latched<'_>) -> Counted {
        if self.counts(address) { latched_bytes(latched) } else { None }
    }

    pub(crate) fn of_cold(&self, answer: Option<&ColdKey>) -> Counted {
        answer.filter(|answer| self.counts(answer.address)).and_then(cold_bytes)
    }

    #[inline]
    pub(crate) fn of_new(&self, plan: &Blueprint<'_>) -> Counted {
        let stored = Stored { bytes: plan.value, is_long: plan.is_long };
        self.is_on().then(|| entry_bytes(plan.key.len(), stored))
    }

    /// Records that a key has `new` in place of `old`.
    #[inline]
    pub(crate) fn exchange(&self, physical: &PhysicalKeyspace, old: Counted, new: Counted) {
        if old != new {
            let entries = i64::from(new.is_some()) - i64::from(old.is_some());
            let bytes = new.unwrap_or(0).cast_signed() - old.unwrap_or(0).cast_signed();
            physical.usage().add(entries, bytes);
            if !physical.is_in_partition() {
                self.total.0.add(entries, bytes);
            }
        }
    }

    /// Takes a physical keyspace off the census. No operation writes to it.
    pub(crate) fn drop_keyspace(&self, physical: &PhysicalKeyspace) {
        if physical.is_in_partition() {
            return;
        }
        let Usage { entries, bytes } = physical.usage().get();
        self.total.0.add(-entries.cast_signed(), -bytes.cast_signed());
    }
}
