//! Long values: values that do not fit a record.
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
//! Ids are never reused. The pieces are written before the long record, and a long record is never
//! written in place. So a checkpoint that has the record also has its pieces. The journal has the
//! whole value in one record instead of the pieces, and a replay cuts it again.
//!
//! Only compaction drops pieces. It keeps a piece if the key's record refers to it
//! ([`Store::is_in_use`]), or if the value is still being written ([`Unlinked`]). A reader that
//! misses a piece looks the key up again, and finds a newer record.
//!
//! # Counting garbage
//! If a key may have a long value, a write reads the old record, even from disk, to count its
//! pieces as dead. [`LongValues`] keeps the hashes of these keys. If a hash is lost, the pieces
//! stay until other garbage starts a compaction.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ferrokit_engine::{Error, ErrorKind, KeyspaceId, Result, WriteBatch};

use super::chain::Lookup;
use super::write::{Stored, blueprint};
use crate::epoch::Guard;
use crate::index::table::Access;
use crate::interrupt::{Attempt, Interrupt};
use crate::keyspaces::{KeyspaceFacts, owner_of, pieces_of};
use crate::log::record::Copied;
use crate::log::{Purpose, RecordLog};
use crate::primitive::{AtomicU64, Ordering};
use crate::store::cold::answers::{ColdAnswers, ColdRequest};
use crate::store::{Name, Store};

/// Bytes of an encoded manifest.
pub(crate) const MANIFEST_BYTES: usize = 24;
/// Bytes of a piece's key.
const PIECE_KEY_BYTES: usize = 12;
/// Words of a piece's record besides its bytes and its owner's key.
const PIECE_WORDS: u64 = 7;
/// Pieces that are read at a time.
const PIECES_AT_A_TIME: u32 = 8;
/// In a batch whose values would take too much memory together, those longer than this are cut.
const CUT_MIN_BYTES: usize = 64;

/// Where a long value is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Manifest {
    id: u64,
    len: u64,
    piece_bytes: u64,
}

impl Manifest {
    fn encode(self) -> [u8; MANIFEST_BYTES] {
        let mut bytes = [0; MANIFEST_BYTES];
        for (chunk, word) in bytes.chunks_exact_mut(8).zip([self.id, self.len, self.piece_bytes]) {
            chunk.copy_from_slice(&word.to_le_bytes());
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; MANIFEST_BYTES] = bytes.try_into().ok()?;
        let mut words = [0; 3];
        for (word, chunk) in words.iter_mut().zip(bytes.as_chunks().0) {
            *word = u64::from_le_bytes(*chunk);
        }
        let [id, len, piece_bytes] = words;
        let is_sound = (1..=u64::from(u32::MAX)).contains(&piece_bytes)
            && len.div_ceil(piece_bytes) <= u64::from(u32::MAX);
        is_sound.then_some(Self { id, len, piece_bytes })
    }

    fn pieces(self) -> u32 {
        self.len.div_ceil(self.piece_bytes) as u32
    }

    /// Returns the words of the first `pieces` pieces, without the owner's key.
    fn words(self, pieces: u32) -> u64 {
        let pieces = u64::from(pieces);
        (pieces * self.piece_bytes).min(self.len).div_ceil(8) + pieces * PIECE_WORDS
    }

    /// Returns the words of a long record's pieces; 0 for any other record.
    pub(crate) fn words_of(stored: Stored<'_>) -> usize {
        let manifest = Some(stored).filter(|it| it.is_long).and_then(|it| Self::decode(it.bytes));
        manifest.map_or(0, |manifest| manifest.words(manifest.pieces()) as usize)
    }

    fn key(self, number: u32) -> [u8; PIECE_KEY_BYTES] {
        let mut key = [0; PIECE_KEY_BYTES];
        key[..8].copy_from_slice(&self.id.to_le_bytes());
        key[8..].copy_from_slice(&number.to_le_bytes());
        key
    }

    fn id_of(piece_key: &[u8]) -> Option<u64> {
        piece_key.first_chunk().map(|id| u64::from_le_bytes(*id))
    }
}

