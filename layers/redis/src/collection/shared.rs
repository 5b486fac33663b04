//! What a [`Collection`] does for a [shared key](crate::shared) beside describing its changes.

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

use super::Collection;
use crate::concurrency::Boxed;
use crate::db::shared::TOO_MANY_CHANGES;
use crate::layout::changes::Item;
use crate::layout::kind::Kind;
use crate::layout::value::Type;
use crate::write_path::Batch;
use crate::write_path::Record;

impl Collection<'_> {
    /// Describes an addition that changes nothing. It must still win over a concurrent removal.
    #[inline]
    pub(crate) fn describe_unchanged(&mut self, command: &str, name: &[u8], value: &[u8]) {
        self.describe_for_merge(|out| out.add(command, &[], &[Item::Unchanged(name, value)]));
    }

    /// Like [`commit`](Self::commit), for a command that has found all its members as it wants them.
    pub(crate) async fn confirm_members(&mut self) -> Result<()> {
        if self.has_shared_members() { self.commit().await } else { Ok(()) }
    }

    /// Like [`describe_by_reading`](Self::describe_by_reading), for items that only a merge needs.
    #[inline]
    pub(crate) async fn describe_for_merge_by_reading<'a>(
        &'a mut self,
        describe: impl FnOnce(&'a mut Self) -> Boxed<'a, ()>,
    ) -> Result<()> {
        if self.is_shared() { describe(self).await } else { Ok(()) }
    }

    /// Whether the replicator has yet to learn of some members, which may all be unchanged.
    #[inline]
    pub(super) fn has_shared_members(&self) -> bool {
        self.is_shared()
            && matches!(self.kind, Kind::Builtin(Type::Set | Type::SortedSet))
            && self.draft.description.steps.bytes() > 0
    }

    /// Refuses to open a shared key for a type without a merge rule.
    #[inline]
    pub(super) fn check_merge_rule(&self) -> Result<()> {
        if matches!(self.kind, Kind::Builtin(_)) || !self.db.is_shared(self.key) {
            return Ok(());
        }
        self.db.store.check_merge_rule(self.kind)
    }

    /// Whether the view is [that of a replicator](crate::Db::with_stored_fields).
    pub(crate) fn has_stored_fields(&self) -> bool {
        self.db.has_stored_fields
    }

    /// The time by which the fields of a hash expire.
    pub(crate) fn field_time(&self) -> UnixMillis {
        if self.has_stored_fields() { UnixMillis(0) } else { self.now() }
    }

    /// Whether a hash must go field by field when all have expired. Another region may have given
    /// one of them a longer life.
    pub(crate) fn needs_names_of_expired_fields(&self) -> bool {
        self.is_shared() || self.store().tells_of_subkeys()
    }

    /// Whether the fields that have expired by `now` may be removed without a command for them.
    pub(crate) fn may_remove_expired_fields(&self, now: UnixMillis) -> bool {
        !self.is_shared()
            || self
                .store()
                .readers()
                .replicator
                .as_ref()
                .is_some_and(|it| it.may_expire_fields(now))
    }

    /// Refuses the changes of a command that other regions could not merge.
    #[inline]
    pub(super) fn check_mergeable(&self) -> Result<()> {
        if self.is_shared() {
            if !self.is_described() {
                return Err(self.db.store.no_merge(TOO_MANY_CHANGES));
            }
            self.db.check_room_to_describe()?;
        }
        Ok(())
    }

    /// Commits only the record, so that no client can tell.
    pub(super) fn commit_unchanged(&mut self) -> Boxed<'_, ()> {
        Box::pin(async move {
            let mut changes = Vec::new();
            self.push_changes(&mut changes, None);
            if let Some(overlay) = self.db.overlay.as_deref_mut() {
                // Otherwise the whole value is recorded, with these members.
                if overlay.may_describe(self.db.keyspace, self.key) {
                    overlay.described.changes.extend(changes);
                }
                return Ok(());
            }
            let store = self.db.store;
            let mut record = Record::new(store, store.readers(), changes);
            record.seal(None).await?;
            let options = self.db.write_options();
            let written = store.commit_batch(&mut Batch::new(), Some(&mut record), &options).await;
            self.db.tally.join(written?.ticket);
            Ok(())
        })
    }
}
