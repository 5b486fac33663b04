//! The files of tables: their ids, how they are written, and when they are removed.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::{create_anew, join};
use ferrokit_storage::{File, Fs};

use crate::manifest::{Edit, Manifest};
use crate::memory::budget::{Charge, Use};
use crate::tables::TableSet;
use crate::tables::sst::builder::working_bytes;
use crate::tables::sst::{BuiltTable, Table, TableContext, file_name};
use crate::tables::value_log::{self, ValueLog, ValueWriter};
use crate::tree::Tree;

/// A new id for a table or a value file.
pub(crate) fn next_id(tree: &Tree) -> u64 {
    tree.next_table_id.fetch_add(1, Ordering::AcqRel)
}

/// A table file that is being written. Dropping it removes the file unless it was published.
pub(crate) struct UnfinishedTable {
    fs: Arc<dyn Fs>,
    directory: String,
    table_context: Arc<TableContext>,
    values: Arc<ValueLog>,
    id: u64,
    /// The value file that may be written with the table.
    value_file: Option<u64>,
    /// For the memory that writing it takes.
    _charge: Charge,
    file: Option<Arc<dyn File>>,
    is_published: bool,
}

impl UnfinishedTable {
    pub(crate) fn new(tree: &Tree, id: u64) -> Result<Self> {
        let path = join(&tree.config.directory, &file_name(id));
        let file = create_anew(&*tree.host.fs, &path)?;
        let bytes = working_bytes(tree.config.file_bytes.min(tree.config.memory_bytes / 8));
        let charge = tree.budget.charge(Use::Jobs, bytes);
        tree.cache.make_room();
        Ok(Self {
            fs: Arc::clone(&tree.host.fs),
            directory: tree.config.directory.clone(),
            table_context: Arc::clone(&tree.table_context),
            values: Arc::clone(&tree.values),
            id,
            value_file: None,
            _charge: charge,
            file: Some(file),
            is_published: false,
        })
    }

    pub(crate) fn file(&self) -> Arc<dyn File> {
        match &self.file {
            Some(file) => Arc::clone(file),
            None => unreachable!("the file is open until the table is dropped"),
        }
    }

    /// A writer for the table's long values; `None` if values stay in tables. `level` selects the
    /// compression.
    pub(crate) fn values(&mut self, tree: &Tree, level: usize) -> Result<Option<ValueWriter>> {
        let config = &tree.config;
        let bytes_min = tree.config.value_log_bytes;
        if bytes_min == 0 {
            return Ok(None);
        }
        let id = next_id(tree);
        self.value_file = Some(id);
        let compression = config.compression_of(level);
        ValueWriter::new(&self.fs, &self.directory, id, bytes_min, compression).map(Some)
    }

    /// Syncs the directory and opens the table.
    pub(crate) fn publish(mut self, built: &BuiltTable) -> Result<NewTable> {
        self.fs.sync_dir(&self.directory)?;
        let file = self.file();
        file.expect_random_reads();
        let mut table = Table::open(file, self.id, &self.table_context)?;
        if table.properties() != &built.properties {
            return Err(Error::corruption(
                "lsm.flush",
                "a new table differs from what was written",
                table.path(),
                0,
            ));
        }
        table.open_values(&self.values, Err)?;
        self.is_published = true;
        let BuiltTable { bytes, value_bytes, .. } = *built;
        Ok(NewTable { table: Some(table), bytes, value_bytes })
    }
}

impl Drop for UnfinishedTable {
    fn drop(&mut self) {
        self.file = None;
        if self.is_published {
            return;
        }
        let value_file = self.value_file.map(value_log::file_name);
        let written = |name: &String| self.fs.exists(&join(&self.directory, name)).unwrap_or(true);
        for name in value_file.filter(written).into_iter().chain([file_name(self.id)]) {
            self.table_context.remove_file(&*self.fs, join(&self.directory, &name));
        }
    }
}

/// A finished table that the manifest does not name yet. Dropping it removes the file unless it was
/// kept.
pub(crate) struct NewTable {
    table: Option<Arc<Table>>,
    /// Bytes of the whole file.
    pub(crate) bytes: u64,
    /// Bytes of the value file that was written with it.
    pub(crate) value_bytes: u64,
}

