//! [`Console`]: the output and the exit status of the programs that work on stores: `ferrokit`, and
//! its aliases `ferrokit-lsm` and `ferrokit-hybridlog`.
//!
//! It lies below the engines, because an alias belongs to its engine's package and cannot depend on
//! the registry.

use std::fmt::Display;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use ferrokit_engine::{EngineUrl, Error, Result};

use crate::host::{Host, IoBackend};

/// Explains the exit status in a program's help.
pub const EXIT_STATUS_HELP: &str =
    "The exit status is 0 if all is well, 1 if verify finds damage, 2 if a command fails.";

const SOUND: u8 = 0;
const DAMAGED: u8 = 1;
/// Also the status for wrong arguments.
const FAILED: u8 = 2;

/// The standard output of a command.
pub struct Console<'a> {
    out: &'a mut dyn Write,
    /// The operation that a failure to print is reported as.
    operation: &'static str,
    has_reported_damage: bool,
}

impl Console<'_> {
    /// Prints a line.
    ///
    /// # Errors
    /// `Io`. A command should end then. If the reader has only closed the pipe, as `head` does,
    /// [`run`] does not count that as a failure.
    pub fn line(&mut self, line: impl Display) -> Result<()> {
        writeln!(self.out, "{line}").map_err(|error| Error::io(self.operation, error))
    }

    /// Prints the report of a check. Any `damage` decides the exit status.
    ///
    /// # Errors
    /// As [`line`](Self::line).
    pub fn verdict(&mut self, report: impl Display, damage: &[Error]) -> Result<()> {
        self.has_reported_damage |= !damage.is_empty();
        self.line(report)
    }
}

/// Runs a command on the real machine, and prints its error. A failure to print is reported as one
/// of `operation`.
pub fn run(
    operation: &'static str,
    command: impl FnOnce(&Host, &mut Console<'_>) -> Result<()>,
) -> ExitCode {
    let mut out = BufWriter::new(io::stdout().lock());
    let command = |console: &mut Console<'_>| command(&Host::system(IoBackend::Auto)?, console);
    ExitCode::from(exit_status(operation, &mut out, command).unwrap_or_else(|error| {
        eprintln!("{error}");
        FAILED
    }))
}

/// Returns the URL of a store of `engine` that a user has named by its URL or by its directory.
///
/// # Errors
/// `InvalidArgument` for a malformed URL.
pub fn url_of(engine: &str, store: &str) -> Result<EngineUrl> {
    let scheme = format!("{engine}:");
    match store.starts_with(&scheme) {
        true => EngineUrl::parse(store),
        false => EngineUrl::parse(&scheme)?.with_path(store),
    }
}

fn exit_status(
    operation: &'static str,
    out: &mut dyn Write,
    command: impl FnOnce(&mut Console<'_>) -> Result<()>,
) -> Result<u8> {
    let mut console = Console { out, operation, has_reported_damage: false };
    let done = command(&mut console);
    let flushed = console.out.flush().map_err(|error| Error::io(operation, error));
    match done.and(flushed) {
        // A broken connection to an object tier is a failure, so the operation matters.
        Err(error) if !(error.operation() == operation && is_broken_pipe(&error)) => Err(error),
        _ if console.has_reported_damage => Ok(DAMAGED),
        _ => Ok(SOUND),
    }
}

fn is_broken_pipe(error: &Error) -> bool {
    let source = std::error::Error::source(error).and_then(|it| it.downcast_ref::<io::Error>());
    source.is_some_and(|it| it.kind() == io::ErrorKind::BrokenPipe)
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing(io::ErrorKind);

    impl Write for Failing {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_closed_pipe_does_not_change_the_exit_status_and_other_failures_do() {
        let status = |kind, damage: &[Error]| {
            exit_status("print", &mut Failing(kind), |console| console.verdict("report", damage))
        };
        let damage = [Error::corruption("verify", "checksum mismatch", "file", 0)];
        assert_eq!(status(io::ErrorKind::BrokenPipe, &[]).unwrap(), SOUND);
        assert_eq!(status(io::ErrorKind::BrokenPipe, &damage).unwrap(), DAMAGED);
        assert!(status(io::ErrorKind::StorageFull, &[]).is_err());
        let upload = Error::io("object.put", io::ErrorKind::BrokenPipe.into());
        assert!(exit_status("print", &mut Vec::new(), |_| Err(upload)).is_err());
    }
}
