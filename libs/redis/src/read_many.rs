//! Reads of several keys: each for itself, or all at one moment.

use std::time::Duration;

use ferrokit_engine::{Entry, Parts, ReadOptions, Span};
use smallvec::SmallVec;

use crate::db::{Db, whole};
use crate::events::{Event, Interest};
use crate::pace::{give_way, note_work};
use crate::paged_strings::{StringHead, has_heads};
use crate::refusal::Result;
use crate::stripes::KeyHash;
use crate::transaction::Transaction;

/// Attempts without locks, before a read of several keys locks out writers.
const TRIES_BESIDE_WRITERS: usize = 3;

/// Immediate retries, if it cannot lock out writers.
const ROUNDS_AT_ONCE: usize = 64;
/// Keys per read of the engine, so that the task can pause in between.
const KEYS_PER_READ: usize = 256;

/// Receives the entries of several keys.
pub trait ManyVisitor: Send {
    /// Discards what was visited, because the keys are read again.
    fn restart(&mut self);

    /// Receives the entry of key `index`. The order is undefined.
    fn visit(&mut self, index: usize, entry: Entry<'_>);

    /// The first key that makes the command fail. Later keys count as not requested.
    fn refused_at(&self) -> Option<usize> {
        None
    }

    /// Whether the visitor looks at values. If not, they are not read, and it gets empty ones.
    fn needs_values(&self) -> bool {
        true
    }
}

/// Records which keys its visitor has received.
struct RecordingVisitor<'a> {
    visitor: &'a mut dyn ManyVisitor,
    are_there: Vec<bool>,
}

impl ManyVisitor for RecordingVisitor<'_> {
    fn restart(&mut self) {
        self.are_there.fill(false);
        self.visitor.restart();
    }

    fn visit(&mut self, index: usize, entry: Entry<'_>) {
        if let Some(is_there) = self.are_there.get_mut(index) {
            *is_there = true;
        }
        self.visitor.visit(index, entry);
    }

    fn needs_values(&self) -> bool {
        self.visitor.needs_values()
    }
}

