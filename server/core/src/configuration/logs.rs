//! [`Logs`]: the destination, format and level of the log.

use ferrokit_engine::Result;
use ferrokit_service::log::{Format, LevelFilter, Log};

use super::settings::Settings;
use super::settings::choices::{LogFormat, LogLevel};

/// The log of the process, if the server set it up. Clones refer to the same log.
#[derive(Debug, Clone, Default)]
pub struct Logs {
    log: Log,
}

impl Logs {
    /// Sets up the log as the parameters say: in a file or on standard error, coloured only on a
    /// terminal.
    ///
    /// Call it once in a process: a second log has no effect.
    ///
    /// # Errors
    /// `InvalidArgument` if the file cannot be opened.
    pub fn start(settings: &Settings) -> Result<Self> {
        let format = match settings.log_format.get() {
            LogFormat::Text => Format::Text,
            LogFormat::Json => Format::Json,
        };
        let log =
            Log::start(&settings.logfile.to_text(), settings.loglevel.get().filter(), format)?;
        Ok(Self { log })
    }

    /// Changes the level.
    pub(crate) fn set_level(&self, level: LogLevel) {
        self.log.set_level(level.filter());
    }

    /// Opens the file again after it was moved away. If that fails, the log stays where it is.
    pub fn reopen(&self) {
        self.log.reopen();
    }
}

impl LogLevel {
    fn filter(self) -> LevelFilter {
        match self {
            Self::Debug => LevelFilter::TRACE,
            Self::Verbose => LevelFilter::DEBUG,
            Self::Notice => LevelFilter::INFO,
            Self::Warning => LevelFilter::WARN,
            Self::Nothing => LevelFilter::OFF,
        }
    }
}
