//! [`Hash`](struct@Hash): the handle of a hash.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use ferrokit_redis::hashes::{ExpiryOutcome, FieldSetOptions};
use ferrokit_redis::keys::ExpireConditions;
use ferrokit_redis::{Expiry, Refusal};

use super::elements::{Cursor, Elements};
use super::target::{Target, on};
use super::{pairs, signed, slices};
use crate::operations::{decimal, owned, time_to_live};
use crate::options::after;
use crate::{Result, Ttl, UnixMillis};

/// A map of fields to values. The [module](super) describes errors.
///
/// A field can have an expiry of its own. Setting the field again removes that, and adding to its
/// number keeps it. An optimistic transaction sees the fields that were alive at its beginning.
#[derive(Debug, Clone)]
pub struct Hash<'a>(pub(super) Target<'a>);

impl<'a> Hash<'a> {
    /// The number of fields.
    pub async fn len(&self) -> Result<usize> {
        on!(self.0, |db, key| db.hash_len(key))
    }

    /// Whether the hash is empty or absent.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// The value of a field.
    pub async fn get(&self, field: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        Ok(self.get_many([field]).await?.pop().flatten())
    }

    /// The values of several fields.
    pub async fn get_many(
        &self,
        fields: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<Vec<Option<Bytes>>> {
        let fields = Vec::from_iter(fields);
        let mut values = Vec::new();
        let mut keep = |value: Option<&[u8]>| values.push(value.map(owned));
        on!(self.0, |db, key| db.hash_get(key, &slices(&fields), &mut keep))?;
        Ok(values)
    }

    /// All fields with their values, as of one moment. For a large hash, use [`scan`](Self::scan).
    pub async fn get_all(&self) -> Result<HashMap<Bytes, Bytes>> {
        let mut fields = Vec::new();
        Fields(0).read(&self.0, usize::MAX, &mut fields).await?;
        Ok(HashMap::from_iter(fields))
    }

    /// Whether a field exists.
    pub async fn contains(&self, field: impl AsRef<[u8]> + Send) -> Result<bool> {
        on!(self.0, |db, key| db.hash_contains(key, field.as_ref()))
    }

    /// Sets a field, and returns whether it is new.
    pub async fn set(
        &self,
        field: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        Ok(on!(self.0, |db, key| db.hash_set(key, &[(field.as_ref(), value.as_ref())]))? > 0)
    }

    /// Sets several fields, and returns how many are new.
    pub async fn set_many(
        &self,
        fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
    ) -> Result<usize> {
        let fields = Vec::from_iter(fields);
        on!(self.0, |db, key| db.hash_set(key, &pairs(&fields)))
    }

    /// Sets a field if it is absent, and returns whether it did.
    pub async fn set_nx(
        &self,
        field: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        on!(self.0, |db, key| db.hash_set_if_absent(key, field.as_ref(), value.as_ref()))
    }

    /// Sets a field that expires after `ttl`.
    pub async fn set_ex(
        &self,
        field: impl AsRef<[u8]> + Send,
        value: impl AsRef<[u8]> + Send,
        ttl: Duration,
    ) -> Result<()> {
        self.set_many_ex([(field, value)], ttl).await
    }

    /// Sets several fields that expire after `ttl`.
    pub async fn set_many_ex(
        &self,
        fields: impl IntoIterator<Item = (impl AsRef<[u8]> + Send, impl AsRef<[u8]> + Send)> + Send,
        ttl: Duration,
    ) -> Result<()> {
        let fields = Vec::from_iter(fields);
        let mut options = FieldSetOptions::default();
        options.expiry = Expiry::At(after(self.0.kv.now(), ttl));
        on!(self.0, |db, key| db.hash_set_with(key, &pairs(&fields), &options)).map(drop)
    }

    /// The value of a field, which from now on expires after `ttl`.
    pub async fn get_ex(
        &self,
        field: impl AsRef<[u8]> + Send,
        ttl: Duration,
    ) -> Result<Option<Bytes>> {
        let expiry = Expiry::At(after(self.0.kv.now(), ttl));
        let mut found = None;
        let mut keep = |value: Option<&[u8]>| found = value.map(owned);
        on!(self.0, |db, key| db.hash_get_ex(key, &[field.as_ref()], expiry, &mut keep))?;
        Ok(found)
    }

    /// Makes a field expire after `ttl`, and returns whether it exists.
    pub async fn expire(&self, field: impl AsRef<[u8]> + Send, ttl: Duration) -> Result<bool> {
        self.expire_at(field, after(self.0.kv.now(), ttl)).await
    }

    /// Makes a field expire at a time, or removes it if that time has passed. Returns whether the
    /// field existed.
    pub async fn expire_at(&self, field: impl AsRef<[u8]> + Send, at: UnixMillis) -> Result<bool> {
        let always = ExpireConditions::default();
        let outcomes = on!(self.0, |db, key| db.hash_expire(key, &[field.as_ref()], at, always))?;
        Ok(outcomes != [ExpiryOutcome::Absent])
    }

    /// The remaining time to live of a field. The expiry of the whole key does not count.
    pub async fn ttl(&self, field: impl AsRef<[u8]> + Send) -> Result<Ttl> {
        let mut times = on!(self.0, |db, key| db.hash_expire_times(key, &[field.as_ref()]))?;
        Ok(time_to_live(times.pop().flatten(), self.0.kv.now()))
    }

    /// Removes the expiry of a field, and returns whether it had one.
    pub async fn persist(&self, field: impl AsRef<[u8]> + Send) -> Result<bool> {
        let outcomes = on!(self.0, |db, key| db.hash_persist(key, &[field.as_ref()]))?;
        Ok(outcomes == [ExpiryOutcome::Changed])
    }

    /// Removes a field, and returns whether it existed.
    pub async fn remove(&self, field: impl AsRef<[u8]> + Send) -> Result<bool> {
        Ok(self.remove_many([field]).await? > 0)
    }

    /// Removes several fields, and returns how many existed.
    pub async fn remove_many(
        &self,
        fields: impl IntoIterator<Item: AsRef<[u8]> + Send> + Send,
    ) -> Result<usize> {
        let fields = Vec::from_iter(fields);
        on!(self.0, |db, key| db.hash_remove(key, &slices(&fields)))
    }

    /// Adds to a field, which counts as 0 if it is absent, and returns the sum. Fails with
    /// `NotAnInteger` or `Overflow`.
    pub async fn incr_by(&self, field: impl AsRef<[u8]> + Send, delta: i64) -> Result<i64> {
        on!(self.0, |db, key| db.hash_incr_by(key, field.as_ref(), delta))
    }

    /// Like [`incr_by`](Self::incr_by), with fractions. Fails with `NotAFloat` or `NotFinite`.
    pub async fn incr_by_float(&self, field: impl AsRef<[u8]> + Send, delta: f64) -> Result<f64> {
        let delta = decimal(delta)?;
        let sum = on!(self.0, |db, key| db.hash_incr_by_float(key, field.as_ref(), delta))?;
        Ok(sum.parse().map_err(|_| Refusal::NOT_FINITE)?)
    }

    /// Up to `count` different random fields with their values.
    pub async fn sample(&self, count: usize) -> Result<Vec<(Bytes, Bytes)>> {
        let mut fields = Vec::new();
        let mut keep = |field: &[u8], value: &[u8]| {
            fields.push((owned(field), owned(value)));
            ControlFlow::Continue(())
        };
        on!(self.0, |db, key| db.hash_sample(key, signed(count), &mut keep))?;
        Ok(fields)
    }

    /// The fields with their values, unordered. A field that exists throughout is returned at least
    /// once, and exactly once if the hash does not change.
    pub fn scan(&self) -> Elements<'a, (Bytes, Bytes)> {
        Elements::new(&self.0, Fields(0))
    }
}

#[derive(Clone)]
struct Fields(u64);

impl Cursor for Fields {
    type Item = (Bytes, Bytes);

    async fn read(
        &mut self,
        target: &Target<'_>,
        count: usize,
        chunk: &mut Vec<Self::Item>,
    ) -> Result<bool> {
        let mut keep = |field: &[u8], value: &[u8]| chunk.push((owned(field), owned(value)));
        self.0 = on!(target, |db, key| db.hash_scan(key, self.0, count, &mut keep))?;
        Ok(self.0 != 0)
    }
}
