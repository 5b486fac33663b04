//! Reads of stored values: whole or in parts, of one key or of several at one moment.

use std::time::Duration;

use ferrokit_engine::{Entry, Parts, ReadOptions, Span, UnixMillis};
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;
use smallvec::SmallVec;

use super::Db;
use crate::concurrency::if_ready;
use crate::concurrency::key_name::KeyHash;
use crate::concurrency::pace::{give_way, note_work};
use crate::layout::header::Header;
use crate::layout::kind::Kind;
use crate::layout::paged_strings::{StringHead, has_heads};
use crate::layout::value::{Type, Value};
use crate::listeners::events::{Event, Interest};
use crate::write_path::transaction::Transaction;

/// Attempts without locks, before a read of several keys locks out writers.
const TRIES_BESIDE_WRITERS: usize = 3;

/// Immediate retries, if it cannot lock out writers.
const ROUNDS_AT_ONCE: usize = 64;
/// Keys per read of the engine, so that the task can pause in between.
const KEYS_PER_READ: usize = 256;
/// So many waits for memory can overlap.
const KEYS_PER_PREFETCH: usize = 16;
/// The server announces so many keys of a request before it runs.
const KEYS_PREFETCHED_BY_CALLER: usize = 8;

pub(crate) type VisitParts<'a> = dyn FnMut(Parts<'_>) + Send + 'a;

/// Data about a key, without its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyInfo {
    /// The built-in type. `None` for the type of a module, which [`Db::type_of`] names, and if a
    /// newer version wrote the value.
    pub kind: Option<Type>,
    /// What OBJECT ENCODING answers.
    pub encoding: &'static str,
    /// When it expires, if ever.
    pub expire_at: Option<UnixMillis>,
    /// Bytes of the stored value, with the elements in a collection's pages.
    pub value_bytes: usize,
}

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

    /// How many values the engine may copy at once. The task can pause in between.
    fn keys_per_read(&self) -> usize {
        KEYS_PER_READ
    }

    /// Asked before a string with a page is read. If not, its key is neither visited nor counted.
    fn takes_long_string(&mut self) -> bool {
        true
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

    fn keys_per_read(&self) -> usize {
        self.visitor.keys_per_read()
    }

    fn needs_values(&self) -> bool {
        self.visitor.needs_values()
    }
}

