//! [`Ranges`]: the backend of a cluster. `docs/design.md` has the argument for it.
//!
//! | files | subject |
//! |---|---|
//! | `wire`, `span`, `span_set`, `part`, `data` | messages, keys, commits, and their place in the engine |
//! | `machine`, `loader`, `replicas` | a range's state machine, how it takes an image, and those of a node |
//! | `leader`, `versions`, `window`, `locks`, `load` | what a leader remembers |
//! | `decide`, `draft`, `reads`, `janitor` | how it writes, reads and cleans up |
//! | `journal`, `trim` | how it keeps and serves the records of commits |
//! | `steward`, `reshape` | how it moves, splits and merges its range |
//! | `room`, `share` | what it refuses on full devices, and how many ranges a node takes |
//! | `coordinator`, `timestamps`, `duties` | timestamps, and their way to a node |
//! | `controller`, `planner` | the range map, and where ranges should be |
//! | `routes`, `router`, `transaction`, `backup`, `commits` | a call at the node that has received it |
//! | `admin`, `recovery`, `losses`, `gauges`, `start`, `context` | the operator's commands, and the node as a whole |

mod admin;
mod backup;
mod commits;
mod context;
mod controller;
mod coordinator;
mod data;
mod decide;
mod draft;
mod duties;
mod gauges;
mod janitor;
mod journal;
mod leader;
mod load;
mod loader;
mod locks;
mod losses;
mod machine;
mod part;
mod planner;
mod reads;
mod recovery;
mod replicas;
mod reshape;
mod room;
mod router;
mod routes;
mod share;
#[cfg(test)]
mod simulation;
mod span;
mod span_set;
mod start;
mod steward;
mod timestamps;
mod transaction;
mod trim;
mod versions;
mod window;
mod wire;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ferrokit_cluster::{Cluster, Condition};
use ferrokit_engine::{Direction, KeyRange, KeyspaceId, Sequence, Stats};
use ferrokit_proto::v1::{BackupResponse, KeyValue, Range, Reason};
use futures_util::stream::try_unfold;
use tonic::{Result, async_trait};

use self::context::Context;
pub(crate) use self::reshape::Boundary;
use self::span::key_in;
pub(crate) use self::start::{Bound, Opened};
use self::wire::request::Call;
use self::wire::{Part, Request, Span};
use crate::backend::{Backend, Pages, Scan, until_refused};
use crate::commit::{Commit, Write};
use crate::journal::{Batch, Excerpt, no_journal};
use crate::lock;
use crate::store::Store;

#[derive(Clone)]
pub(crate) struct Ranges(Arc<Context>);

impl Ranges {
    pub(crate) fn node(&self) -> u64 {
        self.0.cluster.id()
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.0.cluster
    }

    /// Ends a stream with a refusal when the node retires.
    fn until_retired<T: Send + 'static>(&self, pages: Pages<T>) -> Pages<T> {
        let cluster = Arc::clone(&self.0.cluster);
        until_refused(pages, async move { Reason::Draining.status(cluster.retired().await) })
    }

    /// Later commits could get timestamps below one that the coordinator has not handed out yet.
    async fn check_timestamp(&self, timestamp: Sequence) -> Result<()> {
        let timestamps = &self.0.timestamps;
        if timestamp.0 > timestamps.newest() && timestamp.0 > timestamps.take(0, 0).await? {
            return Err(Reason::TooOld.status("the read timestamp is not one of this cluster"));
        }
        Ok(())
    }
}

#[async_trait]
impl Backend for Ranges {
    fn store(&self) -> &Store {
        &self.0.store
    }

    fn store_id(&self) -> Bytes {
        let mut id = self.0.cluster.cluster_id();
        id.truncate(self.0.store.id.len());
        id
    }

    fn stats(&self) -> Stats {
        let reports = self.0.cluster.groups().reports();
        let mut stats = self.0.store.engine.stats();
        stats.push("cluster_node", self.node());
        stats.push("cluster_replicas", reports.len() as u64);
        stats.push(
            "cluster_leaders",
            reports.iter().filter(|report| report.is_leader).count() as u64,
        );
        stats.push("cluster_version_bytes", self.0.memory.used.load(Ordering::Relaxed) as u64);
        if self.0.retention.is_on() {
            stats.push("journal_bytes", self.0.led_journal_bytes());
        }
        self.0.timestamps.add_stats(&mut stats);
        stats
    }

    fn cluster_gauges(&self) -> Vec<(&'static str, f64)> {
        self.0.gauges()
    }

