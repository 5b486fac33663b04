//! `ferrokit-lsm`: the program `ferrokit`, for trees of this engine only.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use ferrokit_lsm::LsmConfig;
use ferrokit_lsm::tools::{Dump, dump, repair, verify};
use ferrokit_storage::console::{self, EXIT_STATUS_HELP, url_of};

#[derive(Parser)]
#[command(
    name = "ferrokit-lsm",
    version,
    about = "Verifies, repairs and shows lsm trees",
    after_help = format!("A tree is named by its directory or its URL, such as lsm:./data. It must not be open.\n\
                          {EXIT_STATUS_HELP}")
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Reads every byte back, and changes nothing
    Verify {
        /// The tree's directory or URL
        tree: String,
    },
    /// Makes a damaged tree one that opens; what is damaged goes to lost/
    Repair {
        /// The tree's directory, or its URL: new tables are written with those options
        tree: String,
    },
    /// Shows the tables of a tree, or what is in one of them, or in the log
    Dump {
        /// The tree's directory or URL
        tree: String,
        /// The versions in the table of this number
        #[arg(long, conflicts_with = "log")]
        table: Option<u64>,
        /// The records of the log
        #[arg(long)]
        log: bool,
    },
}

fn main() -> ExitCode {
    let command = Arguments::parse().command;
    let config_of = |tree: &str| LsmConfig::from_url(&url_of("lsm", tree)?);
    console::run("lsm.print", |host, console| match command {
        Command::Verify { tree } => {
            let verified = verify(host, &config_of(&tree)?.directory)?;
            console.verdict(&verified, &verified.damage)
        }
        Command::Repair { tree } => console.line(repair(host, &config_of(&tree)?)?),
        Command::Dump { tree, table, log } => {
            let what = match table {
                Some(id) => Dump::Table(id),
                None if log => Dump::Log,
                None => Dump::Tree,
            };
            dump(host, &config_of(&tree)?.directory, what, &mut |line| console.line(line))
        }
    })
}
