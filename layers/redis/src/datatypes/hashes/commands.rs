//! The methods of [`Db`] on hashes, and on the expiries of their fields.

use std::ops::ControlFlow;

use ferrokit_engine::UnixMillis;
use ferrokit_protocol::integer::{parse_integer, push_integer};
use ferrokit_protocol::refusal::{Refusal, Result};

use super::change::HashChange;
use super::in_head::{get_fields_in_head, list_fields_in_head, set_fields_in_head};
use super::live::{self, for_each_expiring};
use super::times::{self, has_field_expiries};
use super::{
    Amount, ExpiryOutcome, FieldSetOptions, VisitField, describe_increment, put_all, remove_field,
};
use crate::algorithms::decimal::{self, Number};
use crate::collection::sections::FIELDS;
use crate::collection::{Collection, LongValues, Peeked};
use crate::concurrency::Boxed;
use crate::db::{Db, VisitBytes};
use crate::layout::element::Element;
use crate::layout::value::Type;
use crate::listeners::events::{Event, EventClass, Subkeys};
use crate::write_path::{Condition, ExpireConditions, Expiry};

/// Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
impl Db<'_> {
    /// HSET: returns how many of the fields are new.
    pub async fn hash_set(&mut self, key: &[u8], fields: &[(&[u8], &[u8])]) -> Result<usize> {
        if let Some(added) = set_fields_in_head(self, key, fields).await? {
            return Ok(added);
        }
        let mut hash = self.write_collection(key, Type::Hash).await?;
        if has_field_expiries(&hash) {
            return set_expiring(&mut hash, fields).await;
        }
        let added = put_all(&mut hash, fields).await?;
        if !fields.is_empty() {
            let names = hash.store().subkeys(fields.iter().map(|(field, _)| *field));
            commit(&mut hash, "hset", names).await?;
        }
        Ok(added)
    }

    /// HSETNX: returns whether the field was absent, and is set now.
    pub async fn hash_set_if_absent(
        &mut self,
        key: &[u8],
        field: &[u8],
        value: &[u8],
    ) -> Result<bool> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        if has_field_expiries(&hash) {
            return set_expiring_if_absent(&mut hash, field, value).await;
        }
        if FIELDS.contains(&mut hash, field).await? {
            return Ok(false);
        }
        put_all(&mut hash, &[(field, value)]).await?;
        let names = hash.store().subkeys([field]);
        commit(&mut hash, "hset", names).await?;
        Ok(true)
    }

    /// HGET and HMGET: visits the value of each field in turn, all as of one moment.
    pub async fn hash_get(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
        visit: &mut (dyn FnMut(Option<&[u8]>) + Send),
    ) -> Result<()> {
        if get_fields_in_head(self, key, fields, visit).await? {
            return Ok(());
        }
        let mut hash = self.read_collection(key, Type::Hash).await?;
        let now = times::now_if_due(&hash);
        for (done, field) in fields.iter().enumerate() {
            FIELDS.look_ahead(&hash, done, fields.len(), |index| fields[index]);
            match now {
                Some(now) if Box::pin(times::has_expired(&mut hash, field, now)).await? => {
                    visit(None)
                }
                _ => visit(FIELDS.get(&mut hash, field).await?),
            }
            hash.pace(done).await;
        }
        Ok(())
    }

    /// HEXISTS.
    pub async fn hash_contains(&mut self, key: &[u8], field: &[u8]) -> Result<bool> {
        Ok(self.hash_value_len(key, field).await?.is_some())
    }

    /// HDEL: returns how many of the fields existed.
    pub async fn hash_remove(&mut self, key: &[u8], fields: &[&[u8]]) -> Result<usize> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        // Only that way learns which of the fields existed.
        if has_field_expiries(&hash) || hash.store().tells_of_subkeys() {
            return remove_expiring(&mut hash, fields).await;
        }
        let mut removed = 0;
        for (done, field) in fields.iter().enumerate() {
            removed += usize::from(remove_field(&mut hash, field, &[]).await?);
            hash.pace(done).await;
        }
        if removed > 0 {
            commit(&mut hash, "hdel", Subkeys::new()).await?;
        }
        Ok(removed)
    }

    /// HLEN.
    pub async fn hash_len(&mut self, key: &[u8]) -> Result<usize> {
        let header = self.read_header(key, Type::Hash).await?;
        if header.deadline.is_some_and(|deadline| deadline <= self.now()) {
            return Box::pin(self.count_live_fields(key)).await;
        }
        Ok(header.first_count())
    }

    async fn count_live_fields(&mut self, key: &[u8]) -> Result<usize> {
        // The second look at the key counts in the place of the first.
        self.tally.hits -= 1;
        let mut db = self.at(self.keyspace).without_touching();
        let mut hash = db.read_collection(key, Type::Hash).await?;
        let now = hash.now();
        times::live_len(&mut hash, now).await
    }

    /// HSTRLEN: returns the length of a field's value. `None` if the field is absent.
    pub async fn hash_value_len(&mut self, key: &[u8], field: &[u8]) -> Result<Option<usize>> {
        let mut hash = self.read_collection(key, Type::Hash).await?;
        match times::now_if_due(&hash) {
            Some(now) if Box::pin(times::has_expired(&mut hash, field, now)).await? => Ok(None),
            _ => FIELDS.value_len(&mut hash, field).await,
        }
    }

    /// HINCRBY: returns the sum. Fails if the value is no integer, or on an overflow.
    pub async fn hash_incr_by(&mut self, key: &[u8], field: &[u8], delta: i64) -> Result<i64> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let mut sum = 0;
        let add = |before: Option<&[u8]>| {
            let before =
                before.map_or(Some(0), parse_integer).ok_or(Refusal::FIELD_NOT_AN_INTEGER)?;
            sum = before.checked_add(delta).ok_or(Refusal::OVERFLOW)?;
            let mut text = Vec::new();
            push_integer(&mut text, sum);
            Ok(text)
        };
        update(&mut hash, field, ("hincrby", Amount::Integer(delta)), add).await?;
        Ok(sum)
    }

    /// HINCRBYFLOAT: returns the sum in its stored form. Fails if the value is no number, or the
    /// sum is not finite.
    pub async fn hash_incr_by_float(
        &mut self,
        key: &[u8],
        field: &[u8],
        delta: Number,
    ) -> Result<String> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let add = |before: Option<&[u8]>| {
            let before = before.map_or(Some(Number::Fixed(0)), Number::parse);
            decimal::add(before.ok_or(Refusal::FIELD_NOT_A_FLOAT)?, delta)
                .ok_or(Refusal::NOT_FINITE)
        };
        update(&mut hash, field, ("hincrbyfloat", Amount::Decimal(delta)), add).await
    }

    /// HSCAN: visits about `count` fields from a cursor on, and returns the next cursor; 0 is the
    /// start and the end. A field that stays throughout a scan is visited at least once. With
    /// `usize::MAX` one step visits each field once (HGETALL).
    pub async fn hash_scan(
        &mut self,
        key: &[u8],
        cursor: u64,
        count: usize,
        visit: &mut VisitField<'_>,
    ) -> Result<u64> {
        let mut hash = self.read_collection(key, Type::Hash).await?;
        scan(&mut hash, cursor, count, &|_| true, visit).await
    }

    /// HKEYS and HSCAN with MATCH: like [`hash_scan`](Self::hash_scan), but does not read the long
    /// values of fields that fail `wants_value`. These are visited with an empty value.
    pub async fn hash_scan_some_values(
        &mut self,
        key: &[u8],
        cursor: u64,
        count: usize,
        wants_value: &(dyn Fn(&[u8]) -> bool + Sync),
        visit: &mut VisitField<'_>,
    ) -> Result<u64> {
        if list_fields_in_head(self, key, visit).await? {
            return Ok(0);
        }
        let mut hash = self.read_collection(key, Type::Hash).await?;
        scan(&mut hash, cursor, count, wants_value, visit).await
    }

    /// HRANDFIELD without WITHVALUES: like [`hash_sample`](Self::hash_sample), but reads no long
    /// value.
    pub async fn hash_sample_fields(
        &mut self,
        key: &[u8],
        count: i64,
        visit: &mut VisitBytes<'_, ControlFlow<()>>,
    ) -> Result<()> {
        let mut hash = self.read_collection(key, Type::Hash).await?;
        sample(&mut hash, count, LongValues::Skipped, &mut |field, _| visit(field)).await
    }

    /// HRANDFIELD: visits up to `count` different fields. If it is negative, visits exactly that
    /// many, which may repeat, unless the visitor ends it.
    pub async fn hash_sample(
        &mut self,
        key: &[u8],
        count: i64,
        visit: &mut VisitField<'_, ControlFlow<()>>,
    ) -> Result<()> {
        let mut hash = self.read_collection(key, Type::Hash).await?;
        sample(&mut hash, count, LongValues::Read, visit).await
    }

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
                let names = hash.store().subkeys(fields.iter().map(|(field, _)| *field));
                hash.db().notify(Event::NEW, key);
                for name in ["hset", "hdel"] {
                    hash.db().notify_about(Event::new(EventClass::HASH, name), key, names.clone());
                }
                hash.db().notify(Event::generic("del"), key);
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

