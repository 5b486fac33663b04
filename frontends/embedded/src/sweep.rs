//! [`Keys`]: a stream over the keys of a database, unordered.

use std::collections::VecDeque;

use bytes::Bytes;
use ferrokit_engine::{Entry, ReadOptions, SweepCursor, skipping_damage};
use ferrokit_redis::pace::note_work;
use ferrokit_redis::types::KeyType;
use ferrokit_redis::{Tally, glob};

use crate::chunks::{Chunk, Chunks, Fetch, stream_of_chunks};
use crate::error::Result;
use crate::handle::Ferrokit;
use crate::operations::owned;
use crate::scan::Source;

/// Keys in a chunk.
const CHUNK_KEYS: usize = 256;

#[derive(Clone)]
struct FetchKeys {
    source: Source,
    pattern: Option<Bytes>,
    key_type: Option<KeyType>,
}

impl Fetch for FetchKeys {
    type Item = Bytes;
    type Cursor = SweepCursor;

    async fn fetch(self, cursor: SweepCursor) -> Result<Chunk<Bytes, SweepCursor>> {
        self.source.pause().await;
        let mut keys = VecDeque::new();
        let pattern = self.pattern.as_deref();
        let mut visit = |key: &[u8], entry: Entry<'_>| {
            let may_have = |wanted| entry.value.is_empty() || KeyType::of(entry.value) == wanted;
            if self.key_type.is_none_or(may_have)
                && pattern.is_none_or(|pattern| glob::matches(pattern, key))
            {
                keys.push_back(owned(key));
            }
        };
        let next = match &self.source {
            Source::Live(kv) => {
                let mut tally = Tally::default();
                let swept =
                    kv.view(&mut tally).sweep_readable_keys(&cursor, CHUNK_KEYS, &mut visit).await;
                kv.settle(tally, swept).await?.next
            }
            Source::Snapshot(snapshot) => {
                let view = &snapshot.view;
                let options = ReadOptions::default();
                let sweep = async {
                    view.sweep(snapshot.keyspace, &cursor, CHUNK_KEYS, &options, &mut visit).await
                };
                skipping_damage(sweep).await.0?.next
            }
        };
        note_work(CHUNK_KEYS);
        Ok((keys, next))
    }
}

/// A [`Stream`](futures_core::Stream) of the keys of a database, in an order that depends on the
/// engine.
///
/// A key that exists from the beginning to the end is returned at least once, possibly more often.
/// A key that is added or removed meanwhile may be missing. The stream ends even under constant
/// writes. It goes on past damaged keys, which the statistic `damaged_blocks` shows.
pub struct Keys {
    chunks: Chunks<FetchKeys>,
}

stream_of_chunks!(Keys, Bytes);

impl Keys {
    fn new(source: Source) -> Self {
        let fetch = FetchKeys { source, pattern: None, key_type: None };
        Self { chunks: Chunks::new(fetch, SweepCursor::start()) }
    }

    /// Returns only keys that match a glob pattern of Redis: `*`, `?`, `[a-z]`, `[^a-z]`, `\x`.
    #[must_use]
    pub fn matching(mut self, pattern: impl Into<Bytes>) -> Self {
        self.chunks.fetch.pattern = Some(pattern.into());
        self
    }

    /// Skips the keys of other types, as far as the sweep has their values at hand.
    pub(crate) fn possibly_of_type(mut self, key_type: KeyType) -> Self {
        self.chunks.fetch.key_type = Some(key_type);
        self
    }
}

impl Ferrokit {
    /// All keys of the database, unordered: those of strings, collections, tables and documents.
    /// Every engine supports this. [`type_name`](Self::type_name) tells what a key holds.
    ///
    /// ```
    /// # ferrokit::block_on(async {
    /// let kv = ferrokit::open("memory:").await?;
    /// kv.mset([("user:1", "ada"), ("user:2", "bob"), ("visits", "7")]).await?;
    /// let mut users = kv.keys().matching("user:*");
    /// while let Some(key) = users.next().await {
    ///     println!("{:?}", key?);
    /// }
    /// # kv.close().await
    /// # }).unwrap();
    /// ```
    pub fn keys(&self) -> Keys {
        Keys::new(Source::Live(self.clone()))
    }
}

impl crate::Snapshot {
    /// The keys of the database in this snapshot, unordered.
    pub fn keys(&self) -> Keys {
        Keys::new(Source::Snapshot(self.clone()))
    }
}
