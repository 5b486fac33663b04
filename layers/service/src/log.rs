//! [`Log`]: the destination, format and level of the log.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Error, Result};
use ferrokit_primitives::lock;
pub use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::writer::EitherWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, reload};

/// These libraries warn of every call to a node that is down. They are heard only in a log that
/// begins at the level `trace`.
const TALKATIVE: [&str; 2] = ["openraft", "chitchat"];

type Filter = reload::Handle<LevelFilter, Registry>;

/// How events are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// A line for people.
    Text,
    /// A JSON object on a line.
    Json,
}

/// The log of the process, if it was set up. Clones refer to the same log.
#[derive(Debug, Clone, Default)]
pub struct Log {
    filter: Option<Arc<Filter>>,
    output: Option<Output>,
}

impl Log {
    /// Sets up the log in a file, or on standard error if `path` is empty. It is coloured only on a
    /// terminal.
    ///
    /// Call it once in a process: a second log has no effect.
    ///
    /// # Errors
    /// `InvalidArgument` if the file cannot be opened.
    pub fn start(path: &str, level: LevelFilter, format: Format) -> Result<Self> {
        let output = Output::open(path)?;
        let is_colour_unwanted =
            std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_terminal = output.0.is_none() && io::stderr().is_terminal();
        let layer = tracing_subscriber::fmt::layer()
            .with_writer(output.clone())
            .with_ansi(is_terminal && !is_colour_unwanted)
            // Such errors would go to standard error, and cause a panic where that is closed.
            .log_internal_errors(false);
        let (filter, handle) = reload::Layer::new(level);
        let layer = match format {
            Format::Text => layer.boxed(),
            Format::Json => layer.json().boxed(),
        };
        let is_tracing = level == LevelFilter::TRACE;
        let libraries = Targets::new().with_default(LevelFilter::TRACE).with_targets(
            TALKATIVE.map(|it| (it, if is_tracing { level } else { LevelFilter::OFF })),
        );
        // This fails only if the process has a log already.
        let _ = tracing_subscriber::registry().with(filter).with(layer).with(libraries).try_init();
        Ok(Self { filter: Some(Arc::new(handle)), output: Some(output) })
    }

    /// Changes the level.
    pub fn set_level(&self, level: LevelFilter) {
        if let Some(filter) = &self.filter {
            // This fails only when the log is gone, at the very end.
            let _ = filter.reload(level);
        }
    }

    /// Opens the file again after it was moved away. If that fails, the log stays where it is.
    pub fn reopen(&self) {
        let reopened = self.output.as_ref().map_or(Ok(()), Output::reopen);
        if let Err(error) = reopened {
            tracing::error!(%error, "the log is not opened again");
        }
    }
}

/// A file that is appended to, or standard error.
#[derive(Debug, Clone)]
struct Output(Option<Arc<LogFile>>);

impl Output {
    fn open(path: &str) -> Result<Self> {
        if path.is_empty() {
            return Ok(Self(None));
        }
        let file = LogFile::open(path, 0o666).map_err(|error| {
            Error::invalid("--logfile", format!("\"{path}\": {error}; choose another file"))
        })?;
        Ok(Self(Some(Arc::new(file))))
    }

    fn reopen(&self) -> io::Result<()> {
        self.0.as_deref().map_or(Ok(()), LogFile::reopen)
    }
}

/// A file that is appended to, and that can be rotated.
#[derive(Debug)]
pub struct LogFile {
    path: PathBuf,
    /// The permissions of a new file.
    mode: u32,
    file: Mutex<Arc<File>>,
}

impl LogFile {
    /// Opens a file. If it is new, only its owner may read it.
    ///
    /// # Errors
    /// Those of the system.
    pub fn open_private(path: &str) -> io::Result<Self> {
        Self::open(path, 0o600)
    }

    fn open(path: &str, mode: u32) -> io::Result<Self> {
        let file = Mutex::new(Arc::new(append_to(Path::new(path), mode)?));
        // The path is made absolute: the file may be reopened from another working directory.
        let path = std::path::absolute(path).unwrap_or_else(|_| path.into());
        Ok(Self { path, mode, file })
    }

    /// Opens the file again after it was moved away.
    ///
    /// # Errors
    /// Those of the system. The earlier file stays in use.
    pub fn reopen(&self) -> io::Result<()> {
        let file = Arc::new(append_to(&self.path, self.mode)?);
        *lock(&self.file) = file;
        Ok(())
    }

    /// Appends bytes. The system keeps those of one call together, unless the device is full.
    ///
    /// # Errors
    /// Those of the system.
    pub fn append(&self, bytes: &[u8]) -> io::Result<()> {
        self.current().as_ref().write_all(bytes)
    }

    fn current(&self) -> Arc<File> {
        Arc::clone(&lock(&self.file))
    }
}

fn append_to(path: &Path, mode: u32) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(mode).open(path)
}

impl<'a> MakeWriter<'a> for Output {
    type Writer = EitherWriter<Arc<File>, io::Stderr>;

    fn make_writer(&'a self) -> Self::Writer {
        match &self.0 {
            Some(log) => EitherWriter::A(log.current()),
            None => EitherWriter::B(io::stderr()),
        }
    }
}