/// Allocates the ids of long values. Tracks the values being written, and the keys that have any.
#[derive(Debug)]
pub(crate) struct LongValues {
    next_id: AtomicU64,
    unlinked: Mutex<HashSet<u64>>,
    /// How many long records each key has, by its physical keyspace and hash.
    keys: Mutex<HashMap<(u64, u64), u64>>,
    has_keys: AtomicBool,
}

impl LongValues {
    /// `first_id` is random, so that ids do not collide with those from before a restart.
    pub(crate) fn new(first_id: u64) -> Self {
        Self {
            next_id: AtomicU64::new(first_id),
            unlinked: Mutex::default(),
            keys: Mutex::default(),
            has_keys: AtomicBool::new(false),
        }
    }

    fn lock_keys(&self) -> MutexGuard<'_, HashMap<(u64, u64), u64>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_unlinked(&self) -> MutexGuard<'_, HashSet<u64>> {
        self.unlinked.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the keys for a checkpoint. Forgets those of cleared physical keyspaces: the ones
    /// that are neither in `keyspaces` nor newer.
    pub(crate) fn keys(&self, keyspaces: &[KeyspaceFacts]) -> Vec<[u64; 3]> {
        let mut keys = self.lock_keys();
        let newest = keyspaces.iter().map(|it| it.id).max();
        keys.retain(|(physical, _), _| {
            Some(*physical) > newest || keyspaces.iter().any(|it| it.id == *physical)
        });
        self.has_keys.store(!keys.is_empty(), Ordering::Release);
        keys.iter().map(|((physical, hash), count)| [*physical, *hash, *count]).collect()
    }

    /// Restores the keys from a checkpoint.
    pub(crate) fn set_keys(&self, keys: &[[u64; 3]]) {
        self.has_keys.store(!keys.is_empty(), Ordering::Relaxed);
        *self.lock_keys() =
            keys.iter().map(|[physical, hash, n]| ((*physical, *hash), *n)).collect();
    }

    fn has_key(&self, name: &Name<'_>) -> bool {
        self.has_keys.load(Ordering::Acquire)
            && self.lock_keys().contains_key(&(name.physical, name.hash.0))
    }

    fn add_key(&self, key: (u64, u64)) {
        *self.lock_keys().entry(key).or_default() += 1;
        self.has_keys.store(true, Ordering::Release);
    }

    fn remove_key(&self, key: (u64, u64)) {
        let mut keys = self.lock_keys();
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
    /// The key, once it is counted.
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

impl std::fmt::Debug for Unlinked {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Unlinked").field("physical", &self.physical).finish_non_exhaustive()
    }
}

impl Drop for Unlinked {
    fn drop(&mut self) {
        self.values.lock_unlinked().remove(&self.manifest.id);
        if !self.is_linked.load(Ordering::Relaxed) {
            let words = self.manifest.words(self.written);
            self.log.count_dead_anywhere(words as usize);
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
            let physical = self.keyspaces.load(guard)?.of(keyspace)?;
            physical.note_written(|| self.log.tail_page());
            Ok(physical.id())
        });
        let physical = physical.await?;
        let id = self.long_values.next_id.fetch_add(1, Ordering::Relaxed);
        let (len, piece_bytes) = (value.len() as u64, self.sizes.piece_bytes as u64);
        let manifest = Manifest { id, len, piece_bytes };
        self.long_values.lock_unlinked().insert(id);
        let mut written = Unlinked {
            physical,
            manifest,
            encoded: manifest.encode(),
            written: 0,
            is_linked: AtomicBool::new(false),
            counted: None,
            values: Arc::clone(&self.long_values),
            log: Arc::clone(&self.log),
        };
        let mut piece = Vec::with_capacity(self.sizes.piece_bytes + key.len() + 2);
        for (number, bytes) in (0..).zip(value.chunks(self.sizes.piece_bytes)) {
            piece.clear();
            piece.extend_from_slice(bytes);
            piece.extend_from_slice(key);
            piece.extend_from_slice(&(key.len() as u16).to_le_bytes());
            let piece_key = manifest.key(number);
            let put = self.run(operation, |guard, _| {
                self.put_piece(guard, pieces_of(physical), &piece_key, &piece)
            });
            if let Err(error) = put.await {
                drop(written);
                // The pieces written so far are garbage now.
                self.forget_fruitless_round();
                return Err(error);
            }
            written.written = number + 1;
        }
        // Count the key before its record is linked. Without a directory that is not needed: every
        // write sees the old record.
        if self.tiers.is_some() {
            let counted = (physical, self.name(physical, key).hash.0);
            self.long_values.add_key(counted);
            written.counted = Some(counted);
        }
        Ok(written)
    }

    fn put_piece(&self, guard: &Guard<'_>, physical: u64, key: &[u8], piece: &[u8]) -> Attempt<()> {
        self.check_device_space()?;
        let name = self.name(physical, key);
        let table = self.table_for(&name, guard)?;
        let plan = blueprint(&name, piece.into(), 0, piece.len());
        let linked = match self.find(table, &name, Access::Shared)? {
            Lookup::Absent(place) => self.insert(table, place, &name, &plan, None)?,
            // The piece's key is new, so the cold records only share its tag.
            Lookup::Cold(cold) => {
                let previous = cold.head.address();
                self.insert_at(&cold.place(), previous, &plan, Purpose::Write, None)?
            }
            Lookup::Found(_) => {
                let message = "the id of a long value is in use";
                return Err(Error::new(ErrorKind::Busy, "put", message).into());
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

    /// If `out[start..]` is a manifest, replaces it with the long value.
    #[inline]
    pub(crate) fn resolve(
        &self,
        answers: &ColdAnswers,
        physical: u64,
        copied: Copied,
        out: &mut Vec<u8>,
        start: usize,
    ) -> Attempt<Copied> {
        if !copied.is_long {
            return Ok(copied);
        }
        let value = self.whole(answers, physical, &out[start..])?;
        out.truncate(start);
        out.extend_from_slice(value);
        Ok(Copied { value_len: value.len(), is_long: false, ..copied })
    }

    /// Returns the long value of a manifest. Interrupts with a cold request if it was not read yet.
    #[cold]
    pub(crate) fn whole<'k>(
        &self,
        answers: &'k ColdAnswers,
        physical: u64,
        manifest: &[u8],
    ) -> Attempt<&'k [u8]> {
        let manifest = Manifest::decode(manifest).ok_or_else(damaged)?;
        match answers.whole(manifest.id) {
            None => Err(Interrupt::Cold(vec![ColdRequest::Whole { physical, manifest }])),
            Some(Some(value)) => Ok(value),
            // A piece is missing, although the key's newest record still refers to it.
            Some(None) => Err(damaged().into()),
        }
    }

    /// Reads the pieces of a value of a key in `physical`.
    ///
    /// # Errors
    /// `Corruption`, `Io`; `OutOfSpace` if there is no memory for it.
    pub(crate) async fn read_long_value(
        &self,
        physical: u64,
        manifest: Manifest,
        answers: &mut ColdAnswers,
    ) -> Result<()> {
        let mut value = Vec::new();
        let no_memory = |_| Error::new(ErrorKind::OutOfSpace, "get", "no memory for a long value");
        value.try_reserve_exact(manifest.len as usize).map_err(no_memory)?;
        let mut number = 0;
        while number < manifest.pieces() {
            let end = (number + PIECES_AT_A_TIME).min(manifest.pieces());
            if !self.read_pieces(physical, manifest, number..end, &mut value).await? {
                answers.add_long_value(manifest.id, None);
                return Ok(());
            }
            number = end;
        }
        let is_whole = value.len() as u64 == manifest.len;
        answers.add_long_value(manifest.id, Some(value).filter(|_| is_whole));
        Ok(())
    }

    /// Appends some pieces to `value`. Returns `false` if one is missing.
    async fn read_pieces(
        &self,
        physical: u64,
        manifest: Manifest,
        numbers: std::ops::Range<u32>,
        value: &mut Vec<u8>,
    ) -> Result<bool> {
        let start = value.len();
        let read = self.run("get", |guard, answers| {
            value.truncate(start);
            let mut requests = Vec::new();
            for number in numbers.clone() {
                let key = manifest.key(number);
                let name = self.name(pieces_of(physical), &key);
                let table = self.table_for(&name, guard)?;
                match self.read_in(table, &name, Access::Shared, guard, answers, value) {
                    Ok(Some(_)) => strip_owner(value)?,
                    Ok(None) => return Ok(false),
                    // The waits for the device overlap.
                    Err(Interrupt::Cold(more)) => requests.extend(more),
                    Err(other) => return Err(other),
                }
            }
            if requests.is_empty() { Ok(true) } else { Err(Interrupt::Cold(requests)) }
        });
        read.await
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
        let is_unlinked = self.long_values.lock_unlinked().contains(&id);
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
                let Some(answer) = answers.key(cold.address, &owner) else {
                    return Err(Interrupt::Cold(vec![ColdRequest::key(&cold, &owner)]));
                };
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

/// Decodes a piece's key into the value's id and the piece's number.
pub(crate) fn piece_of(key: &[u8]) -> Option<(u64, u32)> {
    let (id, number) = key.split_first_chunk()?;
    Some((u64::from_le_bytes(*id), u32::from_le_bytes(number.try_into().ok()?)))
}

/// Assembles a long value from the pieces that `read` returns. Returns `None` if one is missing.
///
/// # Errors
/// Those of `read`.
pub(crate) fn assemble(
    manifest: &[u8],
    mut read: impl FnMut(u64, u32) -> Result<Option<Vec<u8>>>,
) -> Result<Option<Vec<u8>>> {
    let Some(manifest) = Manifest::decode(manifest) else { return Ok(None) };
    let mut value = Vec::new();
    for number in 0..manifest.pieces() {
        let Some(piece) = read(manifest.id, number)? else { return Ok(None) };
        let Some((bytes, _)) = split_owner(&piece) else { return Ok(None) };
        value.extend_from_slice(bytes);
    }
    Ok(Some(value).filter(|value| value.len() as u64 == manifest.len))
}

/// The bytes of a piece, and its owner's key.
fn split_owner(piece: &[u8]) -> Option<(&[u8], &[u8])> {
    let (rest, len) = piece.split_last_chunk()?;
    rest.split_at_checked(rest.len().checked_sub(usize::from(u16::from_le_bytes(*len)))?)
}

/// Takes the owner's key off a piece at the end of `value`.
fn strip_owner(value: &mut Vec<u8>) -> Result<()> {
    let len = split_owner(value).map(|(bytes, _)| bytes.len()).ok_or_else(damaged)?;
    value.truncate(len);
    Ok(())
}

fn damaged() -> Error {
    Error::corruption("get", "a long value lacks a part", "records", 0)
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_round_trips_and_invalid_ones_are_rejected() {
        let manifest = Manifest { id: 9, len: 1001, piece_bytes: 100 };
        let bytes = manifest.encode();
        assert_eq!(Manifest::decode(&bytes), Some(manifest));
        assert_eq!(manifest.pieces(), 11);
        assert_eq!(Manifest::decode(&bytes[1..]), None);
        let none = Manifest { piece_bytes: 0, ..manifest };
        let endless = Manifest { len: u64::MAX, piece_bytes: 1, ..manifest };
        for unsound in [none, endless] {
            assert_eq!(Manifest::decode(&unsound.encode()), None);
        }
    }

    #[test]
    fn a_piece_splits_into_bytes_and_owner_key() {
        assert_eq!(split_owner(b"bytesk\x01\x00"), Some((&b"bytes"[..], &b"k"[..])));
        assert_eq!(split_owner(b"\x00\x00"), Some((&b""[..], &b""[..])));
        for damaged in [&b""[..], b"\x00", b"x\x02\x00"] {
            assert_eq!(split_owner(damaged), None);
        }
    }
}
