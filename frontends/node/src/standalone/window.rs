//! [`Window`]: the timestamps that can be read. Its lower end only rises.
//!
//! It is a queue of slices of time. Each keeps the versions from its beginning on. While no read
//! timestamps are handed out the queue is empty, and writes keep no versions.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_engine::Sequence;
use ferrokit_proto::v1::Reason;
use tonic::Result;

use super::versioned::{Retained, Versioned};
use crate::lock;

const SLICES_PER_AGE: u32 = 10;

pub(super) struct Window {
    data: Arc<Versioned>,
    age: Duration,
    /// Locked before `slices`.
    extending: tokio::sync::Mutex<()>,
    slices: Mutex<VecDeque<Slice>>,
}

struct Slice {
    retained: Retained,
    /// Until then it hands out timestamps.
    end: Duration,
}

impl Window {
    pub(super) fn new(data: Arc<Versioned>, age: Duration) -> Self {
        Self { data, age, extending: Default::default(), slices: Mutex::default() }
    }

    pub(super) async fn read_timestamp(&self) -> Result<Sequence> {
        if !self.is_current() {
            self.extend().await?;
        }
        self.data.last_timestamp().await
    }

    pub(super) fn check(&self, timestamp: Sequence) -> Result<()> {
        if lock(&self.slices).front().is_some_and(|oldest| oldest.retained.from <= timestamp) {
            return Ok(());
        }
        Err(Reason::TooOld.status(format!(
            "the read timestamp is no longer kept: it lasts up to {:?}, and not across a restart",
            self.age
        )))
    }

    /// Drops the slices that are too old. If versions outgrow their memory it drops half of all,
    /// because writers must not wait for idle transactions.
    pub(super) fn slide(&self) {
        if lock(&self.slices).is_empty() {
            return;
        }
        let is_crowded = self.data.is_crowded();
        let now = self.data.store.clock.monotonic();
        let mut slices = lock(&self.slices);
        let old = slices.partition_point(|slice| slice.end + self.age < now);
        let least = if is_crowded { slices.len().div_ceil(2) } else { 0 };
        let dropped: Vec<_> = slices.drain(..old.max(least)).collect();
        drop((slices, dropped));
    }

    async fn extend(&self) -> Result<()> {
        let _extending = self.extending.lock().await;
        if !self.is_current() {
            let retained = self.data.retain().await?;
            let end = self.data.store.clock.monotonic() + self.age / SLICES_PER_AGE;
            lock(&self.slices).push_back(Slice { retained, end });
        }
        Ok(())
    }

    /// Whether the newest slice still hands out timestamps.
    fn is_current(&self) -> bool {
        lock(&self.slices)
            .back()
            .is_some_and(|newest| self.data.store.clock.monotonic() < newest.end)
    }
}
