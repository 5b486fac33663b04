//! [`Record`]: one record in the record log, its layout, its latch and its version.
//!
//! ```text
//! word 0  header   key_len(8) | flags(8) | previous(48)   flags: latched, replaced, removed,
//!                                                         with_expiry, tombstone, long, short
//! word 1  state    version(32) | record_words(16) | value_len(16)
//! word 2  expiry   milliseconds, 0 = none                 only with flag with_expiry
//! bytes   physical keyspace(4) | key | value, then slack up to record_words
//! ```
//! A key or a value that is too long for that makes the record a *wide* one, without the flag
//! short:
//!
//! ```text
//! word 0  header   0(8) | flags(8) | previous(48)
//! word 1  state    version(32) | value_len(32)
//! word 2  name     physical keyspace(48) | key_len(16)
//! word 3  size     0(32) | record_words(32)
//! word 4  expiry   only with flag with_expiry
//! bytes   key, padded to words | value, then slack up to record_words
//! ```
//!
//! # Which thread may write each field
//! The physical keyspace, the sizes and the key are written before the record is linked and never
//! again. Value, expiry, version and flags are written by the holder of the latch. `previous` is
//! exchanged by any thread that unlinks a dead successor, while the record is neither latched nor
//! dead.
//!
//! A *tombstone* is a live record that says its key is absent: older records of the key may lie in
//! the part of the chain that is not in memory. A *long* record holds a manifest in place of its
//! value, which lies elsewhere.
//!
//! # Reading while another thread writes
//! The latch bit and the version form a seqlock.
//! - A writer sets the latch bit, issues a release fence, writes, stores the next version, and
//!   clears the latch bit with release order.
//! - A reader checks the latch bit, loads the state, copies, issues an acquire fence, and checks
//!   the flags and the state again.
//!
//! If the copy has any word of a later write, the fences ensure that the second check sees that
//! write's latch bit or its version.

use std::ops::Range;

use ferrokit_engine::{Span, Splices};
use ferrokit_primitives::prefetch;

use crate::address::LogicalAddress;
use crate::primitive::{AtomicU64, Backoff, Ordering, fence};
use crate::raw::{append_bytes, move_bytes, write_bytes};

const HEADER: usize = 0;
const STATE: usize = 1;
/// The words that only a wide record has.
const NAME: usize = 2;
const SIZE: usize = 3;

/// Words before expiry and bytes of a short record, and of a wide one.
const SHORT_WORDS: usize = 2;
const WIDE_WORDS: usize = 4;
/// Bytes of the physical keyspace id, before the key of a short record.
const PHYSICAL_ID_BYTES: usize = 4;
/// The longest short record: the length of any value in it fits 16 bits.
const SHORT_RECORD_WORDS_MAX: usize = u16::MAX as usize / 8;

/// How often a reader waits for a writer to leave a record before it gives up.
const MAX_READ_WAITS: u32 = 64;
/// Words of a cache line.
const LINE_WORDS: usize = 8;
/// Cache lines prefetched at the start of a record: enough for a 16-byte key and a 100-byte value.
/// The hardware prefetcher takes over for a longer record. A shorter record brings its neighbour
/// along.
const PREFETCHED_LINES: usize = 3;
/// The most bytes of a value that are prefetched for a later operation.
const PREFETCHED_VALUE_BYTES: usize = 4 << 10;
/// How many records a scan prefetches ahead.
const SCAN_AHEAD: usize = 8;

/// Returns the number of words that hold `bytes`.
#[inline]
pub(crate) const fn words_of(bytes: usize) -> usize {
    bytes.div_ceil(8)
}

/// The header word of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Header(u64);

impl Header {
    const LATCHED: u64 = 1 << 48;
    const REPLACED: u64 = 1 << 49;
    const REMOVED: u64 = 1 << 50;
    const WITH_EXPIRY: u64 = 1 << 51;
    const TOMBSTONE: u64 = 1 << 52;
    const LONG: u64 = 1 << 53;
    const SHORT: u64 = 1 << 54;
    const KEY_LEN_SHIFT: u32 = 56;

    /// Wraps a header word that was read from disk.
    pub(crate) const fn stored(word: u64) -> Self {
        Self(word)
    }

    /// Returns the word for the disk, without what only makes sense in memory: the latch, and the
    /// mark of a replaced record, which a newer one of its chain supersedes anyhow.
    pub(crate) const fn sealed(self) -> u64 {
        self.0 & !(Self::LATCHED | Self::REPLACED)
    }

