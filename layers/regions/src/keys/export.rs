//! The unsettled state as deltas, for a merge.

use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, KeyspaceId, SweepCursor};
use ferrokit_redis::{KeySet, Result, Store, Transaction};

use super::oversized::may_need_steps;
use super::{KeyFilter, Keys, OpenKey};
use crate::crdt::{Bytes, Cell, Delta};
use crate::shadows;

const SWEPT_ENTRIES: usize = 256;
/// A step takes no further cell beyond this. A link that breaks repeats the step.
const STEP_BYTES_MAX: usize = 64 << 10;
/// What the visit of a cell counts for, beside its name and its values.
const CELL_BYTES: usize = 64;

/// How far an export has come. The default is its start.
#[derive(Debug, Clone, Default)]
pub struct ExportCursor {
    /// Keeps commits from making patches.
    export: Option<Arc<()>>,
    sweep: SweepCursor,
    is_swept: bool,
    /// The keys that the sweep has found. The last one is next.
    keys: Vec<(KeyspaceId, Bytes)>,
    /// Where the cells of that key go on.
    cells: u64,
}

impl Keys {
    /// Appends a bounded part of the unsettled state, as one commit. Returns whether more follows.
    pub async fn export_step(
        &self,
        store: &Store,
        cursor: &mut ExportCursor,
        filter: &KeyFilter<'_>,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        if cursor.export.is_none() {
            // The sweep must find the shadow of each patch that was made before.
            let _all_keys = Transaction::begin(store, KeySet::all()).await;
            cursor.export = Some(Arc::clone(&self.exports));
        }
        if cursor.keys.is_empty() && !cursor.is_swept {
            let mut keep = |database, key: &[u8]| {
                if self.local.scope().contains(database, key) && filter(database, key) {
                    cursor.keys.push((database, Bytes::from_slice(key)));
                }
            };
            let next = shadows::sweep(store, &cursor.sweep, SWEPT_ENTRIES, &mut keep).await?;
            cursor.is_swept = next.is_none();
            cursor.sweep = next.unwrap_or_default();
        }
        let mut room = STEP_BYTES_MAX;
        while let Some((database, key)) = cursor.keys.last().filter(|_| room > 0) {
            let mut delta = Delta::new(*database, key);
            cursor.cells = match self.export_key(store, cursor.cells, &mut delta, &mut room).await {
                Err(refusal) if may_need_steps(&refusal) => {
                    Box::pin(self.remove_lapsed_runs(store, *database, key)).await?;
                    delta.cells.clear();
                    self.export_key(store, cursor.cells, &mut delta, &mut room).await?
                }
                next => next?,
            };
            if !delta.is_empty() {
                delta.encode(out);
            }
            if cursor.cells == 0 {
                cursor.keys.pop();
            }
        }
        Ok(!cursor.is_swept || !cursor.keys.is_empty())
    }

    async fn export_key(
        &self,
        store: &Store,
        cursor: u64,
        delta: &mut Delta,
        room: &mut usize,
    ) -> Result<u64> {
        let key = delta.key.clone();
        let mut locked = self.lock(store, &[(delta.database, &key)]).await;
        // Its shadow may be incomplete. It cannot be skipped, because the move may be given up.
        if store.is_moving(&key) {
            return Err(
                Error::new(ErrorKind::Busy, "regions", "a key of the merge is moving").into()
            );
        }
        let mut open = locked.open(delta.database, &key).await?;
        let next = open.export(cursor, delta, room).await?;
        let is_repaired = open.is_changed;
        if is_repaired {
            Box::pin(open.close()).await?;
            locked.commit().await?;
        }
        Ok(next)
    }
}

impl OpenKey<'_> {
    /// Each part has the whole head, so that no cell arrives without its removals and its write.
    async fn export(
        &mut self,
        mut cursor: u64,
        delta: &mut Delta,
        room: &mut usize,
    ) -> Result<u64> {
        delta.head = self.head.clone();
        delta.head.strip_known(self.now);
        loop {
            let (elements, next) = self.scan_some_cells(cursor, 1).await?;
            for element in elements {
                let index = self.load(&element).await?;
                let assignments = &self.slots()[index].cell.assignments;
                if assignments.iter().any(|it| !it.stamp.is_known(self.now)) {
                    self.reveal(index).await?;
                }
                let mut cell = self.slot(index).cell.clone();
                cell.strip_known(self.now);
                *room = room.saturating_sub(element.name.len() + bytes_of(&cell));
                if !cell.is_empty() {
                    delta.cells.push((element, cell));
                }
            }
            cursor = next;
            if cursor == 0 || *room == 0 {
                return Ok(cursor);
            }
            self.db.store().pause().await;
        }
    }
}

fn bytes_of(cell: &Cell) -> usize {
    let mut encoded = Vec::new();
    cell.encode(&mut encoded);
    CELL_BYTES + encoded.len()
}
