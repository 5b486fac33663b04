//! Checks a caller's edits, and turns them into changes of the table.

use crossbeam_epoch::Guard;
use ferrokit_engine::{
    Capabilities, Edit, EditValue, Entry, KeyEdit, KeyspaceId, Parts, Result, Span, Splices,
    UnixMillis, Update,
};

use crate::core::Core;
use crate::record::RecordView;
use crate::table::batch::BatchWrite;
use crate::table::modify::{Action, Change};

impl Core {
    /// Edits one key, and returns whether it was present.
    pub(crate) fn edit<'a>(
        &'a self,
        keyspace: KeyspaceId,
        key: &'a [u8],
        spans: &'a [Span],
        change: &'a mut EditValue<'a>,
    ) -> Result<bool> {
        let mut change = EditChange {
            change,
            spans,
            key,
            now: self.clock.now(),
            capabilities: &self.capabilities,
            edit: Edit::new(),
            new_value: Vec::new(),
            existed: Ok(false),
        };
        self.change(keyspace, key, None, &mut change).map_err(|error| error.with_key(key))?;
        change.existed
    }

    /// Prepares the records for the edits of a batch, whose keys are latched. They are copies,
    /// because a batch may have to undo its writes. The batch's other writes have `bytes`.
    pub(crate) fn prepare_edits<'t>(
        &'t self,
        edits: &[KeyEdit<'_>],
        writes: &mut [BatchWrite<'t, '_>],
        mut bytes: usize,
        pinned: &Guard,
    ) -> Result<()> {
        for (edit, write) in edits.iter().zip(writes) {
            if let Some(of_earlier_attempt) = write.record.take() {
                of_earlier_attempt.retire(pinned);
            }
            let (KeyEdit { key, splices, expire_at, .. }, now) = (*edit, self.clock.now());
            let old = self.table.find_latched(&write.probe, pinned);
            let old = old.filter(|old| !Entry::is_expired_at(old.header.expire_at, now));
            let old = old.as_ref().ok_or_else(|| edit.absent())?.value();
            bytes += key.len()
                + self.capabilities.check_edit("write_edits", key, splices, old.len())?.len;
            self.capabilities.check_batch_bytes("write_edits", bytes)?;
            if !Entry::is_expired_at(expire_at, now) {
                write.record =
                    Some(self.table.prepare_edited(&write.probe, old, splices, expire_at)?);
            }
        }
        Ok(())
    }
}

struct EditChange<'a> {
    change: &'a mut EditValue<'a>,
    spans: &'a [Span],
    key: &'a [u8],
    now: UnixMillis,
    capabilities: &'a Capabilities,
    edit: Edit,
    /// The value of a key that was absent.
    new_value: Vec<u8>,
    /// Whether the key was present, or why the edit was refused.
    existed: Result<bool>,
}

impl Change for EditChange<'_> {
    fn decide(&mut self, stored: Option<&RecordView<'_>>) -> Action {
        let current = stored.filter(|view| !Entry::is_expired_at(view.header.expire_at, self.now));
        // An expired record is removed, so that it stays absent if the clock is set back.
        let unchanged = if current.is_some() { Action::Keep } else { Action::Remove };
        self.existed = Ok(current.is_some());
        self.edit.clear();
        let parts = current.map(|view| Parts::of(view.entry(), self.spans));
        let expire_at = match (self.change)(parts, &mut self.edit) {
            Update::Keep => return unchanged,
            Update::Delete => return Action::Remove,
            Update::Put { expire_at } => expire_at,
        };
        let len = current.map_or(0, |view| view.header.value_len);
        if let Err(error) = self.capabilities.check_edit("edit", self.key, self.splices(), len) {
            self.existed = Err(error);
            return unchanged;
        }
        if Entry::is_expired_at(expire_at, self.now) {
            return Action::Remove;
        }
        if current.is_some() {
            return Action::Edit { expire_at };
        }
        self.new_value.clear();
        self.edit.splices().apply(&mut self.new_value);
        Action::Put { expire_at }
    }

    fn value(&self) -> &[u8] {
        &self.new_value
    }

    fn splices(&self) -> Splices<'_> {
        self.edit.splices()
    }
}
