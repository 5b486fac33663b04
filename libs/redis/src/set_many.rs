//! MSET, MSETNX and MSETEX: atomic writes of several strings.

use std::cell::Cell;

use ferrokit_engine::WriteBatch;
use smallvec::SmallVec;

use crate::commit::Write;
use crate::db::Db;
use crate::events::{Event, Interest};
use crate::pace::note_bytes;
use crate::refusal::Result;
use crate::strings::{Condition, Expiry, SET};
use crate::stripes::{KeyHash, KeyWrite};
use crate::value::encode_string;

/// An MSET of so many keys does not pause, because other writers of its keys would have to wait.
const SET_WITHOUT_PAUSE: usize = 32;
/// The most bytes of an MSET without a claim. No string in it needs a page.
const PLAIN_BYTES_MAX: usize = 64 << 10;
const _: () = assert!(PLAIN_BYTES_MAX <= crate::paged_strings::INLINE_BYTES_MAX);

thread_local! {
    static SPARE_BATCH: Cell<WriteBatch> = Cell::default();
}

type KeyWrites<'w> = SmallVec<[KeyWrite<'w>; 8]>;

impl<'s> Db<'s> {
    /// MSET, or MSETNX with `only_if_absent`: returns whether it wrote. Either all keys change, or
    /// none.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_many(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        only_if_absent: bool,
    ) -> Result<bool> {
        if !only_if_absent && let Some(writes) = self.begin_plain_writes(pairs) {
            return self.put_together(pairs, writes).await.map(|()| true);
        }
        let condition = if only_if_absent { Condition::IfAbsent } else { Condition::Always };
        Box::pin(self.set_many_with(pairs, condition, Expiry::Remove)).await
    }

    /// Begins a write of each key, if no pair needs more than a put and no claim is in the way.
    /// The writes read nothing, so the engine's batch alone makes them atomic.
    fn begin_plain_writes<'w>(&self, pairs: &[(&'w [u8], &[u8])]) -> Option<KeyWrites<'w>>
    where
        's: 'w,
    {
        let store = self.store;
        let limits = store.engine().capabilities();
        let bytes: usize = pairs.iter().map(|(key, value)| key.len() + value.len() + 1).sum();
        let is_small = pairs.len() <= SET_WITHOUT_PAUSE.min(limits.max_batch_ops)
            && bytes <= PLAIN_BYTES_MAX.min(limits.max_batch_bytes);
        // Only a claim sends the events of several writers in the order of their writes.
        let has_events = store.interest().includes(Interest::in_events(SET.class));
        if !is_small || has_events || self.tells_of_new_keys() || self.overlay.is_some() {
            return None;
        }
        // Only a transaction lets an index see all of these writes or none.
        let keys = pairs.iter().map(|(key, _)| (self.keyspace, *key));
        if store.followers.has_any() && store.followers.follow_several(keys) {
            return None;
        }
        let mut writes = KeyWrites::new();
        for (key, _) in pairs {
            let hash = KeyHash::of(self.keyspace, key);
            match store.stripes.try_write(self.keyspace, key, hash) {
                Some(write) => writes.push(write),
                None => break,
            }
        }
        let is_plain = |(key, _): &(&[u8], _)| !store.is_too_long(key) && !self.is_hooked(key);
        if writes.len() < pairs.len() || !pairs.iter().all(is_plain) {
            writes.into_iter().for_each(KeyWrite::abandon);
            return None;
        }
        Some(writes)
    }

    async fn put_together(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        mut writes: KeyWrites<'_>,
    ) -> Result<()> {
        let store = self.store;
        let mut batch = SPARE_BATCH.try_with(Cell::take).unwrap_or_default();
        let mut scratch = Vec::new();
        for (key, value) in pairs {
            batch.put(self.keyspace, key, encode_string(value, &mut scratch), None);
        }
        note_bytes(batch.bytes());
        let put = store.commit(Write::Batch(&batch), &self.write_options());
        if !put.is_ready() {
            writes.iter_mut().for_each(KeyWrite::prepare_to_wait);
        }
        let written = put.await;
        batch.clear();
        // While the thread ends, the batch is just dropped.
        let _ = SPARE_BATCH.try_with(|spare| spare.set(batch));
        if written.is_ok() {
            writes.iter().for_each(|write| store.note_access(write.hash()));
        }
        drop(writes);
        self.tally.join(written?.ticket);
        pairs.iter().for_each(|(key, _)| self.modified(key));
        Ok(())
    }

    /// MSETEX: writes only if the condition holds for each key, and returns whether it did.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn set_many_with(
        &mut self,
        pairs: &[(&[u8], &[u8])],
        condition: Condition,
        expiry: Expiry,
    ) -> Result<bool> {
        let locked = self.key_set(pairs.iter().map(|(key, _)| *key));
        let mut scope = self.begin(locked).await;
        let mut db = self.within(&mut scope);
        if condition != Condition::Always {
            for (done, (key, _)) in pairs.iter().enumerate() {
                if done >= SET_WITHOUT_PAUSE {
                    db.store.pause().await;
                }
                if !condition.holds(db.has(key).await?) {
                    return Ok(false);
                }
            }
        }
        // Check all keys first: if this fails inside a transaction, nothing of it may be written.
        if let Some((key, _)) = pairs.iter().find(|(key, _)| db.store.is_too_long(key)) {
            return Err(db.store.too_long(key));
        }
        let mut scratch = Vec::new();
        for (done, (key, value)) in pairs.iter().enumerate() {
            if done >= SET_WITHOUT_PAUSE {
                db.store.pause().await;
            }
            let kept =
                if expiry == Expiry::Keep { db.peek_expiry(key).await?.flatten() } else { None };
            db.put_stored(key, encode_string(value, &mut scratch), expiry.applied_to(kept)).await?;
            // Unlike in SET, Redis sends this event first.
            if matches!(expiry, Expiry::At(_)) {
                db.notify(Event::generic("expire"), key);
            }
            db.happened(SET, key);
        }
        self.commit(scope).await?;
        Ok(true)
    }
}
