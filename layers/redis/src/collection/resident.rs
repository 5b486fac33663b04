//! How a [`Collection`] uses the [pages](crate::drafts::ResidentPages) that earlier writes have left.

use super::Collection;
use super::sections::TABLE;
use crate::layout::kind::Kind;
use crate::layout::value::Type;

impl Collection<'_> {
    /// Takes the resident pages, if this command has locked the key. A queue gets none: it passes
    /// each of its pages only twice.
    #[inline]
    pub(super) fn take_resident(&mut self) {
        let store = self.db.store;
        let header = &self.draft.header;
        let is_scattered = match self.kind {
            Kind::Module(_) => header.sections[TABLE.0].shape > 0,
            kind => matches!(kind, Kind::Builtin(Type::Hash | Type::Set | Type::SortedSet)),
        };
        let Some(id) = header.pages().filter(|_| is_scattered && self.claim.is_some()) else {
            return;
        };
        // A primary's changes do not wait for the key.
        if !store.is_replica()
            && let Some(resident) = store.residence().take(id, header.paged_bytes())
        {
            self.db.tally.join(resident.ticket);
            self.draft.resident = Some(resident);
        }
    }

    /// Leaves the pages to the next write. `is_written` says that this command has taken the latch
    /// once, and that the engine has its changes.
    pub(super) fn leave_resident(&mut self, is_written: bool) {
        if let Some(mut resident) = self.draft.leave_resident(is_written) {
            resident.commits += u64::from(is_written);
            resident.ticket = resident.ticket.join(self.db.tally.ticket);
            self.db.store.residence().give_back(resident);
        }
    }
}
