//! Applying the records of the journal during [recovery](super::recovery).

use ferrokit_engine::{
    Capabilities, Completion, Durability, Edit, Error, KeyEdit, KeyspaceId, Parts, Result, Update,
};
use smallvec::SmallVec;

use crate::config::MAX_BATCH_BYTES;
use crate::journal::Change;
use crate::store::cold::damage::is_damage;
use crate::store::operations::prefetch::KEYS_PER_STEP;
use crate::store::{Intent, Store};

/// The limits of any configuration: the journal may have been written with more memory.
const LIMITS: Capabilities = Capabilities {
    max_value_bytes: MAX_BATCH_BYTES as usize,
    ..Capabilities::minimal("hybridlog")
};

fn intent(keyspace: KeyspaceId, key: &[u8]) -> Intent<'_> {
    let operation = "hybridlog.replay";
    let durability = Durability::Memory;
    let completion = Completion::Applied;
    Intent { operation, keyspace, key, durability, completion, reports_existed: false }
}

impl Store {
    /// Applies the changes of a record one by one: no other thread has the store yet. Blocking is
    /// safe, because replayed writes free frames themselves.
    pub(super) fn replay_record(&self, changes: &[Change<'_>]) -> Result<()> {
        self.check_many_samples();
        for group in changes.chunks(KEYS_PER_STEP) {
            self.prefetch_changes(group);
            group.iter().try_for_each(|change| self.replay_change(*change))?;
        }
        Ok(())
    }

    /// Lets the cache misses of the keys overlap. Nearly all records have one keyspace.
    fn prefetch_changes(&self, changes: &[Change<'_>]) {
        let mut named = changes.iter().filter_map(Change::key).peekable();
        let Some(&(keyspace, _)) = named.peek().filter(|_| changes.len() > 1) else { return };
        let keys: SmallVec<[&[u8]; KEYS_PER_STEP]> =
            named.filter(|(other, _)| *other == keyspace).map(|(_, key)| key).collect();
        self.prefetch(keyspace, &keys);
    }

    fn replay_change(&self, change: Change<'_>) -> Result<()> {
        match change {
            Change::Put { key, .. } if key.len() > self.sizes.max_key_bytes => Err(Error::invalid(
                "hybridlog.open",
                "page: the log has keys for larger pages than these",
            )),
            Change::Put { keyspace, key, value, expire_at } => {
                self.put(intent(keyspace, key), value, expire_at).wait().map(drop)
            }
            Change::Delete { keyspace, key } | Change::Expired { keyspace, key } => {
                self.delete(intent(keyspace, key)).wait().map(drop)
            }
            Change::Edit(edit) => {
                let mut repeat = |old: Option<Parts<'_>>, new: &mut Edit| repeated(edit, old, new);
                let intent = intent(edit.keyspace, edit.key);
                match self.edit(intent, &LIMITS, &[], &mut repeat).wait() {
                    // The sound pieces of a long value would show their older bytes.
                    Err(error) if is_damage(&error) => self.put_lost(intent, &error),
                    edited => edited.map(drop),
                }
            }
            Change::Clear { keyspace } => {
                self.clear_keyspace(keyspace, Durability::Memory).map(drop)
            }
            Change::Swap { a, b } => self.swap_keyspaces(a, b, Durability::Memory).map(drop),
        }
    }
}

/// The function of an edit that repeats a logged one. An absent key stays absent: the splices alone
/// would make a value that was never written.
pub(crate) fn repeated(edit: KeyEdit<'_>, old: Option<Parts<'_>>, new: &mut Edit) -> Update {
    new.extend(edit.splices);
    old.map_or(Update::Keep, |_| Update::Put { expire_at: edit.expire_at })
}
