//! [`Backend`]: what stands behind the gRPC service, one machine or a cluster. All results are durable
//! before they are returned.

use bytes::Bytes;
use ferrokit_engine::{Direction, KeyRange, KeyspaceId, ScanLimits, Sequence, Stats};
use ferrokit_proto::v1::{BackupResponse, KeyValue, Range};
use futures_util::stream::{BoxStream, TryStreamExt, try_unfold};
use tonic::{Result, Status, async_trait};

use crate::commit::Commit;
use crate::journal::{Batch, Excerpt};
use crate::store::Store;

/// The size of one message of a range or a backup.
pub(crate) const PAGE: ScanLimits = ScanLimits { entries: 1024, bytes: 64 << 10 };

/// A stream that holds no lock between two items.
pub(crate) type Pages<T> = BoxStream<'static, Result<T>>;

#[async_trait]
pub(crate) trait Backend: Send + Sync {
    /// The engine of this node.
    fn store(&self) -> &Store;

    /// Identifies the data. All nodes of a cluster have the same.
    fn store_id(&self) -> Bytes;

    fn stats(&self) -> Stats;

    /// The metrics of the cluster. It waits for nothing.
    fn cluster_gauges(&self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }

    /// Why the node has failed, or refuses writes for now.
    fn problem(&self) -> Option<String>;

    /// Refuses every call once the node has left its cluster.
    fn admit(&self) -> Result<()> {
        Ok(())
    }

    /// A timestamp that includes every acknowledged write. A double holds it exactly.
    async fn read_timestamp(&self) -> Result<Sequence>;

    /// Reads at a timestamp, or the newest value.
    async fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        at: Option<Sequence>,
    ) -> Result<Option<Bytes>>;

    /// Returns some entries, possibly none, and the rest of the range.
    async fn scan(&self, scan: &Scan) -> Result<(Vec<KeyValue>, Option<KeyRange>)>;

    /// The value of a key now, and after writes of it.
    fn watch(&self, keyspace: KeyspaceId, key: Bytes) -> Pages<Option<Bytes>>;

    /// A timestamp that includes every acknowledged write. Unlike a read timestamp it keeps no
    /// versions. It fails if the node has no journal.
    async fn journal_timestamp(&self) -> Result<Sequence>;

    /// The first commits of an excerpt, whose end is at most a `journal_timestamp`.
    async fn commits(&self, excerpt: &Excerpt) -> Result<Batch>;

    /// Waits until there may be a commit in `range` after a timestamp, and about a second at most.
    /// `misses` counts the waits since the caller has last found one.
    async fn await_commit(&self, keyspace: KeyspaceId, range: &Range, after: u64, misses: u32);

    /// One state of the namespaces that are open to clients.
    async fn dump(&self) -> Result<Pages<BackupResponse>>;

    /// Stores a value, or removes the key.
    async fn write(&self, keyspace: KeyspaceId, key: &[u8], value: Option<Bytes>) -> Result<()>;

    async fn clear_range(&self, keyspace: KeyspaceId, range: Range) -> Result<()>;

    /// Returns the commit's timestamp, if it has written. The future must run to its end.
    async fn commit(&self, commit: Commit) -> Result<Option<Sequence>>;

    /// Does the chores of the node, for ever.
    async fn maintain(&self);

    /// Closes the engine, after all calls have ended.
    async fn close(&self) -> ferrokit_engine::Result<()>;
}

/// Ends a stream with `refusal` once that completes.
pub(crate) fn until_refused<T: Send + 'static>(
    pages: Pages<T>,
    refusal: impl Future<Output = Status> + Send + 'static,
) -> Pages<T> {
    Box::pin(try_unfold((pages, Box::pin(refusal)), |(mut pages, mut refusal)| async move {
        let page = tokio::select! {
            biased;
            status = &mut refusal => return Err(status),
            page = pages.try_next() => page?,
        };
        Ok(page.map(|page| (page, (pages, refusal))))
    }))
}

pub(crate) struct Scan {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) range: KeyRange,
    pub(crate) direction: Direction,
    /// The backend returns no more than a [`PAGE`] of it.
    pub(crate) wanted: ScanLimits,
    pub(crate) at: Sequence,
}

impl Scan {
    /// The limits of the next page.
    pub(crate) fn page(&self) -> ScanLimits {
        let ScanLimits { entries, bytes } = self.wanted;
        ScanLimits { entries: entries.min(PAGE.entries), bytes: bytes.min(PAGE.bytes) }
    }
}
