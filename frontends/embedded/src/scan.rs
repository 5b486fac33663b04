//! [`Scan`]: a stream over the entries of a range of keys, in order.

use std::ops::{Bound, Range, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive};

use bytes::Bytes;
use ferrokit_engine::{Direction, Entry, Error as EngineError, KeyRange, ReadOptions, ScanLimits};
use ferrokit_redis::pace::{note_work, pause};
use ferrokit_redis::{Refusal, Tally};

use crate::chunks::{Chunk, Chunks, Fetch, stream_of_chunks};
use crate::error::Result;
use crate::handle::Ferrokit;
use crate::operations::owned;
use crate::paged_strings::{FoundString, PageReader};

/// The default number of entries in a chunk.
pub(crate) const CHUNK_ENTRIES: usize = 256;
/// The most entries in a chunk. Other tasks of the thread wait while it is read.
pub(crate) const CHUNK_ENTRIES_MAX: usize = 1000;
/// Key and value bytes in a chunk.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// What a scan can range over: `..`, `"a".."b"`, `"a"..="b"`, `"a"..`, `.."b"`, a [`KeyRange`].
pub trait IntoKeyRange {
    /// The range of keys.
    fn into_key_range(self) -> KeyRange;
}

impl IntoKeyRange for KeyRange {
    fn into_key_range(self) -> KeyRange {
        self
    }
}

impl IntoKeyRange for RangeFull {
    fn into_key_range(self) -> KeyRange {
        KeyRange::ALL
    }
}

impl<K: AsRef<[u8]>> IntoKeyRange for Range<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange::half_open(self.start.as_ref(), self.end.as_ref())
    }
}

impl<K: AsRef<[u8]>> IntoKeyRange for RangeInclusive<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange { start: included(self.start()), end: included(self.end()) }
    }
}

impl<K: AsRef<[u8]>> IntoKeyRange for RangeFrom<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange { start: included(&self.start), end: Bound::Unbounded }
    }
}

impl<K: AsRef<[u8]>> IntoKeyRange for RangeTo<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange { start: Bound::Unbounded, end: Bound::Excluded(self.end.as_ref().to_vec()) }
    }
}

impl<K: AsRef<[u8]>> IntoKeyRange for RangeToInclusive<K> {
    fn into_key_range(self) -> KeyRange {
        KeyRange { start: Bound::Unbounded, end: included(&self.end) }
    }
}

fn included(key: &impl AsRef<[u8]>) -> Bound<Vec<u8>> {
    Bound::Included(key.as_ref().to_vec())
}

/// The source of a scan.
#[derive(Clone)]
pub(crate) enum Source {
    Live(Ferrokit),
    Snapshot(crate::Snapshot),
}

impl Source {
    /// Lets the other tasks of this thread run, if this one has worked for long.
    pub(crate) async fn pause(&self) {
        let clock = match self {
            Self::Live(kv) => &kv.shared.store.env().clock,
            Self::Snapshot(snapshot) => &snapshot.clock,
        };
        pause(&**clock).await;
    }
}

#[derive(Clone)]
struct FetchEntries {
    source: Source,
    direction: Direction,
    limits: ScanLimits,
}

impl Fetch for FetchEntries {
    type Item = (Bytes, Bytes);
    type Cursor = KeyRange;

    async fn fetch(self, range: KeyRange) -> Result<Chunk<Self::Item, KeyRange>> {
        self.source.pause().await;
        let (entries, rest) = match &self.source {
            Source::Live(kv) => {
                let mut tally = Tally::default();
                let fetched = self.fetch_live(kv, &range, &mut tally).await;
                kv.settle(tally, fetched).await?
            }
            Source::Snapshot(snapshot) => self.fetch_from(snapshot, &range).await?,
        };
        note_work(entries.len());
        Ok((entries.into(), rest))
    }
}

/// The entries of a chunk, and the range that is left.
type Fetched = (Vec<(Bytes, Bytes)>, Option<KeyRange>);

