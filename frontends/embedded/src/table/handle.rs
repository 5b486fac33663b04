//! [`Table`]: the typed handle. It only encodes and decodes.

use std::marker::PhantomData;

use bytes::Bytes;

use super::arguments::encoded;
use super::definition::Types;
use super::key::decode_all;
use super::raw::RawTable;
use super::{AsKey, AsValue, Codec, Key, KeyBounds, Plain, Prefix, Rows, TableDefinition};
use crate::collections::Target;
use crate::rows::{Change, Found, Read, Row, Span};
use crate::{End, KeyRange, Result};

/// A map from keys of type `K` to values of type `V`, in the order of the keys. The
/// [module](super) has an example, and describes errors.
///
/// Each operation is atomic, and as durable as those of the handle that made this one. Clones are
/// cheap. The lifetime is that of a locking [`Transaction`](crate::Transaction), or else `'static`.
///
/// A write whose future is dropped has taken effect as a whole or not at all. Unlike the pops of
/// collections, [`take`](Self::take) and the pops of a table do not put their row back then.
pub struct Table<'a, K, V, C = Plain> {
    pub(super) raw: RawTable<'a>,
    types: Types<K, V, C>,
}

impl<'a, K: Key, V, C: Codec<V>> Table<'a, K, V, C> {
    pub(super) fn new(target: Target<'a>, definition: TableDefinition<'_, K, V, C>) -> Self {
        Self { raw: RawTable { target, schema: definition.schema() }, types: PhantomData }
    }

    /// The number of rows. It takes constant time.
    pub async fn len(&self) -> Result<usize> {
        Ok(self.raw.read(Read::Len).await?.count)
    }

    /// Whether the table has no rows, or is absent.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// The value of a key.
    pub async fn get(&self, key: impl AsKey<K>) -> Result<Option<V>> {
        let found = self.raw.read(Read::Row(encoded(&key).into())).await?;
        self.value_in(&found)
    }

    /// Whether a key has a row.
    pub async fn contains_key(&self, key: impl AsKey<K>) -> Result<bool> {
        Ok(self.raw.read(Read::Contains(encoded(&key).into())).await?.count > 0)
    }

    /// The row with the least key.
    pub async fn first(&self) -> Result<Option<(K, V)>> {
        self.iter().limit(1).next().await.transpose()
    }

    /// The row with the greatest key.
    pub async fn last(&self) -> Result<Option<(K, V)>> {
        self.iter().limit(1).next_back().await.transpose()
    }

    /// All rows, in the order of their keys.
    pub fn iter(&self) -> Rows<'a, (K, V)> {
        self.range(..)
    }

    /// All keys, in order. The values are not decoded.
    pub fn keys(&self) -> Rows<'a, K> {
        Rows::new(&self.raw, Span::ALL, decode_key)
    }

    /// The rows of a range of keys, in order. A range that ends before it starts is empty.
    pub fn range(&self, keys: impl KeyBounds<K>) -> Rows<'a, (K, V)> {
        Rows::new(&self.raw, keys.encode_bounds().into(), decode_row::<K, V, C>)
    }

    /// The rows whose keys begin with a prefix, in order.
    pub fn prefix(&self, prefix: impl Prefix<K>) -> Rows<'a, (K, V)> {
        Rows::new(&self.raw, span_of(&prefix), decode_row::<K, V, C>)
    }

    /// Stores a row, and replaces any with the same key. It reads nothing, so it causes no conflict.
    pub async fn insert(&self, key: impl AsKey<K>, value: impl AsValue<V>) -> Result<()> {
        let row = self.encode(encoded(&key).into(), &value)?;
        self.raw.write(self.raw.insertion(vec![row])?).await
    }

    /// Stores several rows in one write. Of those with the same key, the last one stays.
    pub async fn insert_many(
        &self,
        rows: impl IntoIterator<Item = (impl AsKey<K>, impl AsValue<V>)>,
    ) -> Result<()> {
        let mut encoded_rows = Vec::new();
        for (key, value) in rows {
            encoded_rows.push(self.encode(encoded(&key).into(), &value)?);
        }
        self.raw.write(self.raw.insertion(encoded_rows)?).await
    }

    /// Stores a row unless its key has one, and returns whether it did.
    pub async fn insert_new(&self, key: impl AsKey<K>, value: impl AsValue<V>) -> Result<bool> {
        let key = Bytes::from(encoded(&key));
        let change = self.raw.insertion(vec![self.encode(key.clone(), &value)?])?;
        let decide = |found: &Found| Ok((found.count == 0).then_some(change));
        Ok(self.raw.change(Read::Contains(key), Box::new(decide)).await?.count == 0)
    }

    /// Removes a row, and returns whether it existed.
    pub async fn remove(&self, key: impl AsKey<K>) -> Result<bool> {
        let key = Bytes::from(encoded(&key));
        let change = Change::Remove(key.clone());
        let decide = |found: &Found| Ok((found.count > 0).then_some(change));
        Ok(self.raw.change(Read::Contains(key), Box::new(decide)).await?.count > 0)
    }

    /// Removes the rows of a range of keys. It does not read them, so a large range is quick too.
    pub async fn remove_range(&self, keys: impl KeyBounds<K>) -> Result<()> {
        self.raw.write(Change::RemoveSpan(keys.encode_bounds().into())).await
    }

    /// Like [`remove_range`](Self::remove_range), for the keys that begin with a prefix.
    pub async fn remove_prefix(&self, prefix: impl Prefix<K>) -> Result<()> {
        self.raw.write(Change::RemoveSpan(span_of(&prefix))).await
    }

    /// Removes all rows. The table keeps its types.
    pub async fn clear(&self) -> Result<()> {
        self.remove_range(..).await
    }

    fn encode(&self, key: Bytes, value: &impl AsValue<V>) -> Result<Row> {
        match value.with_value(C::encode) {
            Ok(value) => Ok((key, value.into())),
            Err(cause) => Err(self.raw.codec_error("encode", &key, &cause)),
        }
    }

    fn value_in(&self, found: &Found) -> Result<Option<V>> {
        found.rows.first().map(|row| decode_value::<V, C>(&self.raw, row)).transpose()
    }
}