impl Db<'_> {
    /// Reads several keys, each at its own moment.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn read_each<'a>(
        &mut self,
        keys: &'a [&'a [u8]],
        visitor: &'a mut (dyn ManyVisitor + 'a),
    ) -> Result<usize> {
        if !visitor.needs_values() {
            return self.find_one_by_one(keys, visitor).await;
        }
        if self.overlay.is_some() || keys.iter().any(|key| self.store.is_too_long(key)) {
            return self.read_one_by_one(keys, visitor).await;
        }
        let engine = self.store.engine();
        let options = ReadOptions::APPLIED;
        let start = self.store.swap_seqlock.begin_read();
        let mut found = 0;
        for (part, keys) in keys.chunks(KEYS_PER_READ).enumerate() {
            if part > 0 {
                note_work(keys.len());
                self.store.pause().await;
            }
            let first = part * KEYS_PER_READ;
            let hashes = self.store.prefetch_accesses(self.keyspace, keys);
            let mut paged = Vec::new();
            let mut visit = |index: usize, entry: Entry<'_>| {
                self.touch_hashed(hashes[index]);
                match StringHead::of(entry).filter(|_| has_heads(self.keyspace)) {
                    None => visitor.visit(first + index, entry),
                    head => paged.push((index, head)),
                }
            };
            let seen = engine.get_many_with(self.keyspace, keys, &options, &mut visit).await?;
            self.tally.join(seen.ticket);
            found += seen.found - paged.len();
            for (index, head) in paged {
                let mut visit = |parts: Parts<'_>| visitor.visit(first + index, whole(parts));
                let read = self.peek_paged(keys[index], head, &[Span::ALL], &mut visit);
                found += usize::from(Box::pin(read).await?);
            }
        }
        if !start.is_valid() {
            visitor.restart();
            return Box::pin(self.read_one_by_one(keys, visitor)).await;
        }
        Ok(found)
    }

    /// Reads several keys at one moment, and returns how many exist.
    ///
    /// It reads without locks, and reads again if one of the keys' stripes was written meanwhile.
    /// After a few attempts it locks the keys. If a transaction holds one of them it does not wait
    /// for it, because the reader may be in the transaction's own task.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn read_many<'a>(
        &mut self,
        keys: &'a [&'a [u8]],
        visitor: &'a mut (dyn ManyVisitor + 'a),
    ) -> Result<usize> {
        if self.overlay.is_some() || keys.len() < 2 {
            return self.read_each(keys, visitor).await;
        }
        let store = self.store;
        let hashes: SmallVec<[KeyHash; 16]> =
            keys.iter().map(|key| KeyHash::of(self.keyspace, key)).collect();
        let versions = || -> Option<SmallVec<[u64; 16]>> {
            hashes.iter().map(|hash| store.stripes.version(*hash)).collect()
        };
        let mut rounds_left = ROUNDS_AT_ONCE;
        loop {
            for _ in 0..TRIES_BESIDE_WRITERS {
                let Some(before) = versions() else { continue };
                visitor.restart();
                let found = self.read_each(keys, &mut *visitor).await?;
                if versions().is_some_and(|after| after == before) {
                    return Ok(found);
                }
            }
            let keys_locked = self.key_set(keys.iter().copied());
            if let Some(_locked) = Transaction::try_begin(store, keys_locked).await {
                visitor.restart();
                return self.read_each(keys, visitor).await;
            }
            // A transaction holds a key, and other keys of these stripes are being written.
            if rounds_left > 0 {
                rounds_left -= 1;
                give_way().await;
            } else {
                store.env().timer.sleep(Duration::from_millis(1)).await;
            }
        }
    }

    async fn read_one_by_one(
        &mut self,
        keys: &[&[u8]],
        visitor: &mut dyn ManyVisitor,
    ) -> Result<usize> {
        let mut found = 0;
        for (index, key) in keys.iter().enumerate() {
            self.store.pause().await;
            let mut visit = |entry: Entry<'_>| visitor.visit(index, entry);
            found += usize::from(self.read(key, &mut visit).await?);
        }
        Ok(found)
    }

    async fn find_one_by_one(
        &mut self,
        keys: &[&[u8]],
        visitor: &mut dyn ManyVisitor,
    ) -> Result<usize> {
        let mut found = 0;
        for (index, key) in keys.iter().enumerate() {
            self.store.pause().await;
            if let Some(expire_at) = self.peek_expiry(key).await? {
                self.touch(key);
                visitor.visit(index, Entry { value: &[], expire_at, sequence: None });
                found += 1;
            }
        }
        Ok(found)
    }

    /// Like [`read_many`](Self::read_many), for a command that requests these keys: counts hits and
    /// misses, and sends the notifications of missed keys.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn look_up_many<'a>(
        &mut self,
        keys: &'a [&'a [u8]],
        visitor: &'a mut (dyn ManyVisitor + 'a),
    ) -> Result<usize> {
        if !self.store.interest().includes(Interest::in_events(Event::MISSED.class)) {
            let found = self.read_many(keys, visitor).await?;
            self.looked_up_many(keys.len(), found);
            return Ok(found);
        }
        let mut noting = RecordingVisitor { visitor, are_there: vec![false; keys.len()] };
        let found = self.read_many(keys, &mut noting).await?;
        let asked = noting.visitor.refused_at().map_or(keys.len(), |refused| refused + 1);
        for (key, is_there) in keys.iter().zip(noting.are_there).take(asked) {
            self.looked_up(key, is_there);
        }
        Ok(found)
    }

    /// Counts hits and misses of keys that were read together. Sends no notifications: see
    /// [`look_up_many`](Self::look_up_many).
    pub fn looked_up_many(&mut self, asked: usize, found: usize) {
        self.tally.hits += found as u64;
        self.tally.misses += asked.saturating_sub(found) as u64;
    }
}
