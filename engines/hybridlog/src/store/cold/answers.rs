//! [`ColdRequest`] and [`ColdAnswers`]: how an operation gets records from disk, and long values.
//!
//! An attempt must not wait for a device inside its epoch, so it ends with cold requests. They are
//! served outside any epoch, and the next attempt finds the cold answers.
//!
//! An answer describes a chain from one address down. Records on disk do not change, so the answer
//! holds for every search that reaches this address, even if the chain has a new head. It holds for
//! one revision of the [cold index](super::index).

use std::collections::{HashMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{Error, KeyspaceId};

use super::index::Bounds;
use crate::address::LogicalAddress;
use crate::disk::image::StoredRecord;
use crate::index::entry::KeyHash;
use crate::interrupt::{Attempt, Interrupt};
use crate::log::record::Copied;
use crate::store::Name;
use crate::store::operations::chain::Cold;
use crate::store::operations::long::readers::Subscription;
use crate::store::operations::long::{Manifest, Unlinked};
use crate::store::operations::write::{Stored, blueprint};

/// Work that must be done outside any epoch before the next attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ColdRequest {
    Key(KeyRequest),
    /// All records from an address down.
    Chain {
        /// Where the cold part of the chain begins.
        start: LogicalAddress,
        /// The bounds when the chain was followed to there.
        bounds: Bounds,
    },
    Positions(PositionsRequest),
    /// The value that a long record leads to.
    Whole {
        /// The physical keyspace of the key.
        physical: u64,
        /// The manifest in the long record.
        manifest: Manifest,
    },
    /// A request to write the pieces of a key's new long value.
    Pieces {
        /// The key's keyspace.
        keyspace: KeyspaceId,
        /// The key.
        key: Box<[u8]>,
        /// The value.
        value: Vec<u8>,
    },
}

/// Asks for the newest record of a key from an address down, or else in the cold index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyRequest {
    /// Where the cold part of its chain begins; null if there is none.
    pub(crate) start: LogicalAddress,
    /// The bounds when the chain was followed to there.
    pub(crate) bounds: Bounds,
    pub(crate) hash: KeyHash,
    pub(crate) physical: u64,
    pub(crate) key: Box<[u8]>,
}

impl KeyRequest {
    pub(crate) fn new(cold: &Cold<'_>, name: &Name<'_>) -> Self {
        let Name { hash, physical, key } = *name;
        Self { start: cold.address, bounds: cold.bounds, hash, physical, key: key.into() }
    }

    pub(crate) fn name(&self) -> Name<'_> {
        Name { hash: self.hash, physical: self.physical, key: &self.key }
    }

    pub(super) fn is_for(&self, physical: u64, key: &[u8]) -> bool {
        self.physical == physical && *self.key == *key
    }
}

/// Asks for the records of a keyspace that only the cold index has, at some positions of a sweep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PositionsRequest {
    pub(crate) positions: RangeInclusive<u32>,
    pub(crate) physical: u64,
    pub(crate) bounds: Bounds,
}

impl ColdRequest {
    /// The newest record of `name` that is not in memory.
    pub(crate) fn key(cold: &Cold<'_>, name: &Name<'_>) -> Self {
        Self::Key(KeyRequest::new(cold, name))
    }
}

/// A value from disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColdValue {
    pub(crate) value: Vec<u8>,
    /// 0 = never.
    pub(crate) expire_at: u64,
    /// Whether `value` is the manifest of a long value.
    pub(crate) is_long: bool,
}

impl ColdValue {
    /// Returns the record's value; `None` for a tombstone.
    pub(crate) fn of(record: &StoredRecord<'_>) -> Option<Self> {
        (!record.header.is_tombstone()).then(|| Self {
            value: record.value.to_vec(),
            expire_at: record.expire_at,
            is_long: record.header.is_long(),
        })
    }

    /// The words of its record.
    pub(crate) fn words(&self, name: &Name<'_>) -> usize {
        blueprint(name, self.stored(), self.expire_at, self.value.len()).words()
    }

    pub(crate) fn copied(&self) -> Copied {
        Copied { value_len: self.value.len(), expire_at: self.expire_at, is_long: self.is_long }
    }

    pub(crate) fn stored(&self) -> Stored<'_> {
        Stored { bytes: &self.value, is_long: self.is_long }
    }
}