    #[inline]
    pub(crate) const fn previous(self) -> LogicalAddress {
        LogicalAddress::from_low_bits(self.0)
    }

    #[inline]
    pub(crate) const fn is_latched(self) -> bool {
        self.0 & Self::LATCHED != 0
    }

    /// Returns whether the record was removed, or replaced by a newer record of its key.
    #[inline]
    pub(crate) const fn is_dead(self) -> bool {
        self.0 & (Self::REPLACED | Self::REMOVED) != 0
    }

    #[inline]
    pub(crate) const fn is_replaced(self) -> bool {
        self.0 & Self::REPLACED != 0
    }

    /// Returns whether the key was removed, or the record was abandoned before it was linked.
    #[inline]
    pub(crate) const fn is_removed(self) -> bool {
        self.0 & Self::REMOVED != 0
    }

    /// Returns whether the record says that its key is absent.
    #[inline]
    pub(crate) const fn is_tombstone(self) -> bool {
        self.0 & Self::TOMBSTONE != 0
    }

    /// Returns whether the record holds a manifest in place of its value.
    #[inline]
    pub(crate) const fn is_long(self) -> bool {
        self.0 & Self::LONG != 0
    }

    #[inline]
    pub(crate) const fn is_short(self) -> bool {
        self.0 & Self::SHORT != 0
    }

    pub(crate) const fn as_long(self) -> Self {
        Self(self.0 | Self::LONG)
    }

    pub(crate) const fn as_tombstone(self) -> Self {
        Self(self.0 | Self::TOMBSTONE)
    }

    #[inline]
    const fn with_previous(self, previous: LogicalAddress) -> Self {
        Self(self.0 & !LogicalAddress::MASK | previous.get())
    }

    /// Returns the word of the expiry, if there is one.
    #[inline]
    pub(crate) const fn expiry_word(self) -> Option<usize> {
        if self.0 & Self::WITH_EXPIRY == 0 {
            return None;
        }
        Some(if self.is_short() { SHORT_WORDS } else { WIDE_WORDS })
    }

    /// Returns the offsets of the key and the value. `wide_word` loads the extra words of a wide
    /// record.
    #[inline(always)]
    pub(crate) fn layout(self, wide_word: impl FnOnce(usize) -> u64) -> Layout {
        let with_expiry = self.0 & Self::WITH_EXPIRY != 0;
        if self.is_short() {
            Layout::short(with_expiry, (self.0 >> Self::KEY_LEN_SHIFT) as usize)
        } else {
            Layout::wide(with_expiry, wide_word(NAME) as u16 as usize)
        }
    }

    /// Returns the length of the value, as the state says.
    #[inline]
    pub(crate) const fn value_len(self, state: u64) -> usize {
        if self.is_short() { state as u16 as usize } else { state as u32 as usize }
    }

    /// Returns the words of the record, 0 at the end of a page; `wide_word` as for
    /// [`layout`](Self::layout).
    #[inline]
    pub(crate) fn record_words(self, state: u64, wide_word: impl FnOnce(usize) -> u64) -> usize {
        if self.is_short() {
            (state >> 16) as u16 as usize
        } else {
            wide_word(SIZE) as u32 as usize
        }
    }

    /// Returns the physical keyspace id. `word` loads a word of the record by index.
    #[inline]
    pub(crate) fn physical(self, word: impl FnOnce(usize) -> u64) -> u64 {
        if !self.is_short() {
            return word(NAME) >> 16;
        }
        let with_expiry = self.0 & Self::WITH_EXPIRY != 0;
        let [physical, _] = halves(word(SHORT_WORDS + usize::from(with_expiry)));
        u64::from(u32::from_ne_bytes(physical))
    }
}

/// Returns the bytes of a word as they lie in memory.
#[inline]
fn halves(word: u64) -> [[u8; 4]; 2] {
    let [a, b, c, d, e, f, g, h] = word.to_ne_bytes();
    [[a, b, c, d], [e, f, g, h]]
}

/// Returns the word of which these are the bytes in memory.
#[inline]
fn word_of([a, b, c, d]: [u8; 4], [e, f, g, h]: [u8; 4]) -> u64 {
    u64::from_ne_bytes([a, b, c, d, e, f, g, h])
}

