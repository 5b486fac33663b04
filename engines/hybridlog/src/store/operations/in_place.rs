//! Updates of several keys that share an epoch and a record of the journal.
//!
//! Each record stays latched from its read until all are logged, and is then overwritten. A thread
//! that holds these latches waits for no other: a latch that is taken ends the group.

use std::ops::Range;

use ferrokit_engine::{
    CommitTicket, Durability, Entry as Lent, KeyspaceId, UpdateAt, UpdatedInPlace,
};
use smallvec::SmallVec;

use super::chain::{Found, Lookup};
use super::scratch::Scratch;
use super::write::NewValue;
use crate::index::table::{Access, Table};
use crate::interrupt::Attempt;
use crate::journal::Change;
use crate::log::record::Latched;
use crate::store::{Name, Store, shown_expiry};

/// The most records of a group, and the longest value. Readers of the first wait for the last.
const RECORDS_MAX: usize = 16;
const VALUE_BYTES_MAX: usize = 512;

/// A latched record, and where the group's buffer has its value.
struct Held<'g> {
    name: Name<'g>,
    found: Found<'g>,
    latched: Latched<'g>,
    value: Range<usize>,
}

impl Store {
    /// See [`EditBatches::update_in_place`](ferrokit_engine::EditBatches::update_in_place). After an
    /// interrupt nothing has changed.
    pub(crate) fn update_in_place(
        &self,
        keyspace: KeyspaceId,
        keys: &[&[u8]],
        durability: Durability,
        change: &mut UpdateAt<'_>,
    ) -> Attempt<UpdatedInPlace> {
        let guard = self.epochs.enter();
        let keyspaces = self.keyspaces.load(&guard)?;
        let physical = keyspaces.of(keyspace)?;
        let table = &self.index.tables(&guard).current;
        // To migrate a bucket, a thread waits for its latch.
        if self.index.is_growing(&guard) {
            return Ok(UpdatedInPlace::NONE);
        }
        self.check_device_space()?;
        let mut group = SmallVec::<[Held<'_>; RECORDS_MAX]>::new();
        let mut values = Scratch::take();
        let mut new = Scratch::take();
        let mut count = 0;
        for key in keys {
            let name = self.name(physical.id(), key);
            let is_of_key = |held: &Held<'_>| held.name.hash == name.hash && held.name.key == *key;
            let earlier = group.iter().position(is_of_key);
            if earlier.is_none() {
                let has_room = group.len() < RECORDS_MAX;
                let held = has_room.then(|| self.try_hold(table, name, &mut values));
                let Some(held) = held.flatten() else { break };
                group.push(held);
            }
            let index = earlier.unwrap_or(group.len() - 1);
            let held = &mut group[index];
            let expire_at = held.latched.expire_at();
            let value = &values[held.value.clone()];
            new.clear();
            let old = Lent { value, expire_at: shown_expiry(expire_at), sequence: None };
            let is_changed = change(count, old, &mut new)
                && new.len() <= VALUE_BYTES_MAX
                && self.takes_in_place(
                    &held.found,
                    &held.latched,
                    &NewValue::short(&new, expire_at),
                );
            if !is_changed {
                group.truncate(group.len() - usize::from(earlier.is_none()));
                break;
            }
            held.value = values.len()..values.len() + new.len();
            values.extend_from_slice(&new);
            count += 1;
        }
        drop(new);
        if count == 0 {
            return Ok(UpdatedInPlace::NONE);
        }
        let mut ticket = self.append_group(keyspace, &group, &values, durability)?;
        for Held { name, found, mut latched, value } in group.drain(..) {
            let value = NewValue::short(&values[value], latched.expire_at());
            self.overwrite(&found, &mut latched, &value, physical);
            // The old value may have been written with a stronger durability.
            ticket = ticket.join(self.ticket_of(keyspaces, &name));
        }
        Ok(UpdatedInPlace { count, ticket })
    }

    /// Latches the record of a key that is present and short, and appends its value to `values`.
    #[inline(always)]
    fn try_hold<'g>(
        &'g self,
        table: &'g Table,
        name: Name<'g>,
        values: &mut Vec<u8>,
    ) -> Option<Held<'g>> {
        let Ok(Lookup::Found(found)) = self.find(table, &name, Access::Shared) else { return None };
        let latched = found.record.try_latch()?;
        let is_plain = !latched.is_tombstone()
            && !latched.is_long()
            && latched.value_len() <= VALUE_BYTES_MAX
            && !self.is_expired(latched.expire_at());
        if !is_plain {
            return None;
        }
        let start = values.len();
        latched.copy_value(values);
        Some(Held { name, found, latched, value: start..values.len() })
    }

    fn append_group(
        &self,
        keyspace: KeyspaceId,
        group: &[Held<'_>],
        values: &[u8],
        durability: Durability,
    ) -> Attempt<CommitTicket> {
        let Some(journal) = self.logging(durability) else { return Ok(CommitTicket::NONE) };
        let hashes = group.iter().map(|held| held.name.hash.0);
        let changes = group.iter().map(|held| Change::Put {
            keyspace,
            key: held.name.key,
            value: &values[held.value.clone()],
            expire_at: shown_expiry(held.latched.expire_at()),
        });
        Ok(journal.append_batch(hashes, changes, &[], durability.into())?)
    }
}
