//! Checks that a directory belongs to the engine that is about to open it. An engine must not open
//! the files of another one, nor a wrapper's store without the wrapper.
//!
//! The file `IDENTITY` records the engine and the wrapper (see [`ferrokit_storage::identity`]).
//! Some stores lack it: those of earlier versions, and those that were opened without this crate.
//! Such a store is recognised by the names of its files, and a wrapper by the entries that it keeps
//! in its engine.

use ferrokit_engine::{Error, ErrorKind, KvEngine, Result};
use ferrokit_storage::Host;
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::identity::{Identity, other};

/// Names of files that only one engine uses: the prefix, the least number of digits after it, and
/// the engine.
const FILES: &[(&str, usize, &str)] = &[
    ("MANIFEST-", 6, "lsm"),
    ("segment-", 16, "hybridlog"),
    ("checkpoint-", 16, "hybridlog"),
    ("index-", 16, "hybridlog"),
];

/// Whole names of files that only one engine uses. That of `memory` is its checkpoint.
const SINGLE_FILES: &[(&str, &str)] =
    &[("memory.checkpoint", "memory"), ("dash.state", "dash"), ("dash.pool", "dash")];

/// The directory of the log. `hybridlog` creates it first; `lsm` creates its manifest before.
pub(crate) const LOG_DIRECTORY: &str = "log";

/// A directory that an engine is about to open.
pub(crate) struct StoreDirectory<'a> {
    host: &'a Host,
    path: &'a str,
    wanted: Identity,
    /// Whether the file `IDENTITY` already has the wanted identity.
    is_written: bool,
}

impl<'a> StoreDirectory<'a> {
    /// Refuses the directory if it belongs to another engine, or by its `IDENTITY` to another
    /// wrapper. An empty directory gets its identity, durably, before an engine writes to it.
    pub(crate) fn check(host: &'a Host, path: &'a str, wanted: Identity) -> Result<Self> {
        let fs = &*host.fs;
        let written = if fs.exists(path)? { Identity::read(fs, path)? } else { None };
        let holder = holder(host, path)?;
        if let Some(found) = &written
            && holder.is_some()
            && *found != wanted
        {
            return Err(other(found, path));
        }
        let is_written = written.as_ref() == Some(&wanted);
        let directory = Self { host, path, wanted, is_written };
        match holder {
            // The recorded identity is more reliable than the file names: an interrupted opening
            // leaves few files.
            Some(engine) if !is_written && engine != directory.wanted.engine() => {
                Err(other(&Identity::new(None, engine), path))
            }
            None if !is_written && keeps_files(directory.wanted.engine()) => {
                fs.create_dir_all(path)?;
                directory.wanted.write(fs, path)?;
                Ok(directory)
            }
            _ => Ok(directory),
        }
    }

    /// Called when the engine has locked the directory. Refuses a store that a wrapper has written,
    /// if there is no wrapper. Records the identity of a store that had none.
    pub(crate) fn confirm(&self, engine: &dyn KvEngine) -> Result<()> {
        if !self.is_written && self.wanted.wrapper().is_none() {
            self.refuse_versions(engine)?;
        }
        if !keeps_files(self.wanted.engine()) {
            return Ok(());
        }
        // Another process may have recorded another identity before this one had the lock.
        if self.wanted.is_written(&*self.host.fs, self.path)? {
            return Ok(());
        }
        match self.wanted.write(&*self.host.fs, self.path) {
            // An existing store must also open on a full device.
            Err(error) if error.kind() == ErrorKind::OutOfSpace => Ok(()),
            written => written,
        }
    }

    #[cfg(feature = "mvcc")]
    fn refuse_versions(&self, engine: &dyn KvEngine) -> Result<()> {
        if self.host.wait(ferrokit_mvcc::holds_versions(engine))? {
            return Err(other(&Identity::new(Some("mvcc"), self.wanted.engine()), self.path));
        }
        Ok(())
    }

    #[cfg(not(feature = "mvcc"))]
    fn refuse_versions(&self, _: &dyn KvEngine) -> Result<()> {
        Ok(())
    }
}

/// Returns whether an engine writes to its directory. `memory` only reads a checkpoint from it.
pub(crate) fn keeps_files(engine: &str) -> bool {
    engine != "memory"
}

/// Returns the error for a directory that should hold a store, and has none.
pub(crate) fn no_store(path: &str) -> Error {
    Error::new(ErrorKind::NotFound, "open", "there is no store or checkpoint here").with_file(path)
}

/// Returns whether a user has named a store by its URL, and not by its directory.
pub(crate) fn is_url(host: &Host, store: &str) -> bool {
    // If the file system rejects the name, no such directory exists.
    store.contains(':') && !host.fs.exists(store).unwrap_or(false)
}

