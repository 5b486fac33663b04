//! [`Orphan`]: the pages of a collection whose head is gone.
//!
//! Pages are deleted from the highest number down, and the owner record last. So after a crash the
//! rest is found again.

use ferrokit_engine::{Durability, Entry, KeyspaceId, Parts, UnixMillis, WriteBatch, WriteOptions};
use ferrokit_protocol::refusal::{Result, unless_damaged};

use super::Db;
use super::write::Existence;
use crate::concurrency::pace::note_work;
use crate::layout::header::{CollectionId, Header};
use crate::layout::keyspaces::{DATABASES, OWNERS, PAGES};
use crate::layout::pages::{PageKind, PageNumber};
use crate::store::{Orphan, Store};
use crate::write_path::Write;
use crate::write_path::transaction::{KeySet, Transaction};

/// Pages of each kind in one batch of deletes.
const DELETED_AT_ONCE: u32 = 128;
/// A damaged block may fail the reads of absent pages too. So a page from this number on counts as
/// absent if it cannot be read.
const DAMAGED_PAGES_MAX: u32 = 1 << 20;

/// The state of the pages with some id.
pub(super) enum Verdict {
    /// There are none.
    Deleted,
    /// They have their head.
    Owned,
    /// A command holds their key, which is this one, or reads them.
    InUse(Vec<u8>),
    /// No command can reach them.
    Orphaned,
}

impl Orphan {
    /// Counts the pages of a collection that has been [judged](judge).
    pub(super) async fn find(db: &mut Db<'_>, id: CollectionId) -> Result<Self> {
        let nodes = count_pages(db, id, PageKind::Node).await?;
        let buckets = count_pages(db, id, PageKind::Bucket).await?;
        Ok(Self { id, nodes, buckets })
    }

    /// Deletes the last pages, and returns the rest.
    pub(super) async fn delete_some(mut self, db: &mut Db<'_>) -> Result<Option<Self>> {
        let mut batch = WriteBatch::new();
        for (kind, count) in
            [(PageKind::Node, &mut self.nodes), (PageKind::Bucket, &mut self.buckets)]
        {
            let kept = count.saturating_sub(DELETED_AT_ONCE);
            (kept..*count)
                .for_each(|number| _ = batch.delete(PAGES, &PageNumber(kind, number).key(self.id)));
            *count = kept;
        }
        let is_last = self.nodes == 0 && self.buckets == 0;
        if is_last {
            batch.delete(OWNERS, &self.id.to_be_bytes());
        }
        write(db, &batch, Existence::Ignored).await?;
        Ok((!is_last).then_some(self))
    }
}

/// An owner record names no database, so that SWAPDB need not change it.
fn databases() -> impl Iterator<Item = KeyspaceId> {
    (0..DATABASES).map(KeyspaceId)
}

fn heads(key: &[u8]) -> impl Iterator<Item = (KeyspaceId, &[u8])> {
    databases().map(move |keyspace| (keyspace, key))
}

