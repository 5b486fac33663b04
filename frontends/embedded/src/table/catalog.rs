//! Opening, listing and dropping tables.

use std::collections::BTreeMap;

use ferrokit_redis::types::{KeyType, ValueType};

use super::raw::run;
use super::{Codec, Key, Table, TableDefinition};
use crate::collections::Target;
use crate::rows::stored::TableType;
use crate::rows::{Change, Found, Read, Request};
use crate::{ErrorKind, Ferrokit, OptimisticTransaction, Result, Transaction};

/// What the store knows about a table.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableInfo {
    /// The name of the table.
    pub name: String,
    /// The [name](Key::type_name) of the key type, such as `(String, u32)`.
    pub key_type: String,
    /// The [name](Codec::type_name) of the value type, such as `Json<User>`.
    pub value_type: String,
    /// The number of rows.
    pub len: usize,
}

impl Ferrokit {
    /// A handle of a [table](crate::table). It checks the table's types now, and creates the table
    /// if it is absent.
    ///
    /// # Errors
    /// `TableTypeMismatch`; `WrongType`; those of the engine.
    pub async fn open_table<K: Key, V, C: Codec<V>>(
        &self,
        definition: TableDefinition<'_, K, V, C>,
    ) -> Result<Table<'static, K, V, C>> {
        let table = self.table(definition);
        if table.raw.read(Read::Schema).await?.schema.is_none() {
            table.raw.write(table.raw.insertion(Vec::new())?).await?;
        }
        Ok(table)
    }

    /// Like [`open_table`](Self::open_table), but leaves the check of the types to each operation,
    /// and the creation to the first insert.
    pub fn table<K: Key, V, C: Codec<V>>(
        &self,
        definition: TableDefinition<'_, K, V, C>,
    ) -> Table<'static, K, V, C> {
        Table::new(Target::new(self, definition.as_ref()), definition)
    }

    /// Removes a table of any types, and returns whether it existed. It takes a name or a
    /// definition. It needs constant time; the space is freed in the background.
    ///
    /// # Errors
    /// `WrongType` if the key holds no table; those of the engine.
    pub async fn drop_table(&self, name: impl AsRef<[u8]> + Send) -> Result<bool> {
        drop_table(Target::new(self, name.as_ref())).await
    }

    /// The types and the length of a table. `None` if it is absent.
    ///
    /// # Errors
    /// As [`drop_table`](Self::drop_table).
    pub async fn table_info(&self, name: impl AsRef<[u8]> + Send) -> Result<Option<TableInfo>> {
        describe(Target::new(self, name.as_ref())).await
    }

    /// The tables of the database, in the order of their names. Finding them takes as long as
    /// listing all [keys](Self::keys).
    ///
    /// # Errors
    /// Those of the engine.
    pub async fn tables(&self) -> Result<Vec<TableInfo>> {
        let mut names = self.keys().possibly_of_type(KeyType::Module(TableType::NAME));
        let mut tables = BTreeMap::new();
        while let Some(name) = names.next().await.transpose()? {
            match self.table_info(&name).await {
                Err(error) if error.kind() == ErrorKind::WrongType => {}
                info => tables.extend(info?.map(|info| (name, info))),
            }
        }
        Ok(tables.into_values().collect())
    }
}

impl OptimisticTransaction {
    /// A handle of a [table](crate::table#transactions), inside this transaction.
    pub fn table<K: Key, V, C: Codec<V>>(
        &self,
        definition: TableDefinition<'_, K, V, C>,
    ) -> Table<'static, K, V, C> {
        Table::new(Target::optimistic(self, definition.as_ref()), definition)
    }

    /// See [`Ferrokit::drop_table`]. The transaction may then fill the table with other types.
    pub async fn drop_table(&self, name: impl AsRef<[u8]> + Send) -> Result<bool> {
        drop_table(Target::optimistic(self, name.as_ref())).await
    }
}

impl Transaction<'_> {
    /// A handle of a [table](crate::table) whose name is a key of this transaction.
    pub fn table<K: Key, V, C: Codec<V>>(
        &mut self,
        definition: TableDefinition<'_, K, V, C>,
    ) -> Table<'_, K, V, C> {
        Table::new(Target::inside(self, definition.as_ref()), definition)
    }

    /// See [`Ferrokit::drop_table`].
    pub async fn drop_table(&mut self, name: impl AsRef<[u8]> + Send) -> Result<bool> {
        drop_table(Target::inside(self, name.as_ref())).await
    }
}

async fn drop_table(target: Target<'_>) -> Result<bool> {
    let decide = |found: &Found| Ok(found.schema.is_some().then_some(Change::DropTable));
    let request = Request { expected: None, read: Read::Schema, decide: Some(Box::new(decide)) };
    Ok(run(&target, request).await?.schema.is_some())
}

async fn describe(target: Target<'_>) -> Result<Option<TableInfo>> {
    let ask = |read| run(&target, Request { expected: None, read, decide: None });
    let Some(schema) = ask(Read::Schema).await?.schema else { return Ok(None) };
    let (key_type, value_type) = schema.types(&target.key)?;
    Ok(Some(TableInfo {
        name: String::from_utf8_lossy(&target.key).into_owned(),
        key_type: key_type.to_owned(),
        value_type: value_type.to_owned(),
        len: ask(Read::Len).await?.count,
    }))
}
