//! Fills a store from a file of Redis or Valkey, as a whole or not at all.

use std::io::BufRead;

use ferrokit_engine::{Error, ErrorKind, KeyspaceId, Result};
use ferrokit_primitives::compiled_once;
use ferrokit_redis::rdb::{self, LoadOptions, Loaded, Progress, RdbError};
use ferrokit_redis::transfer::Selection;
use ferrokit_redis::{ClientId, Refusal, Store, Tally};
use ferrokit_storage::Host;

use crate::persistence::shard_file::{ShardFields, TenantFields};
use crate::scripts::{Existing, Libraries, Loader};

const OPERATION: &str = "import";

/// One filling of a store that no command uses meanwhile.
pub struct Import<'i> {
    pub host: &'i Host,
    pub store: &'i Store,
    /// What messages call the input.
    pub name: &'i str,
    /// Keys and libraries that the store cannot take are left out. Otherwise they are an error.
    pub skips_unsupported: bool,
}

impl Import<'_> {
    /// Replaces the store's data by what `fill` writes. After a failure the store is empty, and so it
    /// is at the next opening after a crash.
    pub fn whole_or_not_at_all<T>(&self, fill: impl FnOnce() -> Result<T>) -> Result<T> {
        self.host.wait(rdb::begin_load(self.store)).map_err(error_of)?;
        let filled = fill();
        if filled.is_ok() {
            self.host.wait(rdb::finish_load(self.store)).map_err(error_of)?;
        } else if let Err(error) = self.host.wait(rdb::discard_unfinished_load(self.store)) {
            tracing::warn!(%error, "the keys that were loaded are removed at the next start");
        }
        filled
    }

    /// Stores the keys and libraries of an RDB file. What follows the file stays in `input`.
    pub fn load_rdb(
        &self,
        input: &mut (dyn BufRead + Send),
        progress: &mut (dyn FnMut(&Progress) + Send),
    ) -> Result<Loaded> {
        let loaded = self.load_selected(input, None, progress)?;
        if TenantFields::announced_by(&loaded)? > 0 && !self.skips_unsupported {
            return Err(self.unsupported("it has tenants, which only cluster-restore loads"));
        }
        Ok(loaded)
    }

    /// With a selection, it only counts the other keys.
    pub fn load_selected(
        &self,
        input: &mut (dyn BufRead + Send),
        selection: Option<&Selection>,
        progress: &mut (dyn FnMut(&Progress) + Send),
    ) -> Result<Loaded> {
        let uses_second_thread = !self.host.background.is_stepped();
        let options =
            LoadOptions { uses_second_thread, may_skip_log: true, ..LoadOptions::default() };
        let loading = rdb::load_selected(self.store, input, options, selection, progress);
        let mut loaded =
            self.host.wait(loading).map_err(|it| file_error(OPERATION, self.name, it))?;
        if loaded.skipped.count > 0 && !self.skips_unsupported {
            return Err(self.unsupported(&format!("the store cannot take {}", loaded.skipped)));
        }
        loaded.libraries = self.host.wait(self.working_libraries(loaded.libraries))?;
        if !loaded.libraries.is_empty() {
            let sources: Vec<&[u8]> = loaded.libraries.iter().map(Vec::as_slice).collect();
            let mut tally = Tally::default();
            self.host.wait(self.store.set_libraries(&sources, &mut tally)).map_err(error_of)?;
        }
        let fields = ShardFields::of_file(&loaded)?;
        if !self.store.is_part() && (fields.region.is_some() || !fields.records.is_empty()) {
            self.host.wait(self.store.note_copied())?;
        }
        // The keys of tenants are local.
        if let Some(record) = fields.region.as_deref().filter(|_| !self.store.is_part()) {
            self.host.wait(self.store.set_restored_region(Some(record))).map_err(error_of)?;
        }
        self.host.wait(store_definitions(self.store, &loaded, fields)).map_err(error_of)?;
        Ok(loaded)
    }

    /// A stored library that does not load would keep the server from starting.
    async fn working_libraries(&self, sources: Vec<Vec<u8>>) -> Result<Vec<Vec<u8>>> {
        let mut libraries = Libraries::default();
        let mut working = Vec::new();
        for source in sources {
            let mut more = libraries.clone();
            match more.load(&source, Existing::Refuse, Loader::new(&self.host.env)).await {
                Ok(_) => {
                    libraries = more;
                    working.push(source);
                }
                Err(refusal) => {
                    let first_line = source.iter().take(100).take_while(|byte| **byte != b'\n');
                    let first_line: Vec<u8> = first_line.copied().collect();
                    let why = format!(
                        "the library \"{}\" does not load: {refusal}",
                        first_line.escape_ascii()
                    );
                    if !self.skips_unsupported {
                        return Err(self.unsupported(&why));
                    }
                    tracing::warn!(why, "a library is left out");
                }
            }
        }
        Ok(working)
    }

    pub fn unsupported(&self, why: &str) -> Error {
        let advice = "ferrokit-server import --skip-unsupported leaves that out";
        Error::unsupported(OPERATION, format!("{}: {why}\n{advice}", self.name))
    }
}

/// Gives a store the definitions in `fields`, and those of the indexes that a file of Redis had.
pub fn store_definitions(
    store: &Store,
    loaded: &Loaded,
    fields: ShardFields,
) -> impl Future<Output = Result<(), Refusal>> {
    compiled_once(async move {
        match store.adopt_feeds(&fields.feeds).await {
            Err(Refusal::Engine(error)) if error.kind() == ErrorKind::Unsupported => {
                tracing::warn!(%error, "the feeds become plain streams");
            }
            adopted => adopted?,
        }
        if !fields.feeds_of_shard.is_empty() {
            tracing::warn!("only cluster-restore brings back the feeds of a shard");
        }
        let imported = rdb::import_module_data(store, loaded, fields.records);
        imported.omissions.iter().for_each(|omission| tracing::warn!("{omission}"));
        if imported.records.is_empty() {
            return Ok(());
        }
        let mut tally = Tally::default();
        let mut db = store.db(KeyspaceId::DEFAULT, ClientId::default(), &mut tally);
        db.set_records(&imported.records).await
    })
}

/// The error of a load or a save of the file with this name.
pub fn file_error(operation: &'static str, name: &str, error: RdbError) -> Error {
    let kind = match error {
        RdbError::Store(refusal) => return error_of(refusal),
        RdbError::Io { offset, error } => {
            return Error::io(operation, error).with_file(name).with_offset(offset);
        }
        RdbError::Truncated { .. } | RdbError::Damaged { .. } => ErrorKind::Corruption,
        RdbError::NotRdb => ErrorKind::InvalidArgument,
        _ => ErrorKind::Unsupported,
    };
    Error::new(kind, operation, format!("{name}: {error}"))
}

pub fn error_of(refusal: Refusal) -> Error {
    refusal.into_error("store")
}