    fn problem(&self) -> Option<String> {
        let is_full = *lock(&self.0.condition) == Condition::Full;
        let fullness = is_full.then(|| "the device is nearly full".to_owned());
        self.0.store.health.problem().or_else(|| self.0.cluster.problem()).or(fullness)
    }

    fn admit(&self) -> Result<()> {
        self.0.cluster.retirement().map_or(Ok(()), |why| Err(Reason::Draining.status(why)))
    }

    async fn read_timestamp(&self) -> Result<Sequence> {
        Ok(Sequence(self.0.timestamps.take(0, 0).await?))
    }

    async fn get(
        &self,
        keyspace: KeyspaceId,
        key: &[u8],
        at: Option<Sequence>,
    ) -> Result<Option<Bytes>> {
        let at = at.unwrap_or(Sequence(0));
        self.check_timestamp(at).await?;
        Ok(self.0.send(&Request::new(&key_in(keyspace, key), Call::Get(at.0))).await?.value)
    }

    async fn scan(&self, scan: &Scan) -> Result<(Vec<KeyValue>, Option<KeyRange>)> {
        self.admit()?;
        self.check_timestamp(scan.at).await?;
        let span = Span::of(scan.keyspace, &scan.range);
        if span.is_empty() {
            return Ok((Vec::new(), None));
        }
        let is_reverse = scan.direction == Direction::Backward;
        let key = if is_reverse { span.end.clone() } else { span.start.clone() };
        let call = Call::Scan(wire::Scan {
            span: Some(span),
            timestamp: scan.at.0,
            is_reverse,
            entries: scan.page().entries as u64,
            bytes: scan.page().bytes as u64,
            backup: 0,
        });
        let page = self.0.send(&Request { key, is_before: is_reverse, call: Some(call) }).await?;
        Ok((
            page.entries.into_iter().map(Into::into).collect(),
            page.rest.map(|rest| rest.engine_range().1),
        ))
    }

    fn watch(&self, keyspace: KeyspaceId, key: Bytes) -> Pages<Option<Bytes>> {
        let start = (Arc::clone(&self.0), key_in(keyspace, &key), 0);
        self.until_retired(Box::pin(try_unfold(start, |(context, key, known)| async move {
            loop {
                let answer = context.send(&Request::new(&key, Call::Watch(known))).await?;
                let digest = reads::digest(answer.value.as_ref());
                if answer.is_written || digest != known {
                    return Ok(Some((answer.value, (context, key, digest))));
                }
            }
        })))
    }

    async fn journal_timestamp(&self) -> Result<Sequence> {
        self.admit()?;
        if !self.0.retention.is_on() {
            return Err(no_journal());
        }
        self.read_timestamp().await
    }

    async fn commits(&self, excerpt: &Excerpt) -> Result<Batch> {
        self.0.collect_commits(excerpt).await
    }

    async fn await_commit(&self, keyspace: KeyspaceId, range: &Range, _: u64, misses: u32) {
        self.0.pause_between_polls(&Span::of(keyspace, &range.into()), misses).await;
    }

    async fn dump(&self) -> Result<Pages<BackupResponse>> {
        Ok(self.until_retired(backup::begin(&self.0).await?))
    }

    async fn write(&self, keyspace: KeyspaceId, key: &[u8], value: Option<Bytes>) -> Result<()> {
        let write = Write::of_key(key, value);
        Ok(self.0.commit(Part::single(keyspace, write)?).await.map(drop)?)
    }

    async fn clear_range(&self, keyspace: KeyspaceId, range: Range) -> Result<()> {
        Ok(self.0.commit(Part::single(keyspace, Write::ClearRange(range))?).await.map(drop)?)
    }

    async fn commit(&self, commit: Commit) -> Result<Option<Sequence>> {
        if let Some(timestamp) = commit.after_timestamp {
            self.0.store.check_advance(timestamp)?;
            self.0.timestamps.take(0, timestamp.0).await?;
        }
        if commit.is_read_only() {
            return Ok(None);
        }
        // TOO_OLD would promise that no copy ever commits, but the cluster may reach the timestamp.
        let checked = self.check_timestamp(commit.read_timestamp.unwrap_or(Sequence(0))).await;
        checked.map_err(|status| {
            if Reason::of(&status) == Reason::TooOld {
                Reason::Invalid.status(status.message())
            } else {
                status
            }
        })?;
        Ok(Some(Sequence(self.0.commit(Part::of(commit)?).await?)))
    }

    async fn maintain(&self) {
        self.0.store.maintain().await;
    }

    async fn close(&self) -> ferrokit_engine::Result<()> {
        self.0.store.engine.close().await
    }
}