/// Where key and value lie, in bytes from the beginning of the record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) key_at: usize,
    pub(crate) key_len: usize,
    pub(crate) value_at: usize,
}

impl Layout {
    #[inline]
    fn short(with_expiry: bool, key_len: usize) -> Self {
        let key_at = (SHORT_WORDS + usize::from(with_expiry)) * 8 + PHYSICAL_ID_BYTES;
        Self { key_at, key_len, value_at: key_at + key_len }
    }

    fn wide(with_expiry: bool, key_len: usize) -> Self {
        let key_at = (WIDE_WORDS + usize::from(with_expiry)) * 8;
        Self { key_at, key_len, value_at: key_at + words_of(key_len) * 8 }
    }
}

/// Why a record becomes dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// A newer record of the key is linked.
    Replaced,
    /// The key is gone.
    Removed,
}

/// The content and the capacity of a new record.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Blueprint<'a> {
    /// The id of the key's physical keyspace.
    pub(crate) physical: u64,
    /// The key.
    pub(crate) key: &'a [u8],
    /// The value.
    pub(crate) value: &'a [u8],
    /// The expiry time; 0 = never.
    pub(crate) expire_at: u64,
    /// Whether the record can get an expiry in place, even if it has none yet.
    pub(crate) has_room_for_expiry: bool,
    /// Bytes the value may grow to in place.
    pub(crate) capacity: usize,
    /// Whether the record says that the key is absent.
    pub(crate) is_tombstone: bool,
    /// Whether the value is a manifest.
    pub(crate) is_long: bool,
}

/// Whether a new record starts out latched by its writer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Born {
    /// The record is readable as soon as it is linked.
    Free,
    /// The writer has more to do between linking the record and making it visible.
    Latched,
}

impl Blueprint<'_> {
    /// Returns the words the record takes.
    #[inline]
    pub(crate) fn words(&self) -> usize {
        self.short_words().unwrap_or_else(|| self.words_behind(Layout::wide))
    }

    /// Returns the words of a short record; `None` if it has to be a wide one.
    #[inline]
    fn short_words(&self) -> Option<usize> {
        let words = self.words_behind(Layout::short);
        let is_short = self.key.len() <= usize::from(u8::MAX)
            && self.physical <= u64::from(u32::MAX)
            && words <= SHORT_RECORD_WORDS_MAX;
        is_short.then_some(words)
    }

    #[inline]
    fn with_expiry(&self) -> bool {
        self.expire_at != 0 || self.has_room_for_expiry
    }

    #[inline]
    fn words_behind(&self, layout: fn(bool, usize) -> Layout) -> usize {
        let value_at = layout(self.with_expiry(), self.key.len()).value_at;
        words_of(value_at + self.capacity.max(self.value.len()))
    }
}

/// A consistent copy's metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Copied {
    /// Bytes of the value.
    pub(crate) value_len: usize,
    /// The expiry time; 0 = never.
    pub(crate) expire_at: u64,
    /// Whether the copy is a manifest in place of the value.
    pub(crate) is_long: bool,
}

/// The sizes of a record at one version.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub(crate) version: u64,
    pub(crate) value_len: usize,
    /// The length in bytes to which the value can grow in place.
    capacity: usize,
    /// The expiry time; 0 = never.
    pub(crate) expire_at: u64,
    has_room_for_expiry: bool,
}

impl Shape {
    /// Returns whether the value and the expiry can be written in place. A record that has reached
    /// the highest version must be replaced instead, so that versions never wrap around.
    #[inline]
    pub(crate) fn fits(&self, value_len: usize, expire_at: u64) -> bool {
        value_len <= self.capacity
            && (expire_at == 0 || self.has_room_for_expiry)
            && self.version != u64::from(u32::MAX)
    }
}

/// Why nothing was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unreadable {
    /// The record is dead: look in the index again.
    Dead,
    /// The record says that its key is absent.
    Tombstone,
    /// A writer held the latch for too long: try again later.
    Latched,
}

/// A record; `words` begin with it and may go on after it.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    words: &'a [AtomicU64],
}

impl<'a> Record<'a> {
    /// Returns the record at the beginning of `words`.
    #[inline]
    pub(crate) fn at(words: &'a [AtomicU64]) -> Self {
        Self { words }
    }