impl FetchEntries {
    async fn fetch_live(
        &self,
        kv: &Ferrokit,
        range: &KeyRange,
        tally: &mut Tally,
    ) -> Result<Fetched, Refusal> {
        loop {
            let mut found = Vec::new();
            let mut visit = |key: &[u8], entry: Entry<'_>| {
                found.extend(FoundString::of(entry).map(|string| (owned(key), string)));
            };
            let mut db = kv.view(tally);
            let mut rest = db.scan(range, self.direction, self.limits, &mut visit).await?.rest;
            let mut pages = PageReader::new(&**kv.engine(), ReadOptions::APPLIED);
            let error = match pages.chunk(found, (range, self.direction), &mut rest).await {
                Ok(entries) => {
                    db.tally().join(pages.ticket);
                    return Ok((entries, rest));
                }
                Err(error) => error,
            };
            // A writer may have replaced the string since the scan. If not, this read fails too.
            let Some(key) = pages.missing else { return Err(error.into()) };
            db.key_info(&key).await?;
        }
    }

    async fn fetch_from(&self, snapshot: &crate::Snapshot, range: &KeyRange) -> Result<Fetched> {
        let ordered = snapshot.view.as_ordered().ok_or_else(|| no_order("snapshot"))?;
        let Self { direction, limits, .. } = *self;
        let options = ReadOptions::default();
        let mut found = Vec::new();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            found.extend(FoundString::of(entry).map(|string| (owned(key), string)));
        };
        let scan =
            ordered.scan_with(snapshot.keyspace, range, direction, limits, &options, &mut visit);
        let mut rest = scan.await?.rest;
        let entries = snapshot.pages().chunk(found, (range, direction), &mut rest).await?;
        Ok((entries, rest))
    }
}

#[cold]
pub(crate) fn no_order(engine: &str) -> EngineError {
    EngineError::unsupported("scan", format!("the keys of \"{engine}\" have no order; try keys()"))
}

/// A [`Stream`](futures_core::Stream) of keys and values, in key order or backwards.
///
/// The entries are read in chunks, when they are needed. Each chunk is consistent in itself; the
/// scan of a [`Snapshot`](crate::Snapshot) is consistent as a whole. Keys that do not hold a string
/// are skipped.
pub struct Scan {
    chunks: Chunks<FetchEntries>,
}

stream_of_chunks!(Scan, (Bytes, Bytes));

impl Scan {
    pub(crate) fn new(source: Source, range: KeyRange) -> Self {
        let limits = ScanLimits { entries: CHUNK_ENTRIES, bytes: CHUNK_BYTES };
        let fetch = FetchEntries { source, direction: Direction::Forward, limits };
        Self { chunks: Chunks::new(fetch, range) }
    }

    /// Scans from the greatest key down. Call it before the first entry is read; later it reverses
    /// the scan of what is left of the range.
    #[must_use]
    pub fn reversed(mut self) -> Self {
        self.chunks.fetch.direction = Direction::Backward;
        self
    }

    /// The number of entries that are read at a time, from 1 to 1,000. The default is 256. Use few
    /// if only the first entries are needed. A chunk has about 1 MiB at most.
    #[must_use]
    pub fn chunk_entries(mut self, entries: usize) -> Self {
        self.chunks.fetch.limits.entries = entries.clamp(1, CHUNK_ENTRIES_MAX);
        self
    }
}

impl Ferrokit {
    /// The strings of a range of keys, in key order.
    ///
    /// **It skips every key that holds no string**, such as a collection or a table.
    /// [`keys`](Self::keys) lists the keys of all types.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.mset([("a", "1"), ("b", "2"), ("c", "3")]).await?;
    /// let mut entries = kv.scan("a".."c")?;
    /// while let Some(entry) = entries.next().await {
    ///     let (key, value) = entry?;
    ///     println!("{key:?} {value:?}");
    /// }
    /// let last = kv.scan(..)?.reversed().chunk_entries(1).next().await.transpose()?;
    /// assert_eq!(last, Some(("c".into(), "3".into())));
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    ///
    /// # Errors
    /// `Unsupported` if the engine is unordered: use a [table](crate::table) or
    /// [`keys`](Self::keys).
    pub fn scan(&self, range: impl IntoKeyRange) -> Result<Scan> {
        if self.engine().as_ordered().is_none() {
            return Err(no_order(self.capabilities().engine).into());
        }
        Ok(Scan::new(Source::Live(self.clone()), range.into_key_range()))
    }

    /// The strings whose keys begin with `prefix`, in key order. It skips collections and tables.
    ///
    /// # Errors
    /// As [`scan`](Self::scan).
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Scan> {
        self.scan(KeyRange::prefix(prefix.as_ref()))
    }
}

impl crate::Snapshot {
    /// The strings of a range of keys in this snapshot, in key order. It skips collections and
    /// tables.
    ///
    /// # Errors
    /// `Unsupported` if the engine is unordered.
    pub fn scan(&self, range: impl IntoKeyRange) -> Result<Scan> {
        if self.view.as_ordered().is_none() {
            return Err(no_order("snapshot").into());
        }
        let source = Source::Snapshot(self.clone());
        Ok(Scan::new(source, range.into_key_range()))
    }

    /// Like [`scan`](Self::scan), for the keys that begin with `prefix`.
    ///
    /// # Errors
    /// As [`scan`](Self::scan).
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Scan> {
        self.scan(KeyRange::prefix(prefix.as_ref()))
    }
}
