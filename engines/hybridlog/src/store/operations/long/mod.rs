//! Long values: values that are stored apart from their key's record.
//!
//! A value becomes long if it does not fit a record. A large batch or an edit cuts shorter ones,
//! too, and no edit makes a long value an ordinary one again.
//!
//! A long value is cut into *pieces*. Each piece is an ordinary record in a hidden physical
//! keyspace ([`pieces_of`]). The key's own record is *long*: it holds a [`Manifest`] instead of the
//! value. So flushing, tiers, checkpoints and backups need no special case. PostgreSQL stores long
//! attributes in the same way (TOAST).
//!
//! ```text
//! record of    physical keyspace    key           value
//! the key      s                    k             manifest: id, length, bytes per piece
//! a piece      pieces_of(s)         id, number    bytes | k | length of k (2 bytes)
//! ```
//!
//! # Why no reader finds half a value
//! Ids are never reused. A put writes its pieces before the long record. The journal has the whole
//! value in one record instead of the pieces, and a replay cuts it again. An [edit](super::edit)
//! changes pieces in place, and tells the [`readers`].
//!
//! Only compaction drops pieces. It keeps a piece if the key's record refers to it
//! ([`Store::is_in_use`]), or if the value is still being written ([`Unlinked`]). A reader that
//! misses a piece looks the key up again, and finds a newer record.
//!
//! # Counting garbage
//! If a key may have a long value, a write reads the old record, even from disk, to count its
//! pieces as dead. [`LongValues`] keeps the hashes of these keys. If a hash is lost, only the
//! survey of the upkeep job finds the pieces.

pub(crate) mod lost;
mod manifest;
mod read;
pub(crate) mod readers;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use ferrokit_engine::{KeyspaceId, Result, WriteBatch};
use ferrokit_primitives::lock;

use self::manifest::{MANIFEST_BYTES, push_owner, split_owner};
pub(crate) use self::manifest::{Manifest, assemble, damaged, piece_of};
use self::readers::LongReaders;
use super::chain::Lookup;
use super::scratch::Scratch;
use super::write::{Stored, blueprint};
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::{KeyspaceMap, owner_of, pieces_of};
use crate::log::{Purpose, RecordLog};
use crate::primitive::{AtomicU64, Ordering};
use crate::store::cold::answers::ColdAnswers;
use crate::store::{Name, Store};

/// The size of a piece, if the pages are large enough. An edit or a partial read of a value on disk
/// costs about this much.
pub(crate) const PIECE_BYTES: usize = 32 << 10;
/// A piece is at least so many times as long as the key that it repeats.
const PIECE_BYTES_PER_KEY_BYTE: usize = 16;
/// In a batch whose values would take too much memory together, those longer than this are cut.
const CUT_MIN_BYTES: usize = 64;

/// Returns the key that a piece belongs to. `piece` is its record's value, or the end of that.
pub(crate) fn owner_key(piece: &[u8]) -> Option<&[u8]> {
    split_owner(piece).map(|(_, key)| key)
}

/// Returns the end of a piece's value: all that [`Store::is_in_use`] needs of it.
pub(crate) fn owner_suffix(piece: &[u8]) -> Option<&[u8]> {
    piece.get(split_owner(piece)?.0.len()..)
}

/// Allocates the ids of long values. Tracks the values being written, and the keys that have any.
#[derive(Default)]
pub(crate) struct LongValues {
    pub(crate) readers: Arc<LongReaders>,
    next_id: AtomicU64,
    unlinked: Mutex<HashSet<u64>>,
    /// How many long records each key has, by its physical keyspace and hash.
    keys: Mutex<HashMap<(u64, u64), u64>>,
    has_keys: AtomicBool,
}

impl LongValues {
    /// `first_id` is random, so that ids do not collide with those from before a restart.
    pub(crate) fn new(first_id: u64) -> Self {
        Self { next_id: AtomicU64::new(first_id), ..Self::default() }
    }

    /// Returns the keys for a checkpoint. Forgets those of cleared physical keyspaces. Operations
    /// are paused.
    pub(crate) fn keys(&self, keyspaces: &KeyspaceMap) -> Vec<[u64; 3]> {
        let mut keys = lock(&self.keys);
        keys.retain(|(physical, _), _| keyspaces.by_id(*physical).is_some());
        self.has_keys.store(!keys.is_empty(), Ordering::Release);
        keys.iter().map(|((physical, hash), count)| [*physical, *hash, *count]).collect()
    }

    /// Restores the keys from a checkpoint.
    pub(crate) fn set_keys(&self, keys: &[[u64; 3]]) {
        self.has_keys.store(!keys.is_empty(), Ordering::Relaxed);
        *lock(&self.keys) =
            keys.iter().map(|[physical, hash, n]| ((*physical, *hash), *n)).collect();
    }

    fn has_key(&self, name: &Name<'_>) -> bool {
        self.has_keys.load(Ordering::Acquire)
            && lock(&self.keys).contains_key(&(name.physical, name.hash.0))
    }

    fn add_key(&self, key: (u64, u64)) {
        *lock(&self.keys).entry(key).or_default() += 1;
        self.has_keys.store(true, Ordering::Release);
    }