async fn scan(
    hash: &mut Collection<'_>,
    cursor: u64,
    count: usize,
    wants_value: &(dyn Fn(&[u8]) -> bool + Sync),
    visit: &mut VisitField<'_>,
) -> Result<u64> {
    if let Some(now) = times::now_if_due(hash) {
        let mut pass_on = |field: &[u8], value: &[u8], _| visit(field, value);
        return Box::pin(live::scan(hash, now, cursor, count, wants_value, &mut pass_on)).await;
    }
    let mut pass_on = |field: Element<'_>| visit(field.key, field.value);
    FIELDS.scan_some_values(hash, cursor, count, wants_value, &mut pass_on).await
}

async fn sample(
    hash: &mut Collection<'_>,
    count: i64,
    values: LongValues,
    visit: &mut VisitField<'_, ControlFlow<()>>,
) -> Result<()> {
    match times::now_if_due(hash) {
        Some(now) => Box::pin(live::sample(hash, now, count, values, visit)).await,
        None => FIELDS.sample_with(hash, count, values, &mut |it| visit(it.key, it.value)).await,
    }
}

/// Replaces the value of a field by a function of it, and keeps its expiry. Returns the new value.
async fn update<T: AsRef<[u8]> + Send + Sync>(
    hash: &mut Collection<'_>,
    field: &[u8],
    (event, amount): (&'static str, Amount),
    compute: impl FnOnce(Option<&[u8]>) -> Result<T> + Send,
) -> Result<T> {
    if has_field_expiries(hash) {
        let expiring = async {
            let mut change = HashChange::new(hash);
            let value = compute(change.value(field).await?)?;
            change.describe_increment(field, amount).await?;
            change.put_all(&[(field, value.as_ref())], Expiry::Keep).await?;
            change.commit(&[event]).await.map(|()| value)
        };
        return Box::pin(expiring).await;
    }
    let old = FIELDS.get(hash, field).await?;
    let value = compute(old)?;
    hash.describe_for_merge_by_reading(|hash| describe_increment(hash, field, amount)).await?;
    put_all(hash, &[(field, value.as_ref())]).await?;
    let names = hash.store().subkeys([field]);
    commit(hash, event, names).await?;
    Ok(value)
}

fn set_expiring<'a>(
    hash: &'a mut Collection<'_>,
    fields: &'a [(&[u8], &[u8])],
) -> Boxed<'a, usize> {
    Box::pin(async move {
        let expiry = if hash.has_stored_fields() { Expiry::Keep } else { Expiry::Remove };
        let mut change = HashChange::new(hash);
        let added = change.put_all(fields, expiry).await?;
        change.commit(&["hset"]).await?;
        Ok(added)
    })
}

