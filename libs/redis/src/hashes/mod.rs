//! Commands on hashes: HSET, HGET, HINCRBY, HSCAN and others. A hash is a `Table`.
//!
//! A field may have an expiry. From then on it is absent for every command. Reads only hide it;
//! writes and the expiry cycle remove it.

mod change;
mod cycle;
mod expiring;
mod live;
mod schedule;
mod times;
pub(crate) mod transfer;

pub(crate) use self::cycle::HAS_FIELD_EXPIRIES;
use std::ops::ControlFlow;

use self::change::HashChange;
pub(crate) use self::change::put_all_expiring;
pub use self::expiring::{ExpiryOutcome, FieldSetOptions};
pub(crate) use self::live::for_each_expiring;
pub(crate) use self::schedule::FieldSchedule;
pub(crate) use self::times::has_field_expiries;
use crate::collection::{Collection, Element, Encoding, LongValues, Table};
use crate::db::{Db, VisitBytes};
use crate::decimal::{self, Number};
use crate::encoding_limits::EncodingLimit;
use crate::events::{Event, EventClass};
use crate::integer::{parse_integer, push_integer};
use crate::refusal::{Refusal, Result};
use crate::strings::Expiry;
use crate::value::Type;

pub(crate) const FIELDS: Table = Table(0);

/// Receives fields with their values.
pub type VisitField<'a, T = ()> = dyn FnMut(&[u8], &[u8]) -> T + Send + 'a;

/// Every method fails with `WRONG_TYPE` for a key of another type, and with the engine's errors.
impl Db<'_> {
    /// HSET: returns how many of the fields are new.
    pub async fn hash_set(&mut self, key: &[u8], fields: &[(&[u8], &[u8])]) -> Result<usize> {
        if let Some(added) = self.set_fields_in_head(key, fields).await? {
            return Ok(added);
        }
        let mut hash = self.write_collection(key, Type::Hash).await?;
        if has_field_expiries(&hash) {
            return Box::pin(set_expiring(&mut hash, fields)).await;
        }
        let added = put_all(&mut hash, fields).await?;
        if !fields.is_empty() {
            commit(&mut hash, "hset").await?;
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
            return Box::pin(set_expiring_if_absent(&mut hash, field, value)).await;
        }
        if FIELDS.contains(&mut hash, field).await? {
            return Ok(false);
        }
        put_all(&mut hash, &[(field, value)]).await?;
        commit(&mut hash, "hset").await?;
        Ok(true)
    }

    /// HGET and HMGET: visits the value of each field in turn, all as of one moment.
    pub async fn hash_get(
        &mut self,
        key: &[u8],
        fields: &[&[u8]],
        visit: &mut (dyn FnMut(Option<&[u8]>) + Send),
    ) -> Result<()> {
        if self.get_fields_in_head(key, fields, visit).await? {
            return Ok(());
        }
        let mut hash = self.read_collection(key, Type::Hash).await?;
        let now = times::now_if_due(&hash);
        for (done, field) in fields.iter().enumerate() {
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
        if has_field_expiries(&hash) {
            return Box::pin(remove_expiring(&mut hash, fields)).await;
        }
        let removed = FIELDS.remove_all(&mut hash, fields).await?;
        if removed > 0 {
            commit(&mut hash, "hdel").await?;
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
        update(&mut hash, field, "hincrby", add).await?;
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
        update(&mut hash, field, "hincrbyfloat", add).await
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
        if self.list_fields_in_head(key, visit).await? {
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
    event: &'static str,
    compute: impl FnOnce(Option<&[u8]>) -> Result<T> + Send,
) -> Result<T> {
    if has_field_expiries(hash) {
        let expiring = async {
            let mut change = HashChange::new(hash);
            let value = compute(change.value(field).await?)?;
            change.put_all(&[(field, value.as_ref())], Expiry::Keep).await?;
            change.commit(&[event]).await.map(|()| value)
        };
        return Box::pin(expiring).await;
    }
    let value = compute(FIELDS.get(hash, field).await?)?;
    put_all(hash, &[(field, value.as_ref())]).await?;
    commit(hash, event).await?;
    Ok(value)
}

async fn set_expiring(hash: &mut Collection<'_>, fields: &[(&[u8], &[u8])]) -> Result<usize> {
    let mut change = HashChange::new(hash);
    let added = change.put_all(fields, Expiry::Remove).await?;
    change.commit(&["hset"]).await?;
    Ok(added)
}

async fn set_expiring_if_absent(
    hash: &mut Collection<'_>,
    field: &[u8],
    value: &[u8],
) -> Result<bool> {
    let is_absent = HashChange::new(hash).expiry(field).await?.is_none();
    if is_absent {
        set_expiring(hash, &[(field, value)]).await?;
    }
    Ok(is_absent)
}

async fn remove_expiring(hash: &mut Collection<'_>, fields: &[&[u8]]) -> Result<usize> {
    let mut change = HashChange::new(hash);
    let mut removed = 0;
    for (done, field) in fields.iter().enumerate() {
        removed += usize::from(change.remove(field).await?);
        change.pace(done).await;
    }
    change.commit(&["hdel"]).await?;
    Ok(removed)
}

/// Stores fields, and returns how many are new. It does not look at expiries.
pub(crate) async fn put_all(hash: &mut Collection<'_>, fields: &[(&[u8], &[u8])]) -> Result<usize> {
    let store = hash.store();
    let mut added = 0;
    for (done, (field, value)) in fields.iter().enumerate() {
        if store.exceeds(EncodingLimit::HashValue, field.len().max(value.len())) {
            hash.set_encoding(Encoding::Large);
        }
        added += usize::from(FIELDS.put(hash, field, value).await?);
        if store.exceeds(EncodingLimit::HashEntries, FIELDS.len(hash).max(fields.len())) {
            hash.set_encoding(Encoding::Large);
        }
        hash.pace(done).await;
    }
    Ok(added)
}

async fn commit(hash: &mut Collection<'_>, event: &'static str) -> Result<()> {
    hash.notify(Event::new(EventClass::HASH, event));
    hash.commit().await
}
