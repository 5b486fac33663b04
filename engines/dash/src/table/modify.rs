//! Inserts, replaces or removes one key, under the latch of its home bucket: the bucket that its
//! hash selects.
//!
//! The order of the steps makes a crash harmless. The record is persistent before a slot publishes
//! it. The slot is one 8-byte store, persistent before the latch is released. The replaced record
//! is retired after that: its space is freed once no reader can hold it.

use crossbeam_epoch::Guard;
use ferrokit_engine::{Result, Splices, UnixMillis};

use super::lock;
use super::segment::{Identity, Location, Segment, next_of};
use super::{Growth, Liveness, Prepared, Table};
use crate::record::{INLINE_VALUE_BYTES, Probe, RecordView};

/// The decision about a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Keep,
    Remove,
    /// Store [`Change::value`].
    Put {
        expire_at: Option<UnixMillis>,
    },
    /// Apply [`Change::splices`] to the current record.
    Edit {
        expire_at: Option<UnixMillis>,
    },
}

/// A change of one key. It may be asked for a decision several times; the last one counts.
pub(crate) trait Change {
    /// Decides by the current record, which may be expired.
    fn decide(&mut self, current: Option<&RecordView<'_>>) -> Action;

    /// The value to store, after a `Put`.
    fn value(&self) -> &[u8];

    /// The checked splices, after an `Edit`.
    fn splices(&self) -> Splices<'_> {
        Splices::default()
    }
}

enum Outcome {
    Done(Growth),
    /// Another writer interfered. Try again.
    Again,
    /// The segment with this identity is full.
    Full(Identity),
}

impl Table {
    /// Applies a change. `prepared` is the record of a put whose value is known beforehand.
    pub(crate) fn modify<'t>(
        &'t self,
        probe: &Probe<'_>,
        mut prepared: Option<Prepared<'t>>,
        change: &mut dyn Change,
        liveness: &dyn Liveness,
        pinned: &Guard,
    ) -> Result<Growth> {
        let value_is_known = prepared.is_some();
        let mut attempt = 0;
        loop {
            match self.try_modify(probe, &mut prepared, change, pinned)? {
                Outcome::Done(growth) => return Ok(growth),
                Outcome::Again => {
                    lock::pause(attempt);
                    attempt = attempt.saturating_add(1);
                }
                Outcome::Full(seen) => self.split(probe.hash, seen, liveness, pinned)?,
            }
            if !value_is_known {
                // The next decision may differ.
                prepared = None;
            }
        }
    }

    fn try_modify<'t>(
        &'t self,
        probe: &Probe<'_>,
        prepared: &mut Option<Prepared<'t>>,
        change: &mut dyn Change,
        pinned: &Guard,
    ) -> Result<Outcome> {
        let segment = self.directory.segment(probe.hash, pinned);
        let home = segment.bucket(probe.hash.home());
        let latch = home.lock().lock();
        let identity = Identity::from_word(home.identity());
        if !identity.holds(probe.hash) {
            latch.release_unchanged();
            return Ok(Outcome::Again);
        }
        let found = segment.find(probe, pinned);
        let action = change.decide(found.as_ref().map(|(_, view)| view));
        let outcome = match (action, found) {
            (Action::Keep, _) | (Action::Remove | Action::Edit { .. }, None) => {
                latch.release_unchanged();
                return Ok(Outcome::Done(Growth::default()));
            }
            (Action::Remove, Some((location, view))) => {
                self.remove(&segment, probe, location, &view, pinned)
            }
            (Action::Edit { expire_at }, Some((location, view))) => {
                if let Some(growth) = self.edit_in_place(&view, change.splices(), expire_at)? {
                    return Ok(Outcome::Done(growth));
                }
                let record =
                    self.prepare_edited(probe, view.value(), change.splices(), expire_at)?;
                self.replace(&segment, probe, location, &view, record, pinned)
            }
            (Action::Put { expire_at }, found) => {
                let value = change.value();
                if let Some((_, view)) = &found
                    && let Some(stored) = view.try_update_in_place(value, expire_at)
                {
                    return stored.map(|()| Outcome::Done(Growth::default()));
                }
                let record = match prepared.take() {
                    Some(record) => record,
                    None => self.prepare(probe, value, expire_at)?,
                };
                match found {
                    Some((location, view)) => {
                        self.replace(&segment, probe, location, &view, record, pinned)
                    }
                    None => self.insert(&segment, identity, probe, record, prepared),
                }
            }
        };
        if let Ok(Outcome::Again) = &outcome {
            latch.release_unchanged();
        }
        outcome
    }

    fn remove(
        &self,
        segment: &Segment<'_>,
        probe: &Probe<'_>,
        location: Location,
        view: &RecordView<'_>,
        pinned: &Guard,
    ) -> Result<Outcome> {
        let is_guest = !location.is_stashed() && location.bucket != probe.hash.home();
        let next = if is_guest {
            // Waiting for this latch would break the lock order at the segment's end.
            let Some(latch) = segment.bucket(location.bucket).lock().try_lock() else {
                return Ok(Outcome::Again);
            };
            Some(latch)
        } else {
            None
        };
        segment.remove(probe.hash, location);
        self.region.fence()?;
        self.retire(pinned, view);
        drop(next);
        Ok(Outcome::Done(Growth::of(Some(&view.header), None)))
    }

    fn replace(
        &self,
        segment: &Segment<'_>,
        probe: &Probe<'_>,
        location: Location,
        view: &RecordView<'_>,
        record: Prepared<'_>,
        pinned: &Guard,
    ) -> Result<Outcome> {
        let growth = Growth::of(Some(&view.header), Some(record.payload_bytes));
        let word = record.publish(probe.hash);
        segment.bucket(location.bucket).store_slot(location.slot, word);
        self.region.fence()?;
        self.retire(pinned, view);
        Ok(Outcome::Done(growth))
    }

    /// Inserts a record. If there is no room, the record goes back to `prepared`.
    fn insert<'t>(
        &'t self,
        segment: &Segment<'_>,
        identity: Identity,
        probe: &Probe<'_>,
        record: Prepared<'t>,
        prepared: &mut Option<Prepared<'t>>,
    ) -> Result<Outcome> {
        let next = segment.bucket(next_of(probe.hash.home()));
        let Some(next) = next.lock().try_lock() else {
            *prepared = Some(record);
            return Ok(Outcome::Again);
        };
        let word = super::SlotWord::new(probe.hash, record.at);
        match segment.insert(probe.hash, word, true)? {
            Some(_) => {
                let growth = Growth::of(None, Some(record.payload_bytes));
                std::mem::forget(record);
                self.region.fence()?;
                drop(next);
                Ok(Outcome::Done(growth))
            }
            None => {
                next.release_unchanged();
                *prepared = Some(record);
                Ok(Outcome::Full(identity))
            }
        }
    }
}

/// Whether a put of this value may become an update in place, which needs no record.
pub(crate) fn may_fit_in_place(value: &[u8]) -> bool {
    value.len() <= INLINE_VALUE_BYTES
}
