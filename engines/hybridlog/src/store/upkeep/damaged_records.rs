//! Compacting a damaged record: its key gets a [loss marker](lost), so that it still fails to read
//! when the page is gone.

use ferrokit_engine::{Error, Result};

use crate::address::LogicalAddress;
use crate::disk::damaged::{DamagedRecord, damaged_bytes};
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::owner_of;
use crate::log::Purpose;
use crate::store::Store;
use crate::store::cold::answers::ColdAnswers;
use crate::store::operations::chain::Lookup;
use crate::store::operations::long::lost;
use crate::store::operations::write::{Stored, blueprint};
use crate::store::tiers::Tiers;

impl Store {
    /// Compacts the damaged record at the start of `bytes`, the rest of the oldest page. Returns its
    /// size.
    ///
    /// # Errors
    /// `Corruption` if its key cannot be told. Without the page, that key would pass for absent.
    pub(super) fn compact_damaged(
        &self,
        tiers: &Tiers,
        bytes: &[u8],
        address: LogicalAddress,
    ) -> Result<usize> {
        let error = tiers.damaged(address);
        tiers.segments.damage.note(&error);
        let record = DamagedRecord::of(bytes, address)
            .filter(|it| it.is_proven() || it.size_bytes == damaged_bytes(bytes, address))
            .ok_or_else(|| error.clone())?;
        if record.was_empty() {
            return Ok(record.size_bytes);
        }
        self.run_in_job(tiers, "compaction", |guard, answers| {
            self.keyspaces.load(guard)?;
            match self.mark_lost(guard, answers, &record, address, bytes, &error)? {
                // A key that the store does not know may be a part of the damage.
                false if !record.is_proven() => Err(error.clone().into()),
                _ => Ok(record.size_bytes),
            }
        })
    }

    /// Links a marker if the record is the newest of its key. Returns whether the key has this record
    /// or a newer one.
    fn mark_lost(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        record: &DamagedRecord,
        address: LogicalAddress,
        bytes: &[u8],
        error: &Error,
    ) -> Attempt<bool> {
        let name = self.name(record.physical, &record.key);
        let cold = match self.find(self.table_for(&name, guard)?, &name, Access::Mover)? {
            Lookup::Cold(cold) => cold,
            Lookup::Absent(_) => return Ok(false),
            // The write of a newer record may still fail while that is latched.
            Lookup::Found(found) => {
                return found.record.latch().map(|_| true).ok_or(Interrupt::Again);
            }
        };
        let newest = answers.require(&cold, &name)?.address;
        if newest != address || !self.keyspaces.load(guard)?.has_records_of(record.physical) {
            return Ok(newest >= address);
        }
        if owner_of(record.physical).is_some() {
            let marker = lost::piece_marker(&record.key, &record.likely_value(bytes), error);
            let (key, value) = marker.ok_or_else(|| error.clone())?;
            return self.link_piece_marker(guard, record.physical, &key, &value).map(|()| true);
        }
        let marker = lost::marker(error);
        let plan = blueprint(&name, Stored { bytes: &marker, is_long: true }, 0, marker.len());
        self.insert_over(&cold, None, &plan, Purpose::Compaction, None)?
            .map(|_| true)
            .ok_or(Interrupt::Again)
    }

    fn link_piece_marker(
        &self,
        guard: &Guard<'_>,
        physical: u64,
        key: &[u8],
        marker: &[u8],
    ) -> Attempt<()> {
        let name = self.name(physical, key);
        let table = self.table_for(&name, guard)?;
        let place = match self.find(table, &name, Access::Shared)? {
            Lookup::Found(_) => return Ok(()),
            Lookup::Cold(cold) => cold.entry,
            Lookup::Absent(place) => place,
        };
        let plan = blueprint(&name, Stored { bytes: marker, is_long: true }, 0, marker.len());
        self.insert(table, place, &name, &plan, None)?.map(drop).ok_or(Interrupt::Again)
    }
}
