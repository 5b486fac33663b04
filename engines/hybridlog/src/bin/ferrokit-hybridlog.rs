//! `ferrokit-hybridlog`: verifies and repairs stores that are not open.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ferrokit_engine::{EngineUrl, Error, Result};
use ferrokit_hybridlog::HybridLogConfig;
use ferrokit_hybridlog::tools::{repair, verify};
use ferrokit_storage::{Host, IoBackend};

/// The exit status for a damaged store.
const DAMAGED: u8 = 1;
/// The exit status for a failed command or wrong arguments.
const FAILED: u8 = 2;

#[derive(Parser)]
#[command(
    name = "ferrokit-hybridlog",
    version,
    about = "Verifies and repairs hybridlog stores",
    after_help = "A store is named by its directory or its URL, such as hybridlog:./data. It must not be open.\n\
                  The exit status is 0 if all is well, 1 if verify finds damage, 2 if a command fails."
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Reads every byte back, and changes nothing
    Verify {
        /// The store's directory, or its URL: one with an object tier needs that
        store: String,
    },
    /// Makes a damaged store one that opens; its old files go to lost/
    Repair {
        /// The store's directory, or its URL: the new one is written with those options
        store: String,
    },
}

fn config_of(store: String) -> Result<HybridLogConfig> {
    match store.starts_with("hybridlog:") {
        true => HybridLogConfig::from_url(&EngineUrl::parse(&store)?),
        false => Ok(HybridLogConfig { directory: store, ..HybridLogConfig::default() }),
    }
}

fn run(command: Command) -> Result<ExitCode> {
    let host = Host::system(IoBackend::Auto)?;
    match command {
        Command::Verify { store } => {
            let verified = verify(&host, &config_of(store)?)?;
            say(&verified)?;
            let is_sound = verified.damage.is_empty();
            Ok(if is_sound { ExitCode::SUCCESS } else { ExitCode::from(DAMAGED) })
        }
        Command::Repair { store } => {
            say(&repair(&host, &config_of(store)?)?)?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Prints a report. A closed pipe is no failure, as in `ferrokit-hybridlog verify ./data | head`.
fn say(report: &dyn Display) -> Result<()> {
    match writeln!(io::stdout().lock(), "{report}") {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(Error::io("hybridlog.print", error))
        }
        _ => Ok(()),
    }
}

fn main() -> ExitCode {
    match run(Arguments::parse().command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(FAILED)
        }
    }
}
