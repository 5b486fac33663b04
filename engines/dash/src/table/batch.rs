//! Operations on several keys at once: batches, and consistent reads.
//!
//! A batch latches the two buckets of each of its keys, in lock order. It holds all latches until
//! its last write is applied and persistent. A reader of any of these keys waits, or validates
//! against a version from before or after the batch. Until then the replaced records can be put
//! back: a batch that finds a segment full undoes its writes, splits the segment, and starts again.

use crossbeam_epoch::Guard;
use ferrokit_engine::{Error, Result};

use super::bucket::SlotWord;
use super::lock::{self, Latch};
use super::segment::{Identity, Location, Segment, next_of};
use super::{Found, Growth, Liveness, Prepared, Table};
use crate::record::{Probe, RecordView};

/// One write of a batch. Keys are distinct. A write without a record is a delete.
pub(crate) struct BatchWrite<'t, 'k> {
    pub(crate) probe: Probe<'k>,
    pub(crate) record: Option<Prepared<'t>>,
}

/// Prepares the records that depend on current values. It runs each time the keys were latched.
pub(crate) type Complete<'c, 't> = dyn Fn(&mut [BatchWrite<'t, '_>]) -> Result<()> + 'c;

/// A change that a batch has made to one slot.
struct Applied<'a, 'g> {
    index: usize,
    segment: Segment<'a>,
    location: Location,
    before: Option<RecordView<'g>>,
}

/// The reason why a batch was not applied.
enum BatchFailure {
    /// There was no space, or an edit was refused. The batch has undone its writes.
    RolledBack(Error),
    /// The region failed. It is unknown which slots are persistent.
    RegionFailed(Error),
}

impl From<BatchFailure> for Error {
    fn from(refused: BatchFailure) -> Self {
        match refused {
            BatchFailure::RolledBack(error) | BatchFailure::RegionFailed(error) => error,
        }
    }
}