    /// Prefetches the first cache lines of the record. The first line has the value's offset, so
    /// without this the cache misses would come one after the other.
    #[inline]
    pub(crate) fn prefetch(&self) {
        for line in 0..PREFETCHED_LINES {
            if let Some(word) = self.words.get(line * LINE_WORDS) {
                prefetch(word);
            }
        }
    }

    /// Prefetches the part of the value that [`prefetch`](Self::prefetch) leaves out. Waits for the
    /// record's first line.
    #[inline]
    pub(crate) fn prefetch_value(&self) {
        let header = self.header();
        let len = header.value_len(self.word(STATE)).min(PREFETCHED_VALUE_BYTES);
        let end = words_of(self.layout(header).value_at + len);
        let rest = self.words.get(PREFETCHED_LINES * LINE_WORDS..end).unwrap_or_default();
        rest.iter().step_by(LINE_WORDS).chain(rest.last()).for_each(prefetch);
    }

    /// Prefetches for a scan of the page, guessing that the next records have the size of this one.
    #[inline]
    pub(crate) fn prefetch_later_records(&self) {
        if let Some(word) = self.words.get(self.size_words() * SCAN_AHEAD) {
            prefetch(word);
        }
    }

    /// Returns the words from the beginning of the record to the end of its page.
    pub(crate) fn words(&self) -> &'a [AtomicU64] {
        self.words
    }

    /// Writes the end-of-page marker: a record of size 0.
    pub(crate) fn write_end_of_page(words: &[AtomicU64]) {
        for (word, mark) in words.iter().zip([Header::SHORT, 0]) {
            word.store(mark, Ordering::Release);
        }
    }

    /// Returns the word at `index`, or 0 beyond the page. Only an end-of-page marker can be cut off
    /// like that.
    fn word(&self, index: usize) -> u64 {
        self.words.get(index).map_or(0, |word| word.load(Ordering::Relaxed))
    }

    /// Returns the words of the record; 0 if there is none.
    #[inline]
    pub(crate) fn size_words(&self) -> usize {
        self.header().record_words(self.word(STATE), |index| self.word(index))
    }

    /// Writes a record that no other thread sees yet.
    pub(crate) fn write_new(
        &self,
        blueprint: &Blueprint<'_>,
        previous: LogicalAddress,
        born: Born,
    ) {
        let key = blueprint.key;
        let value = blueprint.value;
        let with_expiry = blueprint.with_expiry();
        let flag = |is_set: bool, flag: u64| if is_set { flag } else { 0 };
        let mut flags = flag(with_expiry, Header::WITH_EXPIRY)
            | flag(blueprint.is_tombstone, Header::TOMBSTONE)
            | flag(blueprint.is_long, Header::LONG)
            | flag(born == Born::Latched, Header::LATCHED);
        let set = |word: usize, value: u64| self.words[word].store(value, Ordering::Relaxed);
        let layout = if let Some(words) = blueprint.short_words() {
            flags |= Header::SHORT | (key.len() as u64) << Header::KEY_LEN_SHIFT;
            set(STATE, (words as u64) << 16 | value.len() as u64);
            let layout = Layout::short(with_expiry, key.len());
            let physical = (blueprint.physical as u32).to_ne_bytes();
            set(layout.key_at / 8, word_of(physical, [0; PHYSICAL_ID_BYTES]));
            layout
        } else {
            set(STATE, value.len() as u64);
            set(NAME, blueprint.physical << 16 | key.len() as u64);
            set(SIZE, blueprint.words() as u64);
            Layout::wide(with_expiry, key.len())
        };
        let header = Header(flags | previous.get());
        if let Some(word) = header.expiry_word() {
            set(word, blueprint.expire_at);
        }
        store_bytes(self.words, layout.key_at, key);
        store_bytes(self.words, layout.value_at, value);
        set(HEADER, header.0);
    }

    /// Sets the chain behind a record that no other thread sees yet.
    pub(crate) fn set_previous(&self, previous: LogicalAddress) {
        let header = Header(self.words[HEADER].load(Ordering::Relaxed)).with_previous(previous);
        self.words[HEADER].store(header.0, Ordering::Relaxed);
    }

    /// Returns the latch of a record that the caller wrote as [`Born::Latched`].
    pub(crate) fn born_latched(&self) -> Latched<'a> {
        let header = Header(self.words[HEADER].load(Ordering::Relaxed) & !Header::LATCHED);
        Latched { record: *self, header }
    }

    /// Gives a record up that was written but never linked.
    pub(crate) fn abandon(&self) {
        let header = self.words[HEADER].load(Ordering::Relaxed) & !Header::LATCHED;
        self.words[HEADER].store(header | Header::REMOVED, Ordering::Release);
    }

    #[inline]
    pub(crate) fn header(&self) -> Header {
        Header(self.words[HEADER].load(Ordering::Acquire))
    }

    /// Returns the id of the key's physical keyspace.
    #[inline]
    pub(crate) fn physical(&self) -> u64 {
        self.header().physical(|index| self.word(index))
    }

    #[inline(always)]
    fn layout(&self, header: Header) -> Layout {
        header.layout(|index| self.word(index))
    }

    /// Returns whether this is a record of `key` in `physical`.
    #[inline(always)]
    pub(crate) fn is_of(&self, physical: u64, key: &[u8]) -> bool {
        // The key and the physical keyspace never change once the record is linked.
        let header = Header(self.words[HEADER].load(Ordering::Relaxed));
        let layout = self.layout(header);
        if layout.key_len != key.len() {
            return false;
        }
        let words = &self.words[layout.key_at / 8..words_of(layout.key_at + key.len())];
        let Some((front, rest)) = key.split_first_chunk() else {
            return self.is_of_by_bytes(layout, physical, key);
        };
        if !header.is_short() {
            return self.physical() == physical && are_bytes(words, key);
        }
        let [first, words @ ..] = words else { return false };
        u64::from(physical as u32) == physical
            && first.load(Ordering::Relaxed) == word_of((physical as u32).to_ne_bytes(), *front)
            && are_bytes(words, rest)
    }

    /// As [`is_of`](Self::is_of), for a key shorter than the four bytes that share a word with the
    /// physical keyspace id.
    #[cold]
    fn is_of_by_bytes(&self, layout: Layout, physical: u64, key: &[u8]) -> bool {
        let mut bytes = Vec::with_capacity(8);
        append_bytes(self.words, layout.key_at, key.len(), &mut bytes);
        self.physical() == physical && bytes == key
    }

    /// Copies the key to the end of `out`.
    pub(crate) fn copy_key(&self, out: &mut Vec<u8>) {
        let Layout { key_at, key_len, .. } = self.layout(self.header());
        append_bytes(self.words, key_at, key_len, out);
    }

    /// Appends a consistent copy of the value to `out`: no word of it is of a later write than
    /// another.
    #[inline(always)]
    pub(crate) fn read(&self, out: &mut Vec<u8>) -> Result<Copied, Unreadable> {
        self.read_with(out, |header, state, out| self.copy(header, state, out))
    }

    /// As [`read`](Self::read), but copies only [some spans](copied_spans).
    #[inline]
    pub(crate) fn read_spans(
        &self,
        spans: &[Span],
        out: &mut Vec<u8>,
    ) -> Result<Copied, Unreadable> {
        self.read_with(out, |header, state, out| self.copy_spans(header, state, spans, out))
    }

    /// Runs a read of what the record's latch protects, without taking the latch. Returns `None` if
    /// the record was dead, latched or written meanwhile.
    pub(crate) fn unless_written<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        let is_at_rest = |header: Header| !header.is_dead() && !header.is_latched();
        // The latch may be that of another reader. Giving up at once would keep all of them on it.
        let mut backoff = Backoff::default();
        while self.header().is_latched() && backoff.waits() < MAX_READ_WAITS {
            backoff.wait();
        }
        if !is_at_rest(self.header()) {
            return None;
        }
        let state = self.words[STATE].load(Ordering::Acquire);
        let result = read();
        fence(Ordering::Acquire);
        let is_unchanged =
            is_at_rest(self.header()) && self.words[STATE].load(Ordering::Relaxed) == state;
        is_unchanged.then_some(result)
    }

    #[inline(always)]
    fn read_with(
        &self,
        out: &mut Vec<u8>,
        copy: impl Fn(Header, u64, &mut Vec<u8>) -> Copied,
    ) -> Result<Copied, Unreadable> {
        let mut backoff = Backoff::default();
        loop {
            let header = self.header();
            let start = out.len();
            if header.is_dead() {
                return Err(Unreadable::Dead);
            }
            if !header.is_latched() {
                let state = self.words[STATE].load(Ordering::Acquire);
                let copied = copy(header, state, out);
                fence(Ordering::Acquire);
                // A whole write may lie between the first two loads, so the flags are compared,
                // too.
                let flags = Header::LATCHED | Header::TOMBSTONE | Header::LONG;
                let is_torn = (self.header().0 ^ header.0) & flags != 0
                    || self.words[STATE].load(Ordering::Relaxed) != state;
                if !is_torn && !header.is_tombstone() {
                    return Ok(copied);
                }
                out.truncate(start);
                if !is_torn {
                    return Err(Unreadable::Tombstone);
                }
            }
            if backoff.waits() >= MAX_READ_WAITS {
                return Err(Unreadable::Latched);
            }
            backoff.wait();
        }
    }

    #[inline]
    fn copy_spans(&self, header: Header, state: u64, spans: &[Span], out: &mut Vec<u8>) -> Copied {
        let value_len = header.value_len(state);
        let value_at = self.layout(header).value_at;
        for range in copied_spans(spans, value_len).iter().map(|span| span.within(value_len)) {
            append_bytes(self.words, value_at + range.start, range.len(), out);
        }
        Copied { value_len, expire_at: self.expire_at(header), is_long: header.is_long() }
    }

    /// Returns whether the value is at least this long, and the record has a version left. The
    /// caller keeps other threads from editing it.
    pub(crate) fn takes_edits_of(&self, value_len: usize) -> bool {
        let state = self.word(STATE);
        self.header().value_len(state) >= value_len && state >> 32 != u64::from(u32::MAX)
    }

    #[inline(always)]
    fn copy(&self, header: Header, state: u64, out: &mut Vec<u8>) -> Copied {
        let value_len = header.value_len(state);
        let value_at = self.layout(header).value_at;
        let expire_at = self.expire_at(header);
        append_bytes(self.words, value_at, value_len, out);
        Copied { value_len, expire_at, is_long: header.is_long() }
    }

    /// Returns the expiry time (0 = never), read without the latch and so possibly stale.
    pub(crate) fn expiry(&self) -> u64 {
        self.expire_at(self.header())
    }

    #[inline]
    fn expire_at(&self, header: Header) -> u64 {
        header.expiry_word().map_or(0, |word| self.words[word].load(Ordering::Relaxed))
    }

    /// Returns what a write in place needs to know, without the latch. `None` unless the record has
    /// a value of its own. All of it holds while the record keeps that version and is not dead.
    #[inline]
    pub(crate) fn shape(&self) -> Option<Shape> {
        // The state first: a writer stores it before the flags, so the flags cannot be older.
        let state = self.words[STATE].load(Ordering::Acquire);
        let header = self.header();
        if header.is_latched() || header.is_dead() || header.is_tombstone() || header.is_long() {
            return None;
        }
        Some(self.shape_of(header, state))
    }

    #[inline(always)]
    fn shape_of(&self, header: Header, state: u64) -> Shape {
        let words = header.record_words(state, |index| self.word(index));
        Shape {
            version: state >> 32,
            value_len: header.value_len(state),
            capacity: words * 8 - self.layout(header).value_at,
            expire_at: self.expire_at(header),
            has_room_for_expiry: header.expiry_word().is_some(),
        }
    }

    /// Takes the record's latch; `None` if it is dead.
    #[inline]
    pub(crate) fn latch(&self) -> Option<Latched<'a>> {
        let mut backoff = Backoff::default();
        loop {
            if let Some(latched) = self.try_latch() {
                return Some(latched);
            }
            if self.header().is_dead() {
                return None;
            }
            backoff.wait();
        }
    }

    /// Takes the record's latch, unless it is dead or another thread uses it.
    #[inline(always)]
    pub(crate) fn try_latch(&self) -> Option<Latched<'a>> {
        let header = self.header();
        if header.is_dead() || header.is_latched() {
            return None;
        }
        let latched = header.0 | Header::LATCHED;
        self.words[HEADER]
            .compare_exchange(header.0, latched, Ordering::AcqRel, Ordering::Relaxed)
            .ok()?;
        // The writes that follow must not be seen before the latch bit.
        fence(Ordering::Release);
        Some(Latched { record: *self, header })
    }

    /// Takes a dead successor out of the chain: `previous` becomes `next` if it was `dead`.
    pub(crate) fn unlink(&self, dead: LogicalAddress, next: LogicalAddress) -> bool {
        let header = self.header();
        !header.is_latched()
            && !header.is_dead()
            && header.previous() == dead
            && self.words[HEADER]
                .compare_exchange(
                    header.0,
                    header.with_previous(next).0,
                    Ordering::AcqRel,
                    Ordering::Relaxed,
                )
                .is_ok()
    }
}

