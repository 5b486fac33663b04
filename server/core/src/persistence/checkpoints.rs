//! [`CheckpointPaths`]: where checkpoints are written, and which directories may be replaced.
//!
//! A checkpoint contains a marker file. Only a directory that has it, or is empty, is replaced or
//! removed. The directory of a running engine never is, be it of this process or of another.
//! Files that a user has put into a checkpoint move on to the next one.

use std::path::{Path, PathBuf};

use ferrokit_engine::{Error, Result, UnixMillis};
use ferrokit_storage::atomic_file::{join, read_file};
use ferrokit_storage::{DirLock, Fs, OpenMode};

use crate::configuration::settings::Settings;
use crate::configuration::settings::paths::DEFAULT_CHECKPOINT_NAME;

/// The file that marks a directory as a checkpoint.
pub(crate) const MARK_NAME: &str = "FERROKIT_CHECKPOINT";

const MARK_TEXT: &str = "A checkpoint of ferrokit-server: the next one replaces this directory.";
/// Begins the second line of the marker, which earlier releases did not write.
const BEGUN_FIELD: &str = "begun_ms ";
const MARK_BYTES_MAX: usize = 4096;

/// The name of an unfinished checkpoint within `name.new`. Engines need an empty directory, so the
/// marker file is beside it and protects `name.new` from the start.
const UNFINISHED_NAME: &str = "data";

const FROZEN_PREFIX: &str = "checkpoint-for-client-";

/// Follows `dbfilename` where Redis needs that name for its file.
const BESIDE_REDIS_SUFFIX: &str = ".checkpoint";

/// What the parameters say about the place of checkpoints.
pub(crate) struct CheckpointName {
    directory: String,
    name: String,
    /// The names of Redis' append-only file and of its directory.
    append_only_names: [String; 2],
}

impl CheckpointName {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            directory: settings.dir.to_text(),
            name: settings.dbfilename.to_text(),
            append_only_names: [
                settings.appendfilename.to_text(),
                settings.appenddirname.to_text(),
            ],
        }
    }

    /// In a directory of Redis, `dbfilename` is left to Redis: it could neither load nor save with a
    /// directory of that name. Once there is a checkpoint, the next ones have its name.
    pub(crate) fn paths(&self, fs: &dyn Fs) -> CheckpointPaths {
        let Self { directory, name, append_only_names } = self;
        if name == DEFAULT_CHECKPOINT_NAME {
            return CheckpointPaths::named(directory, name);
        }
        let has = |name: &str| fs.exists(&join(directory, name)).unwrap_or(false);
        let other_name = format!("{name}{BESIDE_REDIS_SUFFIX}");
        let is_left_to_redis = if has(name) {
            fs.list(&join(directory, name)).is_err()
        } else {
            has(&other_name) || name.ends_with(".rdb") && append_only_names.iter().any(|it| has(it))
        };
        CheckpointPaths::named(directory, if is_left_to_redis { &other_name } else { name })
    }
}

/// The paths of checkpoints.
pub(crate) struct CheckpointPaths {
    directory: String,
    /// The complete checkpoint.
    path: String,
    /// The checkpoint that is being written.
    new: String,
    /// The previous checkpoint, while a new one takes its name.
    old: String,
}

impl CheckpointPaths {
    /// Where the complete checkpoint is.
    pub(crate) fn path(&self) -> &str {
        &self.path
    }

    /// Those of a checkpoint that is [only read once](super::frozen), and never gets its name.
    pub(super) fn of_frozen(settings: &Settings, client: u64) -> Self {
        Self::named(&settings.dir.to_text(), &format!("{FROZEN_PREFIX}{client}"))
    }

    /// Removes those that a crash has left.
    pub(super) fn discard_frozen(settings: &Settings, fs: &dyn Fs, engine: Option<&Path>) {
        let client_of =
            |name: &str| name.strip_prefix(FROZEN_PREFIX)?.strip_suffix(".new")?.parse().ok();
        let entries = fs.list(&settings.dir.to_text()).unwrap_or_default();
        for client in entries.iter().filter_map(|entry| client_of(&entry.name)) {
            Self::of_frozen(settings, client).discard_unfinished(fs, engine);
        }
    }