/// Returns what `look` makes of the head that has these pages under a key, and of its database.
pub(crate) async fn find_head<T: Send>(
    db: &mut Db<'_>,
    id: CollectionId,
    key: &[u8],
    look: impl Fn(KeyspaceId, Parts<'_>) -> Option<T> + Sync,
) -> Result<Option<T>> {
    for keyspace in databases() {
        let mut found = None;
        let mut visit = |head: Parts<'_>| {
            if Header::pages_in(head) == Some(id) {
                found = look(keyspace, head);
            }
        };
        db.at(keyspace).peek_entry_parts(key, &[Header::SPAN], &mut visit).await?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Returns the expiry of the head that has these pages under a key. `None` if there is no such head.
/// Detached subtrees that it names join the backlog, which is how they are found after a crash.
pub(super) async fn head_expiry(
    db: &mut Db<'_>,
    id: CollectionId,
    key: &[u8],
) -> Result<Option<Option<UnixMillis>>> {
    let backlog = db.store.backlog();
    let look = |_, head: Parts<'_>| {
        backlog.note_head(head);
        Some(head.expire_at)
    };
    find_head(db, id, key, look).await
}

/// Returns the key that the owner record of these pages names.
pub(crate) async fn owner(db: &mut Db<'_>, id: CollectionId) -> Result<Option<Vec<u8>>> {
    let mut key = None;
    db.at(OWNERS)
        .peek_entry(&id.to_be_bytes(), &mut |entry| key = Some(entry.value.to_vec()))
        .await?;
    Ok(key)
}

/// Decides whether pages are orphans, unless their key or their latch is in use. If they are, no
/// command can reach them again.
pub(super) async fn judge(db: &mut Db<'_>, id: CollectionId) -> Result<Verdict> {
    let Some(key) = owner(db, id).await? else { return Ok(Verdict::Deleted) };
    let Some(_locked) = Transaction::try_begin(db.store, KeySet::of(heads(&key))).await else {
        return Ok(Verdict::InUse(key));
    };
    if !is_headless(db, id, &key).await? {
        return Ok(Verdict::Owned);
    }
    if db.store.paging().latch(id).try_write().is_none() || db.store.snapshots().has_any_of(id) {
        return Ok(Verdict::InUse(key));
    }
    log_heads(db, &key).await?;
    Ok(Verdict::Orphaned)
}

/// Locks a key in all databases. It waits in line with the key's writers.
pub(crate) async fn lock_heads<'s>(store: &'s Store, key: &[u8]) -> Transaction<'s> {
    Transaction::begin(store, KeySet::of(heads(key))).await
}

/// Whether pages belong to a key that has no head for them. If so, no new reader can reach them.
/// The caller has [locked](lock_heads) the key.
pub(crate) async fn is_headless(db: &mut Db<'_>, id: CollectionId, key: &[u8]) -> Result<bool> {
    if db.store.reservations().cover(key) {
        return Ok(false);
    }
    if owner(db, id).await?.as_deref() != Some(key) || head_expiry(db, id, key).await?.is_some() {
        return Ok(false);
    }
    // A reader that saw the head before it expired either has the latch by now, or reads again
    // because of this empty write.
    drop(db.store.stripes().write_batch(heads(key)));
    Ok(true)
}

/// Makes sure that a crash cannot bring the head back without its pages. It may have ended by a
/// write that was not logged, or by an expiry that a clock which is set back would undo.
pub(crate) async fn log_heads(db: &mut Db<'_>, key: &[u8]) -> Result<()> {
    if db.store.engine().capabilities().strongest_durability == Durability::Memory {
        return Ok(());
    }
    let may_be_unlogged = db.store.paging().has_unlogged_writes();
    for keyspace in databases() {
        let mut batch = WriteBatch::new();
        let mut put = |entry: Entry<'_>| _ = batch.put(keyspace, key, entry.value, entry.expire_at);
        let needs_delete = if may_be_unlogged {
            !db.at(keyspace).peek_entry(key, &mut put).await?
        } else {
            db.at(keyspace).len().await?.entries > 0 && !db.at(keyspace).has(key).await?
        };
        if needs_delete {
            batch.delete(keyspace, key);
        }
        if !batch.is_empty() {
            // Without `report_existed`, an engine may count an absent key as removed. With it, an
            // engine may not log the delete of a key that an unlogged write has removed.
            let existence = if may_be_unlogged { Existence::Ignored } else { Existence::Reported };
            write(db, &batch, existence).await?;
        }
    }
    Ok(())
}

async fn write(db: &mut Db<'_>, batch: &WriteBatch, existence: Existence) -> Result<()> {
    note_work(batch.len());
    let mut options = db.store.logged(&WriteOptions::with_durability(Durability::Memory));
    options.report_existed = existence == Existence::Reported;
    let written = db.store.commit(Write::Batch(batch), &options).await?;
    db.tally.join(written.ticket);
    Ok(())
}

/// Finds the first number without a page, by doubling and then halving.
async fn count_pages(db: &mut Db<'_>, id: CollectionId, kind: PageKind) -> Result<u32> {
    let mut least = 0_u32;
    let mut most = u32::MAX;
    while least < most {
        let probe = least.saturating_mul(2).min(least.midpoint(most));
        let exists = db.at(PAGES).has(&PageNumber(kind, probe).key(id)).await;
        match unless_damaged(exists)?.unwrap_or(probe < DAMAGED_PAGES_MAX) {
            true => least = probe + 1,
            false => most = probe,
        }
    }
    Ok(least)
}
