//! Writes a checkpoint: a background job that writes one block per step.
//!
//! The file gets its final name when all of it is on the device. Until then `open` refuses the
//! directory.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use ferrokit_engine::{CheckpointInfo, Error, KeyspaceId, Result};
use ferrokit_storage::completion::{Completer, completion};
use ferrokit_storage::{File, Fs, Host, Job, OpenMode, Progress};

use crate::format::{
    BLOCK_TARGET_BYTES, FILE_NAME, Header, UNFINISHED_NAME, encode_block, encode_record,
};
use crate::state::View;
use crate::table::{Key, Records};

/// Starts a checkpoint. If the future is dropped, the job stops after its current step, and the
/// checkpoint stays unfinished.
pub(crate) fn start(
    host: &Host,
    view: View,
    directory: &str,
) -> Result<impl Future<Output = Result<CheckpointInfo>> + Send + use<>> {
    let (completer, outcome) = completion();
    let job = CheckpointJob {
        fs: Arc::clone(&host.fs),
        directory: directory.to_owned(),
        header: Header { sequence: view.sequence, clock: view.opened_at },
        keyspaces: view.keyspaces.into_iter().collect(),
        output: None,
        completer: Some(completer),
    };
    let handle = host.background.register("memory-checkpoint", Box::new(job))?;
    handle.wake();
    Ok(async move {
        let _running = handle;
        outcome.await
    })
}

struct CheckpointJob {
    fs: Arc<dyn Fs>,
    directory: String,
    header: Header,
    /// The records that are not written yet.
    keyspaces: VecDeque<(KeyspaceId, Arc<Records>)>,
    output: Option<Output>,
    completer: Option<Completer<CheckpointInfo>>,
}

/// The file being written.
struct Output {
    file: Arc<dyn File>,
    offset: u64,
    next_block: u64,
    /// The last written key of the first keyspace.
    last: Option<Key>,
}

impl Output {
    fn append(&mut self, bytes: Vec<u8>) -> Result<()> {
        let len = bytes.len() as u64;
        self.file.write_at(self.offset, bytes).wait()?;
        self.offset += len;
        Ok(())
    }

    fn append_block(&mut self, payload: &[u8]) -> Result<()> {
        let block = encode_block(self.next_block, payload)?;
        self.next_block += 1;
        self.append(block)
    }
}

impl CheckpointJob {
    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    /// Opens the file and writes its header.
    fn begin(&self) -> Result<Output> {
        if self.fs.exists(&self.directory)? && !self.fs.list(&self.directory)?.is_empty() {
            return Err(Error::invalid("checkpoint", "the directory is not empty")
                .with_file(&self.directory));
        }
        self.fs.create_dir_all(&self.directory)?;
        let file = self.fs.open(&self.path(UNFINISHED_NAME), OpenMode::CreateNew)?;
        let mut output = Output { file, offset: 0, next_block: 0, last: None };
        output.append(self.header.encode())?;
        Ok(output)
    }

    /// One step: writes the header, a block or the end. Returns `Some` when the checkpoint is
    /// complete.
    fn step(&mut self) -> Result<Option<CheckpointInfo>> {
        let Some(mut output) = self.output.take() else {
            self.output = Some(self.begin()?);
            return Ok(None);
        };
        if self.keyspaces.is_empty() {
            return self.finish(output).map(Some);
        }
        let payload = self.next_payload(&mut output)?;
        if !payload.is_empty() {
            output.append_block(&payload)?;
        }
        self.output = Some(output);
        Ok(None)
    }

    /// The payload of the next block. It is empty at the end.
    fn next_payload(&mut self, output: &mut Output) -> Result<Vec<u8>> {
        let mut payload = Vec::new();
        while let Some((keyspace, records)) = self.keyspaces.front() {
            let start = output.last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let mut last = None;
            for (key, record) in records.range::<[u8], _>((start, Bound::Unbounded)) {
                if payload.len() >= BLOCK_TARGET_BYTES {
                    break;
                }
                encode_record(&mut payload, *keyspace, key, record)?;
                last = Some(Arc::clone(key));
            }
            if payload.len() >= BLOCK_TARGET_BYTES {
                output.last = last.or(output.last.take());
                break;
            }
            output.last = None;
            self.keyspaces.pop_front();
        }
        Ok(payload)
    }

    fn finish(&self, mut output: Output) -> Result<CheckpointInfo> {
        output.append_block(&[])?;
        output.file.sync_all().wait()?;
        self.fs.rename(&self.path(UNFINISHED_NAME), &self.path(FILE_NAME))?;
        self.fs.sync_dir(&self.directory)?;
        let bytes = output.offset;
        let sequence = Some(self.header.sequence);
        Ok(CheckpointInfo { sequence, bytes, written_bytes: bytes, files: 1 })
    }
}

impl Job for CheckpointJob {
    fn run(&mut self) -> Progress {
        let Some(result) = self.step().transpose() else { return Progress::More };
        if let Some(completer) = self.completer.take() {
            completer.complete(result);
        }
        Progress::Finished
    }
}
