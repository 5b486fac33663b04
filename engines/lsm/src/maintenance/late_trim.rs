//! [`LateTrim`]: trims the log of a full device once it is synced.
//!
//! The log keeps what it has not synced, even after a flush. The next flush would trim it, but on a
//! full device there may be none.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use ferrokit_engine::{Durability, Op};
use ferrokit_primitives::lock;
use ferrokit_storage::LogPosition;

use crate::tree::{Tree, alarm};

/// Only the flush job uses it.
#[derive(Default)]
pub(crate) struct LateTrim {
    /// The end of the flushed records, and the sync that covers them.
    waiting: Mutex<Option<(LogPosition, Op<'static, ()>)>>,
}

impl LateTrim {
    /// Starts a sync, if the device is full and the log is not synced up to `flushed`.
    pub(crate) fn start(&self, tree: &Tree, flushed: LogPosition) {
        let log = tree.core.log();
        if !log.reserve().is_whole() && log.durable(Durability::Synced) < flushed {
            let sync = log.sync(Durability::Synced);
            *lock(&self.waiting) = Some((flushed, sync));
        }
    }

    /// Trims the log if the sync has ended. Otherwise its end wakes the flush job.
    pub(crate) fn poll(&self, tree: &Arc<Tree>) {
        let mut waiting = lock(&self.waiting);
        let Some((flushed, sync)) = &mut *waiting else { return };
        let waker = alarm::waker(tree, |tree| tree.jobs.flush.wake());
        if let Poll::Ready(synced) = Pin::new(sync).poll(&mut Context::from_waker(&waker)) {
            if let Err(error) = synced.and_then(|()| tree.core.log().trim(*flushed)) {
                tracing::warn!(%error, "the log could not be trimmed");
            }
            *waiting = None;
        }
    }
}
