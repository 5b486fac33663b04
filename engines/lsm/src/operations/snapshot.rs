//! Snapshots. A snapshot is a sequence, a time and a keyspace map.

use std::sync::Arc;

use ferrokit_engine::{
    Direction, Entry, KeyRange, KeyspaceId, KvRead, Op, Ordered, ReadOptions, Result, ScanLimits,
    Scanned, Seen, Sequence, Snapshot, SweepCursor, Swept, UnixMillis,
};

use super::reads::{self, ReadAt, SweepBudget};
use crate::tree::Tree;
use crate::tree::snapshots::SnapshotPoint;

/// Opens a snapshot. It completes when all that it sees is durable.
pub(crate) fn open(tree: &Arc<Tree>) -> Op<'_, Arc<dyn Snapshot>> {
    let snapshot = match LsmSnapshot::open(tree) {
        Ok(snapshot) => snapshot,
        Err(error) => return Op::err(error),
    };
    let ticket = tree.core.pending().ticket_all().join(snapshot.point.keyspaces.ticket);
    tree.core.when_durable(ticket, Arc::new(snapshot) as Arc<dyn Snapshot>)
}

struct LsmSnapshot {
    tree: Arc<Tree>,
    id: u64,
    point: SnapshotPoint,
}

impl LsmSnapshot {
    fn open(tree: &Arc<Tree>) -> Result<Self> {
        tree.core.check_open("lsm.snapshot")?;
        // The write lock ensures that sequence and keyspace map belong together.
        let writer = tree.lock_writer();
        let point = SnapshotPoint {
            sequence: writer.last_sequence,
            opened_at: tree.clock.now(),
            keyspaces: Arc::clone(&tree.view.load().keyspaces),
        };
        let id = tree.snapshots.add(point.clone())?;
        Ok(Self { tree: Arc::clone(tree), id, point })
    }

    fn at(&self) -> ReadAt<'_> {
        ReadAt::Snapshot(&self.point)
    }
}

impl Drop for LsmSnapshot {
    fn drop(&mut self) {
        self.tree.snapshots.remove(self.id);
    }
}

impl Snapshot for LsmSnapshot {
    fn sequence(&self) -> Option<Sequence> {
        Some(Sequence(self.point.sequence))
    }

    fn opened_at(&self) -> UnixMillis {
        self.point.opened_at
    }
}

impl KvRead for LsmSnapshot {
    fn get_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        reads::get(&self.tree, self.at(), keyspace, key, options, visit)
    }

    fn get_many_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        keys: &'a [&'a [u8]],
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(usize, Entry<'_>) + Send + 'a),
    ) -> Op<'a, Seen> {
        reads::get_many(&self.tree, self.at(), keyspace, keys, options, visit)
    }

    fn sweep<'a>(
        &'a self,
        keyspace: KeyspaceId,
        cursor: &'a SweepCursor,
        budget: usize,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Swept> {
        let budget = SweepBudget::Entries(budget);
        reads::sweep(&self.tree, self.at(), keyspace, cursor, budget, options, visit)
    }

    fn as_ordered(&self) -> Option<&dyn Ordered> {
        Some(self)
    }
}

impl Ordered for LsmSnapshot {
    fn scan_with<'a>(
        &'a self,
        keyspace: KeyspaceId,
        range: &'a KeyRange,
        direction: Direction,
        limits: ScanLimits,
        options: &ReadOptions,
        visit: &'a mut (dyn FnMut(&[u8], Entry<'_>) + Send + 'a),
    ) -> Op<'a, Scanned> {
        reads::scan(&self.tree, self.at(), keyspace, range, direction, limits, options, visit)
    }
}
