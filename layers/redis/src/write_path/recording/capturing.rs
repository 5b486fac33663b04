//! A commit's way to the [replicator](crate::shared).

use std::mem::take;

use ferrokit_engine::{BatchOp, UnixMillis, WriteBatch};
use ferrokit_protocol::refusal::Result;

use crate::concurrency::Boxed;
use crate::layout::changes::{Audience, Change, Changes, Op};
use crate::listeners::readers::Readers;
use crate::store::Store;
use crate::write_path::Batch;
use crate::write_path::overlay::Overlay;
use crate::write_path::tally::Tally;

const NO_REPLICATOR: &str = "these data belong to a region that is not running here, so the other regions would miss this write";
const TOO_LARGE: &str = "the changes of shared keys exceed the largest batch of the engine";

/// A [`Replicator`](crate::shared::Replicator), in the terms of this room.
pub(crate) trait Capturer: Send + Sync {
    fn capture<'a>(
        &'a self,
        store: &'a Store,
        changes: Changes<'a>,
        after: Option<(&'a mut Overlay, &'a mut Tally)>,
        batch: &'a mut WriteBatch,
    ) -> Boxed<'a, Option<u64>>;

    fn end(&self, number: u64, is_written: bool);

    fn may_expire_fields(&self, now: UnixMillis) -> bool;
}

/// The changes of one commit for the replicator, and what that adds to the batch.
#[derive(Default)]
pub(super) struct Capturing {
    changes: Vec<u8>,
    batch: Option<Batch>,
    number: Option<u64>,
}

impl Capturing {
    /// Keeps the changes of shared keys, and returns those for the feeds and the tap.
    pub(super) fn split(
        &mut self,
        store: &Store,
        readers: &Readers,
        changes: Vec<u8>,
    ) -> Result<Vec<u8>> {
        let mut visible = Vec::new();
        if !readers.is_empty() {
            Changes::new(&changes).for_each(|change| change.push_visible(&mut visible));
        }
        let is_taken = |change: &Change<'_>| {
            matches!(change.op, Op::Create | Op::Update | Op::Delete)
                && change.feed.is_none()
                && change.hints.audience != Audience::Others
                && store.is_in_shared_scope(change.database, change.key)
                && !readers.is_feed(change.database, change.key)
        };
        if self.changes.is_empty() && Changes::new(&changes).all(|it| is_taken(&it)) {
            self.changes = changes;
        } else {
            for change in Changes::new(&changes).filter(is_taken) {
                self.changes.extend_from_slice(change.encoded);
            }
        }
        if self.changes.len() > store.engine().capabilities().max_batch_bytes {
            return Err(store.no_merge(TOO_LARGE));
        }
        Ok(visible)
    }

    pub(super) async fn seal(
        &mut self,
        store: &Store,
        readers: &Readers,
        overlay: Option<&mut Overlay>,
    ) -> Result<()> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let capturer = readers.replicator.as_ref().ok_or_else(|| store.no_merge(NO_REPLICATOR))?;
        let batch = &mut self.batch.insert(Batch::new()).writes;
        let changes = take(&mut self.changes);
        // The commit is logged after all that is read here, so its ticket covers that.
        let mut reads = Tally::default();
        let after = overlay.map(|overlay| (overlay, &mut reads));
        self.number = capturer.capture(store, Changes::new(&changes), after, batch).await?;
        Ok(())
    }

    pub(super) fn is_stored(&self) -> bool {
        self.batch.is_some()
    }

    pub(super) fn add_to(&self, batch: &mut WriteBatch) {
        self.batch.iter().for_each(|own| append(batch, &own.writes));
    }

    pub(super) fn end(&mut self, readers: &Readers, is_written: bool) {
        if let Some(number) = self.number.take() {
            readers.replicator.iter().for_each(|it| it.end(number, is_written));
        }
        self.batch = None;
    }
}

/// Adds the writes of `more` to a batch.
pub(crate) fn append(batch: &mut WriteBatch, more: &WriteBatch) {
    for write in more.iter() {
        match write {
            BatchOp::Put { keyspace, key, value, expire_at } => {
                batch.put(keyspace, key, value, expire_at)
            }
            BatchOp::Delete { keyspace, key } => batch.delete(keyspace, key),
        };
    }
}
