//! [`HashChange`]: one write command on a hash whose fields may expire.

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::refusal::Result;

use super::{Amount, describe_expiry, describe_increment, put_all, remove_field, times};
use crate::collection::Collection;
use crate::collection::sections::FIELDS;
use crate::listeners::events::{Event, EventClass, Subkeys};
use crate::write_path::Expiry;

pub(crate) const EXPIRED: Event = Event::new(EventClass::HASH, "hexpired");

/// A command removes up to so many expired fields for each field that it changes, so that writers
/// cannot outrun the expiry cycle.
const REMOVED_PER_CHANGE: usize = 2;

/// Stores fields with their expiries in a hash that is being built. A time may have passed.
pub(crate) async fn put_all_expiring(
    hash: &mut Collection<'_>,
    fields: &[(&[u8], &[u8], Option<UnixMillis>)],
) -> Result<()> {
    for (done, &(field, value, expire_at)) in fields.iter().enumerate() {
        let is_new = put_all(hash, &[(field, value)]).await? > 0;
        let old = if is_new { None } else { times::get(hash, field).await? };
        times::replace(hash, field, old, expire_at).await?;
        hash.pace(done).await;
    }
    Ok(())
}

/// The changes of one command, in which an expired field counts as absent.
pub(super) struct HashChange<'h, 'c> {
    hash: &'h mut Collection<'c>,
    now: UnixMillis,
    changes: usize,
    has_replaced_expired: bool,
    /// The fields for the events of the command: those that it has put, or else those that it has
    /// changed in another way.
    put: Subkeys,
    changed: Subkeys,
    /// The expired fields that it has replaced or removed.
    expired: Subkeys,
}

impl<'h, 'c> HashChange<'h, 'c> {
    pub(super) fn new(hash: &'h mut Collection<'c>) -> Self {
        let now = hash.field_time();
        let [put, changed, expired] = Default::default();
        Self { hash, now, changes: 0, has_replaced_expired: false, put, changed, expired }
    }

    /// Whether a field with this expiry is gone.
    pub(super) fn has_passed(&self, expire_at: Option<UnixMillis>) -> bool {
        expire_at.is_some_and(|at| at <= self.now)
    }

    pub(super) fn is_changed(&self) -> bool {
        self.changes > 0
    }

    /// The expiry of a field. `None` if the field is absent.
    pub(super) async fn expiry(&mut self, field: &[u8]) -> Result<Option<Option<UnixMillis>>> {
        match times::get(self.hash, field).await? {
            None => Ok(FIELDS.contains(self.hash, field).await?.then_some(None)),
            expire_at => Ok((!self.has_passed(expire_at)).then_some(expire_at)),
        }
    }

    pub(super) async fn value(&mut self, field: &[u8]) -> Result<Option<&[u8]>> {
        if times::has_expired(self.hash, field, self.now).await? {
            return Ok(None);
        }
        FIELDS.get(self.hash, field).await
    }

    /// Whether the hash has a field that has not expired.
    pub(super) async fn has_fields(&mut self) -> Result<bool> {
        Ok(times::live_len(self.hash, self.now).await? > 0)
    }

    /// Stores fields, and returns how many are new.
    pub(super) async fn put_all(
        &mut self,
        fields: &[(&[u8], &[u8])],
        expiry: Expiry,
    ) -> Result<usize> {
        if !self.has_fields().await? {
            // The key has ended with its last field, and so has the key's own expiry.
            self.hash.expire_at = None;
        }
        self.hash.note_addition();
        let mut added = put_all(self.hash, fields).await?;
        for (done, (field, _)) in fields.iter().enumerate() {
            let old = times::get(self.hash, field).await?;
            let has_expired = self.has_passed(old);
            let new = expiry.applied_to(old.filter(|_| !has_expired));
            times::replace(self.hash, field, old, new).await?;
            if new.is_some() {
                describe_expiry(self.hash, field, new);
            } else if old.is_some() {
                self.hash.describe_unchanged("hpersist", field, &[]);
            }
            added += usize::from(has_expired);
            self.has_replaced_expired |= has_expired;
            self.expired.extend(self.hash.store().subkeys(has_expired.then_some(*field)));
            self.pace(done).await;
        }
        self.changes += fields.len();
        self.put.extend(self.hash.store().subkeys(fields.iter().map(|(field, _)| *field)));
        Ok(added)
    }

