//! [`Retention`]: keeps the recent part of a log, for consumers that come back later.

use std::collections::VecDeque;

use super::DeltaFeed;
use crate::changes::{ChangePosition, Changes};
use crate::error::{ErrorKind, Result};

/// The kept part moves on in so many steps.
const STEPS: u64 = 16;

/// A feed that nobody reads. While it lives, every write is logged, and the log after its position
/// is not trimmed.
pub struct Retention {
    feed: Box<dyn DeltaFeed>,
    /// Later positions, ascending. A feed can begin only between two batches.
    marks: VecDeque<ChangePosition>,
}

impl Retention {
    /// Begins to keep all that the log has.
    ///
    /// # Errors
    /// Those of [`Changes::subscribe_deltas`].
    pub async fn begin(changes: &dyn Changes) -> Result<Self> {
        loop {
            match changes.subscribe_deltas(changes.oldest_position()).await {
                // It was trimmed just now.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                feed => return Ok(Self { feed: feed?, marks: VecDeque::new() }),
            }
        }
    }

    /// Returns the oldest position that is kept.
    pub fn position(&self) -> ChangePosition {
        self.feed.position()
    }

    /// Lets go of what lies more than `bytes` before the end, or of all if the log is
    /// [crowded](Changes::is_crowded). Call it several times a second.
    ///
    /// # Errors
    /// Those of [`Changes::subscribe_deltas`].
    pub async fn keep(&mut self, changes: &dyn Changes, bytes: u64) -> Result<()> {
        let end = changes.position();
        let last = self.marks.back().copied().unwrap_or(self.position());
        let bytes = if changes.is_crowded() { 0 } else { bytes };
        if end.0.saturating_sub(last.0) > bytes / STEPS {
            self.marks.push_back(end);
        }
        let outdated = self.marks.partition_point(|mark| end.0.saturating_sub(mark.0) >= bytes);
        let from = self.marks.drain(..outdated).next_back();
        if from.is_some() {
            self.feed = changes.subscribe_deltas(from).await?;
        }
        Ok(())
    }
}
