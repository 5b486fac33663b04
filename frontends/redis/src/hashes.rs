//! Commands on hashes: HSET, HGET, HINCRBY, HSCAN and others. A hash is a `Table`.

use std::ops::ControlFlow;

use crate::collection::{Collection, Element, Encoding, LongValues, Table};
use crate::db::{Db, VisitBytes};
use crate::decimal::{self, Number};
use crate::encoding_limits::EncodingLimit;
use crate::events::{Event, EventClass};
use crate::integer::{parse_integer, push_integer};
use crate::refusal::{Refusal, Result};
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
        for (done, field) in fields.iter().enumerate() {
            visit(FIELDS.get(&mut hash, field).await?);
            hash.pace(done).await;
        }
        Ok(())
    }

    /// HEXISTS.
    pub async fn hash_contains(&mut self, key: &[u8], field: &[u8]) -> Result<bool> {
        FIELDS.contains(&mut self.read_collection(key, Type::Hash).await?, field).await
    }

    /// HDEL: returns how many of the fields existed.
    pub async fn hash_remove(&mut self, key: &[u8], fields: &[&[u8]]) -> Result<usize> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let removed = FIELDS.remove_all(&mut hash, fields).await?;
        if removed > 0 {
            commit(&mut hash, "hdel").await?;
        }
        Ok(removed)
    }

    /// HLEN.
    pub async fn hash_len(&mut self, key: &[u8]) -> Result<usize> {
        Ok(self.read_header(key, Type::Hash).await?.first_count())
    }

    /// HSTRLEN: returns the length of a field's value. `None` if the field is absent.
    pub async fn hash_value_len(&mut self, key: &[u8], field: &[u8]) -> Result<Option<usize>> {
        FIELDS.value_len(&mut self.read_collection(key, Type::Hash).await?, field).await
    }

    /// HINCRBY: returns the sum. Fails if the value is no integer, or on an overflow.
    pub async fn hash_incr_by(&mut self, key: &[u8], field: &[u8], delta: i64) -> Result<i64> {
        let mut hash = self.write_collection(key, Type::Hash).await?;
        let before = FIELDS.get(&mut hash, field).await?.map_or(Some(0), parse_integer);
        let sum = before
            .ok_or(Refusal::FIELD_NOT_AN_INTEGER)?
            .checked_add(delta)
            .ok_or(Refusal::OVERFLOW)?;
        let mut text = Vec::new();
        push_integer(&mut text, sum);
        put_all(&mut hash, &[(field, &text)]).await?;
        commit(&mut hash, "hincrby").await?;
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
        let before =
            FIELDS.get(&mut hash, field).await?.map_or(Some(Number::Fixed(0)), Number::parse);
        let sum = decimal::add(before.ok_or(Refusal::FIELD_NOT_A_FLOAT)?, delta)
            .ok_or(Refusal::NOT_FINITE)?;
        put_all(&mut hash, &[(field, sum.as_bytes())]).await?;
        commit(&mut hash, "hincrbyfloat").await?;
        Ok(sum)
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
        FIELDS.scan(&mut hash, cursor, count, &mut |it| visit(it.key, it.value)).await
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
        let mut pass_on = |field: Element<'_>| visit(field.key, field.value);
        FIELDS.scan_some_values(&mut hash, cursor, count, wants_value, &mut pass_on).await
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
        FIELDS
            .sample_with(&mut hash, count, LongValues::Skipped, &mut |field| visit(field.key))
            .await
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
        FIELDS.sample(&mut hash, count, &mut |it| visit(it.key, it.value)).await
    }
}

/// Stores fields, and returns how many are new.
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
