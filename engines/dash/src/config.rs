//! [`PoolConfig`]: the options of the engine. [`DashConfig`] is its short form for a pool in memory.

use ferrokit_engine::{EngineUrl, Error, Result};

use crate::pool::layout::{CAPACITY_BYTES_MAX, CAPACITY_BYTES_MIN};

const LOG_BYTES_MIN: u64 = 16 << 10;
const LOG_BYTES_MAX: u64 = 1 << 30;

/// How the pool of a directory becomes durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Backend {
    /// [`Dax`](Self::Dax) where the directory is on a DAX mount, else [`File`](Self::File).
    #[default]
    Auto,
    /// Persistent memory: a DAX mount, or the [device](PoolConfig::device). Every write is synced
    /// when it returns.
    Dax,
    /// Any disk. The pool is in memory, and a log and a background job bring it to its file.
    File,
    /// For measurements: a shared mapping, written as persistent memory would be. It survives the
    /// process but not the machine, so the directory belongs in `/dev/shm`.
    Emulated,
}

/// Options of a [`DashEngine`](crate::DashEngine).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PoolConfig {
    /// The directory. If it is empty, the data do not outlive the engine.
    pub directory: String,
    /// URL option `backend`: `auto`, `dax`, `file` or `emulated`.
    pub backend: Backend,
    /// URL option `device`: a DAX device that holds the pool in place of a file of the directory.
    pub device: Option<String>,
    /// URL option `capacity`: the length beyond which the pool does not grow. It takes only address
    /// space, and may differ at each opening.
    pub capacity_bytes: u64,
    /// URL option `log`: the length of the log at which its pages are written back. An opening reads
    /// up to twice as much.
    pub log_bytes: u64,
    /// URL option `zeroize`: removed and replaced entries are overwritten with zeros.
    pub zeroize: bool,
}

impl PoolConfig {
    /// The default options: a capacity of 64 GiB, or 1 GiB without a directory, and 16 MiB of log.
    pub fn new(directory: impl Into<String>) -> Self {
        let directory = directory.into();
        Self {
            capacity_bytes: if directory.is_empty() { 1 << 30 } else { 64 << 30 },
            directory,
            backend: Backend::Auto,
            device: None,
            log_bytes: 16 << 20,
            zeroize: false,
        }
    }

    /// The options in a URL such as `dash:./data?capacity=256GiB`.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown option or a bad value.
    pub fn from_url(url: &EngineUrl) -> Result<Self> {
        let backends = [
            ("auto", Backend::Auto),
            ("dax", Backend::Dax),
            ("file", Backend::File),
            ("emulated", Backend::Emulated),
        ];
        let default = Self::new(url.path());
        let config = Self {
            backend: url.take_choice("backend", &backends)?.unwrap_or(default.backend),
            device: url.take("device"),
            capacity_bytes: url.take_bytes("capacity")?.unwrap_or(default.capacity_bytes),
            log_bytes: url.take_bytes("log")?.unwrap_or(default.log_bytes),
            zeroize: url.take_bool("zeroize")?.unwrap_or(default.zeroize),
            directory: default.directory,
        };
        url.finish()?;
        config.check()?;
        Ok(config)
    }

    /// Refuses impossible options.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check(&self) -> Result<()> {
        check_bytes("capacity", self.capacity_bytes, CAPACITY_BYTES_MIN, CAPACITY_BYTES_MAX)?;
        check_bytes("log", self.log_bytes, LOG_BYTES_MIN, LOG_BYTES_MAX)?;
        let bare =
            Self { capacity_bytes: self.capacity_bytes, zeroize: self.zeroize, ..Self::new("") };
        if self.directory.is_empty() && *self != bare {
            let message = "backend, device and log need a directory, as in dash:./data";
            return Err(Error::invalid("dash.open", message));
        }
        if self.device.is_some() && !matches!(self.backend, Backend::Auto | Backend::Dax) {
            return Err(Error::invalid("dash.open", "a device needs the backend dax"));
        }
        Ok(())
    }
}

fn check_bytes(option: &str, bytes: u64, least: u64, most: u64) -> Result<()> {
    if (least..=most).contains(&bytes) {
        return Ok(());
    }
    Err(Error::invalid(
        "dash.open",
        format!("{option} {bytes} is not between {least} and {most} bytes"),
    ))
}

/// Options of a [`DashEngine`](crate::DashEngine) without a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DashConfig {
    /// The length beyond which the pool does not grow. Writes then return `OutOfSpace`. The
    /// operating system provides the memory as it is used.
    pub capacity_bytes: u64,
}

impl Default for DashConfig {
    /// 1 GiB.
    fn default() -> Self {
        Self { capacity_bytes: PoolConfig::new("").capacity_bytes }
    }
}

impl From<DashConfig> for PoolConfig {
    fn from(config: DashConfig) -> Self {
        Self { capacity_bytes: config.capacity_bytes, ..Self::new("") }
    }
}

impl DashConfig {
    /// The options in a URL such as `dash:?capacity=4GiB`.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown option or a bad value; `Unsupported` for a path, which
    /// [`PoolConfig::from_url`] takes.
    pub fn from_url(url: &EngineUrl) -> Result<Self> {
        if !url.path().is_empty() {
            return Err(Error::unsupported(
                "dash.open",
                "DashConfig takes no path; use PoolConfig",
            ));
        }
        let capacity_bytes = url.take_bytes("capacity")?.unwrap_or(Self::default().capacity_bytes);
        let config = Self { capacity_bytes };
        url.finish()?;
        config.check()?;
        Ok(config)
    }

    /// Refuses impossible options.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check(&self) -> Result<()> {
        PoolConfig::from(self.clone()).check()
    }
}

#[cfg(test)]
mod tests {
    use ferrokit_engine::ErrorKind;

    use super::*;

    #[test]
    fn a_url_gives_the_options_or_says_what_is_wrong() {
        let parse = |url: &str| PoolConfig::from_url(&EngineUrl::parse(url).unwrap());
        assert_eq!(parse("dash:").unwrap(), DashConfig::default().into());
        let config = parse("dash:d?capacity=64MiB&backend=file&log=1MiB&zeroize=true").unwrap();
        let expected = PoolConfig {
            backend: Backend::File,
            capacity_bytes: 64 << 20,
            log_bytes: 1 << 20,
            zeroize: true,
            ..PoolConfig::new("d")
        };
        assert_eq!(config, expected);
        for url in [
            "dash:?capacity=1",
            "dash:?capacity=9999TiB",
            "dash:?cache=1",
            "dash:?backend=file",
            "dash:d?log=1",
            "dash:d?backend=shadow",
            "dash:d?backend=file&device=/dev/dax0.0",
        ] {
            assert_eq!(parse(url).unwrap_err().kind(), ErrorKind::InvalidArgument, "{url}");
        }
    }

    #[test]
    fn the_short_form_has_only_a_capacity() {
        let parse = |url: &str| DashConfig::from_url(&EngineUrl::parse(url).unwrap());
        assert_eq!(parse("dash:?capacity=64MiB").unwrap().capacity_bytes, 64 << 20);
        assert_eq!(parse("dash:./data").unwrap_err().kind(), ErrorKind::Unsupported);
    }
}
