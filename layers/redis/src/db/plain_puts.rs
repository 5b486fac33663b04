//! [`PlainPut`]: a write of a string that reads nothing.
//!
//! Several of them need no claim, because the engine's batch alone makes them atomic. A short MSET
//! is written this way, and so are the SETs of a pipeline. Only records and events need claims, for
//! the order of each key's writes.

use std::cell::LazyCell;

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::Db;
use crate::concurrency::Boxed;
use crate::concurrency::claims::{Claim, Claimed};
use crate::concurrency::key_name::KeyName;
use crate::concurrency::pace::note_bytes;
use crate::concurrency::stripes::KeyWrite;
use crate::layout::paged_strings::INLINE_BYTES_MAX;
use crate::layout::value::encode_string;
use crate::listeners::events::{Event, EventClass, Interest};
use crate::store::Store;
use crate::write_path::{Batch, Record};

/// The most puts of several commands that are written together.
pub const PLAIN_PUTS_MAX: usize = 64;
/// The same for one command, which would otherwise lock each of its keys. Their batch does not pause.
pub(crate) const PUTS_OF_COMMAND_MAX: usize = 256;
/// The most bytes of their keys and values. So no string needs a page.
pub const PLAIN_BYTES_MAX: usize = 80 << 10;
const _: () = assert!(PLAIN_BYTES_MAX < INLINE_BYTES_MAX);

/// A string that replaces whatever its key holds.
#[derive(Debug, Clone, Copy)]
pub struct PlainPut<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The string.
    pub value: &'a [u8],
    /// When it expires, if ever.
    pub expire_at: Option<UnixMillis>,
}

type KeyWrites<'w> = SmallVec<[KeyWrite<'w>; 8]>;

impl Store {
    /// Whether the observer would hear of no event of a [`PlainPut`] that `expires` or not. Only a
    /// claim sends the events of several writers in the order of their writes.
    #[inline]
    pub fn puts_without_events(&self, expires: bool) -> bool {
        let is_told = |class| self.interest().includes(Interest::in_events(class));
        let has_event = is_told(EventClass::STRING)
            || self.tells_of_former_values()
            || expires && is_told(EventClass::GENERIC);
        !has_event
    }

    /// Whether the events of a put depend on what its key has held. No put is plain then.
    #[inline]
    pub fn tells_of_former_values(&self) -> bool {
        self.interest().includes(Interest::in_events(EventClass::NEW))
            || self.tells_of_replacements()
    }
}

