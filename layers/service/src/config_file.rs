//! Reads configuration files, and names the environment variables of parameters.

use std::fs::OpenOptions;
use std::io::{self, Read};
use std::path::Path;

use ferrokit_engine::{Error, Result};

use crate::encoding;

/// The largest configuration file.
pub const FILE_BYTES_MAX: usize = 16 << 20;

/// Reads a file of at most [`FILE_BYTES_MAX`] bytes. It may be a pipe.
///
/// # Errors
/// Those of the operating system, or that the file is larger.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    let file = OpenOptions::new().read(true).open(path)?;
    file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut text)?;
    if text.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than 16 MiB"));
    }
    Ok(text)
}

/// The text of the file `name` without its byte-order mark.
///
/// # Errors
/// `InvalidArgument` for an encoding that does not include ASCII.
pub fn content<'t>(name: &str, text: &'t [u8]) -> Result<&'t [u8]> {
    let (_, text) = encoding::split_mark(text);
    encoding::check(text).map_err(|why| refused(format!("{name}: {why}")))?;
    Ok(text)
}

/// The environment variable of a parameter.
pub fn variable(prefix: &str, name: &str) -> String {
    format!("{prefix}{}", name.replace('-', "_").to_ascii_uppercase())
}

/// The error for a configuration that cannot be used.
pub fn refused(text: String) -> Error {
    Error::invalid("configuration", text)
}
