//! [`Store`]: the engine of a node, its health, and the records of transaction ids. One machine and a
//! cluster keep these alike.

mod forgotten;
mod health;
mod open;
mod records;
mod retention;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::{
    Clock, Entry, Error, ErrorKind, KeyspaceId, KvEngine, KvRead, ReadOptions, Sequence,
    UnixMillis, WriteOptions,
};
use ferrokit_proto::TransactionId;
use ferrokit_proto::v1::{Limits, Namespace, Reason};
use tokio::time::sleep;
use tonic::{Result, Status};

use self::health::Health;
pub(crate) use self::open::{COORD, Format, is_empty, parse_url};
use self::records::Records;
pub(crate) use self::records::{RECORDS, Record};
use self::retention::Retention;
use crate::commit::reason_of_invalid;
use crate::lock;

/// How far the time of a transaction id may be from the node's.
const ID_RETENTION_MS: u64 = 5 * 60_000;
/// How far a client may put timestamps ahead of the clock's nanoseconds. No store begins above this
/// number, whatever its clock says, and none counts as fast as the bound rises.
const TIMESTAMP_LEAD_MAX: u64 = 1 << 62;
/// Timestamps end at 2^63. A client cannot use them up, even while the clock is wrong.
const ADVANCED_TIMESTAMP_MAX: u64 = 7 << 60;
const REVIEW_PERIOD: Duration = Duration::from_millis(500);

pub(crate) const fn keyspace_of(namespace: Namespace) -> KeyspaceId {
    KeyspaceId(namespace as u32)
}

pub(crate) struct Store {
    pub(crate) engine: Arc<dyn KvEngine>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Random, and made with the store.
    pub(crate) id: Bytes,
    pub(crate) format: Format,
    pub(crate) durability: &'static str,
    pub(crate) write_options: WriteOptions,
    pub(crate) limits: Limits,
    pub(crate) records: Records,
    pub(crate) health: Health,
    retention: Mutex<Retention>,
}

impl Store {
    /// Translates the error of an engine, and notes it for the health.
    pub(crate) fn report<T>(&self, result: Result<T, Error>) -> Result<T> {
        result.map_err(|error| self.status(&error))
    }

    #[cold]
    pub(crate) fn status(&self, error: &Error) -> Status {
        let reason = match error.kind() {
            ErrorKind::Conflict => Reason::Conflict,
            ErrorKind::Busy => Reason::Busy,
            ErrorKind::InvalidArgument => reason_of_invalid(error),
            ErrorKind::Unsupported => Reason::Unsupported,
            _ => Reason::Storage,
        };
        self.health.note(error);
        reason.status(error.to_string())
    }

    pub(crate) async fn read(
        &self,
        source: &dyn KvRead,
        keyspace: KeyspaceId,
        key: &[u8],
    ) -> Result<Option<Bytes>> {
        let mut value = None;
        let mut copy = |entry: Entry<'_>| value = Some(Bytes::copy_from_slice(entry.value));
        self.report(source.get_with(keyspace, key, &ReadOptions::default(), &mut copy).await)?;
        Ok(value)
    }

    /// The time for new transaction ids. It is the clock's, unless that was set back to a time whose
    /// ids are refused.
    pub(crate) fn id_time(&self) -> UnixMillis {
        self.records.first_unforgotten(self.clock.now())
    }

    /// The timestamp of the commit with this id, or `None` if a commit with it may still be made.
    pub(crate) async fn outcome(&self, id: TransactionId, digest: u64) -> Result<Option<Sequence>> {
        if let Some(record) = self.read(&*self.engine, RECORDS, &id.0).await? {
            return self.report(Record::decode(&record))?.outcome(digest).map(Some);
        }
        // An id is noted as forgotten before its record is removed. So the check follows the lookup.
        self.check_id(id).map(|()| None)
    }

    /// Refuses a timestamp that no store can have reached.
    pub(crate) fn check_advance(&self, timestamp: Sequence) -> Result<()> {
        let now_ns = self.clock.now().0.saturating_mul(1_000_000);
        if timestamp.0 > now_ns.saturating_add(TIMESTAMP_LEAD_MAX).min(ADVANCED_TIMESTAMP_MAX) {
            return Err(Reason::Invalid.status("after_timestamp is far ahead of the node's clock"));
        }
        Ok(())
    }

    /// Runs for ever. The chores run side by side, because each may wait long for the engine.
    pub(crate) async fn maintain(&self) {
        tokio::join!(
            repeat(REVIEW_PERIOD, || self.forget_ids()),
            repeat(REVIEW_PERIOD, || self.health.review()),
        );
    }

    fn check_id(&self, id: TransactionId) -> Result<()> {
        let distance_ms = self.clock.now().0.abs_diff(id.time().0);
        if distance_ms > ID_RETENTION_MS && self.id_time().0.abs_diff(id.time().0) > ID_RETENTION_MS
        {
            return Err(Reason::IdExpired.status(format!(
                "the id's time is {distance_ms} ms from the node's, more than {ID_RETENTION_MS}"
            )));
        }
        if self.records.first_unforgotten(id.time()) != id.time() {
            return Err(Reason::IdExpired.status(
                "the node's clock was set back, and the ids of this time are used up: ask Begin for one",
            ));
        }
        Ok(())
    }

    async fn forget_ids(&self) {
        let Some(before) = lock(&self.retention).due(&*self.clock) else { return };
        if let Err(status) = self.report(self.records.forget(before).await) {
            tracing::warn!(
                error = status.message(),
                "old transaction ids stay until the next round"
            );
        }
    }
}

pub(crate) async fn repeat<F: Future<Output = ()>>(pause: Duration, chore: impl Fn() -> F) {
    loop {
        chore().await;
        sleep(pause).await;
    }
}