    fn remove_key(&self, key: (u64, u64)) {
        let mut keys = lock(&self.keys);
        if let Entry::Occupied(mut count) = keys.entry(key) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        self.has_keys.store(!keys.is_empty(), Ordering::Release);
    }
}

/// A guard that keeps compaction from dropping the pieces of a new long value. Drop it after the
/// key's record is linked, or when the write is abandoned.
pub(crate) struct Unlinked {
    /// The physical keyspace of the key.
    physical: u64,
    manifest: Manifest,
    encoded: [u8; MANIFEST_BYTES],
    written: u32,
    is_linked: AtomicBool,
    /// The key, if it is counted.
    counted: Option<(u64, u64)>,
    values: Arc<LongValues>,
    log: Arc<RecordLog>,
}

impl Unlinked {
    /// The physical keyspace that the pieces were written for.
    pub(crate) fn physical(&self) -> u64 {
        self.physical
    }

    /// Returns the manifest for the key's record.
    pub(crate) fn stored(&self) -> Stored<'_> {
        Stored { bytes: &self.encoded, is_long: true }
    }

    /// Records that the key's record has been linked.
    pub(crate) fn set_linked(&self) {
        self.is_linked.store(true, Ordering::Relaxed);
    }
}

impl Drop for Unlinked {
    fn drop(&mut self) {
        lock(&self.values.unlinked).remove(&self.manifest.id);
        if !self.is_linked.load(Ordering::Relaxed) {
            let words = self.manifest.words(self.written);
            self.log.count_dead_anywhere(words);
            if let Some(key) = self.counted {
                self.values.remove_key(key);
            }
        }
    }
}

impl Store {
    /// Whether a key may have a long value on disk.
    #[inline]
    pub(crate) fn may_be_long(&self, name: &Name<'_>) -> bool {
        self.long_values.has_key(name)
    }

    /// Records that a key has one long record less.
    #[cold]
    pub(crate) fn uncount_long(&self, name: &Name<'_>) {
        if self.tiers.is_some() {
            self.long_values.remove_key((name.physical, name.hash.0));
        }
    }

    /// Whether a value of that length is cut into pieces.
    #[inline]
    pub(crate) fn is_long(&self, len: usize) -> bool {
        len > self.sizes.record_value_bytes
    }

    /// Writes the pieces of a value that a key of the keyspace is to have.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown keyspace; `OutOfSpace`, `Busy`; those of cold reads.
    pub(crate) async fn write_pieces(
        &self,
        operation: &'static str,
        keyspace: KeyspaceId,
        key: &[u8],
        value: &[u8],
    ) -> Result<Unlinked> {
        let physical = self.run(operation, move |guard, _| {
            let physical =
                self.keyspaces.for_write(guard, self.keyspaces.load(guard)?, keyspace)?;
            physical.note_written(|| self.log.tail_page());
            Ok(physical.id())
        });
        let mut written = self.begin_long_value(&self.name(physical.await?, key), value.len());
        for bytes in value.chunks(written.manifest.piece_bytes) {
            let put = self
                .run(operation, |guard, _| self.put_next_piece(guard, &mut written, key, bytes));
            if let Err(error) = put.await {
                drop(written);
                // The pieces written so far are garbage now.
                self.forget_fruitless_round();
                return Err(error);
            }
        }
        Ok(written)
    }

    /// Writes the pieces of a value that would fit a record, within the caller's attempt.
    pub(crate) fn write_pieces_now(
        &self,
        guard: &Guard<'_>,
        name: &Name<'_>,
        value: &[u8],
    ) -> Attempt<Unlinked> {
        let mut written = self.begin_long_value(name, value.len());
        for bytes in value.chunks(written.manifest.piece_bytes) {
            let put = self.put_next_piece(guard, &mut written, name.key, bytes);
            put.map_err(|interrupt| interrupt.needing(value.len() as u64 / 4))?;
        }
        Ok(written)
    }

    /// Returns the size of the pieces of a key's new long value.
    pub(crate) fn piece_bytes(&self, key: &[u8]) -> usize {
        PIECE_BYTES.max(key.len() * PIECE_BYTES_PER_KEY_BYTE).min(self.sizes.piece_bytes_max)
    }

    fn begin_long_value(&self, name: &Name<'_>, len: usize) -> Unlinked {
        let id = self.long_values.next_id.fetch_add(1, Ordering::Relaxed);
        let manifest = Manifest { id, len, piece_bytes: self.piece_bytes(name.key) };
        lock(&self.long_values.unlinked).insert(id);
        // Count the key before its record is linked. Without a directory that is not needed: every
        // write sees the old record.
        let counted = self.tiers.is_some().then_some((name.physical, name.hash.0));
        counted.into_iter().for_each(|key| self.long_values.add_key(key));
        Unlinked {
            physical: name.physical,
            manifest,
            encoded: manifest.encode(),
            written: 0,
            is_linked: AtomicBool::new(false),
            counted,
            values: Arc::clone(&self.long_values),
            log: Arc::clone(&self.log),
        }
    }

