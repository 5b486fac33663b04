//! [`SnapshotRegistry`]: the open snapshots, whose versions compactions must keep.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::task::Waker;

use ferrokit_engine::{Error, ErrorKind, Result, UnixMillis};
use ferrokit_primitives::lock;

use crate::records::keyspaces::KeyspaceMap;

/// The number of snapshots that may be open.
const SNAPSHOTS_MAX: usize = 1 << 16;

/// What a snapshot sees.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotPoint {
    pub(crate) sequence: u64,
    pub(crate) opened_at: UnixMillis,
    pub(crate) keyspaces: Arc<KeyspaceMap>,
}

#[derive(Debug, Default)]
struct Registry {
    next_id: u64,
    points: BTreeMap<u64, SnapshotPoint>,
    waker: Option<Waker>,
}

/// The open snapshots.
#[derive(Debug, Default)]
pub(crate) struct SnapshotRegistry {
    registry: Mutex<Registry>,
}

impl SnapshotRegistry {
    pub(crate) fn add(&self, point: SnapshotPoint) -> Result<u64> {
        let mut registry = lock(&self.registry);
        if registry.points.len() >= SNAPSHOTS_MAX {
            return Err(Error::new(
                ErrorKind::Busy,
                "lsm.snapshot",
                format!("{SNAPSHOTS_MAX} snapshots are open"),
            ));
        }
        let id = registry.next_id;
        registry.next_id += 1;
        registry.points.insert(id, point);
        Ok(id)
    }

    pub(crate) fn remove(&self, id: u64) {
        let mut registry = lock(&self.registry);
        registry.points.remove(&id);
        let waker = registry.waker.take();
        drop(registry);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Has `waker` woken when the next snapshot is closed. Replaces an earlier one.
    pub(crate) fn wake_at_removal(&self, waker: Waker) {
        lock(&self.registry).waker = Some(waker);
    }

    /// The points of all open snapshots.
    pub(crate) fn all(&self) -> Vec<SnapshotPoint> {
        let registry = lock(&self.registry);
        registry.points.values().cloned().collect()
    }

    /// The sequences of all open snapshots, ascending.
    pub(crate) fn sequences(&self) -> Vec<u64> {
        let mut sequences: Vec<u64> = self.all().iter().map(|point| point.sequence).collect();
        sequences.sort_unstable();
        sequences
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.registry).points.len()
    }
}
