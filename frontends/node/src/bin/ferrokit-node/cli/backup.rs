//! `cli backup`. The file appears under its name only when it is complete and synced.

#![expect(clippy::disallowed_methods, reason = "the operator's files, not an engine's")]

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use ferrokit_client::{Client, Namespace, Transact};
use ferrokit_engine::Env;
use ferrokit_service::signals::Signals;

use super::backup_file::Writer;
use crate::{Outcome, about};

pub(super) async fn run(client: &Client, path: &Path, output: &mut dyn Write) -> Outcome {
    if path == Path::new("-") {
        if io::stdout().is_terminal() {
            return Err("a backup is not written to a terminal; name a file".into());
        }
        // The error gets a name, so a closed pipe is a failure: half a backup is none.
        return copy(client, Path::new("standard output"), output).await.map(drop);
    }
    let mut signals = Signals::new()?;
    let temporary = Temporary::beside(path).map_err(about(path))?;
    let mut file = BufWriter::with_capacity(1 << 20, &temporary.file);
    let entries = tokio::select! {
        entries = copy(client, path, &mut file) => entries?,
        _ = signals.received(|| ()) => return Err("interrupted; no backup was written".into()),
    };
    temporary.publish(path).map_err(about(path))?;
    Ok(writeln!(output, "{entries} entries written")?)
}

async fn copy(client: &Client, name: &Path, output: &mut dyn Write) -> Outcome<u64> {
    let mut backup = client.backup().await?;
    // The backup's state is fixed by now, so this timestamp covers all its commits.
    let timestamp = client.begin().await?.read_timestamp().await?;
    let mut writer = Writer::new(output, timestamp).map_err(about(name))?;
    while let Some(page) = backup.next().await? {
        let namespace = Namespace::try_from(page.namespace)
            .map_err(|_| "the node has an unknown namespace; use a newer ferrokit-node")?;
        for entry in &page.entries {
            writer.entry(namespace, &entry.key, &entry.value).map_err(about(name))?;
        }
    }
    writer.finish().map_err(about(name))
}

/// A file that only its owner can read. It is removed unless it is published.
struct Temporary {
    file: File,
    path: PathBuf,
}

impl Temporary {
    fn beside(target: &Path) -> io::Result<Self> {
        // Renaming would replace the link or the device itself.
        if fs::symlink_metadata(target).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("it is not a regular file; - is standard output"));
        }
        let name = format!("ferrokit-backup-{:016x}.tmp", Env::system().random.next_u64());
        let path = target.with_file_name(name);
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
        Ok(Self { file, path })
    }

    fn publish(&self, target: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, target)?;
        File::open(self.path.with_file_name("."))?.sync_all()
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        // A published file no longer has this name.
        let _ = fs::remove_file(&self.path);
    }
}
