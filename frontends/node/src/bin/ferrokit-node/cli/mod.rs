//! `ferrokit-node cli`: a client for the shell.
//!
//! An [`io::Error`] that reaches [`Cli::run`] as such is one of standard output. Errors of other
//! files have been given their names.

mod backup;
mod backup_file;
mod cluster;
mod connection;
mod escape;
mod keys;
mod restore;

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use ferrokit_client::{ErrorKind, Status};

use self::connection::Connection;
use crate::{Outcome, block_on, fail};

const ABSENT: u8 = 1;
const FAILED: u8 = 3;
const OUTCOME_UNKNOWN: u8 = 4;

const NOTES: &str = "In keys and values, \\xNN is any byte and \\\\ is a backslash.\n\n\
    Exit codes: 0 done, 1 no such key, 2 wrong usage, 3 failed, 4 a write may have been applied.";

#[derive(Args)]
#[command(after_help = NOTES)]
pub(crate) struct Cli {
    #[command(flatten)]
    connection: Connection,
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Prints the value of a key
    Get(keys::Get),
    /// Stores a value
    Set(keys::Set),
    /// Removes a key
    Clear(keys::Key),
    /// Prints keys in order, each with a tab and its value
    Range(keys::Range),
    /// Prints the state of a key, and again when it changes: "set", a tab and the value, or "clear"
    Watch(keys::Watch),
    /// Prints the node's properties, limits and figures, and the nodes and ranges of its cluster
    Status,
    /// Lets a range of the cluster begin at a key
    Split(keys::Key),
    /// Undoes a split. The ranges merge once both are small and quiet
    Merge(keys::Key),
    /// Moves all replicas off a node, alive or not, and waits until it is removed for good
    Decommission {
        /// The id of the node
        node: u64,
    },
    /// Goes on without nodes that were a majority. Commits that only they had are lost
    Recover {
        /// The ids of the nodes that are lost for good, separated by commas
        #[arg(long, value_name = "IDS", required = true, value_delimiter = ',')]
        lost: Vec<u64>,
    },
    /// Writes one state of /user and /system into a file
    Backup {
        /// The file, which is replaced once the backup is complete; - is standard output
        file: PathBuf,
    },
    /// Verifies a backup, and then writes it into an empty node
    Restore(restore::Restore),
}

impl Cli {
    pub(crate) fn run(&self) -> ExitCode {
        block_on(self.act()).unwrap_or_else(|error| {
            // The reader has what it wants, as in `range | head`.
            if error.downcast_ref::<io::Error>().map(io::Error::kind)
                == Some(io::ErrorKind::BrokenPipe)
            {
                return ExitCode::SUCCESS;
            }
            let is_write = matches!(self.action, Action::Set(_) | Action::Clear(_));
            let of_client = error.downcast_ref::<ferrokit_client::Error>();
            let code = match of_client.filter(|it| !it.is_full_store()).map(|it| it.kind()) {
                Some(ErrorKind::OutcomeUnknown | ErrorKind::Storage) if is_write => OUTCOME_UNKNOWN,
                _ => FAILED,
            };
            fail(&*error, code)
        })
    }

    async fn act(&self) -> Outcome<ExitCode> {
        let node = &self.connection;
        let output = &mut BufWriter::new(io::stdout());
        match &self.action {
            Action::Get(get) => {
                let exists = get.run(node, output).await?;
                if !exists {
                    return Ok(ExitCode::from(ABSENT));
                }
            }
            Action::Set(set) => set.run(node).await?,
            Action::Clear(key) => key.clear(node).await?,
            Action::Range(range) => range.run(node, output).await?,
            Action::Watch(watch) => watch.run(node, output).await?,
            Action::Status => {
                let client = node.open().await?;
                write_status(&client.status().await?, output)?;
                cluster::write_layout(&client, output).await?;
            }
            Action::Split(key) => key.split(node).await?,
            Action::Merge(key) => key.merge(node).await?,
            Action::Decommission { node: id } => {
                cluster::decommission(&node.open().await?, *id, output).await?
            }
            Action::Recover { lost } => {
                let groups = node.open().await?.recover(lost).await?;
                writeln!(output, "{} groups had lost their majority", groups.len())?;
            }
            Action::Backup { file } => backup::run(&node.open().await?, file, output).await?,
            Action::Restore(restore) => restore.run(node, output).await?,
        }
        output.flush()?;
        Ok(ExitCode::SUCCESS)
    }
}

fn write_status(status: &Status, output: &mut dyn Write) -> io::Result<()> {
    let limits = status.limits.unwrap_or_default();
    let store_id: String = status.store_id.iter().map(|byte| format!("{byte:02x}")).collect();
    let properties: &[(&str, &dyn std::fmt::Display)] = &[
        ("version", &status.version),
        ("store_id", &store_id),
        ("engine", &status.engine),
        ("ordered", &status.ordered),
        ("durability", &status.durability),
        ("shard_epoch", &status.shard_epoch),
        ("time_ms", &status.time_ms),
        ("uptime_ms", &status.uptime_ms),
        ("limits.key_bytes", &limits.key_bytes),
        ("limits.value_bytes", &limits.value_bytes),
        ("limits.transaction_bytes", &limits.transaction_bytes),
        ("limits.transaction_items", &limits.transaction_items),
        ("limits.transaction_age_ms", &limits.transaction_age_ms),
        ("limits.id_retention_ms", &limits.id_retention_ms),
    ];
    properties.iter().try_for_each(|(name, value)| writeln!(output, "{name}\t{value}"))?;
    status.stats.iter().try_for_each(|(name, value)| writeln!(output, "stats.{name}\t{value}"))
}
