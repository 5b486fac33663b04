//! [`KeptRead`]: the head and the pages that a read has copied, for the next read of its key.
//!
//! They are valid while the version of the key's stripe stays. Only writes through the store change
//! that, so a frontend whose users can also write to the engine must not keep reads.

use ferrokit_engine::CommitTicket;
use ferrokit_primitives::compiled_once;
use ferrokit_protocol::refusal::Result;

use super::Collection;
use crate::concurrency::key_name::KeyName;
use crate::drafts::{KeptRead, LentDraft, ReadSource, Sharing};

/// A read that has copied more is not kept.
const BYTES_MAX: usize = 32 << 10;

impl<'c> Collection<'c> {
    /// Takes the head and the pages from `kept` if they are valid, and otherwise reads the head.
    pub(super) fn read_again(
        &mut self,
        kept: &'c mut KeptRead,
    ) -> impl Future<Output = Result<()>> {
        compiled_once(async move {
            let store = self.db.store;
            if let Some(source) = &kept.source
                && source.name.is(self.db.keyspace, self.key)
                && source.kind == self.kind
                && source.expire_at.is_none_or(|at| store.now() < at)
                && let Some(pages) = kept.draft.as_ref().map(|draft| draft.header.pages())
            {
                let latch = match pages {
                    Some(id) => Some(store.paging().share(id).await),
                    None => None,
                };
                if store.stripes().version(self.hash) == Some(source.version)
                    && let Some(draft) = kept.draft.take()
                {
                    self.draft = LentDraft::new(draft);
                    self.exists = true;
                    self.expire_at = source.expire_at;
                    self.latch = latch;
                    self.db.tally.join(source.ticket);
                    self.db.touch_hashed(self.hash);
                    self.sharing = Sharing::Read(kept);
                    return Ok(());
                }
            }
            kept.clear();
            let version = store.stripes().version(self.hash);
            self.read_head_latched().await?;
            if let Some(version) = version.filter(|_| self.exists) {
                kept.source = Some(ReadSource {
                    name: KeyName::with_hash(self.hash, self.db.keyspace, self.key),
                    kind: self.kind,
                    version,
                    expire_at: self.expire_at,
                    ticket: CommitTicket::NONE,
                });
                self.sharing = Sharing::Read(kept);
            }
            Ok(())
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