impl NewTable {
    /// The table. Nothing else refers to it yet.
    pub(crate) fn table(&mut self) -> &mut Arc<Table> {
        match &mut self.table {
            Some(table) => table,
            None => unreachable!("the table exists until it is kept"),
        }
    }

    /// Keeps the file. Must be called before the manifest is written: even if that fails, the
    /// manifest may name the table.
    pub(crate) fn keep(mut self) -> Arc<Table> {
        match self.table.take() {
            Some(table) => table,
            None => unreachable!("the table exists until it is kept"),
        }
    }
}

impl Drop for NewTable {
    fn drop(&mut self) {
        if let Some(table) = &self.table {
            table.make_obsolete();
        }
    }
}

/// Appends an edit to the manifest. If there is no space for it, the tree is unchanged, and the
/// files of `new` tables are removed.
pub(crate) fn commit_edit<'t>(
    tree: &Tree,
    manifest: &mut Manifest,
    edit: &Edit,
    new: impl Iterator<Item = &'t Arc<Table>>,
) -> Result<()> {
    tree.core.log().reserve().with_room(|| manifest.append(edit)).map_err(|error| {
        if error.kind() != ErrorKind::OutOfSpace {
            return tree.core.set_poison(error);
        }
        new.for_each(|table| table.make_obsolete());
        error
    })
}

/// Drops the range deletes that no longer hide anything in these tables. If the list has changed,
/// the edit that installs the tables records the new one.
pub(crate) fn retire_range_deletes(
    tree: &Tree,
    mut table_set: TableSet,
    edit: &mut Edit,
) -> Arc<TableSet> {
    if !table_set.range_deletes.is_empty() {
        let snapshots = tree.snapshots.sequences();
        table_set.range_deletes = Arc::new(table_set.needed_range_deletes(&snapshots));
    }
    if table_set.range_deletes != tree.view.load().table_set.range_deletes {
        edit.range_deletes = Some(Arc::clone(&table_set.range_deletes));
    }
    Arc::new(table_set)
}

/// Removes the files of obsolete tables and value files that no reader uses any more.
pub(crate) fn remove_obsolete_files(tree: &Tree) {
    let mut are_removed = false;
    for (id, slots) in tree.table_context.take_obsolete_tables() {
        tree.cache.forget(&slots);
        let path = join(&tree.config.directory, &file_name(id));
        tree.table_context.remove_file(&*tree.host.fs, path);
        are_removed = true;
    }
    for id in tree.table_context.take_obsolete_value_files() {
        let path = join(&tree.config.directory, &value_log::file_name(id));
        tree.table_context.remove_file(&*tree.host.fs, path);
        are_removed = true;
    }
    if are_removed && !tree.core.log().reserve().is_whole() {
        // The removed files may have made room for the reserve.
        tree.core.log().refill_reserve();
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::{KeyspaceId, KvEngine, KvEngineExt, WriteOptions};
    use ferrokit_storage::sim::SimMachine;

    use crate::tables::sst::id_of;
    use crate::{LsmConfig, LsmEngine};

    #[test]
    fn an_obsolete_table_is_removed_when_its_last_reader_leaves() {
        let host = SimMachine::new(1).host();
        let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
        let tree = engine.tree();
        let flush = || {
            tree.seal_if_active(&tree.view.load_full().active);
            host.settle();
        };
        let files = || host.fs.list("data").unwrap();
        let tables = || files().iter().filter_map(|file| id_of(&file.name)).count();
        host.wait(engine.set(KeyspaceId(0), b"k", b"v")).unwrap();
        flush();
        let reader = tree.view.load_full();
        host.wait(engine.clear_keyspace(KeyspaceId(0), &WriteOptions::default())).unwrap();
        flush();
        assert!(tree.view.load().table_set.is_empty());
        assert_eq!(tables(), 1);
        drop(reader);
        host.settle();
        assert_eq!(tables(), 0);
    }
}
