//! [`Storage`]: the data of a shard. All results are durable before they are returned.

mod apply;
mod dump;
mod forgotten;
mod health;
mod local;
mod open;
mod records;

use bytes::Bytes;
use ferrokit_engine::{Direction, KeyRange, KeyspaceId, ScanLimits, Sequence, Stats, UnixMillis};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::{BackupResponse, KeyValue, Limits, Namespace, Range};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use tonic::{Result, async_trait};

pub(crate) use self::local::LocalStorage;
use crate::commit::Commit;

/// How far the time of a transaction id may be from the node's.
pub(crate) const ID_RETENTION_MS: u64 = 5 * 60_000;

/// The size of one message of a range or a backup.
pub(crate) const PAGE: ScanLimits = ScanLimits { entries: 1024, bytes: 64 << 10 };

pub(crate) const fn keyspace_of(namespace: Namespace) -> KeyspaceId {
    KeyspaceId(namespace as u32)
}

#[async_trait]
pub(crate) trait Storage: Send + Sync {
    fn description(&self) -> &Description;

    fn stats(&self) -> Stats;

    /// Why the storage has failed, or refuses writes for now.
    fn problem(&self) -> Option<String>;

    /// Finds out whether writes are still refused. It may wait as long as a write.
    async fn review_health(&self);

    /// A timestamp at or after the last commit. A double holds it exactly.
    async fn last_timestamp(&self) -> Result<Sequence>;

    /// Gives all later commits greater timestamps, also after a restart.
    async fn advance_to(&self, timestamp: Sequence) -> Result<()>;

    /// Keeps all versions from a new timestamp on, which is above every earlier one.
    async fn retain(&self) -> Result<Retained>;

    /// Whether older versions are near their limit.
    fn is_crowded(&self) -> bool;

    /// Frees the versions that are no longer retained.
    async fn collect(&self);

    /// Reads at a retained timestamp, or the newest value.
    async fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        at: Option<Sequence>,
    ) -> Result<Option<Bytes>>;

    /// Returns some entries, possibly none, and the rest of the range.
    async fn scan(&self, scan: &Scan) -> Result<(Vec<KeyValue>, Option<KeyRange>)>;

    /// Returns the newest value, and a future that completes after the next write.
    async fn watch(&self, keyspace: KeyspaceId, key: &[u8]) -> Result<(Option<Bytes>, Change)>;

    /// One state of the namespaces that are open to clients.
    async fn dump(&self) -> Result<BoxStream<'static, Result<BackupResponse>>>;

    async fn set(&self, keyspace: KeyspaceId, key: &[u8], value: &[u8]) -> Result<()>;

    async fn clear(&self, keyspace: KeyspaceId, key: &[u8]) -> Result<()>;

    async fn clear_range(&self, keyspace: KeyspaceId, range: Range) -> Result<()>;

    /// Validates a commit, and writes it together with the record of its id.
    async fn apply(&self, commit: Commit) -> Result<Option<Sequence>>;

    /// The versionstamp of the commit with this id, until the id is forgotten.
    async fn outcome(&self, id: TransactionId) -> Result<Option<Bytes>>;

    /// The first time from `time` on of which no id was forgotten, in this run or an earlier one.
    fn first_unforgotten(&self, time: UnixMillis) -> UnixMillis;

    /// Removes the records of the ids before a time. Calls must not overlap.
    async fn forget_ids(&self, before: UnixMillis) -> Result<()>;

    async fn close(&self) -> ferrokit_engine::Result<()>;
}

/// It holds no lock until it is first polled.
pub(crate) type Change = BoxFuture<'static, Result<()>>;

pub(crate) struct Description {
    pub(crate) engine: &'static str,
    pub(crate) is_ordered: bool,
    pub(crate) durability: &'static str,
    pub(crate) store_id: Bytes,
    pub(crate) limits: Limits,
}

/// Keeps versions until it is dropped.
pub(crate) struct Retained {
    pub(crate) from: Sequence,
    _guard: Box<dyn Send>,
}

pub(crate) struct Scan {
    pub(crate) keyspace: KeyspaceId,
    pub(crate) range: KeyRange,
    pub(crate) direction: Direction,
    /// The storage returns no more than a [`PAGE`] of it.
    pub(crate) wanted: ScanLimits,
    pub(crate) at: Sequence,
}
