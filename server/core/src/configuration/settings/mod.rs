//! [`Settings`]: every parameter of the server, from tables.
//!
//! A table has one row for each parameter: its name, type, default, how it changes, and a
//! line for the manual. The command line, the environment, configuration files, CONFIG GET, SET and
//! REWRITE, the help and shell completion are all derived from these rows. So a parameter exists
//! everywhere or nowhere.
//!
//! | module | subject |
//! |---|---|
//! | [`table`], `parameters` | how a feature declares its table; that of the core |
//! | [`value`] | a value: read from words, shown, loaded without a lock |
//! | [`list`] | values of several words |
//! | [`choices`] | values that are one of a few names |
//! | [`output_limits`], [`shutdown_flags`], [`paths`], [`primary`] | values with a syntax of their own |
//! | [`user_lines`] | the lines that declare users |
//! | [`unsupported`] | parameters of Redis that have no meaning here |
//! | `stand_ins` | values and modules of Redis that a start takes with a warning |
//! | `tenants` | the parameters that a tenant may see and set |
//! | `budget` | the defaults that follow `memory-budget` |
//! | [`change`] | how a value takes effect in a running server |
//! | [`load`], [`rewrite`] | reading configuration, CONFIG REWRITE |
//! | [`includes`], [`words`] | the formats of configuration files |
//! | [`units`] | sizes such as `10mb` |
//!
//! Lock order: the lock of the settings, then whatever [`Change::Applied`] takes.

mod budget;
pub mod change;
pub mod choices;
mod includes;
pub mod list;
pub(crate) mod load;
pub mod output_limits;
mod parameters;
pub mod paths;
pub mod primary;
pub(crate) mod rewrite;
pub mod shutdown_flags;
mod stand_ins;
pub mod table;
mod tenants;
pub(crate) mod traces;
pub mod units;
pub mod unsupported;
pub(crate) mod user_lines;
pub mod value;
pub(crate) mod words;

use std::ops::Deref;
use std::sync::{Arc, Mutex, OnceLock};

use ferrokit_engine::{Error, Result};
use ferrokit_protocol::ParseLimits;
use ferrokit_storage::{Fs, IoBackend};

use self::change::{Change, Subsystem};
use self::choices::{Access, Io};
use self::list::SavePoints;
use self::user_lines::UserLines;
use self::value::{ParameterValue, Problem};
use crate::system::lock;

pub use parameters::Values;
pub(crate) use rewrite::Added;
pub use table::rows;

/// A parameter.
pub struct Row {
    /// The name, which is Redis' name if Redis has the parameter.
    pub name: &'static str,
    /// Other names for it.
    pub aliases: &'static [&'static str],
    /// A description in one line.
    pub doc: &'static str,
    pub audience: Audience,
    pub change: Change,
    /// The parameter's value within the settings.
    pub value: fn(&Settings) -> &dyn ParameterValue,
}

/// The users that may know a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Audience {
    /// No log and no error shows it.
    Secret,
    Operators,
    SeenByTenants,
    /// Each tenant may have its own.
    SetByTenants,
}

impl Row {
    /// All its names.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }

    /// Whether it names files. Changing such a parameter can do harm.
    pub(crate) fn is_protected(&self) -> bool {
        matches!(self.name, "dir" | "dbfilename")
    }
}

/// The parameter of that name, in any case.
pub(crate) fn row(name: &[u8]) -> Option<&'static Row> {
    rows().find(|row| row.names().any(|known| name.eq_ignore_ascii_case(known.as_bytes())))
}

/// The values of all parameters. They are read without a lock, and changed one change at a time.
#[derive(Default)]
pub struct Settings {
    values: Values,
    of_features: table::FeatureValues,
    pub(crate) user_lines: UserLines,
    changing: Mutex<()>,
    rewriting: tokio::sync::Mutex<()>,
    /// The configuration file, for CONFIG REWRITE.
    file: OnceLock<String>,
    resolved: Mutex<Vec<Resolved>>,
}

/// A value that the server chose, such as a free port for `port 0`.
struct Resolved {
    name: &'static str,
    configured: Vec<u8>,
    actual: Vec<u8>,
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The password must not be shown.
        f.write_str("Settings")
    }
}

