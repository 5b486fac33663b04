//! [`Orphan`]: the pages of a collection whose head is gone.
//!
//! Pages are deleted from the highest number down, and the owner record last. So after a crash the
//! rest is found again.

use std::sync::atomic::Ordering;

use ferrokit_engine::{Durability, Entry, KeyspaceId, Parts, UnixMillis, WriteBatch, WriteOptions};

use super::header::{CollectionId, Header};
use super::pages::{OWNERS, PAGES, PageKind, PageNumber};
use crate::db::Db;
use crate::pace::note_work;
use crate::refusal::Result;
use crate::store::DATABASES;
use crate::transaction::{KeySet, Transaction};

/// Pages of each kind in one batch of deletes.
const DELETED_AT_ONCE: u32 = 128;

/// The pages that are left of a collection.
#[derive(Clone, Copy)]
pub(super) struct Orphan {
    pub(super) id: CollectionId,
    nodes: u32,
    buckets: u32,
}

/// The state of the pages with some id.
pub(super) enum Verdict {
    /// There are none.
    Deleted,
    /// They have their head.
    Owned,
    /// A command holds their key or reads them.
    InUse,
    Orphaned(Orphan),
}

impl Orphan {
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
        write(db, &batch, false).await?;
        Ok((!is_last).then_some(self))
    }
}

/// An owner record names no database, so that SWAPDB need not change it.
fn databases() -> impl Iterator<Item = KeyspaceId> {
    (0..DATABASES).map(KeyspaceId)
}

/// Returns the expiry of the head that has these pages under a key. `None` if there is no such head.
pub(super) async fn head_expiry(
    db: &mut Db<'_>,
    id: CollectionId,
    key: &[u8],
) -> Result<Option<Option<UnixMillis>>> {
    for keyspace in databases() {
        let mut expiry = None;
        let mut visit =
            |head: Parts<'_>| expiry = (Header::id_in(head) == id).then_some(head.expire_at);
        db.at(keyspace).peek_parts(key, &[Header::SPAN], &mut visit).await?;
        if expiry.is_some() {
            return Ok(expiry);
        }
    }
    Ok(None)
}

/// Returns the key that the owner record of these pages names.
pub(super) async fn owner(db: &mut Db<'_>, id: CollectionId) -> Result<Option<Vec<u8>>> {
    let mut key = None;
    db.at(OWNERS).peek(&id.to_be_bytes(), &mut |entry| key = Some(entry.value.to_vec())).await?;
    Ok(key)
}

/// Decides under the owner's lock whether pages are orphans. If so, no command can reach them
/// again.
pub(super) async fn judge(db: &mut Db<'_>, id: CollectionId) -> Result<Verdict> {
    let store = db.store;
    let Some(key) = owner(db, id).await? else { return Ok(Verdict::Deleted) };
    let heads = || databases().map(|keyspace| (keyspace, &key[..]));
    let keys = KeySet::of(heads());
    let Some(_locked) = Transaction::try_begin(store, keys).await else {
        return Ok(Verdict::InUse);
    };
    if owner(db, id).await?.as_ref() != Some(&key) || head_expiry(db, id, &key).await?.is_some() {
        return Ok(Verdict::Owned);
    }
    // A reader that saw the head before it expired either has the latch by now, or reads again
    // because of this empty write.
    drop(store.stripes.write_batch(heads()));
    if store.paging.latch(id).try_write().is_none() {
        return Ok(Verdict::InUse);
    }
    if store.engine().capabilities().strongest_durability > Durability::Memory {
        log_heads(db, &key).await?;
    }
    let nodes = count_pages(db, id, PageKind::Node).await?;
    let buckets = count_pages(db, id, PageKind::Bucket).await?;
    Ok(Verdict::Orphaned(Orphan { id, nodes, buckets }))
}

/// Makes sure that a crash cannot bring the head back without its pages. It may have ended by a
/// write that was not logged, or by an expiry that a clock which is set back would undo.
async fn log_heads(db: &mut Db<'_>, key: &[u8]) -> Result<()> {
    let may_be_unlogged = db.store.paging.has_unlogged_writes.load(Ordering::Relaxed);
    for keyspace in databases() {
        let mut batch = WriteBatch::new();
        let mut put = |entry: Entry<'_>| _ = batch.put(keyspace, key, entry.value, entry.expire_at);
        let needs_delete = if may_be_unlogged {
            !db.at(keyspace).peek(key, &mut put).await?
        } else {
            db.at(keyspace).len().await?.entries > 0 && !db.at(keyspace).has(key).await?
        };
        if needs_delete {
            batch.delete(keyspace, key);
        }
        if !batch.is_empty() {
            // Without `report_existed`, an engine may count an absent key as removed. With it, an
            // engine may not log the delete of a key that an unlogged write has removed.
            write(db, &batch, !may_be_unlogged).await?;
        }
    }
    Ok(())
}

async fn write(db: &mut Db<'_>, batch: &WriteBatch, report_existed: bool) -> Result<()> {
    note_work(batch.len());
    let mut options = db.store.logged(&WriteOptions::with_durability(Durability::Memory));
    options.report_existed = report_existed;
    let written = db.store.engine().write(batch, &options).await?;
    db.tally.join(written.ticket);
    Ok(())
}

/// Finds the first number without a page, by doubling and then halving.
async fn count_pages(db: &mut Db<'_>, id: CollectionId, kind: PageKind) -> Result<u32> {
    let (mut least, mut most) = (0_u32, u32::MAX);
    while least < most {
        let probe = least.saturating_mul(2).min(least.midpoint(most));
        match db.at(PAGES).has(&PageNumber(kind, probe).key(id)).await? {
            true => least = probe + 1,
            false => most = probe,
        }
    }
    Ok(least)
}
