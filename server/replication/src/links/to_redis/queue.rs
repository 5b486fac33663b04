//! [`Queue`]: the commands that one replica has not been sent.
//!
//! They lie in the stream's backlog. Those that the backlog would drop move to a *spool*: files
//! without names in `dir`. So a long sync or a slow replica costs disk space, and no memory.

use std::collections::VecDeque;
use std::fs::File;
use std::os::unix::fs::FileExt;

use ferrokit_storage::atomic_file::join;

use crate::links::ReplicationServices;
use crate::links::fault::{Fault, Result};
use crate::parameters::memory_backlog_bytes;
use crate::state::command_streams::Reader;

/// A file of the spool is freed when all of it was sent.
const FILE_BYTES: u64 = 64 << 20;
const MOVED_BYTES: usize = 256 << 10;

pub(super) struct Queue<'s> {
    services: &'s ReplicationServices,
    /// The bytes before those of the reader.
    spool: VecDeque<SpoolFile>,
    pub(super) reader: Reader<'s>,
}

struct SpoolFile {
    file: File,
    taken: u64,
    len: u64,
}

impl<'s> Queue<'s> {
    pub(crate) fn new(services: &'s ReplicationServices, reader: Reader<'s>) -> Self {
        Self { services, spool: VecDeque::new(), reader }
    }

    pub(super) fn is_spooling(&self) -> bool {
        !self.spool.is_empty()
    }

    fn spooled_bytes(&self) -> u64 {
        self.spool.iter().map(|it| it.len - it.taken).sum()
    }

    /// The offset of the next byte.
    pub(crate) fn offset(&self) -> u64 {
        self.reader.offset() - self.spooled_bytes()
    }

    pub(super) fn unsent_bytes(&self) -> Result<u64> {
        Ok(self.spooled_bytes() + self.reader.unread_bytes().map_err(Fault::passing)?)
    }

    /// Drops the commands before the offset of a full sync.
    pub(super) fn begin_at(&mut self, offset: u64) -> Result<()> {
        let mut dropped = Vec::new();
        while let left @ 1.. = offset.saturating_sub(self.offset()) {
            dropped.clear();
            self.take(left.min(MOVED_BYTES as u64) as usize, &mut dropped)?;
        }
        self.reader.note_used().map_err(Fault::passing)
    }

    /// Appends up to `bytes_max` bytes to `out`. Appends none only if there are none.
    pub(crate) fn take(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> Result<()> {
        let Some(first) = self.spool.front_mut() else {
            return self.reader.read(bytes_max, out).map_err(Fault::passing);
        };
        let start = out.len();
        let len = (first.len - first.taken).min(bytes_max as u64);
        out.resize(start + len as usize, 0);
        first.file.read_exact_at(&mut out[start..], first.taken)?;
        first.taken += len;
        if first.taken == first.len {
            self.spool.pop_front();
        }
        Ok(())
    }

    /// Moves the commands to the spool that are older than `repl-backlog-size`.
    pub(super) fn spool_old(&mut self) -> Result<()> {
        let unread = self.reader.unread_bytes().map_err(Fault::passing)?;
        let old = unread.saturating_sub(memory_backlog_bytes(&self.services.settings));
        let mut bytes = Vec::new();
        for _ in 0..old / MOVED_BYTES as u64 {
            bytes.clear();
            self.reader.read(MOVED_BYTES, &mut bytes).map_err(Fault::passing)?;
            let has_room = self.spool.back().is_some_and(|last| last.len < FILE_BYTES);
            let unfinished = if has_room { self.spool.pop_back() } else { None };
            let mut last = unfinished.map_or_else(|| self.new_file(), Ok)?;
            last.file.write_all_at(&bytes, last.len)?;
            last.len += bytes.len() as u64;
            self.spool.push_back(last);
        }
        Ok(())
    }

    fn new_file(&self) -> Result<SpoolFile> {
        let name = format!("temp-spool-{}-{}", std::process::id(), self.reader.client);
        let path = join(&self.services.settings.dir.to_text(), &name);
        let file =
            File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
        self.services.host.fs.remove_file(&path)?;
        Ok(SpoolFile { file, taken: 0, len: 0 })
    }
}