impl Table {
    /// Applies a batch, and returns the growth by each write.
    ///
    /// # Errors
    /// `OutOfSpace`, `Poisoned`, `Io`. After `OutOfSpace` nothing has changed.
    pub(crate) fn apply_batch<'t>(
        &self,
        mut writes: Vec<BatchWrite<'t, '_>>,
        complete: &Complete<'_, 't>,
        liveness: &dyn Liveness,
        pinned: &Guard,
    ) -> Result<Vec<Growth>> {
        let result = self.apply_writes(&mut writes, complete, liveness, pinned);
        for record in writes.into_iter().filter_map(|write| write.record) {
            match &result {
                Err(BatchFailure::RolledBack(_)) => record.retire(pinned),
                // The slots own the records now, or may own them: then the space is lost.
                Ok(_) | Err(BatchFailure::RegionFailed(_)) => std::mem::forget(record),
            }
        }
        result.map_err(Error::from)
    }

    fn apply_writes<'t>(
        &self,
        writes: &mut [BatchWrite<'t, '_>],
        complete: &Complete<'_, 't>,
        liveness: &dyn Liveness,
        pinned: &Guard,
    ) -> Result<Vec<Growth>, BatchFailure> {
        let probes: Vec<Probe<'_>> = writes.iter().map(|write| write.probe).collect();
        loop {
            let latches = self.latch_all(&probes, true, pinned);
            complete(writes).map_err(BatchFailure::RolledBack)?;
            match self.try_batch(writes, pinned).map_err(BatchFailure::RegionFailed)? {
                Ok(applied) => {
                    self.region.fence().map_err(BatchFailure::RegionFailed)?;
                    let mut growths = vec![Growth::default(); writes.len()];
                    for done in &applied {
                        let new = writes[done.index].record.as_ref().map(|it| it.payload_bytes);
                        growths[done.index] =
                            Growth::of(done.before.as_ref().map(|it| &it.header), new);
                        if let Some(before) = &done.before {
                            self.retire(pinned, before);
                        }
                    }
                    drop(latches);
                    return Ok(growths);
                }
                Err((hash, seen)) => {
                    drop(latches);
                    self.split(hash, seen, liveness, pinned).map_err(BatchFailure::RolledBack)?;
                }
            }
        }
    }

    /// The record of a key whose home bucket the caller has latched.
    pub(crate) fn find_latched<'g>(
        &'g self,
        probe: &Probe<'_>,
        pinned: &'g Guard,
    ) -> Option<RecordView<'g>> {
        self.directory.segment(probe.hash, pinned).find(probe, pinned).map(|(_, view)| view)
    }

    /// Reads keys together under latches, so that no batch is seen in part. Used after several
    /// optimistic attempts have failed.
    pub(crate) fn read_latched<'g>(
        &'g self,
        probes: &[Probe<'_>],
        pinned: &'g Guard,
        found: &mut Vec<Found<'g>>,
    ) {
        found.clear();
        let latches = self.latch_all(probes, false, pinned);
        for probe in probes {
            let segment = self.directory.segment(probe.hash, pinned);
            let lock = segment.bucket(probe.hash.home()).lock();
            let version = lock.version_held();
            let view = segment.find(probe, pinned).map(|(_, view)| view.on_loan(&self.loans));
            found.push(Found { view, lock, version });
        }
        latches.into_iter().for_each(Latch::release_unchanged);
    }

    /// Latches the home buckets of all keys, and also the next buckets if entries are added or
    /// removed.
    fn latch_all<'a>(
        &'a self,
        probes: &[Probe<'_>],
        with_next: bool,
        pinned: &Guard,
    ) -> Vec<Latch<'a>> {
        let mut attempt = 0;
        loop {
            let homes: Vec<u64> = probes
                .iter()
                .map(|probe| self.directory.segment(probe.hash, pinned).at())
                .collect();
            let mut places = Vec::with_capacity(probes.len() * 2);
            for (probe, segment) in probes.iter().zip(homes.iter().copied()) {
                let home = probe.hash.home();
                places.push((segment, home));
                if with_next {
                    places.push((segment, next_of(home)));
                }
            }
            places.sort_unstable();
            places.dedup();
            let latches: Vec<Latch<'a>> = places
                .into_iter()
                .map(|(at, index)| self.segment_at(at).bucket(index).lock().lock())
                .collect();
            // Latched buckets keep their identity, because a split needs all latches of its
            // segment.
            let is_current = probes.iter().zip(&homes).all(|(probe, at)| {
                let home = self.segment_at(*at).bucket(probe.hash.home());
                Identity::from_word(home.identity()).holds(probe.hash)
            });
            if is_current {
                return latches;
            }
            // A segment was split before all latches were held.
            latches.into_iter().for_each(Latch::release_unchanged);
            lock::pause(attempt);
            attempt = attempt.saturating_add(1);
        }
    }

    /// Applies all writes, or none and reports which segment is full.
    fn try_batch<'a>(
        &'a self,
        writes: &[BatchWrite<'_, '_>],
        pinned: &'a Guard,
    ) -> Result<Result<Vec<Applied<'a, 'a>>, (crate::hash::KeyHash, Identity)>> {
        let mut applied = Vec::with_capacity(writes.len());
        // Deletes come last. They cannot fail, so a deleted entry never has to be put back.
        let puts = writes.iter().enumerate().filter(|(_, write)| write.record.is_some());
        for (index, write) in puts {
            let Some(record) = &write.record else { continue };
            let hash = write.probe.hash;
            let segment = self.directory.segment(hash, pinned);
            let word = SlotWord::new(hash, record.at);
            let found = segment.find(&write.probe, pinned);
            let location = match &found {
                Some((location, _)) => {
                    segment.bucket(location.bucket).store_slot(location.slot, word);
                    Some(*location)
                }
                None => segment.insert(hash, word, false)?,
            };
            let before = found.map(|(_, view)| view);
            match location {
                Some(location) => applied.push(Applied { index, segment, location, before }),
                None => {
                    self.take_back(writes, &applied)?;
                    let identity = segment.bucket(hash.home()).identity();
                    return Ok(Err((hash, Identity::from_word(identity))));
                }
            }
        }
        for (index, write) in writes.iter().enumerate().filter(|(_, w)| w.record.is_none()) {
            let segment = self.directory.segment(write.probe.hash, pinned);
            if let Some((location, view)) = segment.find(&write.probe, pinned) {
                segment.remove(write.probe.hash, location);
                applied.push(Applied { index, segment, location, before: Some(view) });
            }
        }
        Ok(Ok(applied))
    }

    fn take_back(&self, writes: &[BatchWrite<'_, '_>], applied: &[Applied<'_, '_>]) -> Result<()> {
        for done in applied.iter().rev() {
            let hash = writes[done.index].probe.hash;
            match &done.before {
                Some(before) => {
                    let bucket = done.segment.bucket(done.location.bucket);
                    bucket.store_slot(done.location.slot, SlotWord::new(hash, before.at()));
                }
                None => done.segment.remove(hash, done.location),
            }
        }
        self.region.fence()
    }
}
