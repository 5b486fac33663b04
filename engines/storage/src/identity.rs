//! [`Identity`]: which engine a directory belongs to, and with which wrapper around it.
//!
//! The file `IDENTITY` stores it in one line, such as `ferrokit 2 mvcc+lsm`, and is replaced
//! atomically. Directories of earlier versions lack the file and are recognised by their content.
//!
//! The number is 2 since the log has frames. Earlier versions check that a log position is a
//! multiple of 8 before they read a segment's version, so they learn here that a store is too new.

use ferrokit_engine::{Error, ErrorKind, Result, block_on};

use crate::atomic_file::{join, read_file, replace_file};
use crate::fs::Fs;

/// The name of the file in a directory.
pub const IDENTITY_FILE_NAME: &str = "IDENTITY";

/// The start of the line: a magic word and the format version.
const PREFIX: &str = "ferrokit 2 ";
const EARLIER_PREFIX: &str = "ferrokit 1 ";

/// An upper bound on the file's length.
const BYTES_MAX: usize = 256;

/// The owner of a directory: an engine and its optional wrapper.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    wrapper: Option<String>,
    engine: String,
}

impl Identity {
    /// Returns the identity of `engine` inside an optional `wrapper`.
    pub fn new(wrapper: Option<&str>, engine: &str) -> Self {
        Self { wrapper: wrapper.map(str::to_owned), engine: engine.to_owned() }
    }

    /// Returns the engine.
    pub fn engine(&self) -> &str {
        &self.engine
    }

    /// Returns the wrapper.
    pub fn wrapper(&self) -> Option<&str> {
        self.wrapper.as_deref()
    }

    /// Reads the identity of a directory. Returns `None` if the file is absent. Blocks.
    ///
    /// # Errors
    /// `Corruption` if the file is malformed, `VersionTooNew`, `Io`.
    pub fn read(fs: &dyn Fs, directory: &str) -> Result<Option<Self>> {
        let path = join(directory, IDENTITY_FILE_NAME);
        let bytes = match block_on(read_file(fs, &path, BYTES_MAX)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) if error.kind() == ErrorKind::InvalidArgument => Vec::new(),
            bytes => bytes?,
        };
        Self::decode(&bytes, &path).map(Some)
    }

    fn decode(bytes: &[u8], path: &str) -> Result<Self> {
        let damaged = || {
            let what =
                "the file does not say what wrote the directory; without it the content decides";
            Error::corruption("identity.read", what, path, 0)
        };
        let line = std::str::from_utf8(bytes).ok().and_then(|text| text.strip_suffix('\n'));
        let line = line.ok_or_else(damaged)?;
        let Some(layers) = line.strip_prefix(PREFIX).or(line.strip_prefix(EARLIER_PREFIX)) else {
            let is_newer = line.starts_with("ferrokit ");
            let too_new = || {
                let message = "the directory was written by a newer version";
                Error::new(ErrorKind::VersionTooNew, "identity.read", message).with_file(path)
            };
            return Err(if is_newer { too_new() } else { damaged() });
        };
        let is_name = |name: &str| {
            let is_known = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_';
            !name.is_empty() && name.bytes().all(is_known)
        };
        let (wrapper, engine) = match layers.split_once('+') {
            Some((wrapper, engine)) => (Some(wrapper), engine),
            None => (None, layers),
        };
        if !is_name(engine) || !wrapper.is_none_or(is_name) {
            return Err(damaged());
        }
        Ok(Self::new(wrapper, engine))
    }

    /// Returns whether a directory has this identity, as this version writes it. Blocks.
    ///
    /// # Errors
    /// Those of [`read`](Self::read).
    pub fn is_written(&self, fs: &dyn Fs, directory: &str) -> Result<bool> {
        if Self::read(fs, directory)?.as_ref() != Some(self) {
            return Ok(false);
        }
        let bytes = block_on(read_file(fs, &join(directory, IDENTITY_FILE_NAME), BYTES_MAX))?;
        Ok(bytes.starts_with(PREFIX.as_bytes()))
    }

    /// Writes the identity durably into an existing directory. Blocks.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    pub fn write(&self, fs: &dyn Fs, directory: &str) -> Result<()> {
        let line = format!("{PREFIX}{self}\n");
        block_on(replace_file(fs, directory, IDENTITY_FILE_NAME, line.into_bytes()))
    }
}

