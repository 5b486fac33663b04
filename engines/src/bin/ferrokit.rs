//! `ferrokit`: works on stores of any engine.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ferrokit_engine::Result;
use ferrokit_engines::{Converted, Phase, Progress};
use ferrokit_storage::{Host, IoBackend};
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

/// The exit status for a failed command or wrong arguments.
const FAILED: u8 = 2;

#[derive(Parser)]
#[command(
    name = "ferrokit",
    version,
    about = "Works on ferrokit stores of any engine",
    after_help = "The exit status is 0 if all is well, 2 if a command fails."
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
}

fn convert(from: &str, to: &str) -> Result<()> {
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
    Ok(())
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
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(FAILED)
        }
    }
}
