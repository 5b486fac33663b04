//! `ferrokit-node cli`: a client for the shell.
//!
//! An [`io::Error`] that reaches [`Cli::run`] as such is one of standard output. Errors of other
//! files have been given their names.

mod backup;
mod backup_file;
mod cluster;
mod connection;
pub(crate) mod escape;
mod keys;
mod restore;

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use ferrokit_client::{Client, ErrorKind, Status};

use self::connection::Connection;
use crate::{Outcome, block_on, fail};

const ABSENT: u8 = 1;
const FAILED: u8 = 3;
const OUTCOME_UNKNOWN: u8 = 4;
const UNHEALTHY: u8 = 5;

const NOTES: &str = "In keys and values, \\xNN is any byte and \\\\ is a backslash.\n\n\
    Exit codes: 0 done, 1 no such key, 2 wrong usage, 3 failed, 4 a write may have been applied, \
    5 `status --check` has found a problem.";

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
    /// Prints the node's properties, limits and figures, the nodes and ranges of its cluster, and any problems
    Status {
        /// Exits with 5 if there is a problem
        #[arg(long)]
        check: bool,
    },
    /// Lets a range of the cluster begin at a key
    Split(keys::Key),
    /// Undoes a split. The ranges merge once both are small and quiet
    Merge(keys::Key),
    /// Moves all replicas off a node, alive or not, and waits until it is removed for good
    Decommission(cluster::Decommission),
    /// Changes how many replicas each group has. The groups follow in the background
    Replicas(cluster::Replicas),
    /// Goes on without nodes that were a majority, and lists the ranges that may have lost commits or parts of them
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
            Action::Status { check } => {
                let (report, is_healthy) = report(&node.open().await?).await?;
                let written = output.write_all(&report).and_then(|()| output.flush());
                // A closed pipe must not hide the verdict.
                if *check && !is_healthy {
                    return Ok(ExitCode::from(UNHEALTHY));
                }
                written?;
            }
            Action::Split(key) => key.split(node).await?,
            Action::Merge(key) => key.merge(node).await?,
            Action::Decommission(order) => order.run(&node.open().await?, output).await?,
            Action::Replicas(order) => order.run(&node.open().await?).await?,
            Action::Recover { lost } => cluster::recover(&node.open().await?, lost, output).await?,
            Action::Backup { file } => backup::run(&node.open().await?, file, output).await?,
            Action::Restore(restore) => restore.run(node, output).await?,
        }
        output.flush()?;
        Ok(ExitCode::SUCCESS)
    }
}

/// The text of `status`, and whether it names no problem.
async fn report(client: &Client) -> Outcome<(Vec<u8>, bool)> {
    let mut text = Vec::new();
    let status = client.status().await?;
    write_status(&status, &mut text)?;
    let mut problems = cluster::write_layout(client, &mut text).await?;
    if status.stats.get("healthy") == Some(&0) {
        problems.push("the node that answers is unhealthy".into());
    }
    problems.iter().try_for_each(|problem| writeln!(text, "problem\t{problem}"))?;
    Ok((text, problems.is_empty()))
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