    /// Gives a field another [expiry](Self::expiry). A time that has passed removes the field.
    pub(super) async fn set_expiry(
        &mut self,
        field: &[u8],
        old: Option<UnixMillis>,
        new: Option<UnixMillis>,
    ) -> Result<()> {
        if self.has_passed(new) {
            return self.remove(field).await.map(drop);
        }
        if new.is_some() {
            self.hash.note_addition();
        }
        self.count_change(field);
        describe_expiry(self.hash, field, new);
        times::replace(self.hash, field, old, new).await
    }

    /// Removes a field, and returns whether it existed.
    pub(crate) async fn remove(&mut self, field: &[u8]) -> Result<bool> {
        let old = times::get(self.hash, field).await?;
        if self.has_passed(old) || !remove_field(self.hash, field, &[]).await? {
            return Ok(false);
        }
        if old.is_some() {
            // The replicator learns that an expiry goes with the field.
            self.hash.describe_unchanged("hdel", field, &[]);
        }
        self.count_change(field);
        times::replace(self.hash, field, old, None).await?;
        Ok(true)
    }

    /// Tells the replicator that the next put is an increment. A field that has expired is removed
    /// first, so that no region adds to its value.
    pub(super) async fn describe_increment(&mut self, field: &[u8], amount: Amount) -> Result<()> {
        let now = self.now;
        let mut has_expired = false;
        let noted = &mut has_expired;
        let described = self.hash.describe_for_merge_by_reading(|hash| {
            Box::pin(async move {
                let old = times::get(hash, field).await?;
                if old.is_some_and(|at| at <= now) {
                    *noted = true;
                    remove_field(hash, field, &[times::CAUSE]).await?;
                    times::replace(hash, field, old, None).await?;
                }
                describe_increment(hash, field, amount).await
            })
        });
        described.await?;
        self.has_replaced_expired |= has_expired;
        self.expired.extend(self.hash.store().subkeys(has_expired.then_some(field)));
        Ok(())
    }

    fn count_change(&mut self, field: &[u8]) {
        self.changes += 1;
        self.changed.extend(self.hash.store().subkeys([field]));
    }

    /// See [`Collection::pace`].
    pub(super) async fn pace(&self, fields_done: usize) {
        self.hash.pace(fields_done).await;
    }

    /// Writes the changes and sends these events, if there are changes.
    pub(crate) async fn commit(mut self, events: &[&'static str]) -> Result<()> {
        if !self.is_changed() {
            return Ok(());
        }
        let count = self.changes * REMOVED_PER_CHANGE;
        let has_removed =
            times::remove_expired(self.hash, self.now, count, &mut self.expired).await?;
        if has_removed || self.has_replaced_expired {
            self.hash.notify_about(EXPIRED, self.expired);
        }
        let fields = if self.put.is_empty() { self.changed } else { self.put };
        for name in events {
            self.hash.notify_about(Event::new(EventClass::HASH, name), fields.clone());
        }
        self.hash.commit().await
    }
}

#[cfg(test)]
mod tests {

    use ferrokit_engine::{KeyspaceId, block_on};
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::datatypes::hashes::live::for_each_expiring;
    use crate::datatypes::hashes::times::has_field_expiries;
    use crate::layout::value::Type;
    use crate::listeners::events::ClientId;
    use crate::store::Store;
    use crate::write_path::Tally;

    #[test]
    fn a_hash_is_filled_and_listed_with_its_expiries() {
        let host = SimMachine::new(1).host();
        let store = Store::new(ferrokit_engines::open(&host, "memory:").unwrap(), &host.env);
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId(0), ClientId(0), &mut tally);
        let times = [None, Some(store.now().plus(60_000)), Some(UnixMillis(0))];
        let names: Vec<_> = (0..3000_u32).map(u32::to_be_bytes).collect();
        let timed = names.iter().zip(times.into_iter().cycle());
        let fields: Vec<_> = timed.map(|(name, at)| (&name[..], &name[1..], at)).collect();
        let mut listed = Vec::new();
        block_on(async {
            let mut hash = db.replace_collection(b"hash", Type::Hash).await.unwrap();
            for chunk in fields.chunks(1024) {
                put_all_expiring(&mut hash, chunk).await.unwrap();
            }
            hash.commit().await.unwrap();
            drop(hash);
            let mut hash = db.read_collection(b"hash", Type::Hash).await.unwrap();
            assert!(has_field_expiries(&hash));
            let mut keep = |field: &[u8], _: &[u8], at| listed.push((field.to_vec(), at));
            for_each_expiring(&mut hash, &mut keep).await.unwrap();
        });
        listed.sort();
        let live = fields.iter().filter(|(.., at)| *at != times[2]);
        assert_eq!(listed, Vec::from_iter(live.map(|(field, _, at)| (field.to_vec(), *at))));
    }
}