    fn named(directory: &str, name: &str) -> Self {
        let directory = directory.to_owned();
        let at = |suffix| join(&directory, &format!("{name}{suffix}"));
        Self { path: at(""), new: at(".new"), old: at(".old"), directory }
    }

    /// The directory around the checkpoint that is being written.
    pub(super) fn unfinished(&self) -> &str {
        &self.new
    }

    /// Refuses paths that are not apart from the engine's directory `engine`.
    pub(crate) fn check_apart_from(&self, engine: Option<&Path>) -> Result<()> {
        [&self.path, &self.old].into_iter().try_for_each(|it| check_disjoint(it, engine))?;
        self.check_new_apart_from(engine)
    }

    /// The same for a checkpoint that is not kept.
    pub(crate) fn check_new_apart_from(&self, engine: Option<&Path>) -> Result<()> {
        check_disjoint(&self.new, engine)
    }

    /// Refuses to replace a directory that is not a checkpoint, or that another process has open.
    pub(crate) fn check_replaceable(&self, fs: &dyn Fs) -> Result<()> {
        lock_if_replaceable(fs, &self.path)?;
        lock_if_replaceable(fs, &self.old).map(drop)
    }

    /// Renames the last checkpoint back, if the server ended while a new one was taking its name.
    /// Does nothing if the engine in `engine` is about to open that directory.
    pub(crate) fn restore_name(&self, fs: &dyn Fs, engine: Option<&Path>) -> Result<()> {
        if fs.exists(&self.path)?
            || !fs.exists(&self.old)?
            || check_disjoint(&self.old, engine).is_err()
            || !fs.exists(&join(&self.old, MARK_NAME))?
        {
            return Ok(());
        }
        let _lock = fs.lock_dir(&self.old)?;
        fs.rename(&self.old, &self.path)?;
        tracing::warn!(path = self.path, "the last checkpoint has its name again");
        fs.sync_dir(&self.directory)
    }

    /// Begins a checkpoint. Returns the directory to write it to, and a lock that keeps other
    /// servers from discarding it.
    pub(crate) async fn begin(
        &self,
        fs: &dyn Fs,
        now: UnixMillis,
    ) -> Result<(String, Box<dyn DirLock>)> {
        remove(fs, &self.new)?;
        fs.create_dir_all(&self.new)?;
        mark(fs, &self.new, now).await?;
        Ok((join(&self.new, UNFINISHED_NAME), fs.lock_dir(&self.new)?))
    }

    /// Gives the complete checkpoint its name. A crash in between leaves the last checkpoint as
    /// `name.old`.
    pub(crate) async fn publish(&self, fs: &dyn Fs, begun_at: UnixMillis) -> Result<()> {
        let complete = join(&self.new, UNFINISHED_NAME);
        mark(fs, &complete, begun_at).await?;
        self.remove_old(fs)?;
        {
            let _lock = lock_if_replaceable(fs, &self.path)?;
            if fs.exists(&self.path)? {
                fs.rename(&self.path, &self.old)?;
            }
            fs.rename(&complete, &self.path)?;
            fs.sync_dir(&self.directory)?;
        }
        self.discard(fs)?;
        self.remove_old(fs)
    }

    /// Removes the previous checkpoint. Its foreign files get their earlier paths back first.
    fn remove_old(&self, fs: &dyn Fs) -> Result<()> {
        if let Some(_lock) = lock_if_replaceable(fs, &self.old)? {
            for entry in fs.list(&self.old)? {
                if entry.name == MARK_NAME || ferrokit_engines::is_store_file(&entry.name) {
                    continue;
                }
                let mut file = join(&self.path, &entry.name);
                while fs.exists(&file)? {
                    file.push('~');
                }
                fs.rename(&join(&self.old, &entry.name), &file)?;
                fs.sync_dir(&self.path)?;
                tracing::warn!(file, "this is no part of the checkpoint, and is kept");
            }
        }
        remove(fs, &self.old)
    }