/// The newest record of a key that is not in memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ColdKey {
    pub(crate) physical: u64,
    pub(crate) key: Box<[u8]>,
    /// Where the record lies; null if there is none.
    pub(crate) address: LogicalAddress,
    /// `None` if the key is absent.
    pub(crate) value: Option<ColdValue>,
    /// The address that a newer record of the key may link to. It skips the key's old record if
    /// that is the first cold record. Otherwise it is the start of the cold part.
    pub(crate) link: LogicalAddress,
}

impl ColdKey {
    /// The answer for a key whose newest record the caller has read itself.
    pub(crate) fn of(record: &StoredRecord<'_>, address: LogicalAddress, cold: &Cold<'_>) -> Self {
        Self {
            physical: record.physical,
            key: record.key.into(),
            address,
            value: ColdValue::of(record),
            link: cold.address,
        }
    }
}

/// A record of a cold chain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChainRecord {
    pub(crate) physical: u64,
    pub(crate) key: Vec<u8>,
    /// `None` for a tombstone.
    pub(crate) value: Option<ColdValue>,
}

impl ChainRecord {
    pub(super) fn of(record: &StoredRecord<'_>) -> Self {
        Self { physical: record.physical, key: record.key.to_vec(), value: ColdValue::of(record) }
    }
}

/// Where the cold part of a chain begins, and the revision of the cold index.
type Origin = (LogicalAddress, u64);

/// The copy of a long value, and whether an attempt has looked at it since others were added.
struct LongCopy {
    subscription: Subscription,
    /// `None` if a piece is missing.
    bytes: Option<Vec<u8>>,
    _memory: ferrokit_work::Reservation,
    was_used: AtomicBool,
}

/// A long value, and its pieces.
type NewLongValue = (Vec<u8>, Unlinked);

/// The answers to an operation's cold requests. Empty for most operations.
#[derive(Default)]
pub(crate) struct ColdAnswers(Option<Box<Answers>>);

#[derive(Default)]
struct Answers {
    keys: HashMap<(Origin, KeyHash), Vec<ColdKey>>,
    chains: HashMap<Origin, Vec<ChainRecord>>,
    positions: Option<(PositionsRequest, Vec<ChainRecord>)>,
    /// The damage at which chains were [cut](super::damage), by their start.
    cuts: HashMap<LogicalAddress, Error>,
    /// Long values by id.
    long_copies: HashMap<u64, LongCopy>,
    /// The last long value whose pieces were written for each key.
    written: HashMap<(KeyspaceId, Box<[u8]>), NewLongValue>,
    /// Expired keys, with their physical keyspaces, that the operation has tried to remove. If such
    /// a key is still there, its removal found no room.
    expiry_tried: HashSet<(u64, Box<[u8]>)>,
}

impl ColdAnswers {
    /// The answer for a key that a search has not found in memory.
    pub(crate) fn key(&self, cold: &Cold<'_>, name: &Name<'_>) -> Option<&ColdKey> {
        self.key_from((cold.address, cold.bounds.revision), name)
    }

    /// As [`key`](Self::key). Interrupts with a cold request if there is no answer.
    pub(crate) fn require(&self, cold: &Cold<'_>, name: &Name<'_>) -> Attempt<&ColdKey> {
        self.key(cold, name).ok_or_else(|| Interrupt::Cold(vec![ColdRequest::key(cold, name)]))
    }

    pub(crate) fn to(&self, request: &KeyRequest) -> Option<&ColdKey> {
        self.key_from((request.start, request.bounds.revision), &request.name())
    }

    fn key_from(&self, origin: Origin, name: &Name<'_>) -> Option<&ColdKey> {
        let answers = self.0.as_ref()?.keys.get(&(origin, name.hash))?;
        answers.iter().find(|answer| answer.physical == name.physical && *answer.key == *name.key)
    }

    /// The records of a chain's cold part, newest first.
    pub(crate) fn chain(&self, start: LogicalAddress, bounds: Bounds) -> Option<&[ChainRecord]> {
        self.0.as_ref()?.chains.get(&(start, bounds.revision)).map(Vec::as_slice)
    }

    /// The records that the cold index has at some positions. Some may have been compacted since.
    pub(crate) fn positions(&self, wanted: &PositionsRequest) -> Option<&[ChainRecord]> {
        let (served, records) = self.0.as_ref()?.positions.as_ref()?;
        let is_same = served.positions == wanted.positions
            && served.physical == wanted.physical
            && served.bounds.revision == wanted.bounds.revision;
        is_same.then_some(records)
    }

