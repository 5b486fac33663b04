//! [`Interrupted`]: an engine that fails one of its writes, or leaves it pending for one poll.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use ferrokit_engine::*;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Interruption {
    Failure,
    Wait,
}

pub(super) struct Interrupted {
    pub(super) inner: Arc<dyn KvEngine>,
    pub(super) interruption: Interruption,
    /// The writes that come before the interrupted one.
    pub(super) writes_left: AtomicUsize,
}

impl Interrupted {
    fn run<'a>(&self, write: impl FnOnce() -> Op<'a, Written> + Send + 'a) -> Op<'a, Written> {
        match (self.writes_left.fetch_sub(1, Ordering::Relaxed), self.interruption) {
            (1.., _) => write(),
            (0, Interruption::Failure) => {
                Op::Ready(Err(Error::io("write", std::io::Error::other("planned"))))
            }
            (0, Interruption::Wait) => Op::pending(async {
                let mut polls = [Poll::Pending].into_iter();
                poll_fn(|_| polls.next().unwrap_or(Poll::Ready(()))).await;
                write().await
            }),
        }
    }
}

impl KvRead for Interrupted {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.inner.get_with(keyspace, key, options, visit)
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        self.inner.get_many_with(keyspace, keys, options, visit)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        self.inner.sweep(keyspace, cursor, budget, options, visit)
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        self.inner.as_ordered()
    }
}

impl KvEngine for Interrupted {
    fn put<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        value: &'a [u8],
        expire_at: Option<UnixMillis>,
        &options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.run(move || self.inner.put(keyspace, key, value, expire_at, &options))
    }

    fn delete<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        &options: &WriteOptions,
    ) -> Op<'a, Written> {
        self.run(move || self.inner.delete(keyspace, key, &options))
    }

    fn update<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        &options: &WriteOptions,
        change: &'a mut (dyn FnMut(Option<Entry<'_>>, &mut Vec<u8>) -> Update + Send + 'a),
    ) -> Op<'a, Written> {
        self.run(move || self.inner.update(keyspace, key, &options, change))
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, &options: &WriteOptions) -> Op<'a, Written> {
        self.run(move || self.inner.write(batch, &options))
    }

    fn clear_keyspace(&self, keyspace: KeyspaceId, &options: &WriteOptions) -> Op<'_, Written> {
        self.run(move || self.inner.clear_keyspace(keyspace, &options))
    }

    fn swap_keyspaces(
        &self,
        a: KeyspaceId,
        b: KeyspaceId,
        &options: &WriteOptions,
    ) -> Op<'_, Written> {
        self.run(move || self.inner.swap_keyspaces(a, b, &options))
    }

    fn committed(&self, ticket: CommitTicket) -> Op<'_, ()> {
        self.inner.committed(ticket)
    }

    fn sync(&self, level: Durability) -> Op<'_, ()> {
        self.inner.sync(level)
    }

    fn keyspace_len(&self, keyspace: KeyspaceId) -> Op<'_, KeyspaceLen> {
        self.inner.keyspace_len(keyspace)
    }

    fn capabilities(&self) -> &Capabilities {
        self.inner.capabilities()
    }

    fn stats(&self) -> Stats {
        self.inner.stats()
    }

    fn close(&self) -> Op<'_, ()> {
        self.inner.close()
    }

    fn as_partitions(&self) -> Option<&dyn Partitions> {
        self.inner.as_partitions()
    }

    fn as_bulk(&self) -> Option<&dyn Bulk> {
        None
    }

    fn as_snapshots(&self) -> Option<&dyn Snapshots> {
        None
    }

    fn as_checkpoint(&self) -> Option<&dyn Checkpoint> {
        None
    }

    fn as_changes(&self) -> Option<&dyn Changes> {
        None
    }

    fn as_transactions(&self) -> Option<&dyn Transactions> {
        None
    }
}