impl Deref for Settings {
    type Target = Values;

    fn deref(&self) -> &Values {
        &self.values
    }
}

/// Makes a subsystem use the current values.
pub(crate) type Apply<'a> = dyn Fn(Subsystem) -> Result<(), Problem> + 'a;

/// Why CONFIG SET changed nothing, and because of which parameter.
pub struct Refused {
    pub name: String,
    pub(crate) problem: Problem,
}

impl Settings {
    /// Sets a parameter before the server starts. The value is written as for CONFIG SET.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown name, or a value the parameter cannot have.
    pub fn set(&self, name: &str, value: &str) -> Result<()> {
        let row = row(name.as_bytes())
            .ok_or_else(|| Error::invalid("settings", format!("no parameter \"{name}\"")))?;
        self.assign_text(row, value.as_bytes())
            .map_err(|problem| Error::invalid("settings", format!("{name}: {problem}")))
    }

    /// Sets the value that the server chose for a parameter. CONFIG GET shows it, but CONFIG
    /// REWRITE does not write it.
    pub(crate) fn resolve(&self, name: &str, value: &str) -> Result<()> {
        let Some(row) = row(name.as_bytes()) else { return self.set(name, value) };
        let configured = self.show(row);
        self.set(name, value)?;
        let resolved = Resolved { name: row.name, configured, actual: self.show(row) };
        lock(&self.resolved).push(resolved);
        Ok(())
    }

    /// Sets `save`, unless it was given.
    pub(crate) fn default_save_points(&self, points: SavePoints) {
        if !self.save.get().is_given {
            self.save.put(Arc::new(points));
        }
    }

    /// What was configured in place of the current value, if the server chose that.
    fn replaced_value(&self, row: &Row) -> Option<Vec<u8>> {
        // Unless it is given, `save` is derived from `appendonly`.
        if row.name == "save" && !self.save.get().is_given {
            return Some(Vec::new());
        }
        let value = self.show(row);
        let resolved = lock(&self.resolved);
        let same = resolved.iter().find(|it| it.name == row.name && it.actual == value);
        same.map(|it| it.configured.clone())
    }

    /// The value to write to a configuration file.
    fn configured(&self, row: &Row) -> Vec<u8> {
        self.replaced_value(row).unwrap_or_else(|| self.show(row))
    }

    /// Reads the text of a configuration file: TOML if its name ends so, the syntax of redis.conf
    /// without `include` otherwise.
    ///
    /// # Errors
    /// `InvalidArgument`, saying what is wrong in which line.
    pub fn read(&self, name: &str, text: &str) -> Result<()> {
        load::Loader::of_text(self).text(name, text.as_bytes())
    }

    /// The text of a configuration file, updated to the current values as by CONFIG REWRITE.
    ///
    /// # Errors
    /// `InvalidArgument` for invalid TOML, or for a value that TOML cannot hold.
    pub fn rewritten(&self, name: &str, text: &str) -> Result<String> {
        let new = rewrite::text(self, name, text.as_bytes(), Added::NotDefault)?;
        // UTF-8 stays UTF-8: values are written in ASCII.
        Ok(String::from_utf8_lossy(&new).into_owned())
    }

    /// Names and values of all parameters.
    pub fn all(&self) -> Vec<(&'static str, Vec<u8>)> {
        rows().map(|row| (row.name, self.show(row))).collect()
    }

    /// The file that the parameters were read from.
    pub fn file(&self) -> Option<&str> {
        self.file.get().map(String::as_str)
    }

    /// Sets the absolute path that CONFIG REWRITE writes to.
    pub(crate) fn set_file(&self, path: String) {
        // This is called once: the command line names one file.
        let _ = self.file.set(path);
    }

    /// Writes the current values to the configuration file.
    ///
    /// # Errors
    /// The text that CONFIG REWRITE answers.
    pub(crate) async fn rewrite(
        &self,
        fs: &dyn Fs,
        added: Added,
    ) -> std::result::Result<(), String> {
        let Some(path) = self.file.get() else {
            return Err("The server is running without a config file".to_owned());
        };
        if let Some(origin) = self.user_lines.foreign.get() {
            return Err(format!(
                "{origin}: this user would be declared twice; move it to {path} or to an aclfile"
            ));
        }
        let _one_at_a_time = self.rewriting.lock().await;
        rewrite::rewrite(self, fs, path, added)
            .await
            .map_err(|error| format!("Rewriting config file: {error}"))
    }