/// The latch of a record, given back when dropped.
pub(crate) struct Latched<'a> {
    record: Record<'a>,
    /// The header as it will be without the latch.
    header: Header,
}

impl<'a> Latched<'a> {
    /// Returns the record.
    pub(crate) fn record(&self) -> Record<'a> {
        self.record
    }

    /// Returns the next older record of the chain; it stays so under the latch.
    pub(crate) fn previous(&self) -> LogicalAddress {
        self.header.previous()
    }

    /// Gives the record another chain behind it.
    pub(crate) fn set_previous(&mut self, previous: LogicalAddress) {
        self.header = self.header.with_previous(previous);
    }

    /// Returns the expiry time; 0 = never.
    pub(crate) fn expire_at(&self) -> u64 {
        self.record.expire_at(self.header)
    }

    /// Returns the expiry of the key; 0 if it has none, or is absent.
    #[inline]
    pub(crate) fn key_expiry(&self) -> u64 {
        if self.is_tombstone() { 0 } else { self.expire_at() }
    }

    /// Appends the value to `out`.
    pub(crate) fn copy_value(&self, out: &mut Vec<u8>) -> Copied {
        self.record.copy(self.header, self.state(), out)
    }

    /// Appends [some spans](copied_spans) of the value to `out`.
    pub(crate) fn copy_spans(&self, spans: &[Span], out: &mut Vec<u8>) -> Copied {
        self.record.copy_spans(self.header, self.state(), spans, out)
    }

    pub(crate) fn key_len(&self) -> usize {
        self.record.layout(self.header).key_len
    }

    /// Returns the length in bytes to which the value can grow in place.
    #[inline]
    pub(crate) fn capacity(&self) -> usize {
        self.record.size_words() * 8 - self.record.layout(self.header).value_at
    }

    /// Returns the length of the value in bytes.
    pub(crate) fn value_len(&self) -> usize {
        self.header.value_len(self.state())
    }

    /// Returns whether the record says that its key is absent.
    pub(crate) fn is_tombstone(&self) -> bool {
        self.header.is_tombstone()
    }

    /// Returns whether the record holds a manifest in place of its value.
    pub(crate) fn is_long(&self) -> bool {
        self.header.is_long()
    }

    /// See [`Shape::fits`].
    #[inline]
    pub(crate) fn fits(&self, value_len: usize, expire_at: u64) -> bool {
        self.record.shape_of(self.header, self.state()).fits(value_len, expire_at)
    }

    fn state(&self) -> u64 {
        self.record.words[STATE].load(Ordering::Relaxed)
    }

    /// Returns a number that changes with each write in place.
    pub(crate) fn version(&self) -> u64 {
        self.state() >> 32
    }

    /// Begins an edit: gives the record its next version and an expiry, and fills the value up to
    /// `len` with zeros. They must [fit](Self::fits).
    pub(crate) fn lengthen(&mut self, len: usize, expire_at: u64) {
        debug_assert!(self.fits(len, expire_at) && len >= self.value_len());
        self.write_zeros(self.value_len()..len);
        self.set_expiry(expire_at);
        self.set_state(len);
    }

    fn write_zeros(&mut self, range: Range<usize>) {
        const ZEROS: [u8; 256] = [0; 256];
        for at in range.clone().step_by(ZEROS.len()) {
            self.write(at, &ZEROS[..ZEROS.len().min(range.end - at)]);
        }
    }

    /// Overwrites bytes of the value, after [`lengthen`](Self::lengthen).
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        debug_assert!(offset + bytes.len() <= self.capacity());
        write_bytes(self.record.words, self.record.layout(self.header).value_at + offset, bytes);
    }

    /// Edits the value in place. It must fit after each splice.
    #[inline]
    pub(crate) fn splice(&mut self, splices: Splices<'_>, expire_at: u64) {
        let words = self.record.words;
        let value_at = self.record.layout(self.header).value_at;
        let mut len = self.value_len();
        for splice in splices.iter() {
            debug_assert!(self.fits(splice.len_after(len), expire_at));
            let tail_len = splice.tail_len(len);
            let from = len - tail_len;
            let to = splice.offset + splice.inserted.len();
            if splice.offset > len {
                self.write_zeros(len..splice.offset);
            } else if from != to {
                move_bytes(words, value_at + from, value_at + to, tail_len);
            }
            write_bytes(words, value_at + splice.offset, splice.inserted);
            len = to + tail_len;
        }
        clear_rest_of_word(words, value_at + len);
        self.set_expiry(expire_at);
        self.set_state(len);
    }

    fn set_expiry(&self, expire_at: u64) {
        if let Some(word) = self.header.expiry_word() {
            self.record.words[word].store(expire_at, Ordering::Relaxed);
        }
    }

    /// Overwrites the value and the expiry in place. They must [fit](Self::fits). A long record
    /// stays long, so its new value must be a manifest.
    #[inline]
    pub(crate) fn overwrite(&mut self, value: &[u8], expire_at: u64) {
        debug_assert!(self.fits(value.len(), expire_at), "what does not fit is not overwritten");
        self.set_expiry(expire_at);
        store_bytes(self.record.words, self.record.layout(self.header).value_at, value);
        self.set_state(value.len());
        self.header.0 &= !Header::TOMBSTONE;
    }

    /// Makes the record a tombstone where it is; the empty value [fits](Self::fits).
    pub(crate) fn bury(&mut self) {
        self.set_state(0);
        self.header.0 |= Header::TOMBSTONE;
        self.header.0 &= !Header::LONG;
    }

    fn set_state(&self, value_len: usize) {
        let record_words = if self.header.is_short() { self.state() & 0xffff_0000 } else { 0 };
        let state = (self.version() + 1) << 32 | record_words | value_len as u64;
        self.record.words[STATE].store(state, Ordering::Release);
    }

    /// Marks the record dead and releases the latch.
    pub(crate) fn end(mut self, end: End) {
        self.header.0 |= match end {
            End::Replaced => Header::REPLACED,
            End::Removed => Header::REMOVED,
        };
    }
}

