//! Edits: how they are checked, and whether they are committed as edits or as puts.

use ferrokit_engine::{
    Change, Delta, Edit, EditBatch, EditValue, KeyEdit, KeyspaceId, Parts, Result, Span,
    UnixMillis, Update,
};

use crate::engine::delta_of;
use crate::state::{CAPABILITIES, Committed, State};

impl State {
    /// Edits one key. Also returns whether it was present.
    pub(crate) fn edit(
        &mut self,
        keyspace: KeyspaceId,
        key: &[u8],
        spans: &[Span],
        change: &mut EditValue<'_>,
        now: UnixMillis,
    ) -> Result<(Option<bool>, Committed)> {
        let current = self.entry(keyspace, key, now);
        let existed = current.is_some();
        let mut edit = Edit::new();
        let whole;
        let delta = match change(current.map(|entry| Parts::of(entry, spans)), &mut edit) {
            Update::Keep => None,
            Update::Delete => Some(Delta::Change(Change::Delete { keyspace, key })),
            Update::Put { expire_at } => {
                let edit = KeyEdit { keyspace, key, splices: edit.splices(), expire_at };
                let old = current.map(|entry| entry.value);
                let old_len = old.map_or(0, <[u8]>::len);
                let len = CAPABILITIES.check_edit("edit", key, edit.splices, old_len)?.len;
                whole = self.whole_value(&edit, old, len);
                Some(edit_or_put(edit, whole.as_deref()))
            }
        };
        Ok((Some(existed), self.commit("edit", delta.as_slice(), now)?))
    }

    /// Commits a batch with edits, or nothing of it.
    pub(crate) fn write_edits(&mut self, batch: &EditBatch, now: UnixMillis) -> Result<Committed> {
        let mut bytes = batch.writes.bytes();
        let mut wholes = Vec::new();
        for edit in batch.edits() {
            let old = self.entry(edit.keyspace, edit.key, now).ok_or_else(|| edit.absent())?.value;
            let len =
                CAPABILITIES.check_edit("write_edits", edit.key, edit.splices, old.len())?.len;
            bytes += edit.key.len() + len;
            CAPABILITIES.check_batch_bytes("write_edits", bytes)?;
            wholes.push(self.whole_value(&edit, Some(old), len));
        }
        let edits =
            batch.edits().zip(&wholes).map(|(edit, whole)| edit_or_put(edit, whole.as_deref()));
        let deltas: Vec<_> = batch.writes.iter().map(delta_of).chain(edits).collect();
        self.commit("write_edits", &deltas, now)
    }

    /// The edited value, of `len` bytes, if the edit has to be committed as a put.
    fn whole_value(&self, edit: &KeyEdit<'_>, old: Option<&[u8]>, len: usize) -> Option<Vec<u8>> {
        if old.is_some() && edit.splices.are_worth_logging(len) && !self.log.needs_whole_values() {
            return None;
        }
        let mut value = old.unwrap_or_default().to_vec();
        edit.splices.apply(&mut value);
        Some(value)
    }
}

fn edit_or_put<'a>(edit: KeyEdit<'a>, whole: Option<&'a [u8]>) -> Delta<'a> {
    let KeyEdit { keyspace, key, expire_at, .. } = edit;
    match whole {
        Some(value) => Delta::Change(Change::Put { keyspace, key, value, expire_at }),
        None => Delta::Edit(edit),
    }
}
