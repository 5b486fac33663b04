//! [`KeptRead`]: the head and the pages that a read has copied, for the next read of its key.
//!
//! They are valid while the version of the key's stripe stays. Only writes through the store change
//! that, so a frontend whose users can also write to the engine must not keep reads.

use ferrokit_engine::CommitTicket;
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;

use super::Collection;
use crate::concurrency::key_name::KeyName;
use crate::db::Db;
use crate::drafts::{KeptRead, ReadSource, Sharing};
use crate::layout::kind::Kind;

/// A read that has copied more is not kept.
const BYTES_MAX: usize = 32 << 10;

impl<'c> Collection<'c> {
    /// Opens a collection for reading, from the copies of `kept` if they are valid.
    pub(super) fn read_again(
        db: Db<'c>,
        key: &'c [u8],
        kind: Kind,
        kept: &'c mut KeptRead,
    ) -> impl Future<Output = (Self, Result<()>)> {
        compiled_once(async move {
            let store = db.store;
            if let Some(source) = &kept.source
                && source.name.is(db.keyspace, key)
                && source.kind == kind
                && source.expire_at.is_none_or(|at| store.now() < at)
                && let Some(pages) = kept.draft.as_ref().map(|draft| draft.header.pages())
            {
                let latch = match pages {
                    Some(id) => Some(store.paging().share(id).await),
                    None => None,
                };
                if store.stripes().version(source.name.hash) == Some(source.version)
                    && let Some(draft) = kept.draft.take()
                {
                    let mut collection = Self::with_draft(db, key, source.name.hash, kind, draft);
                    collection.exists = true;
                    collection.expire_at = source.expire_at;
                    collection.latch = latch;
                    collection.db.tally.join(source.ticket);
                    collection.db.touch_hashed(collection.hash);
                    collection.sharing = Sharing::Read(kept);
                    return (collection, Ok(()));
                }
            }
            kept.clear();
            let mut collection = Self::new(db, key, kind);
            let version = store.stripes().version(collection.hash);
            let read = collection.read_head_latched().await;
            if let Some(version) = version.filter(|_| read.is_ok() && collection.exists) {
                kept.source = Some(ReadSource {
                    name: KeyName::with_hash(collection.hash, collection.db.keyspace, key),
                    kind,
                    version,
                    expire_at: collection.expire_at,
                    ticket: CommitTicket::NONE,
                });
                collection.sharing = Sharing::Read(kept);
            }
            (collection, read)
        })
    }

    /// Leaves the copies to the next read.
    #[inline]
    pub(super) fn keep_read(&mut self, kept: &mut KeptRead) {
        if let Some(source) = &mut kept.source
            && self.draft.used_bytes() <= BYTES_MAX
        {
            source.ticket = self.db.tally.ticket;
            kept.draft = self.draft.take();
        }
    }
}
