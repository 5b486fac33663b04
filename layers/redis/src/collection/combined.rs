//! [`CombinedWrite`]: the changes that several commands make to one collection, as one write.
//!
//! The first command claims the key and reads the head. Its commit writes nothing, but leaves the
//! claim and the draft here, where the next command finds them. So the commands share the lock, the
//! pages that they read, and the write of the engine.
//!
//! A write may instead collect [plain puts](crate::db::PlainPut) of any keys. It then holds no lock.
//!
//! Other readers see the collection as it was until the write [ends](Ending). That is linearizable
//! if the frontend keeps two rules for a client whose command has taken part:
//!
//! - It gets no answer before the end.
//! - It runs no command outside the write before the end. That would also wait for its own claim.

use ferrokit_engine::{CommitTicket, KeyspaceId};
use ferrokit_protocol::refusal::{Refusal, Result};
use smallvec::SmallVec;

use super::sections::{FIELDS, MEMBERS};
use super::table::{Table, page_of};
use super::{Collection, pages, scored};
use crate::concurrency::claims::Claim;
use crate::db::Db;
use crate::drafts::{CombinedWrite, Ending, OpenWrite, Sharing, Size};
use crate::layout::kind::Kind;
use crate::layout::pages::PageNumber;
use crate::layout::value::Type;
use crate::listeners::events::ClientId;
use crate::store::Store;
use crate::write_path::Tally;

/// The write ends at one of these, so that its pages are still in the processor's cache.
const PAGES_MAX: usize = 256;
const BYTES_MAX: usize = 384 << 10;
/// It takes no more of the engine's largest batch, so that the last command finds room.
const BATCH_SHARE: usize = 4;

impl CombinedWrite {
    /// Whether a command on this key may take part now.
    #[inline]
    pub fn accepts(&self, store: &Store, keyspace: KeyspaceId, key: &[u8]) -> bool {
        // Waiters are served after each single command, as in Redis.
        !store.waiters().may_await(keyspace, key)
            && self.puts.accepts(keyspace)
            && self.open.as_ref().is_none_or(|open| {
                open.claim.name().is(keyspace, key)
                    && open.expire_at.is_none_or(|at| store.now() < at)
            })
    }

    /// [`prefetch`](Self::prefetch) for a hash, a set or a sorted set.
    pub(crate) fn prefetch_members<'a>(
        &self,
        store: &Store,
        commands: impl Iterator<Item = [&'a [u8]; 2]>,
    ) {
        let Some(OpenWrite { kind, header, .. }) = &self.open else { return };
        let Table(section) = match kind {
            Kind::Builtin(Type::Hash) => FIELDS,
            Kind::Builtin(Type::Set) => MEMBERS,
            Kind::Builtin(Type::SortedSet) => scored::SCORES,
            _ => return,
        };
        let buckets @ 1.. = header.sections[section].shape else { return };
        // The member of a sorted set follows its score.
        let members =
            commands.map(|[first, last]| if *kind == Type::SortedSet { last } else { first });
        self.prefetch_pages(store, members.map(|it| page_of(it, header.seed, buckets)).collect());
    }

    pub(crate) fn prefetch_pages(&self, store: &Store, mut numbers: SmallVec<[PageNumber; 16]>) {
        let Some(draft) = &self.draft else { return };
        if let Some(resident) = draft.residency() {
            resident.prefetch(&mut numbers);
        }
        if !numbers.is_empty() {
            pages::prefetch(store, &draft.header, &numbers);
        }
    }

    /// Writes the changes, and sends their notifications in the name of `client`.
    pub async fn commit(&mut self, store: &Store, client: ClientId) -> Ending {
        if let Some(keyspace) = self.puts.keyspace() {
            store.db(keyspace, client, &mut Tally::default()).combining(self).commit_puts().await;
        } else if let Some(open) = &self.open {
            let name = open.claim.name().clone();
            let kind = open.kind;
            let mut tally = Tally::default();
            let db = store.db(name.keyspace, client, &mut tally).with_durability(open.durability);
            if let Some(mut collection) = Collection::resume(db, &name.key, kind, self) {
                // The ending has any failure.
                let _ = collection.commit_all().await;
            }
        }
        self.take_ending().unwrap_or(Ending::Written(CommitTicket::NONE))
    }
}

impl<'c> Collection<'c> {
    /// Opens a collection for changes, as a part of `combined`, which is open. That never waits.
    #[inline(always)]
    pub(super) fn join_combined(
        db: Db<'c>,
        key: &'c [u8],
        kind: Kind,
        combined: &'c mut CombinedWrite,
    ) -> Result<Box<Self>> {
        let open = combined.open.as_ref().filter(|open| open.claim.name().is(db.keyspace, key));
        let open = open.ok_or(Refusal::text("ERR the combined write is of another key"))?;
        db.touch_hashed(open.claim.name().hash);
        if open.kind != kind {
            return Err(Refusal::WRONG_TYPE);
        }
        Self::resume(db, key, kind, combined).ok_or(Refusal::text("ERR the collection is in use"))
    }

