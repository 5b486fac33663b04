//! `cli restore`. It reads the file twice: to verify all of it, and to write it in many transactions.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Seek, Write};
use std::path::PathBuf;

use clap::Args;
use ferrokit_client::{Client, Limits, Txn};

use super::backup_file::{Entry, Reader};
use super::connection::Connection;
use crate::{Outcome, about};

/// The size of a transaction, unless the node's limits are lower.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_ENTRIES: usize = 5000;

#[derive(Args)]
pub(super) struct Restore {
    /// The backup
    file: PathBuf,
    /// Accepts a node that has data. Keys of the backup are overwritten, and others stay
    #[arg(long)]
    merge: bool,
    /// Only verifies the file, and needs no node
    #[arg(long, conflicts_with = "merge")]
    check: bool,
}

/// What a verified backup holds.
#[derive(Default)]
struct Summary {
    entries: u64,
    key_bytes_max: u64,
    value_bytes_max: u64,
}

impl Restore {
    pub(super) async fn run(&self, node: &Connection, output: &mut dyn Write) -> Outcome {
        let mut file = OpenOptions::new().read(true).open(&self.file).map_err(about(&self.file))?;
        let summary = verify(&file).map_err(about(&self.file))?;
        if self.check {
            return Ok(writeln!(output, "{} entries verified", summary.entries)?);
        }
        file.rewind().map_err(|error| format!("the backup must be a file, not a pipe: {error}"))?;
        let client = node.open().await?;
        let limits = client.status().await?.limits.unwrap_or_default();
        if summary.key_bytes_max > limits.key_bytes || summary.value_bytes_max > limits.value_bytes
        {
            return Err("the backup has longer keys or values than the node's engine allows".into());
        }
        // Unlike a range, a backup works on every engine and covers both namespaces.
        if !self.merge && client.backup().await?.next().await?.is_some() {
            return Err("the node has data; restore into an empty node, or give --merge".into());
        }
        write(&client, &file, &limits).await.map_err(|error| {
            format!("{error}; the node may hold a part of the backup: repeat with --merge")
        })?;
        Ok(writeln!(output, "{} entries restored", summary.entries)?)
    }
}

fn verify(file: &File) -> io::Result<Summary> {
    let mut reader = Reader::new(BufReader::new(file))?;
    let mut summary = Summary::default();
    while let Some(entry) = reader.entry()? {
        summary.entries += 1;
        summary.key_bytes_max = summary.key_bytes_max.max(entry.key.len() as u64);
        summary.value_bytes_max = summary.value_bytes_max.max(entry.value.len() as u64);
    }
    Ok(summary)
}

async fn write(client: &Client, file: &File, limits: &Limits) -> Outcome {
    let mut reader = Reader::new(BufReader::new(file))?;
    client.advance_timestamps(reader.timestamp).await?;
    let mut batch = Vec::<Entry>::new();
    let mut bytes = 0;
    while let Some(entry) = reader.entry()? {
        let entry_bytes = entry.key.len() + entry.value.len();
        let is_full = bytes >= BATCH_BYTES
            || batch.len() >= BATCH_ENTRIES
            || limits.check_transaction(batch.len() + 1, bytes + entry_bytes).is_err();
        if is_full || batch.first().is_some_and(|first| first.namespace != entry.namespace) {
            commit(client, &batch).await?;
            batch.clear();
            bytes = 0;
        }
        bytes += entry_bytes;
        batch.push(entry);
    }
    commit(client, &batch).await
}

/// Writes entries of one namespace.
async fn commit(client: &Client, batch: &[Entry]) -> Outcome {
    let Some(first) = batch.first() else { return Ok(()) };
    let client = client.namespace(first.namespace);
    let written = client.run_transaction(move |txn| async move {
        for entry in batch {
            txn.set(entry.key.clone(), entry.value.clone()).await?;
        }
        Ok(())
    });
    Ok(written.await?)
}