    /// Returns the copy of a long value, if it was read. It has no bytes if a piece is missing.
    pub(crate) fn long_copy(&self, id: u64) -> Option<(&Subscription, Option<&[u8]>)> {
        let copy = self.0.as_ref()?.long_copies.get(&id)?;
        copy.was_used.store(true, Ordering::Relaxed);
        Some((&copy.subscription, copy.bytes.as_deref()))
    }

    /// Adds the copy of a long value.
    pub(crate) fn add_long_copy(
        &mut self,
        id: u64,
        subscription: Subscription,
        bytes: Option<Vec<u8>>,
        memory: ferrokit_work::Reservation,
    ) {
        // Counts as used, so that the next attempt still finds it.
        let was_used = AtomicBool::new(true);
        let copy = LongCopy { subscription, bytes, _memory: memory, was_used };
        self.0.get_or_insert_default().long_copies.insert(id, copy);
    }

    /// Drops the copy of a long value, and returns its subscription.
    pub(crate) fn take_subscription(&mut self, id: u64) -> Option<Subscription> {
        Some(self.0.as_mut()?.long_copies.remove(&id)?.subscription)
    }

    /// Returns the subscriptions of all long values that were read.
    pub(crate) fn subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        self.0.iter().flat_map(|it| it.long_copies.values()).map(|copy| &copy.subscription)
    }

    /// Whether edits of other operations wait for this one.
    pub(crate) fn has_claims(&self) -> bool {
        self.subscriptions().any(Subscription::is_claim)
    }

    /// Forgets the long values that the last attempt had no use for: they were replaced since.
    pub(crate) fn forget_unused(&mut self) {
        if let Some(answers) = &mut self.0 {
            answers.long_copies.retain(|_, copy| std::mem::take(copy.was_used.get_mut()));
        }
    }

    /// Returns the last long value whose pieces were written for a key.
    pub(crate) fn written(&self, keyspace: KeyspaceId, key: &[u8]) -> Option<&NewLongValue> {
        self.0.as_ref()?.written.get(&(keyspace, key.into()))
    }

    /// Adds a value whose pieces were written.
    pub(crate) fn add_written(
        &mut self,
        keyspace: KeyspaceId,
        key: Box<[u8]>,
        value: NewLongValue,
    ) {
        self.0.get_or_insert_default().written.insert((keyspace, key), value);
    }

    /// Records that the operation tries to remove these expired keys.
    pub(crate) fn note_expiry_tried(&mut self, keys: &[(u64, Box<[u8]>)]) {
        self.0.get_or_insert_default().expiry_tried.extend(keys.iter().cloned());
    }

    /// Whether the operation has already tried to remove this expired key.
    pub(crate) fn is_expiry_tried(&self, name: &Name<'_>) -> bool {
        let is_tried = |answers: &Answers| {
            !answers.expiry_tried.is_empty()
                && answers.expiry_tried.contains(&(name.physical, Box::from(name.key)))
        };
        self.0.as_deref().is_some_and(is_tried)
    }

    /// Adds the answer for a key. The arguments are fields of [`ColdKey`].
    pub(super) fn add_key(
        &mut self,
        request: KeyRequest,
        address: LogicalAddress,
        value: Option<ColdValue>,
        link: LogicalAddress,
    ) {
        let KeyRequest { start, bounds, hash, physical, key } = request;
        let answers = self.0.get_or_insert_default().keys.entry(((start, bounds.revision), hash));
        answers.or_default().push(ColdKey { physical, key, address, value, link });
    }

    /// Adds the answer for a chain.
    pub(super) fn add_chain(
        &mut self,
        start: LogicalAddress,
        bounds: Bounds,
        records: Vec<ChainRecord>,
    ) {
        self.0.get_or_insert_default().chains.insert((start, bounds.revision), records);
    }

    pub(super) fn add_positions(&mut self, request: PositionsRequest, records: Vec<ChainRecord>) {
        self.0.get_or_insert_default().positions = Some((request, records));
    }

    /// Records that the chain from `start` on could not be followed to its end.
    pub(crate) fn add_cut(&mut self, start: LogicalAddress, error: Error) {
        self.0.get_or_insert_default().cuts.insert(start, error);
    }

    /// The damage at which any of the chains were cut.
    pub(crate) fn cuts(&self) -> impl Iterator<Item = &Error> {
        self.0.iter().flat_map(|answers| answers.cuts.values())
    }

    /// Forgets all answers. An operation of several steps calls this between them.
    pub(crate) fn clear(&mut self) {
        self.0 = None;
    }
}