    fn put_next_piece(
        &self,
        guard: &Guard<'_>,
        value: &mut Unlinked,
        owner: &[u8],
        bytes: &[u8],
    ) -> Attempt<()> {
        self.check_device_space()?;
        // No record may be written while operations are paused.
        self.keyspaces.load(guard)?;
        let key = value.manifest.key(value.written);
        let mut piece = Scratch::take();
        piece.extend_from_slice(bytes);
        push_owner(&mut piece, owner);
        self.put_piece(guard, &self.name(pieces_of(value.physical), &key), &piece)?;
        value.written += 1;
        Ok(())
    }

    /// Links a piece that the value does not have yet.
    pub(crate) fn put_piece(
        &self,
        guard: &Guard<'_>,
        name: &Name<'_>,
        piece: &[u8],
    ) -> Attempt<()> {
        let table = self.table_for(name, guard)?;
        let plan = blueprint(name, piece.into(), 0, piece.len());
        let linked = match self.find(table, name, Access::Shared)? {
            Lookup::Absent(place) => self.insert(table, place, name, &plan, None)?,
            Lookup::Cold(cold) => self.insert_over(&cold, None, &plan, Purpose::Write, None)?,
            // Compaction has just moved a piece that an interrupted edit left.
            Lookup::Found(found) => {
                let latched = found.record.latch().ok_or(Interrupt::Again)?;
                self.replace(&found, latched, &plan, Purpose::Write, None)?
            }
        };
        self.help_index(guard);
        linked.map(drop).ok_or(Interrupt::Again)
    }

    /// Writes the pieces of a batch's long values. If the batch is too large for the memory, nearly
    /// all values count as long. Returns one element for each write of the batch.
    ///
    /// # Errors
    /// As [`write_pieces`](Self::write_pieces).
    pub(crate) async fn write_pieces_of(
        &self,
        batch: &WriteBatch,
    ) -> Result<Vec<Option<Unlinked>>> {
        let longest = self.longest_in(batch);
        let mut written = Vec::with_capacity(batch.len());
        for op in batch.iter() {
            written.push(match op {
                ferrokit_engine::BatchOp::Put { keyspace, key, value, .. }
                    if value.len() > longest =>
                {
                    Some(self.write_pieces("write", keyspace, key, value).await?)
                }
                _ => None,
            });
        }
        Ok(written)
    }

    /// Whether a batch has values that have to be cut.
    pub(crate) fn has_long_values(&self, batch: &WriteBatch) -> bool {
        // A shortcut: no value is longer than the whole batch.
        batch.bytes() > self.sizes.record_value_bytes.min(self.sizes.batch_record_bytes)
            && batch.iter().any(|op| {
                matches!(op, ferrokit_engine::BatchOp::Put { value, .. }
                    if value.len() > self.longest_in(batch))
            })
    }

    /// The longest value of a batch that is not cut.
    fn longest_in(&self, batch: &WriteBatch) -> usize {
        if batch.bytes() > self.sizes.batch_record_bytes {
            CUT_MIN_BYTES
        } else {
            self.sizes.record_value_bytes
        }
    }

    /// Whether a piece belongs to a key's current value, or to a value being written. Interrupts
    /// with `Expired` if the key must be removed first. `piece` is the value of the piece's record.
    pub(crate) fn is_in_use(
        &self,
        guard: &Guard<'_>,
        answers: &ColdAnswers,
        name: &Name<'_>,
        piece: &[u8],
    ) -> Attempt<bool> {
        let Some(physical) = owner_of(name.physical) else { return Ok(true) };
        let id = Manifest::id_of(name.key).ok_or_else(damaged)?;
        // Check this before the key's record: a writer links the record before it removes the id.
        let is_unlinked = lock(&self.long_values.unlinked).contains(&id);
        if is_unlinked {
            return Ok(true);
        }
        let (_, key) = split_owner(piece).ok_or_else(damaged)?;
        let owner = self.name(physical, key);
        let table = self.table_for(&owner, guard)?;
        let leads_here = |stored: &[u8]| Manifest::decode(stored).is_some_and(|it| it.id == id);
        // An expired key is removed before its pieces, because the clock may be set back.
        let stays = |expire_at| match self.is_expired(expire_at) {
            true => Err(Interrupt::Expired(vec![(physical, key.into())])),
            false => Ok(true),
        };
        match self.find(table, &owner, Access::Shared)? {
            Lookup::Absent(_) => Ok(false),
            Lookup::Cold(cold) => {
                let answer = answers.require(&cold, &owner)?;
                let long = answer.value.as_ref().filter(|it| it.is_long && leads_here(&it.value));
                long.map_or(Ok(false), |it| stays(it.expire_at))
            }
            Lookup::Found(found) => {
                let Some(latched) = found.record.latch() else { return Err(Interrupt::Again) };
                if latched.is_tombstone() || !latched.is_long() {
                    return Ok(false);
                }
                let mut stored = Vec::with_capacity(MANIFEST_BYTES);
                latched.copy_value(&mut stored);
                if leads_here(&stored) { stays(latched.expire_at()) } else { Ok(false) }
            }
        }
    }
}