/// These operations decode a row before they change it. If that fails, the row stays.
impl<K: Key + Send, V: Send, C: Codec<V>> Table<'_, K, V, C> {
    /// Replaces the value of a key by what a function makes of it, and returns the new value. `None`
    /// stands for an absent row. The function runs once, while other writers of the table may wait.
    /// It must not use the store.
    pub async fn update(
        &self,
        key: impl AsKey<K>,
        function: impl FnOnce(Option<V>) -> Option<V> + Send,
    ) -> Result<Option<V>> {
        let key = Bytes::from(encoded(&key));
        let read = Read::Row(key.clone());
        let mut new = None;
        let decide = |found: &Found| {
            new = function(self.value_in(found)?);
            match &new {
                Some(value) => self.raw.insertion(vec![self.encode(key, value)?]).map(Some),
                None => Ok((!found.rows.is_empty()).then_some(Change::Remove(key))),
            }
        };
        self.raw.change(read, Box::new(decide)).await?;
        Ok(new)
    }

    /// Like [`insert`](Self::insert), but returns the previous value.
    pub async fn replace(&self, key: impl AsKey<K>, value: impl AsValue<V>) -> Result<Option<V>> {
        let key = Bytes::from(encoded(&key));
        let change = self.raw.insertion(vec![self.encode(key.clone(), &value)?])?;
        self.exchange(key, change).await
    }

    /// Like [`remove`](Self::remove), but returns the value.
    pub async fn take(&self, key: impl AsKey<K>) -> Result<Option<V>> {
        let key = Bytes::from(encoded(&key));
        self.exchange(key.clone(), Change::Remove(key)).await
    }

    /// Removes and returns the row with the least key.
    pub async fn pop_first(&self) -> Result<Option<(K, V)>> {
        self.pop(End::Front).await
    }

    /// Removes and returns the row with the greatest key.
    pub async fn pop_last(&self) -> Result<Option<(K, V)>> {
        self.pop(End::Back).await
    }

    async fn exchange(&self, key: Bytes, change: Change) -> Result<Option<V>> {
        let mut previous = None;
        let decide = |found: &Found| {
            previous = self.value_in(found)?;
            Ok(Some(change))
        };
        self.raw.change(Read::Row(key), Box::new(decide)).await?;
        Ok(previous)
    }

    async fn pop(&self, from: End) -> Result<Option<(K, V)>> {
        let mut popped = None;
        let decide = |found: &Found| {
            let Some(row) = found.rows.first() else { return Ok(None) };
            popped = Some(decode_row::<K, V, C>(&self.raw, row)?);
            // A transaction merges such spans, so its next pop need not step over each earlier one.
            Ok(Some(Change::RemoveSpan(Span::ALL.through(&row.0, from))))
        };
        self.raw.change(Read::Rows { span: Span::ALL, from, limit: 1 }, Box::new(decide)).await?;
        Ok(popped)
    }
}

impl<K, V, C> Clone for Table<'_, K, V, C> {
    fn clone(&self) -> Self {
        Self { raw: self.raw.clone(), types: PhantomData }
    }
}

impl<K, V, C> std::fmt::Debug for Table<'_, K, V, C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Table").field(&self.raw.target).finish()
    }
}

fn span_of<K>(prefix: &impl Prefix<K>) -> Span {
    let mut bytes = Vec::new();
    prefix.encode_prefix(&mut bytes);
    KeyRange::prefix(&bytes).into()
}

fn decode_key<K: Key>(table: &RawTable<'_>, (key, _): &Row) -> Result<K> {
    decode_all(key).map_err(|cause| table.codec_error("decode the key of", key, &cause))
}

fn decode_value<V, C: Codec<V>>(table: &RawTable<'_>, (key, value): &Row) -> Result<V> {
    C::decode(value).map_err(|cause| table.codec_error("decode", key, &cause))
}

fn decode_row<K: Key, V, C: Codec<V>>(table: &RawTable<'_>, row: &Row) -> Result<(K, V)> {
    Ok((decode_key(table, row)?, decode_value::<V, C>(table, row)?))
}
