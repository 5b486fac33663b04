//! Parameters that name files and addresses.

use super::value::Problem;

/// The default of `dbfilename`.
pub const DEFAULT_CHECKPOINT_NAME: &str = "checkpoint";

/// The absolute path of an existing directory.
pub(crate) fn absolute_directory(path: &str) -> Result<String, Problem> {
    let absolute = std::fs::canonicalize(path).map_err(|error| describe(&error))?;
    if !absolute.is_dir() {
        return Err("Not a directory".into());
    }
    absolute.into_os_string().into_string().map_err(|_| "the path is not UTF-8".into())
}

/// The absolute path, relative to the current working directory. If that is gone, the path as it
/// is.
pub fn absolute(path: &str) -> String {
    let absolute = std::path::absolute(path).map(std::path::PathBuf::into_os_string);
    absolute.ok().and_then(|path| path.into_string().ok()).unwrap_or_else(|| path.to_owned())
}

/// The text of a system error, without its number.
fn describe(error: &std::io::Error) -> Problem {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned().into()
}

pub(super) fn check_file_name(name: &[u8]) -> Result<(), Problem> {
    if name.contains(&b'/') || matches!(name, b"." | b"..") {
        return Err("dbfilename can't be a path, just a filename".into());
    }
    if name.is_empty() {
        return Err("dbfilename can't be empty".into());
    }
    std::str::from_utf8(name).map(drop).map_err(|_| "argument must be UTF-8".into())
}

pub(super) fn check_name_in_directory(name: &[u8]) -> Result<(), Problem> {
    check_file_name(name).map_err(|_| "argument must be a name in UTF-8, and no path".into())
}

pub fn check_socket_address(address: &[u8]) -> Result<(), Problem> {
    let is_address = address.is_empty()
        || std::str::from_utf8(address)
            .is_ok_and(|address| address.parse::<std::net::SocketAddr>().is_ok());
    if is_address { Ok(()) } else { Err("argument must be an address and a port, or empty".into()) }
}
