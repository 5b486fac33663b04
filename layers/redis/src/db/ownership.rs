//! Which key owns which pages: what DEL, RENAME and COPY have to know about pages.

use ferrokit_engine::Entry;
use ferrokit_protocol::refusal::{Result, unless_damaged};

use super::{Db, orphan};
use crate::concurrency::Boxed;
use crate::concurrency::key_name::KeyName;
use crate::layout::header::{CollectionId, Header};
use crate::layout::keyspaces::{OWNERS, PAGES};
use crate::layout::kind::Kind;
use crate::layout::pages::{HAS_PAGED, PageKind, PageNumber};
use crate::write_path::Write;

/// Returns an id that no pages have. A random one needs no counter that outlives a crash.
pub(crate) fn new_collection_id<'a>(db: &'a mut Db<'_>) -> Boxed<'a, CollectionId> {
    Box::pin(ferrokit_work::unseen(async move {
        Box::pin(db.store.help_reclaimer(db.tally)).await;
        let reclaimer = db.store.reclaimer();
        if reclaimer.needs_marker() {
            let options = db.store.logged(&db.write_options());
            db.store.commit(Write::put(OWNERS, HAS_PAGED, &[], None), &options).await?;
            reclaimer.note_marker();
        }
        loop {
            let id = db.store.env().random.next_u64();
            let is_taken = unless_damaged(db.at(OWNERS).has(&id.to_be_bytes()).await)?;
            if id != 0 && is_taken != Some(true) {
                return Ok(id);
            }
        }
    }))
}

/// Returns the key whose head has these pages, if there is one.
pub(crate) async fn head_of(db: &mut Db<'_>, id: CollectionId) -> Result<Option<KeyName>> {
    let Some(key) = orphan::owner(db, id).await? else { return Ok(None) };
    orphan::find_head(db, id, &key, |keyspace, _| Some(KeyName::new(keyspace, &key))).await
}

/// Records that this view's transaction moves a value to `key`.
pub(crate) fn hand_pages_over(db: &mut Db<'_>, stored: &[u8], key: &[u8]) {
    if let Some(id) = Header::pages_of(stored)
        && let Some(overlay) = db.overlay.as_deref_mut()
    {
        overlay.put(OWNERS, &id.to_be_bytes(), key, None);
    }
}

/// Copies the pages of a value within this view's transaction. Returns the value for `key`.
pub(crate) async fn copy_pages(db: &mut Db<'_>, stored: Vec<u8>, key: &[u8]) -> Result<Vec<u8>> {
    let Some((kind, mut contents)) = Kind::split(&stored) else {
        return Ok(stored);
    };
    let Some(header) = Header::take(&mut contents).filter(|it| it.pages().is_some()) else {
        return Ok(stored);
    };
    let old_id = header.id;
    let id = new_collection_id(db).await?;
    let head = [&Header { id, ..header }.encode(kind), contents].concat();
    db.overlay.iter_mut().for_each(|overlay| _ = overlay.new_collections.insert(id));
    hand_pages_over(db, &head, key);
    for kind in [PageKind::Node, PageKind::Bucket] {
        for number in 0.. {
            db.store.pause().await;
            let number = PageNumber(kind, number);
            let mut page = None;
            let mut visit = |entry: Entry<'_>| page = Some(entry.value.to_vec());
            db.at(PAGES).peek_entry(&number.key(old_id), &mut visit).await?;
            let (Some(page), Some(overlay)) = (page, db.overlay.as_deref_mut()) else {
                break;
            };
            overlay.put(PAGES, &number.key(id), &page, None);
            db.maintain_transaction().await?;
        }
    }
    Ok(head)
}
