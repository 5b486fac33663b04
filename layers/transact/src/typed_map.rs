//! [`TypedMap`]: tuple keys and JSON values.

use std::marker::PhantomData;
use std::ops::Bound;

use ferrokit_engine::{Error, KeyRange, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::tuple::{Pack, Unpack};
use crate::{Entries, RangeOptions, Subspace, Txn, TxnError};

/// A map in a subspace. Its keys are tuples, and its values are stored as JSON.
///
/// A key or value that does not fit its type is an `InvalidArgument`.
#[derive(Debug)]
pub struct TypedMap<K, V> {
    subspace: Subspace,
    types: PhantomData<fn(K) -> V>,
}

impl<K, V> Clone for TypedMap<K, V> {
    fn clone(&self) -> Self {
        Self { subspace: self.subspace.clone(), types: PhantomData }
    }
}

impl<K: Pack, V: Serialize + DeserializeOwned> TypedMap<K, V> {
    /// The map that occupies a subspace.
    pub fn new(subspace: Subspace) -> Self {
        Self { subspace, types: PhantomData }
    }

    /// The value of a key.
    pub async fn get<T: Txn>(&self, txn: &T, key: &K) -> Result<Option<V>, T::Error> {
        let key = self.subspace.pack(key)?;
        let json = txn.get(key.clone()).await?;
        Ok(json.map(|json| decode::<V>(&key, &json)).transpose()?)
    }

    /// Stores a value. JSON writes NaN and infinities as null, so they are refused as an `f64`, and
    /// become `None` as an `Option<f64>`.
    pub async fn set<T: Txn>(&self, txn: &T, key: &K, value: &V) -> Result<(), T::Error> {
        let key = self.subspace.pack(key)?;
        let json = serde_json::to_vec(value).map_err(|error| unfit(&key, error))?;
        // A value that cannot be read back would fail every later scan.
        decode::<V>(&key, &json)?;
        txn.set(key, json).await
    }

    /// Removes a key.
    pub async fn clear<T: Txn>(&self, txn: &T, key: &K) -> Result<(), T::Error> {
        txn.clear(self.subspace.pack(key)?).await
    }

    /// The entries whose keys begin with the elements of `prefix`. `()` selects all.
    pub fn entries<T: Txn>(
        &self,
        txn: &T,
        prefix: impl Pack,
        options: RangeOptions,
    ) -> Result<TypedEntries<K, V, T::Error>> {
        let part = self.subspace.child(prefix)?;
        let range = KeyRange { start: Bound::Included(part.prefix().to_vec()), ..part.range() };
        Ok(TypedEntries { map: self.clone(), entries: txn.range_with(range, options) })
    }
}

/// Entries of a [`TypedMap`], fetched page by page.
#[must_use = "nothing is read until `next` is called"]
pub struct TypedEntries<K, V, E> {
    map: TypedMap<K, V>,
    entries: Entries<E>,
}

impl<K: Unpack, V: DeserializeOwned, E: TxnError> TypedEntries<K, V, E> {
    /// The next key and value. Dropping the future loses no entry.
    pub async fn next(&mut self) -> Option<Result<(K, V), E>> {
        let entry = self.entries.next().await?;
        Some(
            entry.and_then(|(key, json)| {
                Ok((self.map.subspace.unpack(&key)?, decode(&key, &json)?))
            }),
        )
    }
}

fn decode<V: DeserializeOwned>(key: &[u8], json: &[u8]) -> Result<V> {
    serde_json::from_slice(json).map_err(|error| unfit(key, error))
}

fn unfit(key: &[u8], source: serde_json::Error) -> Error {
    Error::invalid("typed_map", "the value is not JSON of the map's type")
        .with_key(key)
        .with_source(source)
}
