//! [`KeptRead`]: the head and the pages that a read has copied, for the next read of its key.
//!
//! They are valid while the version of the key's stripe stays. Only writes through the store change
//! that, so a frontend whose users can also write to the engine must not keep reads.

use async_lock::RwLockReadGuard;
use ferrokit_engine::{CommitTicket, UnixMillis};

use super::Collection;
use crate::concurrency::key_name::{KeyHash, KeyName};
use crate::db::Db;
use crate::drafts::{Draft, KeptRead, ReadSource, Sharing};
use crate::layout::kind::Kind;

/// A read that has copied more is not kept.
const BYTES_MAX: usize = 32 << 10;

/// The copies of a kept read, while they are valid.
pub(super) struct Copies<'s> {
    draft: Box<Draft>,
    hash: KeyHash,
    kind: Kind,
    expire_at: Option<UnixMillis>,
    ticket: CommitTicket,
    latch: Option<RwLockReadGuard<'s, ()>>,
}

impl KeptRead {
    /// Takes the head and the pages out, if they are valid and no writer has their latch.
    #[inline]
    pub(super) fn try_take<'s>(
        &mut self,
        db: &Db<'s>,
        key: &[u8],
        kind: Kind,
    ) -> Option<Copies<'s>> {
        let store = db.store;
        let source = self.source.as_ref().filter(|it| it.name.is(db.keyspace, key))?;
        if source.kind != kind || source.expire_at.is_some_and(|at| at <= store.now()) {
            return None;
        }
        let latch = match self.draft.as_ref()?.header.pages() {
            Some(id) => Some(store.paging().try_share(id)?),
            None => None,
        };
        let hash = source.name.hash;
        let draft =
            self.draft.take_if(|_| store.stripes().version(hash) == Some(source.version))?;
        Some(Copies {
            draft,
            hash,
            kind,
            expire_at: source.expire_at,
            ticket: source.ticket,
            latch,
        })
    }
}

impl<'c> Collection<'c> {
    /// Opens a collection on the copies of the last read, which go back to `kept` afterwards.
    #[inline]
    pub(super) fn read_again(
        mut db: Db<'c>,
        key: &'c [u8],
        copies: Copies<'c>,
        kept: &'c mut KeptRead,
    ) -> Box<Self> {
        db.tally.join(copies.ticket);
        db.touch_hashed(copies.hash);
        db.looked_up(key, true);
        let mut collection = Self::with_draft(db, key, copies.hash, copies.kind, copies.draft);
        collection.exists = true;
        collection.expire_at = copies.expire_at;
        collection.latch = copies.latch;
        collection.sharing = Sharing::Read(kept);
        collection
    }

    /// Makes the end of the command leave its copies in `kept`. The head was read at this `version`
    /// of its stripe, or later.
    pub(super) fn keep_in(&mut self, kept: &'c mut KeptRead, version: u64) {
        kept.source = Some(ReadSource {
            name: KeyName::with_hash(self.hash, self.db.keyspace, self.key),
            kind: self.kind,
            version,
            expire_at: self.expire_at,
            ticket: CommitTicket::NONE,
        });
        self.sharing = Sharing::Read(kept);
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
