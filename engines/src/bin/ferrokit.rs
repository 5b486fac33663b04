//! `ferrokit`: works on stores of any engine.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ferrokit_engine::Result;
use ferrokit_engines::{Converted, Phase, Progress};
use ferrokit_storage::{Host, IoBackend};
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

/// The exit status for a damaged store.
const DAMAGED: u8 = 1;
/// The exit status for a failed command or wrong arguments.
const FAILED: u8 = 2;

#[derive(Parser)]
#[command(
    name = "ferrokit",
    version,
    about = "Works on ferrokit stores of any engine",
    after_help = "The exit status is 0 if all is well, 1 if verify finds damage, 2 if a command fails."
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Copies a store or a checkpoint into a new store of any engine, and verifies the copy
    Convert {
        /// The directory to read, or its URL if it needs options. It is not changed
        from: String,
        /// The URL of the new store, such as lsm:./new. Its directory must be absent or empty
        to: String,
    },
    /// Reads every byte of a store that is not open, and changes nothing
    Verify {
        /// The store's directory, or its URL if it needs options
        store: String,
    },
}

fn verify(store: &str) -> Result<ExitCode> {
    let verified = ferrokit_engines::verify(&Host::system(IoBackend::Auto)?, store)?;
    // The exit status tells the result, even if no one reads this.
    _ = writeln!(io::stdout(), "{verified}");
    Ok(if verified.damage.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(DAMAGED) })
}

fn convert(from: &str, to: &str) -> Result<ExitCode> {
    let host = Host::system(IoBackend::Auto)?;
    // The bar is drawn only if standard error is a terminal.
    let style =
        ProgressStyle::with_template("{msg:9} {bar:30} {human_pos}/{human_len}, {eta} left");
    let bar =
        ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    let converted = ferrokit_engines::convert(&host, from, to, &mut |it| show(&bar, it));
    bar.finish_and_clear();
    let Converted { entries, bytes, .. } = converted?;
    // The store is complete, even if no one reads this.
    _ = writeln!(io::stdout(), "copied and verified {entries} entries, {}", HumanBytes(bytes));
    Ok(ExitCode::SUCCESS)
}

fn show(bar: &ProgressBar, progress: Progress) {
    let phase = match progress.phase {
        Phase::Copying => "copying",
        Phase::Verifying => "verifying",
        _ => "surveying",
    };
    if bar.message() != phase {
        bar.reset();
        bar.set_message(phase);
    }
    bar.set_length(progress.entries_total);
    bar.set_position(progress.entries);
}

fn main() -> ExitCode {
    let done = match Arguments::parse().command {
        Command::Convert { from, to } => convert(&from, &to),
        Command::Verify { store } => verify(&store),
    };
    match done {
        Ok(code) => code,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(FAILED)
        }
    }
}
