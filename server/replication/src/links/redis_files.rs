//! [`RedisFiles`]: the data that Redis or Valkey has left in `dir`.

use ferrokit_engine::{Error, Result};
use ferrokit_server_core::configuration::settings::Settings;
use ferrokit_server_core::configuration::settings::paths::DEFAULT_CHECKPOINT_NAME;
use ferrokit_service::config_file::FILE_BYTES_MAX;
use ferrokit_storage::atomic_file::{join, read_file, split};
use ferrokit_storage::{Host, OpenMode};

use super::append_only::files_in_manifest;

/// The default of `dbfilename` in Redis and Valkey.
const USUAL_DUMP_NAME: &str = "dump.rdb";

/// One copy of the data, by its path.
#[derive(PartialEq, Eq)]
pub enum Source {
    Dump(String),
    Manifest(String),
    /// That of a Redis before 7.
    AppendOnlyFile(String),
}

impl Source {
    pub fn path(&self) -> &str {
        let (Self::Dump(path) | Self::Manifest(path) | Self::AppendOnlyFile(path)) = self;
        path
    }

    /// The paths of its files, in the order in which they are loaded.
    pub(super) fn parts(&self, host: &Host) -> Result<Vec<String>> {
        let Self::Manifest(path) = self else { return Ok(vec![self.path().to_owned()]) };
        let text = host.wait(read_file(&*host.fs, path, FILE_BYTES_MAX))?;
        let names = files_in_manifest(&text)
            .map_err(|why| Error::invalid("import", why).with_file(path))?;
        let (directory, _) = split(path);
        Ok(names.iter().map(|name| join(directory, &String::from_utf8_lossy(name))).collect())
    }
}

pub struct RedisFiles {
    dump: Option<Source>,
    pub append_only: Option<Source>,
}

impl RedisFiles {
    /// Files that cannot be read count too: their load must fail, and not leave an empty store.
    pub fn find(host: &Host, settings: &Settings) -> Self {
        Self { dump: find_dump(host, settings), append_only: find_append_only(host, settings) }
    }

    pub fn all(&self) -> impl Iterator<Item = &Source> {
        self.dump.iter().chain(&self.append_only)
    }

    /// What Redis would load, where `appendonly` is `None` if it was not given. Redis would ignore
    /// the only copy if that is of the other kind. Here only `appendonly no` does.
    pub(super) fn chosen(&self, appendonly: Option<bool>) -> Option<&Source> {
        let dump = self.dump.as_ref();
        let append_only = self.append_only.as_ref();
        match appendonly {
            Some(true) => append_only.or(dump),
            Some(false) => dump,
            None => dump.or(append_only),
        }
    }
}

fn find_dump(host: &Host, settings: &Settings) -> Option<Source> {
    let given = settings.dbfilename.to_text();
    let name = if given == DEFAULT_CHECKPOINT_NAME { USUAL_DUMP_NAME } else { &given };
    let path = join(&settings.dir.to_text(), name);
    // A directory is a checkpoint.
    if !host.fs.exists(&path).unwrap_or(false) || host.fs.list(&path).is_ok() {
        return None;
    }
    let is_of_other_kind = host.fs.open(&path, OpenMode::Read).is_ok_and(|file| {
        let start = host.wait(file.read_at(0, "REDIS".len())).unwrap_or_default();
        start != b"REDIS" && start != b"VALKE"
    });
    // With the usual ending, other bytes are a damaged dump.
    (name.ends_with(".rdb") || !is_of_other_kind).then_some(Source::Dump(path))
}

fn find_append_only(host: &Host, settings: &Settings) -> Option<Source> {
    let has = |path: &str| host.fs.exists(path).unwrap_or(false);
    let name = settings.appendfilename.to_text();
    let single = join(&settings.dir.to_text(), &name);
    let directory = join(&settings.dir.to_text(), &settings.appenddirname.to_text());
    let manifest = join(&directory, &format!("{name}.manifest"));
    if has(&manifest) {
        return Some(Source::Manifest(manifest));
    }
    if has(&single) {
        return Some(Source::AppendOnlyFile(single));
    }
    // Servers may share the directory, each with its own `appendfilename`.
    let has_no_parts = || {
        host.fs.list(&directory).is_ok_and(|all| !all.iter().any(|it| it.name.starts_with(&name)))
    };
    (has(&directory) && !has_no_parts()).then_some(Source::Manifest(manifest))
}