impl<'s> Db<'s> {
    /// Stores strings in one batch, in their order. Returns `false`, and writes nothing, if they are
    /// too many or too long, if they have hooks or [need a read](Store::tells_of_former_values), or if
    /// a transaction is in the way.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn try_put_together(&mut self, puts: &[PlainPut<'_>]) -> Result<bool> {
        let store = self.store;
        if !self.are_plain(puts) {
            return Ok(false);
        }
        let expires = puts.iter().any(|put| put.expire_at.is_some());
        if !store.puts_without_events(expires) || self.records_any(puts) {
            return self.claim_and_put(puts).await;
        }
        let Some(mut writes) = self.begin_plain_writes(puts) else { return Ok(false) };
        let mut batch = self.batch_of_puts(puts);
        let commit = store.commit_batch(&mut batch, None, &self.write_options());
        if !commit.is_ready() {
            writes.iter_mut().for_each(KeyWrite::prepare_to_wait);
        }
        let written = commit.await;
        self.tally.join(written?.ticket);
        let now = LazyCell::new(|| store.now());
        for (put, write) in puts.iter().zip(&mut writes) {
            store.note_access(write.hash());
            // Now, because the end of this write would outdate the deadline of a later put of its key.
            write.modified();
            if let Some(at) = put.expire_at {
                store.note_expiry_with_clock(self.keyspace, put.key, at, || *now);
            }
        }
        drop(writes);
        puts.iter().for_each(|put| self.modified(put.key));
        Ok(true)
    }

    #[inline]
    fn records_any(&self, puts: &[PlainPut<'_>]) -> bool {
        let is_recorded =
            |put: &PlainPut<'_>| self.store.coverage(self.keyspace, put.key).is_recorded;
        (self.store.is_recording() || self.store.shares_any(self.keyspace))
            && puts.iter().any(is_recorded)
    }

    #[inline]
    fn batch_of_puts(&self, puts: &[PlainPut<'_>]) -> Batch {
        let mut batch = Batch::new();
        let mut scratch = Vec::new();
        for put in puts {
            let stored = encode_string(put.value, &mut scratch);
            batch.writes.put(self.keyspace, put.key, stored, put.expire_at);
        }
        note_bytes(batch.writes.bytes());
        batch
    }

    /// Writes puts with their record, under a claim of their keys. Returns `false` if they need an
    /// overlay. The caller notes the accesses, and tells the listeners.
    pub(super) async fn try_put_claimed(
        &mut self,
        claim: &Claim<'_>,
        puts: &[PlainPut<'_>],
    ) -> Result<bool> {
        let Self { store, keyspace, .. } = *self;
        let readers = store.readers();
        let Some(changes) = self.describe_puts(&readers, puts).await? else { return Ok(false) };
        let mut record = Record::new(store, readers, changes);
        record.seal(None).await?;
        let names = claim.keys().iter().map(|it| (it.hash, keyspace, &*it.key));
        let under_way = store.stripes().write_claimed(names);
        let mut batch = self.batch_of_puts(puts);
        let written =
            store.commit_batch(&mut batch, Some(&mut record), &self.write_options()).await?;
        drop(under_way);
        self.tally.join(written.ticket);
        for put in puts {
            put.expire_at.into_iter().for_each(|at| store.note_expiry(keyspace, put.key, at));
        }
        Ok(true)
    }

    fn claim_and_put<'a>(&'a mut self, puts: &'a [PlainPut<'_>]) -> Boxed<'a, bool> {
        Box::pin(async move {
            let store = self.store;
            let Some(claim) = store.stripes().try_claim(self.prefetch_names(puts)).await else {
                return Ok(false);
            };
            if !self.try_put_claimed(&claim, puts).await? {
                return Ok(false);
            }
            claim.keys().iter().for_each(|name| store.note_access(name.hash));
            for put in puts {
                self.notify(Event::SET, put.key);
                if put.expire_at.is_some() {
                    self.notify(Event::EXPIRE, put.key);
                }
            }
            drop(claim);
            puts.iter().for_each(|put| self.modified(put.key));
            Ok(true)
        })
    }

    /// Loads the locks of the keys into the processor's cache.
    fn prefetch_names(&self, puts: &[PlainPut<'_>]) -> Claimed {
        let keys: SmallVec<[_; PLAIN_PUTS_MAX]> = puts.iter().map(|put| put.key).collect();
        let hashes = self.store.prefetch_accesses(self.keyspace, &keys);
        self.store.stripes().prefetch(&hashes);
        // Names are long, so they are made in their order.
        let mut order: SmallVec<[_; PLAIN_PUTS_MAX]> = hashes.iter().copied().zip(keys).collect();
        order.sort_unstable_by_key(|(hash, _)| *hash);
        let name_of = |(hash, key)| KeyName::with_hash(hash, self.keyspace, key);
        Claimed::of(order.into_iter().map(name_of).collect())
    }

    /// Begins a write of each key, if no put needs more and no claim is in the way.
    fn begin_plain_writes<'w>(&self, puts: &[PlainPut<'w>]) -> Option<KeyWrites<'w>>
    where
        's: 'w,
    {
        let store = self.store;
        let keys: SmallVec<[_; PLAIN_PUTS_MAX]> = puts.iter().map(|put| put.key).collect();
        let hashes = store.prefetch_accesses(self.keyspace, &keys);
        store.stripes().prefetch(&hashes);
        let mut writes = KeyWrites::with_capacity(puts.len());
        for (put, hash) in puts.iter().zip(&hashes) {
            match store.stripes().try_write(self.keyspace, put.key, *hash) {
                Some(write) => writes.push(write),
                None => break,
            }
        }
        // A hook can only be ruled out while the key is held.
        let needs_more =
            |put: &PlainPut<'_>| store.is_too_long(put.key) || self.needs_overlay(put.key);
        if writes.len() < puts.len() || puts.iter().any(needs_more) {
            writes.into_iter().for_each(KeyWrite::abandon);
            return None;
        }
        Some(writes)
    }

    fn are_plain(&self, puts: &[PlainPut<'_>]) -> bool {
        let store = self.store;
        let limits = store.engine().capabilities();
        let bytes: usize = puts.iter().map(|put| put.key.len() + put.value.len()).sum();
        let is_small = puts.len() <= PUTS_OF_COMMAND_MAX.min(limits.max_batch_ops)
            && bytes <= PLAIN_BYTES_MAX
            // Each value may gain a mark.
            && bytes + puts.len() <= limits.max_batch_bytes;
        // Only a transaction lets an index see all of these writes or none.
        let keys = puts.iter().map(|put| (self.keyspace, put.key));
        is_small
            && self.overlay.is_none()
            && !store.tells_of_former_values()
            && !(store.followers().has_any() && store.followers().follow_several(keys))
    }
}