    /// Removes the files of a save that failed or was killed: they may be what fills the device.
    /// Does nothing if they are the directory `engine`.
    pub(crate) fn discard_unfinished(&self, fs: &dyn Fs, engine: Option<&Path>) {
        if self.check_new_apart_from(engine).is_ok()
            && let Err(error) = self.discard(fs)
        {
            tracing::warn!(%error, "an unfinished checkpoint could not be removed");
        }
    }

    /// Removes the checkpoint that was begun.
    pub(crate) fn discard(&self, fs: &dyn Fs) -> Result<()> {
        remove(fs, &self.new)
    }
}

/// The path without links and dots. Parts that do not exist stay as they are.
pub(crate) fn canonical(path: &str) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.into());
    for ancestor in absolute.ancestors() {
        if let (Ok(there), Ok(rest)) = (ancestor.canonicalize(), absolute.strip_prefix(ancestor)) {
            return if rest.as_os_str().is_empty() { there } else { there.join(rest) };
        }
    }
    absolute
}

/// Removes the marker file, so that the directory is no checkpoint any more.
pub(crate) fn unmark(fs: &dyn Fs, directory: &str) -> Result<()> {
    let path = join(directory, MARK_NAME);
    if fs.exists(&path)? {
        fs.remove_file(&path)?;
        fs.sync_dir(directory)?;
    }
    Ok(())
}

/// When the checkpoint in this directory was begun, if its marker tells.
pub(super) async fn begun_at(fs: &dyn Fs, directory: &str) -> Option<UnixMillis> {
    let bytes = read_file(fs, &join(directory, MARK_NAME), MARK_BYTES_MAX).await.ok()?;
    let mut lines = str::from_utf8(&bytes).ok()?.lines();
    lines.find_map(|line| line.strip_prefix(BEGUN_FIELD))?.parse().ok().map(UnixMillis)
}

async fn mark(fs: &dyn Fs, directory: &str, begun_at: UnixMillis) -> Result<()> {
    let file = fs.open(&join(directory, MARK_NAME), OpenMode::CreateNew)?;
    let text = format!("{MARK_TEXT}\n{BEGUN_FIELD}{}\n", begun_at.0);
    file.write_at(0, text.into_bytes()).await?;
    file.sync_all().await?;
    fs.sync_dir(directory)
}

/// Refuses a path that is the engine's directory, contains it or is within it.
fn check_disjoint(path: &str, engine: Option<&Path>) -> Result<()> {
    let at = canonical(path);
    match engine {
        Some(engine) if at.starts_with(engine) || engine.starts_with(&at) => Err(Error::invalid(
            "save",
            "a checkpoint there would take the place of files of the running engine; set dir or \
             dbfilename to another",
        )
        .with_file(path)),
        _ => Ok(()),
    }
}

/// Refuses a path that is neither absent, empty nor a checkpoint, or that another process has open.
/// The lock that is returned keeps other processes from opening it.
fn lock_if_replaceable(fs: &dyn Fs, path: &str) -> Result<Option<Box<dyn DirLock>>> {
    if !fs.exists(path)? {
        return Ok(None);
    }
    let entries = fs.list(path)?;
    if fs.exists(&join(path, "lost+found"))? {
        let why = "a checkpoint cannot replace a volume; set dir to the volume";
        return Err(Error::invalid("save", why).with_file(path));
    }
    if entries.is_empty() {
        return Ok(None);
    }
    if !entries.iter().any(|entry| entry.name == MARK_NAME && !entry.is_dir) {
        let why = format!(
            "what is there is no checkpoint (it has no file {MARK_NAME}), and is not replaced; \
             move it away, or set dir or dbfilename to another"
        );
        return Err(Error::invalid("save", why).with_file(path));
    }
    fs.lock_dir(path).map(Some)
}

/// Removes a checkpoint. The marker file goes last, so that what a crash leaves is still
/// recognized.
fn remove(fs: &dyn Fs, path: &str) -> Result<()> {
    if !fs.exists(path)? {
        return Ok(());
    }
    let _lock = lock_if_replaceable(fs, path)?;
    for entry in fs.list(path)? {
        let at = join(path, &entry.name);
        if entry.is_dir {
            fs.remove_dir_all(&at)?;
        } else if entry.name != MARK_NAME {
            fs.remove_file(&at)?;
        }
    }
    fs.remove_dir_all(path)
}