    /// The current limits of a request.
    #[inline]
    pub(crate) fn parse_limits(&self) -> ParseLimits {
        ParseLimits {
            bulk_bytes: u32::try_from(self.proto_max_bulk_len.get()).unwrap_or(u32::MAX),
            request_bytes: usize::try_from(self.client_query_buffer_limit.get())
                .unwrap_or(usize::MAX),
            ..ParseLimits::default()
        }
    }

    /// How files are reached.
    pub fn io_backend(&self) -> IoBackend {
        match self.io.get() {
            Io::Auto => IoBackend::Auto,
            Io::Uring => IoBackend::Uring,
            Io::Threads => IoBackend::Threads,
        }
    }

    /// The URL of the engine.
    pub fn engine_url(&self) -> String {
        self.engine.to_text()
    }

    /// Sets a value without applying it.
    pub fn assign(&self, row: &Row, words: &[&[u8]]) -> Result<(), Problem> {
        (row.value)(self).set(words)
    }

    /// The same for a value that is written as for CONFIG SET.
    fn assign_text(&self, row: &Row, value: &[u8]) -> Result<(), Problem> {
        self.assign(row, &words::of_value((row.value)(self), value))
    }

    /// The value as CONFIG GET shows it.
    pub fn show(&self, row: &Row) -> Vec<u8> {
        (row.value)(self).show()
    }

    /// The value of a parameter that modules may know.
    pub(crate) fn of_modules(&self, name: &str) -> Option<String> {
        let row = row(name.as_bytes()).filter(|row| row.change.concerns_modules())?;
        String::from_utf8(self.show(row)).ok()
    }

    /// Changes parameters in a running server: all of them or none.
    pub fn change(
        &self,
        changes: &[(&'static Row, &[u8])],
        apply: &Apply<'_>,
    ) -> Result<(), Refused> {
        let _one_at_a_time = lock(&self.changing);
        let refused = |row: &Row, problem| Refused { name: row.name.to_owned(), problem };
        for (row, value) in changes {
            let parameter = (row.value)(self);
            parameter.check(&words::of_value(parameter, value)).map_err(|it| refused(row, it))?;
        }
        let save = self.save.get();
        let before: Vec<Vec<u8>> = changes.iter().map(|(row, _)| self.show(row)).collect();
        let attempt = || {
            for (row, value) in changes {
                self.assign_text(row, value).map_err(|it| refused(row, it))?;
            }
            for (row, _) in changes {
                if let Change::Applied(subsystem) = row.change {
                    apply(subsystem).map_err(|it| refused(row, it))?;
                }
            }
            for ((row, _), old) in changes.iter().zip(&before) {
                if let Change::Finally(subsystem) = row.change
                    && self.show(row) != *old
                {
                    apply(subsystem).map_err(|it| refused(row, it))?;
                }
            }
            Ok(())
        };
        attempt().inspect_err(|_| {
            self.restore(changes, &before, apply);
            self.save.put(save);
        })
    }

    /// Runs `act` while CONFIG SET waits.
    pub(crate) fn while_unchanged<T>(&self, act: impl FnOnce() -> T) -> T {
        let _one_at_a_time = lock(&self.changing);
        act()
    }

    /// Restores the old values. They were accepted before, so they are again.
    fn restore(&self, changes: &[(&'static Row, &[u8])], before: &[Vec<u8>], apply: &Apply<'_>) {
        for ((row, _), value) in changes.iter().zip(before) {
            if let Err(problem) = self.assign_text(row, value) {
                tracing::error!(parameter = row.name, %problem, "the old value is not restored");
            }
        }
        for (row, _) in changes {
            if let Change::Applied(subsystem) = row.change
                && let Err(problem) = apply(subsystem)
            {
                tracing::error!(parameter = row.name, %problem, "the old value does not act");
            }
        }
    }
}

impl Access {
    /// Whether a client is allowed.
    pub fn admits(self, is_local: bool) -> bool {
        match self {
            Self::No => false,
            Self::Yes => true,
            Self::Local => is_local,
        }
    }
}