/// `mvcc+lsm`, as in a URL.
impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.wrapper {
            Some(wrapper) => write!(f, "{wrapper}+{}", self.engine),
            None => f.write_str(&self.engine),
        }
    }
}

/// Refuses a directory that says it belongs to another engine. Blocks: for the opening of an
/// engine.
///
/// # Errors
/// `InvalidArgument`, naming the engine; those of [`Identity::read`].
pub fn check_engine(fs: &dyn Fs, directory: &str, engine: &str) -> Result<()> {
    match Identity::read(fs, directory)? {
        Some(identity) if identity.engine != engine => Err(other(&identity, directory)),
        _ => Ok(()),
    }
}

/// Returns the error for opening a directory that belongs to `identity`.
pub fn other(identity: &Identity, directory: &str) -> Error {
    let message = format!("this is a store of {identity}: open it as {identity}:{directory}");
    Error::invalid("open", message).with_file(directory)
}

/// Gives the directory `to` the identity of `from`, if that has one. Blocks: for checkpoints and
/// restores.
///
/// # Errors
/// Those of [`Identity::read`] and [`Identity::write`].
pub fn copy(fs: &dyn Fs, from: &str, to: &str) -> Result<()> {
    match Identity::read(fs, from)? {
        Some(identity) => identity.write(fs, to),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sim::{CrashMode, SimMachine};

    #[test]
    fn an_identity_is_durable_once_written_and_is_copied() {
        let machine = SimMachine::new(1);
        let fs = machine.fs();
        fs.create_dir_all("a").unwrap();
        fs.create_dir_all("b").unwrap();
        assert_eq!(Identity::read(&fs, "a").unwrap(), None);
        copy(&fs, "a", "b").unwrap();
        assert_eq!(Identity::read(&fs, "b").unwrap(), None);
        Identity::new(None, "lsm").write(&fs, "a").unwrap();
        let identity = Identity::new(Some("mvcc"), "lsm");
        identity.write(&fs, "a").unwrap();
        let fs = machine.crash(CrashMode::DropUnsynced).fs();
        assert_eq!(Identity::read(&fs, "a").unwrap(), Some(identity.clone()));
        copy(&fs, "a", "b").unwrap();
        assert_eq!(Identity::read(&fs, "b").unwrap(), Some(identity));
    }

    #[test]
    fn another_engine_is_refused_with_the_name_to_open_it_by() {
        let fs = SimMachine::new(1).fs();
        fs.create_dir_all("a").unwrap();
        check_engine(&fs, "a", "hybridlog").unwrap();
        Identity::new(Some("mvcc"), "lsm").write(&fs, "a").unwrap();
        check_engine(&fs, "a", "lsm").unwrap();
        let error = check_engine(&fs, "a", "hybridlog").unwrap_err();
        assert!(error.to_string().contains("open it as mvcc+lsm:a"), "{error}");
    }

    #[test]
    fn an_earlier_identity_is_read_and_is_to_be_written_again() {
        let fs = SimMachine::new(1).fs();
        fs.create_dir_all("a").unwrap();
        block_on(replace_file(&fs, "a", IDENTITY_FILE_NAME, b"ferrokit 1 lsm\n".to_vec())).unwrap();
        let identity = Identity::new(None, "lsm");
        assert_eq!(Identity::read(&fs, "a").unwrap(), Some(identity.clone()));
        assert!(!identity.is_written(&fs, "a").unwrap());
        identity.write(&fs, "a").unwrap();
        assert!(identity.is_written(&fs, "a").unwrap());
    }

    #[test]
    fn a_malformed_identity_is_reported() {
        let kind = |text: &[u8]| Identity::decode(text, "IDENTITY").unwrap_err().kind();
        for text in ["", "ferrokit", "ferrokit 1 lsm", "ferrokit 1 \n", "ferrokit 1 +lsm\n", "x\n"]
        {
            assert_eq!(kind(text.as_bytes()), ErrorKind::Corruption, "{text:?}");
        }
        assert_eq!(kind(b"\xff\n"), ErrorKind::Corruption);
        assert_eq!(kind(b"ferrokit 3 lsm\n"), ErrorKind::VersionTooNew);
    }
}