    /// Opens `combined` with this collection, if that exists. Its key is locked.
    #[inline]
    pub(super) fn begin_combined(&mut self, combined: &'c mut CombinedWrite) {
        if self.exists
            && let Some(claim) = self.claim.as_mut().and_then(Claim::take_owned)
        {
            combined.open = Some(OpenWrite {
                claim,
                kind: self.kind,
                expire_at: self.expire_at,
                ticket: CommitTicket::NONE,
                durability: self.db.durability(),
                revision: self.draft.revision(),
                header: self.draft.header,
            });
            self.sharing = Sharing::Combined(combined);
        }
    }

    #[inline]
    fn resume(
        db: Db<'c>,
        key: &'c [u8],
        kind: Kind,
        combined: &'c mut CombinedWrite,
    ) -> Option<Box<Self>> {
        let open = combined.open.as_ref()?;
        let hash = open.claim.name().hash;
        let mut collection = Self::with_draft(db, key, hash, kind, combined.draft.take()?);
        collection.exists = true;
        collection.expire_at = open.expire_at;
        collection.sharing = Sharing::Combined(combined);
        Some(collection)
    }

    /// Leaves the command's changes to the combined write. Returns `false` if they must be written
    /// now.
    #[inline]
    pub(super) fn defer_commit(&mut self) -> bool {
        let Sharing::Combined(CombinedWrite { open: Some(open), .. }) = &self.sharing else {
            return false;
        };
        let durability = open.durability.max(self.db.durability());
        self.db.durability = Some(durability);
        // On a full device, the removals of other commands must not let an addition pass.
        if open.revision != self.draft.revision()
            && !self.resize_from(Size::of(&open.header, self.kind)).is_removal
        {
            self.note_addition();
        }
        if !self.may_stay_open() {
            return false;
        }
        let Sharing::Combined(CombinedWrite { open: Some(open), .. }) = &mut self.sharing else {
            return false;
        };
        open.durability = durability;
        self.db.tally.changes += u64::from(open.revision != self.draft.revision());
        open.revision = self.draft.revision();
        open.header = self.draft.header;
        open.expire_at = self.expire_at;
        self.is_left_to_combined = true;
        true
    }

    /// Whether the next command could go on as if it had read this draft from the engine.
    #[inline]
    fn may_stay_open(&self) -> bool {
        let limits = self.store().engine().capabilities();
        let has_moved = self.has_new_id
            || self.is_relocated
            || self.replaced_id.is_some()
            || self.has_detached_now;
        // Only the commit finds that a sorted set has nothing but detached members.
        let may_be_empty = self.is_empty() || self.has_detached() && self.kind == Type::SortedSet;
        // An addition that changes nothing adds a step, but no bytes to the draft.
        let has_long_steps = self.is_shared() && self.draft.description.steps.bytes() >= BYTES_MAX;
        !has_moved
            && !may_be_empty
            && !has_long_steps
            && self.draft.page_count() < PAGES_MAX.min(limits.max_batch_ops / BATCH_SHARE)
            && self.draft.used_bytes() < BYTES_MAX.min(limits.max_batch_bytes / BATCH_SHARE)
    }

    /// Records the outcome of a commit, if that had the changes of a combined write.
    #[inline]
    pub(super) fn end_combined(&mut self, committed: &Result<()>) {
        let Sharing::Combined(combined) = std::mem::take(&mut self.sharing) else { return };
        self.draft.resident = None;
        let read = combined.open.as_ref().map_or(CommitTicket::NONE, |open| open.ticket);
        combined.end(match committed {
            Ok(()) => Ending::Written(read.join(self.db.tally.ticket)),
            Err(refusal) if refusal.may_have_written() => Ending::Failed(refusal.clone()),
            Err(_) => Ending::Discarded,
        });
    }

    /// Gives the collection back at the end of a command.
    #[inline]
    pub(super) fn leave_combined(&mut self, combined: &mut CombinedWrite) {
        match &mut combined.open {
            Some(open)
                if open.revision == self.draft.revision()
                    && (self.is_left_to_combined || open.header == self.draft.header)
                    && !self.has_open_steps() =>
            {
                open.ticket = open.ticket.join(self.db.tally.ticket);
                combined.draft = self.draft.take();
            }
            // The command has given up, and its changes cannot be told from the earlier ones.
            _ => {
                self.draft.resident = None;
                combined.end(Ending::Discarded);
            }
        }
    }
}
