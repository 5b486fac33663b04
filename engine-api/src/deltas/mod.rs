//! [`DeltaFeed`]: a change feed that carries edits as edits.
//!
//! A [`Change`] says what a key is, so a consumer may apply it to any state, and twice. An edit
//! says how a key changed. A consumer must apply it exactly once, to the state at its position. So
//! it starts from a known position, such as that of an opened checkpoint, and stores each position
//! atomically with the batch. A consumer that starts from a sweep uses a [`ChangeFeed`] until it
//! has passed the end of that sweep.
//!
//! To carry a feed to another engine, [encode](encode_delta) its batches, [decode](decode_batch)
//! them there, and [`apply`] them. A [`Retention`] keeps the log for consumers that are away.

mod applying;
mod encoding;
mod retention;

pub use self::applying::apply;
pub use self::encoding::{decode_batch, encode_batch, encode_batch_end, encode_delta};
pub use self::retention::Retention;
use crate::changes::{Change, ChangeBatch, ChangeFeed, ChangePosition};
use crate::edit_batch::KeyEdit;
use crate::entry::{KeyspaceId, Sequence, UnixMillis};
use crate::error::{Error, ErrorKind, Result};
use crate::op::Op;

/// One change, which may be an edit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delta<'a> {
    /// A change that does not depend on the state before it. An engine may report any edit so.
    Change(Change<'a>),
    /// An edit. Its key was present then, even if the old expiry has passed since.
    Edit(KeyEdit<'a>),
}

impl<'a> Delta<'a> {
    /// Returns the one key that it changes. `None` for a change of a range or of whole keyspaces.
    #[inline]
    pub fn key(&self) -> Option<(KeyspaceId, &'a [u8])> {
        match *self {
            Self::Edit(KeyEdit { keyspace, key, .. })
            | Self::Change(
                Change::Put { keyspace, key, .. }
                | Change::Delete { keyspace, key }
                | Change::Expired { keyspace, key },
            ) => Some((keyspace, key)),
            Self::Change(_) => None,
        }
    }

    /// Returns the change for a [`ChangeFeed`].
    ///
    /// # Errors
    /// `NotFound` for an edit.
    pub fn into_change(self) -> Result<Change<'a>> {
        const WHY: &str = "the log has an edit and not the value: continue with subscribe_deltas";
        match self {
            Self::Change(change) => Ok(change),
            Self::Edit(edit) => {
                Err(Error::new(ErrorKind::NotFound, "feed", WHY).with_key(edit.key))
            }
        }
    }
}

/// The deltas that took effect together: one write, or one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeltaBatch<'a> {
    /// The position after this batch. A feed that is opened there continues with the next one.
    pub next: ChangePosition,
    /// The number of the last write, if the engine numbers writes.
    pub sequence: Option<Sequence>,
    /// The deltas in their order.
    pub deltas: &'a [Delta<'a>],
}

/// The visitor of [`DeltaFeed::next_timed_with`].
pub type VisitTimed<'a> = dyn FnMut(&DeltaBatch<'_>, Option<UnixMillis>) + Send + 'a;

/// An open feed of deltas, with the guarantees of a [`ChangeFeed`].
pub trait DeltaFeed: Send {
    /// Visits the next batches, as [`ChangeFeed::next_with`] does.
    ///
    /// # Errors
    /// As [`ChangeFeed::next_with`].
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&DeltaBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition>;

    /// As [`next_with`](Self::next_with), and tells when each batch was logged, if the log has
    /// [times](crate::Clock::timestamp).
    ///
    /// # Errors
    /// As [`ChangeFeed::next_with`].
    fn next_timed_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut VisitTimed<'a>,
    ) -> Op<'a, ChangePosition> {
        Op::start(async move { self.next_with(budget_bytes, &mut |it| visit(it, None)).await })
    }

    /// Returns the position after the last batch that was visited.
    fn position(&self) -> ChangePosition;
}

/// Returns a change feed as a delta feed without edits.
pub fn whole_values(feed: Box<dyn ChangeFeed>) -> Box<dyn DeltaFeed> {
    Box::new(WholeValues(feed))
}

struct WholeValues(Box<dyn ChangeFeed>);

impl DeltaFeed for WholeValues {
    fn next_with<'a>(
        &'a mut self,
        budget_bytes: usize,
        visit: &'a mut (dyn FnMut(&DeltaBatch<'_>) + Send + 'a),
    ) -> Op<'a, ChangePosition> {
        Op::start(async move {
            let mut visit = |batch: &ChangeBatch<'_>| {
                let deltas: Vec<_> = batch.changes.iter().copied().map(Delta::Change).collect();
                visit(&DeltaBatch { next: batch.next, sequence: batch.sequence, deltas: &deltas });
            };
            self.0.next_with(budget_bytes, &mut visit).await
        })
    }

    fn position(&self) -> ChangePosition {
        self.0.position()
    }
}
