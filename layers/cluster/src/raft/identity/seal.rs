//! [`Seal`]: an empty file that the file system tells from its copies.
//!
//! A node makes a new seal when it starts and when it stops. So a copy that is written over the
//! existing files is recognized too. The old seal goes only after the new one is recorded.

use ferrokit_engine::{ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Fs, OpenMode};

use crate::wire::Seal;

const PREFIX: &str = "seal-";

fn name(number: u64) -> String {
    format!("{PREFIX}{number}")
}

impl Seal {
    pub(super) fn is_intact(&self, fs: &dyn Fs, directory: &str) -> Result<bool> {
        match fs.open(&join(directory, &name(self.number)), OpenMode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            file => Ok(file?.identity()? == self.file),
        }
    }

    pub(super) async fn create_next(&self, fs: &dyn Fs, directory: &str) -> Result<Self> {
        let number = self.number + 1;
        let file = fs.open(&join(directory, &name(number)), OpenMode::OpenOrCreate)?;
        file.sync_all().await?;
        fs.sync_dir(directory)?;
        Ok(Self { number, file: file.identity()? })
    }

    pub(super) fn remove_others(&self, fs: &dyn Fs, directory: &str) -> Result<()> {
        for entry in fs.list(directory)? {
            if entry.name.starts_with(PREFIX) && entry.name != name(self.number) {
                fs.remove_file(&join(directory, &entry.name))?;
            }
        }
        fs.sync_dir(directory)
    }
}