impl Db<'_> {
    /// Reads the entry of a key in its stored form, and returns whether the key exists. Does not
    /// count as a hit or a miss.
    ///
    /// # Errors
    /// The engine's errors.
    #[inline]
    pub async fn read<'a>(
        &mut self,
        key: &'a [u8],
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Result<bool> {
        let is_there = self.peek(key, visit).await?;
        if is_there {
            self.touch(key);
        }
        Ok(is_there)
    }

    /// Like [`read`](Self::read), but does not count as an access.
    ///
    /// # Errors
    /// The engine's errors.
    #[inline]
    pub async fn peek<'a>(
        &mut self,
        key: &'a [u8],
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Result<bool> {
        self.peek_value(key, visit).await
    }

    /// Like [`peek`](Self::peek). A visitor of a known type saves an indirect call.
    #[inline]
    pub(crate) async fn peek_value(
        &mut self,
        key: &[u8],
        mut visit: impl FnMut(Entry<'_>) + Send,
    ) -> Result<bool> {
        let keyspace = self.keyspace;
        let mut head = None;
        let mut unless_paged =
            |entry: Entry<'_>| match StringHead::of(entry).filter(|_| has_heads(keyspace)) {
                None => visit(entry),
                found => head = found,
            };
        let is_there = self.peek_entry(key, &mut unless_paged).await?;
        if head.is_none() {
            return Ok(is_there);
        }
        let mut visit = |parts: Parts<'_>| visit(whole(parts));
        self.peek_paged(key, head, None, &[Span::ALL], &mut visit).await
    }

    /// Like [`peek`](Self::peek), but a paged string shows its head.
    #[inline]
    pub(crate) async fn peek_entry<'a>(
        &mut self,
        key: &'a [u8],
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Result<bool> {
        if self.reads_through_overlay(key) {
            let mut visit = |parts: Parts<'_>| visit(whole(parts));
            return self.peek_inside(key, &[Span::ALL], &mut visit).await;
        }
        if self.store.is_too_long(key) {
            return Ok(false);
        }
        let store = self.store;
        let place = self.place();
        loop {
            let start = store.swap_seqlock().begin_read();
            let mut is_visited = false;
            let mut if_valid = |entry: Entry<'_>| {
                if start.is_valid() {
                    is_visited = true;
                    visit(entry);
                }
            };
            let seen =
                store.engine().get_with(place, key, &ReadOptions::APPLIED, &mut if_valid).await?;
            if is_visited || start.is_valid() {
                self.tally.join(seen.ticket);
                return Ok(seen.found > 0);
            }
            Box::pin(store.swaps_done()).await;
        }
    }

    /// Like [`peek_entry`](Self::peek_entry), but `None` if that would have to wait. What the visitor
    /// has got then does not count.
    #[inline]
    pub(crate) fn try_peek_entry<'a>(
        &mut self,
        key: &'a [u8],
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Result<Option<bool>> {
        if self.reads_through_overlay(key) || self.store.is_too_long(key) {
            return Ok(None);
        }
        let start = self.store.swap_seqlock().begin_read();
        let read = self.store.engine().get_with(self.place(), key, &ReadOptions::APPLIED, visit);
        let Some(seen) = if_ready(read) else { return Ok(None) };
        let seen = seen?;
        self.tally.join(seen.ticket);
        Ok(start.is_valid().then_some(seen.found > 0))
    }

    /// Reads spans of a key in its stored form, and returns whether the key exists. Counts neither
    /// as an access nor as a hit or a miss.
    ///
    /// # Errors
    /// The engine's errors.
    #[inline]
    pub async fn peek_parts(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        let keyspace = self.keyspace;
        let version = self.store.stripes().version(KeyHash::of(keyspace, key));
        let mut detour = None;
        let mut unless_paged = |parts: Parts<'_>| {
            if StringHead::may_be_in(parts) && has_heads(keyspace) {
                detour = Some(StringHead::in_parts(parts));
            } else {
                visit(parts);
            }
        };
        let is_there = self.peek_entry_parts(key, spans, &mut unless_paged).await?;
        let Some(head) = detour else { return Ok(is_there) };
        self.peek_paged(key, head, version, spans, visit).await
    }

    /// Like [`peek_parts`](Self::peek_parts), but a paged string shows its head.
    #[inline]
    pub(crate) async fn peek_entry_parts(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> Result<bool> {
        if self.reads_through_overlay(key) {
            return self.peek_inside(key, spans, visit).await;
        }
        self.peek_stored(key, spans, visit).await
    }

    /// Returns whether a key exists, without reading its value.
    pub(crate) async fn has(&mut self, key: &[u8]) -> Result<bool> {
        self.peek_entry_parts(key, &[], &mut |_| {}).await
    }

    /// Returns the expiry of a key, without reading its value. `None` if the key is absent.
    pub(crate) async fn peek_expiry(&mut self, key: &[u8]) -> Result<Option<Option<UnixMillis>>> {
        let mut expiry = None;
        self.peek_entry_parts(key, &[], &mut |parts| expiry = Some(parts.expire_at)).await?;
        Ok(expiry)
    }

    #[inline]
    pub(crate) fn peek_stored(
        &mut self,
        key: &[u8],
        spans: &[Span],
        visit: &mut VisitParts<'_>,
    ) -> impl Future<Output = Result<bool>> {
        compiled_once(async move {
            if self.store.is_too_long(key) {
                return Ok(false);
            }
            let store = self.store;
            let place = self.place();
            loop {
                let start = store.swap_seqlock().begin_read();
                let mut is_visited = false;
                let mut if_valid = |parts: Parts<'_>| {
                    if start.is_valid() {
                        is_visited = true;
                        visit(parts);
                    }
                };
                let options = ReadOptions::APPLIED;
                let mut of_whole;
                let read = if spans == [Span::ALL] {
                    // An engine does less for a whole value than for a span that covers it.
                    of_whole = |entry: Entry<'_>| if_valid(Parts::of(entry, spans));
                    store.engine().get_with(place, key, &options, &mut of_whole)
                } else {
                    store.engine().get_parts_with(place, key, spans, &options, &mut if_valid)
                };
                let seen = read.await?;
                if is_visited || start.is_valid() {
                    self.tally.join(seen.ticket);
                    return Ok(seen.found > 0);
                }
                Box::pin(store.swaps_done()).await;
            }
        })
    }

    /// The earliest time at which a key may change without a write: it expires, or a field of its
    /// hash does. The read counts as no access.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn deadline(&mut self, key: &[u8]) -> Result<Option<UnixMillis>> {
        let mut deadline = None;
        let mut visit = |entry: ferrokit_engine::Entry<'_>| {
            let of_fields = Header::of(entry.value).and_then(|header| header.deadline);
            deadline = entry.expire_at.into_iter().chain(of_fields).min();
        };
        self.peek_entry(key, &mut visit).await?;
        Ok(deadline)
    }

    /// Returns data about a key, or `None` if it is absent. Does not count as an access.
    ///
    /// # Errors
    /// The engine's errors.
    pub async fn key_info(&mut self, key: &[u8]) -> Result<Option<KeyInfo>> {
        let mut info = None;
        let mut visit = |parts: Parts<'_>| {
            let start = parts.span(Header::SPAN).unwrap_or_default();
            let value = Value::decode(start);
            let encoding = match Kind::split(start) {
                Some((Kind::Module(_), _)) => "raw",
                Some((Kind::Array, _)) => "sliced-array",
                _ => value.encoding(),
            };
            info = Some(KeyInfo {
                kind: value.kind(),
                encoding,
                expire_at: parts.expire_at,
                value_bytes: parts.value_len() + Header::of(start).map_or(0, |it| it.paged_bytes()),
            });
        };
        self.peek_parts(key, &[Header::SPAN], &mut visit).await?;
        Ok(info)
    }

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
        let start = self.store.swap_seqlock().begin_read();
        let mut found = 0;
        let keys_per_read = visitor.keys_per_read();
        for (part, keys) in keys.chunks(keys_per_read).enumerate() {
            if part > 0 {
                note_work(keys.len());
                self.store.pause().await;
            }
            let first = part * keys_per_read;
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
                if !visitor.takes_long_string() {
                    continue;
                }
                let mut visit = |parts: Parts<'_>| visitor.visit(first + index, whole(parts));
                let read = self.peek_paged(keys[index], head, None, &[Span::ALL], &mut visit);
                found += usize::from(read.await?);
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
            hashes.iter().map(|hash| store.stripes().version(*hash)).collect()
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
            if index % KEYS_PER_PREFETCH == 0 && keys.len() > KEYS_PREFETCHED_BY_CALLER {
                let next = &keys[index..keys.len().min(index + KEYS_PER_PREFETCH)];
                self.store.engine().prefetch(self.place(), next);
                self.store.prefetch(self.keyspace, next);
            }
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

/// The entry of a value of which [`Span::ALL`] was requested.
pub(crate) fn whole(parts: Parts<'_>) -> Entry<'_> {
    let value = parts.span(Span::ALL).unwrap_or_default();
    Entry { value, expire_at: parts.expire_at, sequence: parts.sequence }
}