fn set_expiring_if_absent<'a>(
    hash: &'a mut Collection<'_>,
    field: &'a [u8],
    value: &'a [u8],
) -> Boxed<'a, bool> {
    Box::pin(async move {
        let is_absent = HashChange::new(hash).expiry(field).await?.is_none();
        if is_absent {
            set_expiring(hash, &[(field, value)]).await?;
        }
        Ok(is_absent)
    })
}

fn remove_expiring<'a>(hash: &'a mut Collection<'_>, fields: &'a [&[u8]]) -> Boxed<'a, usize> {
    Box::pin(async move {
        let mut change = HashChange::new(hash);
        let mut removed = 0;
        for (done, field) in fields.iter().enumerate() {
            removed += usize::from(change.remove(field).await?);
            change.pace(done).await;
        }
        change.commit(&["hdel"]).await?;
        Ok(removed)
    })
}

async fn commit(hash: &mut Collection<'_>, event: &'static str, fields: Subkeys) -> Result<()> {
    hash.notify_about(Event::new(EventClass::HASH, event), fields);
    hash.commit().await
}

/// The event of a command that gives fields this expiry.
fn event_of(change: &HashChange<'_, '_>, expire_at: Option<UnixMillis>) -> &'static str {
    match expire_at {
        None => "hpersist",
        Some(_) if change.has_passed(expire_at) => "hdel",
        Some(_) => "hexpire",
    }
}
