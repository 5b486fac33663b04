//! `daemonize`: the server continues in a process of its own, and the process that was started
//! ends.
//!
//! A process with threads cannot fork safely. So the program is started a second time with the same
//! arguments, and leaves the terminal's session.

use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use ferrokit_engine::{Error, Result};

use super::supervisor::SOCKET_VARIABLE;
use crate::configuration::config::Config;

/// Set in the environment of the second process.
const MARK: &str = "FERROKIT_IN_BACKGROUND";

/// Starts the background process if `daemonize` asks for one. Returns whether the calling process
/// is to end. Under systemd `daemonize` is ignored, because systemd waits for the process that it
/// started.
///
/// `directory` is the directory in which the program was started, `input` the content of standard
/// input.
///
/// # Errors
/// `Io` if the second process cannot be started.
#[allow(clippy::zombie_processes, reason = "this process ends before the other")]
pub fn enter(config: &Config, directory: Option<PathBuf>, input: &[u8]) -> Result<bool> {
    if std::env::var_os(MARK).is_some() {
        // This fails only if the process leads a session already, which has no terminal then.
        let _ = rustix::process::setsid();
        return Ok(false);
    }
    if !config.settings.daemonize.get() || std::env::var_os(SOCKET_VARIABLE).is_some() {
        return Ok(false);
    }
    let failed = |error| Error::io("daemonize", error);
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command.args(std::env::args_os().skip(1)).env(MARK, "1");
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    if let Some(directory) = directory {
        command.current_dir(directory);
    }
    let mut child = command.spawn().map_err(failed)?;
    let mut its_input = child.stdin.take();
    its_input.iter_mut().try_for_each(|it| it.write_all(input)).map_err(failed)?;
    Ok(true)
}
