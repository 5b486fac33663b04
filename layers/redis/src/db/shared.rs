//! What a view knows of [shared keys](crate::shared).

use ferrokit_protocol::refusal::Result;

use super::{Db, Intent};
use crate::layout::kind::Kind;
use crate::listeners::readers::Coverage;
use crate::write_path::{DESCRIBED_BYTES_MAX, Overlay};

pub(crate) const TOO_MANY_CHANGES: &str =
    "one command or transaction can change up to 64 MiB of shared keys: take smaller steps";

impl Db<'_> {
    /// This view, but with the fields of hashes as they are stored: none has expired, and a new
    /// value keeps the expiry of its field. So what a replicator does depends on no clock.
    #[must_use]
    pub fn with_stored_fields(self) -> Self {
        Self { has_stored_fields: true, ..self }
    }

    /// Whether the replicator gets this view's writes of a key. In a join it gets none.
    #[inline]
    pub fn is_shared(&self, key: &[u8]) -> bool {
        self.store.shares(self.keyspace, key) && self.is_captured()
    }

    /// The readers of this view's changes of a key.
    #[inline]
    pub(crate) fn coverage(&self, key: &[u8]) -> Coverage {
        let is_in_scope = self.store.is_in_shared_scope(self.keyspace, key) && self.is_captured();
        self.store.local_coverage(self.keyspace, key).shared_if(is_in_scope)
    }

    /// This view, with what its writes of strings mean.
    #[inline]
    pub(crate) fn intending<'a>(&'a mut self, intent: &'a Intent) -> Db<'a> {
        Db { intent, ..self.at(self.keyspace) }
    }

    /// Refuses to give a shared key a stored value that has no merge rule.
    pub(super) fn check_shareable(&self, key: &[u8], stored: &[u8]) -> Result<()> {
        let Some((kind, _)) = Kind::split(stored).filter(|_| self.is_shared(key)) else {
            return Ok(());
        };
        self.store.check_merge_rule(kind)
    }

    /// Refuses the write of a shared key that could only be recorded as a whole value. Increments
    /// would then be lost in a merge.
    pub(crate) fn check_room_to_describe(&self) -> Result<()> {
        let described = self.overlay.as_deref().map_or(0, |it| it.described.changes.len());
        if described >= DESCRIBED_BYTES_MAX {
            return Err(self.store.no_merge(TOO_MANY_CHANGES));
        }
        Ok(())
    }

    #[inline]
    fn is_captured(&self) -> bool {
        self.overlay.as_deref().is_none_or(Overlay::is_captured)
    }
}
