//! Commands on the expiries of fields: HEXPIRE, HTTL, HPERSIST, HSETEX, HGETEX and HGETDEL.

use ferrokit_engine::UnixMillis;

use super::change::HashChange;
use super::{for_each_expiring, has_field_expiries};
use crate::collection::Peeked;
use crate::db::Db;
use crate::events::{Event, EventClass};
use crate::keys::ExpireConditions;
use crate::refusal::Result;
use crate::strings::{Condition, Expiry};
use crate::value::Type;

/// What HEXPIRE or HPERSIST has done to a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpiryOutcome {
    /// There is no such field.
    Absent,
    /// A condition does not hold, or there is no expiry to remove.
    Unchanged,
    /// The field has its new expiry, or none.
    Changed,
    /// The time has passed, so the field is removed.
    Removed,
}

/// The options of HSETEX.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct FieldSetOptions {
    /// The condition on the key.
    pub key: Condition,
    /// The condition that each of the fields must meet.
    pub fields: Condition,
    /// The new expiry of the fields.
    pub expiry: Expiry,
}

/// Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
impl Db<'_> {
    /// HEXPIRE and its variants: returns an outcome for each field.
    pub async fn hash_expire(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
        at: UnixMillis,
        conditions: ExpireConditions,
    ) -> Result<Vec<ExpiryOutcome>> {
        self.change_expiries(key, fields, Some(at), &|old| conditions.hold(old, at)).await
    }

    /// HPERSIST: returns an outcome for each field.
    pub async fn hash_persist(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
    ) -> Result<Vec<ExpiryOutcome>> {
        self.change_expiries(key, fields, None, &|old| old.is_some()).await
    }

    async fn change_expiries(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
        new: Option<UnixMillis>,
        may_replace: &(dyn Fn(Option<UnixMillis>) -> bool + Sync),
    ) -> Result<Vec<ExpiryOutcome>> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let mut change = HashChange::new(&mut hash);
        let mut outcomes = Vec::with_capacity(fields.len());
        for (done, field) in fields.iter().enumerate() {
            outcomes.push(match change.expiry(field).await? {
                None => ExpiryOutcome::Absent,
                Some(old) if may_replace(old) => {
                    change.set_expiry(field, old, new).await?;
                    match change.has_passed(new) {
                        true => ExpiryOutcome::Removed,
                        false => ExpiryOutcome::Changed,
                    }
                }
                Some(_) => ExpiryOutcome::Unchanged,
            });
            change.pace(done).await;
        }
        let event = event_of(&change, new);
        change.commit(&[event]).await?;
        Ok(outcomes)
    }

    /// HTTL and its variants: returns the expiry of each field. It is `None` if the field is
    /// absent, and `Some(None)` if the field has no expiry.
    pub async fn hash_expire_times(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
    ) -> Result<Vec<Option<Option<UnixMillis>>>> {
        let mut hash = self.read_collection(key, Type::Hash).await?;
        let mut unchanged = HashChange::new(&mut hash);
        let mut expiries = Vec::with_capacity(fields.len());
        for (done, field) in fields.iter().enumerate() {
            expiries.push(unchanged.expiry(field).await?);
            unchanged.pace(done).await;
        }
        Ok(expiries)
    }

    /// Returns the fields that have an expiry, or none for a key of another type. Does not count as
    /// an access, a hit or a miss.
    pub async fn peek_expiring_fields(&mut self, key: &[u8]) -> Result<Vec<Vec<u8>>> {
        let mut fields = Vec::new();
        if let Some(Peeked::Collection(mut hash)) = self.peek_any(key).await?
            && has_field_expiries(&hash)
        {
            let mut keep = |field: &[u8], _: &[u8], expire_at: Option<UnixMillis>| {
                fields.extend(expire_at.map(|_| field.to_vec()));
            };
            for_each_expiring(&mut hash, &mut keep).await?;
        }
        Ok(fields)
    }

    /// HSETEX: stores all fields or none, and returns whether it did. A time in the past removes
    /// the fields.
    pub async fn hash_set_with(
        &mut self,
        key: &[u8],
        fields: &[(&[u8], &[u8])],
        options: &FieldSetOptions,
    ) -> Result<bool> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let existed = hash.exists();
        let mut change = HashChange::new(&mut hash);
        if !options.key.holds(change.has_fields().await?) {
            return Ok(false);
        }
        if options.fields != Condition::Always {
            for (done, (field, _)) in fields.iter().enumerate() {
                if !options.fields.holds(change.expiry(field).await?.is_some()) {
                    return Ok(false);
                }
                change.pace(done).await;
            }
        }
        let events: &[&str] = match options.expiry {
            Expiry::At(at) if change.has_passed(Some(at)) && !existed => {
                // There is nothing to write, but Redis tells of a key that comes and goes.
                let [set, removed] =
                    ["hset", "hdel"].map(|name| Event::new(EventClass::HASH, name));
                for event in [Event::NEW, set, removed, Event::generic("del")] {
                    hash.db().notify(event, key);
                }
                return Ok(true);
            }
            Expiry::At(at) if change.has_passed(Some(at)) => {
                change.put_all(fields, Expiry::Remove).await?;
                for (done, (field, _)) in fields.iter().enumerate() {
                    change.remove(field).await?;
                    change.pace(done).await;
                }
                &["hset", "hdel"]
            }
            Expiry::At(_) => {
                change.put_all(fields, options.expiry).await?;
                &["hset", "hexpire"]
            }
            Expiry::Keep | Expiry::Remove => {
                change.put_all(fields, options.expiry).await?;
                &["hset"]
            }
        };
        change.commit(events).await?;
        Ok(true)
    }

    /// HGETEX: visits the value of each field in turn, and changes its expiry. A time in the past
    /// removes the field.
    pub async fn hash_get_ex(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
        expiry: Expiry,
        visit: &mut (dyn FnMut(Option<&[u8]>) + Send),
    ) -> Result<()> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let mut change = HashChange::new(&mut hash);
        let new = expiry.applied_to(None);
        for (done, field) in fields.iter().enumerate() {
            visit(change.value(field).await?);
            if expiry != Expiry::Keep
                && let Some(old) = change.expiry(field).await?
                && old.or(new).is_some()
            {
                change.set_expiry(field, old, new).await?;
            }
            change.pace(done).await;
        }
        let event = event_of(&change, new);
        change.commit(&[event]).await
    }

    /// HGETDEL: visits the value of each field in turn, and removes the field.
    pub async fn hash_get_del(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
        visit: &mut (dyn FnMut(Option<&[u8]>) + Send),
    ) -> Result<()> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let mut change = HashChange::new(&mut hash);
        for (done, field) in fields.iter().enumerate() {
            visit(change.value(field).await?);
            change.remove(field).await?;
            change.pace(done).await;
        }
        change.commit(&["hdel"]).await
    }
}

/// The event of a command that gives fields this expiry.
fn event_of(change: &HashChange<'_, '_>, expire_at: Option<UnixMillis>) -> &'static str {
    match expire_at {
        None => "hpersist",
        Some(_) if change.has_passed(expire_at) => "hdel",
        Some(_) => "hexpire",
    }
}