impl Drop for Latched<'_> {
    fn drop(&mut self) {
        self.record.words[HEADER].store(self.header.0, Ordering::Release);
    }
}

/// Returns the bytes of all spans of a value together.
#[inline]
pub(crate) fn packed_len(spans: &[Span], value_len: usize) -> usize {
    spans.iter().fold(0, |sum, span| sum.saturating_add(span.within(value_len).len()))
}

/// Returns the spans that a read copies, one after the other. For spans that overlap much it copies
/// the whole value instead, which bounds the copy.
#[inline]
pub(crate) fn copied_spans(spans: &[Span], value_len: usize) -> &[Span] {
    if packed_len(spans, value_len) <= value_len { spans } else { &[Span::ALL] }
}

/// Returns whether `words` hold `bytes`, ignoring the padding of the last word.
#[inline(always)]
fn are_bytes(words: &[AtomicU64], bytes: &[u8]) -> bool {
    let (chunks, tail) = bytes.as_chunks::<8>();
    let is_whole = chunks
        .iter()
        .zip(words)
        .all(|(chunk, word)| word.load(Ordering::Relaxed) == u64::from_ne_bytes(*chunk));
    // Not `starts_with`, which would call `memcmp` for these few bytes.
    let is_tail = |word: &AtomicU64| {
        word.load(Ordering::Relaxed).to_ne_bytes().iter().zip(tail).all(|(a, b)| a == b)
    };
    is_whole && (tail.is_empty() || words.last().is_some_and(is_tail))
}

/// Stores `bytes` from the byte `at` on. What lies before them stays; the rest of the last word
/// becomes zero.
#[inline]
fn store_bytes(words: &[AtomicU64], at: usize, bytes: &[u8]) {
    // First, since a load of the word right after the copy would have to wait for its stores.
    clear_rest_of_word(words, at + bytes.len());
    write_bytes(words, at, bytes);
}

/// Sets the bytes from `at` up to the next word to zero.
#[inline]
fn clear_rest_of_word(words: &[AtomicU64], at: usize) {
    if !at.is_multiple_of(8) {
        let kept = u64::from_ne_bytes((!(u64::MAX << (at % 8 * 8))).to_le_bytes());
        let word = &words[at / 8];
        word.store(word.load(Ordering::Relaxed) & kept, Ordering::Relaxed);
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests;
