//! [`Window`]: the timestamps at which a leader can read its range. Its floor only rises.
//!
//! It is a queue of slices of time. Each has a snapshot of the engine from its beginning, and the
//! writes since. So a write reads no older value, and followers keep no versions at all. A range
//! without recent writes has no slices.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ferrokit_engine::Snapshot;
use ferrokit_proto::v1::Reason;
use tokio::time::Instant;

use super::versions::Versions;
use super::wire::{Failure, Outcome};

pub(super) const SLICES_PER_AGE: u32 = 10;

/// The memory of all windows of a node.
pub(super) struct Memory {
    pub(super) used: AtomicUsize,
    pub(super) max: usize,
}

pub(super) struct Window {
    slices: VecDeque<Slice>,
    last_timestamp: u64,
    age: Duration,
    memory: Arc<Memory>,
}

#[derive(Clone)]
pub(super) struct Slice {
    pub(super) base: Arc<dyn Snapshot>,
    pub(super) versions: Versions,
    /// No write in `base` has a greater timestamp.
    floor: u64,
    opened: Instant,
    last_write: Instant,
}

impl Window {
    pub(super) fn new(last_timestamp: u64, age: Duration, memory: Arc<Memory>) -> Self {
        Self { slices: VecDeque::new(), last_timestamp, age, memory }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slices.is_empty()
    }

    /// The slices that a read needs, oldest first. It begins with the first one's base. If there is
    /// none, it reads the engine.
    pub(super) fn at(
        &self,
        timestamp: u64,
    ) -> Outcome<impl DoubleEndedIterator<Item = &Slice> + Clone> {
        if timestamp < self.slices.front().map_or(self.last_timestamp, |oldest| oldest.floor) {
            let message = format!(
                "the read timestamp is no longer kept: it lasts up to {:?}, and not across a change of leader",
                self.age
            );
            return Err(Failure::refused(Reason::TooOld, message));
        }
        let first = self.slices.partition_point(|slice| slice.floor <= timestamp).saturating_sub(1);
        Ok(self.slices.range(first..))
    }

    /// The key's value, if it was written after the base of [`at`](Self::at).
    pub(super) fn get(&self, key: &[u8], timestamp: u64) -> Outcome<Option<Option<Bytes>>> {
        Ok(self.at(timestamp)?.rev().find_map(|slice| slice.versions.get(key, timestamp)))
    }

    /// Whether the next write needs a new slice.
    pub(super) fn is_due(&self) -> bool {
        self.slices.back().is_none_or(|newest| {
            newest.opened.elapsed() >= self.age / SLICES_PER_AGE
                || newest.versions.bytes >= self.memory.max / SLICES_PER_AGE as usize
        })
    }

    pub(super) fn open(&mut self, base: Arc<dyn Snapshot>) {
        let now = Instant::now();
        let floor = self.last_timestamp;
        self.slices.push_back(Slice {
            base,
            versions: Versions::default(),
            floor,
            opened: now,
            last_write: now,
        });
    }

    /// A slice is open.
    pub(super) fn append(&mut self, versions: Versions, last_timestamp: u64) {
        self.last_timestamp = last_timestamp;
        let Some(newest) = self.slices.back_mut() else { return };
        self.memory.used.fetch_add(versions.bytes, Ordering::Relaxed);
        newest.versions.append(versions);
        newest.last_write = Instant::now();
    }

    /// Takes out the slices that are too old, and more while versions outgrow their memory. No write
    /// may be under way.
    pub(super) fn slide(&mut self) -> Vec<Slice> {
        let mut dropped = Vec::new();
        while let Some(oldest) = self.slices.front()
            && (oldest.last_write.elapsed() > self.age
                || self.memory.used.load(Ordering::Relaxed) > self.memory.max)
        {
            self.memory.used.fetch_sub(oldest.versions.bytes, Ordering::Relaxed);
            dropped.extend(self.slices.pop_front());
        }
        dropped
    }

    /// A copy for reads at one timestamp, which never slides.
    pub(super) fn copy_at(&self, timestamp: u64) -> Outcome<Self> {
        let slices: VecDeque<_> = self.at(timestamp)?.cloned().collect();
        self.memory
            .used
            .fetch_add(slices.iter().map(|it| it.versions.bytes).sum(), Ordering::Relaxed);
        Ok(Self { slices, memory: Arc::clone(&self.memory), ..*self })
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        self.memory
            .used
            .fetch_sub(self.slices.iter().map(|it| it.versions.bytes).sum(), Ordering::Relaxed);
    }
}
