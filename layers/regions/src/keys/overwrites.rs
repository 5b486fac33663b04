//! A shortcut for the most common write: a SET of a key that is settled, or that has had only SETs
//! of the same writer since. It is captured, joined and settled without a look at the old value.

use ferrokit_engine::{KeyspaceId, WriteBatch};
use ferrokit_redis::changes::{Change, Item};
use ferrokit_redis::{Result, Store};

use super::outbox::Outbox;
use super::status::KeyStatus;
use super::{Keys, Locked};
use crate::crdt::wire::{Reader, put_bytes};
use crate::crdt::{EncodedDelta, Epoch, Kind, Overwrite};
use crate::shadows::Shadow;

const CELL_NAME: &[u8] = &[Kind::String as u8];

impl Keys {
    /// Captures the last change of a key. Returns `false` if the shortcut does not apply.
    pub(super) async fn capture_overwrite(
        &self,
        store: &Store,
        change: &Change<'_>,
        outbox: &mut Outbox,
        batch: &mut WriteBatch,
    ) -> Result<bool> {
        let Some(Item::Value(value)) = change.items().next() else { return Ok(false) };
        outbox.number.get_or_insert_with(|| self.log.reserve(store.now()));
        let new = Overwrite { stamp: self.local.stamp(), deadline: change.expire_at };
        let Outbox { commit, scratch, .. } = outbox;
        if !self.overwrite(store, (change.database, change.key), new, scratch, batch).await? {
            return Ok(false);
        }
        scratch.clear();
        new.put_delta(change.database, change.key, value, scratch);
        put_bytes(commit, scratch);
        Ok(true)
    }

    /// Replaces the shadow, unless something of it would survive.
    async fn overwrite(
        &self,
        store: &Store,
        (database, key): (KeyspaceId, &[u8]),
        new: Overwrite,
        scratch: &mut Vec<u8>,
        batch: &mut WriteBatch,
    ) -> Result<bool> {
        let mut shadow = Shadow::open(store, database, key).await?;
        let Some(queued) = queued_if_replaced(&shadow, &new) else { return Ok(false) };
        let now = self.local.epoch();
        if queued != now {
            self.enqueue(now, database, key);
        }
        scratch.clear();
        KeyStatus { kind: Some(Kind::String), queued: now, ..KeyStatus::default() }.put(scratch);
        new.put_head(scratch);
        shadow.set_head(scratch);
        scratch.clear();
        new.put_hidden_cell(scratch);
        shadow.put(CELL_NAME, scratch).await?;
        shadow.save(batch);
        Ok(true)
    }
}

impl Locked<'_> {
    /// Drops such a shadow, or leaves it to the visit for a later SET. Returns `false` if the
    /// shortcut does not apply. The key must come from the queue.
    pub(super) async fn settle_overwrite(
        &mut self,
        shadow: &mut Shadow<'_>,
        now: Epoch,
    ) -> Result<bool> {
        let Some((queued, found)) = overwrite_in(shadow) else { return Ok(false) };
        if found.deadline.is_some_and(|at| self.keys.local.is_expired_early(at)) {
            return Ok(false);
        }
        if !found.stamp.is_settled(now) {
            return Ok(queued > now.settled());
        }
        shadow.remove(CELL_NAME).await?;
        shadow.set_head(&[]);
        shadow.save(&mut self.batch);
        Ok(true)
    }

    /// Joins the deltas of one key. Returns `false` if the shortcut does not apply.
    pub(super) async fn join_overwrites(&mut self, deltas: &[EncodedDelta<'_>]) -> Result<bool> {
        let Some((last, earlier)) = deltas.split_last() else { return Ok(true) };
        let Some((new, value)) = Overwrite::of_delta(last) else { return Ok(false) };
        let Self { keys, store, .. } = *self;
        let is_replaced = |it| Overwrite::of_delta(it).is_some_and(|(old, _)| new.replaces(&old));
        let is_plain = earlier.iter().all(is_replaced)
            && !new.stamp.is_known(keys.local.epoch())
            && new.deadline.is_none_or(|at| at > store.now());
        let name = (last.database, last.key);
        let scratch = &mut self.reservation.outbox.scratch;
        if !is_plain || !keys.overwrite(store, name, new, scratch, &mut self.batch).await? {
            return Ok(false);
        }
        keys.local.observe(new.stamp.time);
        let db = store.db(last.database, Default::default(), &mut self.tally).unnoticed();
        db.inside(self.transaction.overlay()).set(last.key, value, new.deadline).await?;
        store.pause().await;
        Ok(true)
    }
}

/// The epoch in which the key was last queued, or `None` if the shadow has more than `new` replaces.
fn queued_if_replaced(shadow: &Shadow<'_>, new: &Overwrite) -> Option<Epoch> {
    if !shadow.exists() {
        return Some(Epoch(0));
    }
    let (queued, old) = overwrite_in(shadow)?;
    new.replaces(&old).then_some(queued)
}

fn overwrite_in(shadow: &Shadow<'_>) -> Option<(Epoch, Overwrite)> {
    let mut head = Reader(shadow.head());
    let status = KeyStatus::take(&mut head).filter(|status| status.note.is_empty())?;
    Some((status.queued, Overwrite::of_shadow(head.0, shadow.only_cell(CELL_NAME)?)?))
}
