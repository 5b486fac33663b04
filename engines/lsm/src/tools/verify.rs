//! [`verify`]: reads a whole tree and reports damage.

use std::collections::BTreeMap;
use std::fmt;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::lost::as_damage;
use ferrokit_storage::{Host, Log, LogPosition};

use super::{lock_to_read, table_ids, table_reader};
use crate::config::LEVELS;
use crate::manifest::{TableRecord, TreeState, read_current};
use crate::records::key::StoredKey;
use crate::records::wal::{self, BadRecord, LOG_DIRECTORY, LogChange};
use crate::tables::holes;

/// What [`verify`] found.
#[derive(Debug, Clone, Default)]
pub struct Verified {
    /// The number of tables.
    pub tables: usize,
    /// The number of readable versions in them.
    pub versions: u64,
    /// The number of readable log records.
    pub log_records: u64,
    /// The damage, with file and offset. Empty if the tree is sound.
    pub damage: Vec<Error>,
}

impl fmt::Display for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for error in &self.damage {
            writeln!(f, "{error}")?;
        }
        write!(
            f,
            "{} tables with {} versions, {} log records: {}",
            self.tables,
            self.versions,
            self.log_records,
            match self.damage.len() {
                0 => "sound".to_owned(),
                count => format!("{count} damaged places"),
            }
        )
    }
}

/// Reads the whole tree in `directory`: the manifest, every block of every table, and the log.
/// Checks checksums, the order of versions, filters, indexes and properties. Changes nothing.
/// Blocks.
///
/// # Errors
/// `Locked` if the store is open, `NotFound` if there is no store, `VersionTooNew`, `Io` of the
/// directory itself.
pub fn verify(host: &Host, directory: &str) -> Result<Verified> {
    let _lock = lock_to_read(host, directory)?;
    let mut verified = Verified::default();
    let state = match as_damage(read_current(&*host.fs, directory), &mut verified.damage)? {
        Some(Some((state, _))) => state,
        Some(None) if table_ids(host, directory)?.is_empty() => {
            let message = "the directory contains no tree";
            return Err(Error::new(ErrorKind::NotFound, "lsm.verify", message).with_file(directory));
        }
        found => {
            if found.is_some() {
                let what = "CURRENT is missing";
                verified.damage.push(Error::corruption("lsm.verify", what, directory, 0));
            }
            // Checks the tables without the manifest.
            return verified.stray_tables(host, directory);
        }
    };
    verified.log(host, directory, &state)?;
    let mut levels: BTreeMap<(usize, StoredKey), (StoredKey, u64)> = BTreeMap::new();
    for record in state.tables.values() {
        if let Some((smallest, largest)) = verified.table(host, directory, record)? {
            levels.insert((record.level, smallest), (largest, record.id));
        }
    }
    let holes = holes::read(&*host.fs, directory, &state.progress.keyspaces);
    let holes = as_damage(holes, &mut verified.damage)?.unwrap_or_default();
    verified.damage.extend(holes.into_iter().map(|hole| hole.error));
    verified.overlaps(directory, &levels);
    Ok(verified)
}

impl Verified {
    /// Reads a table, and returns its smallest and largest key.
    fn table(
        &mut self,
        host: &Host,
        directory: &str,
        record: &TableRecord,
    ) -> Result<Option<(StoredKey, StoredKey)>> {
        let reading = table_reader::read(host, directory, record, &mut |_, _| Ok(()))?;
        self.tables += 1;
        self.versions += reading.versions;
        self.damage.extend(reading.damage);
        Ok(reading.table.map(|table| {
            let facts = table.properties();
            (StoredKey::from_slice(&facts.smallest), StoredKey::from_slice(&facts.largest))
        }))
    }

    fn stray_tables(mut self, host: &Host, directory: &str) -> Result<Self> {
        for id in table_ids(host, directory)? {
            let record = TableRecord { level: 0, id, bytes: 0, sequence: None };
            self.table(host, directory, &record)?;
        }
        Ok(self)
    }

    /// Checks that no two tables of a level below level 0 overlap.
    fn overlaps(
        &mut self,
        directory: &str,
        levels: &BTreeMap<(usize, StoredKey), (StoredKey, u64)>,
    ) {
        for level in 1..LEVELS {
            let tables = levels.range((level, StoredKey::new())..(level + 1, StoredKey::new()));
            let pairs = tables.clone().zip(tables.skip(1));
            for ((_, (largest, id)), ((_, smallest), (_, other))) in pairs {
                if largest >= smallest {
                    let what = format!("tables {id} and {other} of level {level} overlap");
                    self.damage.push(Error::corruption("lsm.verify", what, directory, 0));
                }
            }
        }
    }

    pub(super) fn log(&mut self, host: &Host, directory: &str, state: &TreeState) -> Result<()> {
        if state.log_absent {
            return self.absent_log(host, directory, state);
        }
        let path = join(directory, LOG_DIRECTORY);
        let from = state.progress.log;
        let mut last = state.progress.last_sequence;
        let mut ingested = Vec::new();
        let mut wrong = Vec::new();
        let checked = Log::check(host, &path, from, &mut |at, bytes| {
            if at.start < from {
                return Ok(());
            }
            let mut say =
                |what| wrong.push(Error::corruption("lsm.verify", what, &path, at.start.0));
            match wal::decode(bytes) {
                Err(BadRecord::Malformed(malformed)) => say(malformed.0),
                Err(bad @ BadRecord::TooNew) => return Err(bad.at("lsm.verify", &path, at.start)),
                Ok(record) if record.first_sequence <= last => say("sequences do not grow"),
                Ok(record) => {
                    last = record.last_sequence();
                    for (sequence, change) in (record.first_sequence..).zip(&record.changes) {
                        if let LogChange::Edit { base, .. } = change
                            && *base <= state.progress.last_sequence
                        {
                            say("the log lacks the value that an edit changes");
                        }
                        let LogChange::Ingest { tables, .. } = change else { continue };
                        match tables.decode() {
                            Err(malformed) => say(malformed.0),
                            Ok(tables) => ingested.extend(tables.into_iter().map(|(id, bytes)| {
                                TableRecord { level: 0, id, bytes, sequence: Some(sequence) }
                            })),
                        }
                    }
                }
            }
            Ok(())
        });
        self.damage.extend(wrong);
        let Some(check) = as_damage(checked, &mut self.damage)? else { return Ok(()) };
        self.log_records = check.records;
        if check.first > from || check.segments == 0 {
            let what = "the log lacks writes that are not in the tables";
            self.damage.push(Error::corruption("lsm.verify", what, &path, 0));
        }
        self.damage.extend(check.damage);
        for record in ingested {
            self.table(host, directory, &record)?;
        }
        Ok(())
    }

    /// Checks a tree that has no log. An interrupted repair or first start may have left parts of
    /// one, which must not conflict with the new log.
    fn absent_log(&mut self, host: &Host, directory: &str, state: &TreeState) -> Result<()> {
        let path = join(directory, LOG_DIRECTORY);
        if !host.fs.exists(&path)? {
            return Ok(());
        }
        let mut is_alien = false;
        let checked = Log::check(host, &path, LogPosition(0), &mut |at, _| {
            is_alien |= at.start >= state.progress.log;
            Ok(())
        });
        let Some(check) = as_damage(checked, &mut self.damage)? else { return Ok(()) };
        self.damage.extend(check.damage);
        if is_alien {
            let what = "the log does not belong to the tree";
            self.damage.push(Error::corruption("lsm.verify", what, &path, 0));
        }
        Ok(())
    }
}
