//! [`dump`]: prints the content of a tree as text.

use ferrokit_engine::{Change, Delta, Error, ErrorKind, KeyEdit, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Host, Log, LogPosition};

use super::{lock_to_read, table_reader};
use crate::config::LEVELS;
use crate::manifest::{TableRecord, TreeState, read_current};
use crate::records::Kind;
use crate::records::key::split_stored_key;
use crate::records::wal::{self, LOG_DIRECTORY};

/// What [`dump`] prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dump {
    /// The tables by level, and the state of the tree.
    Tree,
    /// The versions in the table with this number.
    Table(u64),
    /// The records of the log.
    Log,
}

/// Called with each line. An error ends the dump.
pub type Line<'a> = dyn FnMut(&str) -> Result<()> + 'a;

/// Prints a part of the tree in `directory`, line by line. Changes nothing. Blocks.
///
/// # Errors
/// Those of `line`; `Locked` if the store is open, `NotFound` if there is no such thing,
/// `Corruption`, `VersionTooNew`, `Io`.
pub fn dump(host: &Host, directory: &str, what: Dump, line: &mut Line<'_>) -> Result<()> {
    let _lock = lock_to_read(host, directory)?;
    let state = read_current(&*host.fs, directory);
    match what {
        Dump::Tree => match state? {
            Some((state, _)) => tree(&state, line),
            None => {
                let message = "the directory contains no tree";
                Err(Error::new(ErrorKind::NotFound, "lsm.dump", message).with_file(directory))
            }
        },
        Dump::Table(id) => {
            // A table can be shown without a manifest.
            let record = state.ok().flatten().and_then(|(state, _)| state.tables.get(&id).copied());
            let record = record.unwrap_or(TableRecord { level: 0, id, bytes: 0, sequence: None });
            table(host, directory, &record, line)
        }
        Dump::Log => log(host, directory, line),
    }
}

fn tree(state: &TreeState, line: &mut Line<'_>) -> Result<()> {
    let progress = &state.progress;
    line(&format!(
        "last sequence {}, log from {}{}, time {}",
        progress.last_sequence,
        progress.log.0,
        if state.log_absent { " (none yet)" } else { "" },
        progress.time,
    ))?;
    for (keyspace, physical) in progress.keyspaces.moved() {
        line(&format!("keyspace {keyspace} lies in {}", physical.0))?;
    }
    for keyspace in state.partitions().used(None) {
        let physical = progress.keyspaces.physical(keyspace);
        line(&format!("keyspace {} lies in {}", keyspace.0, physical.0))?;
    }
    if !state.range_deletes.is_empty() {
        line(&format!("{} range deletes", state.range_deletes.len()))?;
    }
    for level in 0..LEVELS {
        for record in state.tables.values().filter(|record| record.level == level) {
            let ingested = record.sequence.map(|at| format!(", ingested as {at}"));
            line(&format!(
                "level {level}: table {}, {} bytes{}",
                record.id,
                record.bytes,
                ingested.unwrap_or_default()
            ))?;
        }
    }
    Ok(())
}

fn table(host: &Host, directory: &str, record: &TableRecord, line: &mut Line<'_>) -> Result<()> {
    let reading = table_reader::read(host, directory, record, &mut |key, found| {
        let (keyspace, key) =
            split_stored_key(key).unwrap_or((crate::records::key::PhysicalKeyspace(0), key));
        let until = found.expire_at.map(|at| format!(" until {at}")).unwrap_or_default();
        let what = match found.kind {
            Kind::Put => format!("= {}{until}", found.value_now()?.escape_ascii()),
            Kind::Delete => "deleted".to_owned(),
        };
        line(&format!("{} {} @{} {what}", keyspace.0, key.escape_ascii(), found.sequence))
    })?;
    reading.damage.into_iter().next().map_or(Ok(()), Err)
}

fn log(host: &Host, directory: &str, line: &mut Line<'_>) -> Result<()> {
    let path = join(directory, LOG_DIRECTORY);
    let check = Log::check(host, &path, LogPosition(0), &mut |at, bytes| {
        let record = wal::decode(bytes).map_err(|bad| bad.at("lsm.dump", &path, at.start))?;
        for (sequence, change) in (record.first_sequence..).zip(&record.changes) {
            let text = match change.for_feed() {
                None => format!("{change:?}"),
                Some(Delta::Change(change)) => change_text(change),
                Some(Delta::Edit(edit)) => edit_text(edit),
            };
            line(&format!("{} @{sequence} {text}", at.start.0))?;
        }
        Ok(())
    })?;
    check.damage.into_iter().next().map_or(Ok(()), Err)
}

fn change_text(change: Change<'_>) -> String {
    match change {
        Change::Put { keyspace, key, value, expire_at } => {
            let until = expire_at.map(|at| format!(" until {at}")).unwrap_or_default();
            let key = key.escape_ascii();
            let value = value.escape_ascii();
            format!("put {} {key} = {value}{until}", keyspace.0)
        }
        Change::Delete { keyspace, key } => {
            format!("delete {} {}", keyspace.0, key.escape_ascii())
        }
        Change::Expired { keyspace, key } => {
            format!("expired {} {}", keyspace.0, key.escape_ascii())
        }
        Change::DeleteRange { keyspace, from, to } => {
            let to = to.map(|to| to.escape_ascii().to_string()).unwrap_or_default();
            format!("delete {} {}..{to}", keyspace.0, from.escape_ascii())
        }
        Change::Clear { keyspace } => format!("clear {}", keyspace.0),
        Change::Swap { a, b } => format!("swap {} {}", a.0, b.0),
    }
}

fn edit_text(edit: KeyEdit<'_>) -> String {
    let mut text = format!("edit {} {}", edit.keyspace.0, edit.key.escape_ascii());
    for it in edit.splices.iter() {
        text += &format!(" [at {} -{} +{}]", it.offset, it.removed, it.inserted.escape_ascii());
    }
    text + &edit.expire_at.map(|at| format!(" until {at}")).unwrap_or_default()
}