/// Returns the engine whose files are in a directory.
pub(crate) fn holder(host: &Host, path: &str) -> Result<Option<&'static str>> {
    let entries = match host.fs.list(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    if let Some(engine) = entries.iter().find_map(|entry| engine_of_file(&entry.name)) {
        return Ok(Some(engine));
    }
    if !entries.iter().any(|entry| entry.is_dir && entry.name == LOG_DIRECTORY) {
        return Ok(None);
    }
    let log = host.fs.list(&join(path, LOG_DIRECTORY))?;
    let is_segment =
        |name: &str| name.strip_suffix(".log").is_some_and(|stem| is_numbered(stem, "log-", 16));
    Ok(log.iter().any(|entry| is_segment(&entry.name)).then_some("hybridlog"))
}

/// Returns the engine of a file whose name no other engine uses.
pub(crate) fn engine_of_file(name: &str) -> Option<&'static str> {
    let file = FILES.iter().find(|(prefix, digits, _)| is_numbered(name, prefix, *digits));
    let single = SINGLE_FILES.iter().find(|(single, _)| name == *single);
    file.map(|(.., engine)| *engine).or(single.map(|(_, engine)| *engine))
}

/// Returns whether a name is `prefix` followed by a number, decimal or hexadecimal.
fn is_numbered(name: &str, prefix: &str, digits_min: usize) -> bool {
    let digits = name.strip_prefix(prefix).unwrap_or_default();
    digits.len() >= digits_min && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

#[cfg(test)]
#[cfg(all(feature = "mvcc", feature = "lsm", feature = "hybridlog", feature = "memory"))]
#[cfg(feature = "dash")]
mod tests {
    use std::sync::Arc;

    use ferrokit_engine::{KeyspaceId, KvEngineExt};
    use ferrokit_storage::identity::IDENTITY_FILE_NAME;
    use ferrokit_storage::sim::{CrashMode, SimMachine};

    use super::*;
    use crate::open;

    const KEYSPACE: KeyspaceId = KeyspaceId::DEFAULT;
    const STORES: [&str; 6] =
        ["lsm", "mvcc+lsm", "hybridlog", "mvcc+hybridlog", "dash", "mvcc+dash"];

    fn url(store: &str) -> String {
        let options = if store.ends_with("hybridlog") { "?memory=64MiB" } else { "" };
        format!("{store}:data{options}")
    }

    fn use_engine(host: &Host, engine: &Arc<dyn KvEngine>) {
        host.wait(engine.set(KEYSPACE, b"user", b"ada")).unwrap();
        host.wait(engine.close()).unwrap();
    }

    /// Every engine except that of `store` must refuse the directory, name its engine, and leave it
    /// unchanged.
    fn check_others(host: &Host, store: &str) {
        for other in STORES {
            if other == store {
                continue;
            }
            let error = open(host, &url(other)).map(drop).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{other} on {store}: {error}");
            let is_named = error.to_string().contains(&format!("open it as {store}:data"));
            let is_plain = error.to_string().contains("without mvcc");
            assert!(is_named || is_plain, "{other} on {store}: {error}");
        }
        let engine = open(host, &url(store)).unwrap();
        assert_eq!(host.wait(engine.get(KEYSPACE, b"user")).unwrap(), Some(b"ada".to_vec()));
        host.wait(engine.close()).unwrap();
    }

    #[test]
    fn a_directory_opens_only_with_its_own_engine() {
        for store in STORES {
            let machine = SimMachine::new(1);
            let host = machine.host();
            use_engine(&host, &open(&host, &url(store)).unwrap());
            check_others(&host, store);
            let machine = machine.crash(CrashMode::DropUnsynced);
            let identity = Identity::read(&machine.fs(), "data").unwrap();
            assert_eq!(identity.unwrap().to_string(), store, "durable from the beginning");
        }
    }

    /// Stores of earlier versions and checkpoints have no `IDENTITY`.
    #[test]
    fn a_store_without_an_identity_is_recognised_by_what_it_holds() {
        for store in STORES {
            let host = SimMachine::new(1).host();
            use_engine(&host, &open(&host, &url(store)).unwrap());
            let path = format!("data/{IDENTITY_FILE_NAME}");
            for other in STORES {
                host.fs.remove_file(&path).unwrap();
                assert_eq!(open(&host, &url(other)).is_ok(), other == store, "{other} on {store}");
                if other != store {
                    // A refused opening must write nothing.
                    assert!(!host.fs.exists(&path).unwrap(), "{other} on {store}");
                    open(&host, &url(store)).unwrap();
                }
            }
            check_others(&host, store);
        }
    }

    #[test]
    fn a_directory_without_a_store_accepts_any_engine() {
        let host = SimMachine::new(1).host();
        host.fs.create_dir_all("data/log/old").unwrap();
        Identity::new(None, "hybridlog").write(&*host.fs, "data").unwrap();
        assert!(open(&host, "lsm:data?speed=9").is_err());
        use_engine(&host, &open(&host, "lsm:data").unwrap());
        check_others(&host, "lsm");
        assert!(open(&host, "memory:data").is_err(), "not a checkpoint of that engine");
    }
}
