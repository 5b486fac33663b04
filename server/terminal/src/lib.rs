//! A live monitor ([`top()`]), a command line ([`cli()`]) and a loader of graphs ([`graph_load()`])
//! for servers of the Redis protocol.
//!
//! All take the arguments behind their name, and answer `--help` themselves. They take over the
//! terminal and the signals of the process, so the program should end when they return.

#![forbid(unsafe_code)]

mod arguments;
mod cli;
mod client;
mod error;
mod escape;
mod graph_load;
mod top;

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

use crate::arguments::Arguments;
use crate::error::{Error, Result};

/// Shows what a server does, until the user quits.
pub fn top(arguments: Vec<OsString>) -> ExitCode {
    conclude("top", top::run(Arguments::new(arguments)))
}

/// Sends commands from the arguments, the standard input or a prompt, and prints their replies.
pub fn cli(arguments: Vec<OsString>) -> ExitCode {
    conclude("cli", cli::run(Arguments::new(arguments)))
}

/// Loads CSV files of nodes and edges into a graph.
pub fn graph_load(arguments: Vec<OsString>) -> ExitCode {
    conclude("graph-load", graph_load::run(Arguments::new(arguments)))
}

fn conclude(tool: &str, outcome: Result<ExitCode>) -> ExitCode {
    match outcome {
        Ok(code) => code,
        // The reader of a pipe, such as `head`, has all that it wants.
        Err(Error::Terminal(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            ExitCode::FAILURE
        }
        Err(error @ Error::Usage(_)) => {
            tell(format_args!("ferrokit-server {tool}: {error} (see --help)"));
            ExitCode::from(2)
        }
        Err(error) => {
            tell(format_args!("ferrokit-server {tool}: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Writes a line to the standard error. Unlike `eprintln!`, it does not panic if that is closed.
fn tell(message: impl std::fmt::Display) {
    let _ = writeln!(io::stderr(), "{message}");
}

fn show_help(own_part: &str) -> Result<ExitCode> {
    write!(io::stdout(), "{own_part}\n{}", client::HELP).map_err(Error::Terminal)?;
    Ok(ExitCode::SUCCESS)
}
