//! The handle of a [table](crate::table), blocking.

use ferrokit_engine::block_on;

use super::{Ferrokit, Iter, OptimisticTransaction, blocking};
use crate::table::{AsKey, AsValue, Codec, Key, KeyBounds, Plain, Prefix, Rows, TableInfo};
use crate::{Result, TableDefinition};

/// [`crate::Table`], blocking. Its iterators are double-ended.
pub struct Table<'a, K, V, C = Plain>(crate::Table<'a, K, V, C>);

impl Ferrokit {
    /// See [`crate::Ferrokit::open_table`].
    ///
    /// # Errors
    /// Those of the linked method.
    pub fn open_table<K: Key, V, C: Codec<V>>(
        &self,
        definition: TableDefinition<'_, K, V, C>,
    ) -> Result<Table<'static, K, V, C>> {
        block_on(self.0.open_table(definition)).map(Table)
    }

    /// See [`crate::Ferrokit::table`].
    pub fn table<K: Key, V, C: Codec<V>>(
        &self,
        definition: TableDefinition<'_, K, V, C>,
    ) -> Table<'static, K, V, C> {
        Table(self.0.table(definition))
    }

    blocking! { crate::Ferrokit:
        drop_table(name: impl AsRef<[u8]> + Send) -> bool;
        table_info(name: impl AsRef<[u8]> + Send) -> Option<TableInfo>;
        tables() -> Vec<TableInfo>;
    }
}

impl OptimisticTransaction {
    /// See [`crate::OptimisticTransaction::table`].
    pub fn table<K: Key, V, C: Codec<V>>(
        &self,
        definition: TableDefinition<'_, K, V, C>,
    ) -> Table<'static, K, V, C> {
        Table(self.as_async().table(definition))
    }

    /// See [`crate::OptimisticTransaction::drop_table`].
    pub fn drop_table(&self, name: impl AsRef<[u8]> + Send) -> Result<bool> {
        block_on(self.as_async().drop_table(name))
    }
}

impl<'a, K, V, C> crate::Table<'a, K, V, C> {
    /// The handle without futures, in the same store or transaction.
    pub fn blocking(self) -> Table<'a, K, V, C> {
        Table(self)
    }
}

impl<'a, K: Key, V, C: Codec<V>> Table<'a, K, V, C> {
    /// The handle with futures.
    pub fn as_async(&self) -> &crate::Table<'a, K, V, C> {
        &self.0
    }

    blocking! { crate::Table:
        len() -> usize;
        is_empty() -> bool;
        get(key: impl AsKey<K>) -> Option<V>;
        contains_key(key: impl AsKey<K>) -> bool;
        first() -> Option<(K, V)>;
        last() -> Option<(K, V)>;
        insert(key: impl AsKey<K>, value: impl AsValue<V>) -> ();
        insert_many(rows: impl IntoIterator<Item = (impl AsKey<K>, impl AsValue<V>)>) -> ();
        insert_new(key: impl AsKey<K>, value: impl AsValue<V>) -> bool;
        remove(key: impl AsKey<K>) -> bool;
        remove_range(keys: impl KeyBounds<K>) -> ();
        remove_prefix(prefix: impl Prefix<K>) -> ();
        clear() -> ();
    }

    /// Iterates over [`crate::Table::iter`].
    pub fn iter(&self) -> Iter<Rows<'a, (K, V)>> {
        Iter(self.0.iter())
    }

    /// Iterates over [`crate::Table::keys`].
    pub fn keys(&self) -> Iter<Rows<'a, K>> {
        Iter(self.0.keys())
    }

    /// Iterates over [`crate::Table::range`].
    pub fn range(&self, keys: impl KeyBounds<K>) -> Iter<Rows<'a, (K, V)>> {
        Iter(self.0.range(keys))
    }

    /// Iterates over [`crate::Table::prefix`].
    pub fn prefix(&self, prefix: impl Prefix<K>) -> Iter<Rows<'a, (K, V)>> {
        Iter(self.0.prefix(prefix))
    }
}

impl<K: Key + Send, V: Send, C: Codec<V>> Table<'_, K, V, C> {
    blocking! { crate::Table:
        update(key: impl AsKey<K>, function: impl FnOnce(Option<V>) -> Option<V> + Send) -> Option<V>;
        replace(key: impl AsKey<K>, value: impl AsValue<V>) -> Option<V>;
        take(key: impl AsKey<K>) -> Option<V>;
        pop_first() -> Option<(K, V)>;
        pop_last() -> Option<(K, V)>;
    }
}

impl<K, V, C> Clone for Table<'_, K, V, C> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K, V, C> std::fmt::Debug for Table<'_, K, V, C> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl<T> Iter<Rows<'_, T>> {
    /// The last of the remaining rows. Unlike [`Iterator::last`], it does not walk through the others.
    pub fn last(mut self) -> Option<Result<T>> {
        // With a limit, the stream may end before its range does.
        if self.0.has_limit() { self.reduce(|_, later| later) } else { self.next_back() }
    }
}

impl<T> DoubleEndedIterator for Iter<Rows<'_, T>> {
    fn next_back(&mut self) -> Option<Result<T>> {
        block_on(self.0.next_back())
    }
}
