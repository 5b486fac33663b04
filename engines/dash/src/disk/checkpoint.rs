//! Checkpoints: a copy of the pool as a store of the backend `file`, with an empty log.
//!
//! The pages are copied from memory while writers change them. Meanwhile every commit is logged, also
//! on persistent memory. Applying these patches to the copy gives the pool at the end of the copying.
//! A lost page is copied as damaged, so the same keys give `Corruption` in the copy.

use std::collections::BTreeSet;
use std::io;

use ferrokit_engine::{CheckpointInfo, Error, ErrorKind, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{Fs, LOCK_FILE_NAME, OpenMode, identity};

use super::{DeviceNeeds, Disk};
use crate::pool::Pool;
use crate::pool::journal::Journal;
use crate::pool::layout::{HEAP, INTENTS, PAGE_BYTES};
use crate::pool::page_file::{CHECKSUMS_FILE, POOL_FILE, PageFile, Run, runs_of};
use crate::pool::patches::Patches;
use crate::pool::second_copy::SecondCopy;
use crate::pool::state::{Form, State};
use crate::store::Store;
use crate::wait::give_way;

/// Makes all commits log their patches while it exists.
struct Capture<'a>(&'a Journal);

impl Drop for Capture<'_> {
    fn drop(&mut self) {
        self.0.end_capture();
    }
}

impl Disk {
    /// Writes a checkpoint into an absolute path. It runs in a job, because it blocks.
    pub(crate) async fn checkpoint(
        &self,
        store: &Store,
        journal: &Journal,
        directory: &str,
    ) -> Result<CheckpointInfo> {
        let fs = &*self.fs;
        fs.create_dir_all(directory)?;
        check_unused(fs, directory)?;
        let _lock = fs.lock_dir(directory).map_err(|error| match error.kind() {
            ErrorKind::Locked => in_use(directory),
            _ => error,
        })?;
        check_unused(fs, directory)?;
        let written = self.write_checkpoint(store, journal, directory).await;
        if written.as_ref().is_err_and(|error| error.kind() == ErrorKind::OutOfSpace) {
            // The engine may need the space. Without a state, the empty files are still refused.
            for name in [POOL_FILE, CHECKSUMS_FILE] {
                let file = fs.open(&join(directory, name), OpenMode::ReadWrite);
                _ = file.and_then(|file| file.set_len(0).wait());
            }
        }
        written?;
        let files = fs.list(directory)?.into_iter().filter(|file| file.name != LOCK_FILE_NAME);
        let sizes: Vec<u64> = files.map(|file| file.bytes).collect();
        let bytes = sizes.iter().sum();
        Ok(CheckpointInfo { sequence: None, bytes, written_bytes: bytes, files: sizes.len() })
    }

    /// A copy that cannot fit would fill the device, and stop the writes until it has failed.
    fn check_room_for_copy(&self, pool: &Pool, directory: &str) -> Result<()> {
        let pool_bytes = pool.len_bytes();
        let needed_bytes = pool_bytes + DeviceNeeds::of(pool_bytes, self.log_bytes).total_bytes();
        let Some(free_bytes) = self.fs.free_bytes(directory).filter(|it| *it < needed_bytes) else {
            return Ok(());
        };
        let message =
            format!("a copy of the pool needs {needed_bytes} bytes; {free_bytes} are free");
        let full = io::Error::new(io::ErrorKind::StorageFull, message);
        Err(Error::io("checkpoint", full).with_file(directory))
    }

    async fn write_checkpoint(
        &self,
        store: &Store,
        journal: &Journal,
        directory: &str,
    ) -> Result<()> {
        let fs = &*self.fs;
        let pool = &store.heap.pool;
        let file = PageFile::open(fs, directory, Form::Logged, OpenMode::CreateNew)?;
        fs.sync_dir(directory)?;
        identity::copy(fs, &self.directory, directory)?;
        self.check_room_for_copy(pool, directory)?;
        let (capture, hold, copied_bytes) = {
            let _stopped = store.stop_writes()?;
            journal.begin_capture();
            (Capture(journal), journal.core().log().retain(None)?, pool.len_bytes())
        };
        let lost = copy_pages(pool, &file, copied_bytes).await?;
        let write = |run: &Run| match run.damaged.keys().find(|page| !lost.contains(page)) {
            Some(page) => Err(file.damaged(*page)),
            None => file.write(run),
        };
        let (pool_bytes, end) = pool.with_fixed_len(|len_bytes| (len_bytes, journal.end()));
        drop(capture);
        let mut state = State { stored_bytes: copied_bytes, ..State::new(Form::Logged) };
        let mut position = hold.position();
        while position < end {
            let read = journal.read_patches(position, end, self.log_bytes).await?;
            file.for_each_patched(&state, &read.patches, write).await?;
            let stored_bytes = state.stored_bytes.max(read.patches.end());
            file.allocate(state.stored_bytes..stored_bytes)?;
            state.stored_bytes = stored_bytes;
            position = read.end;
        }
        // The copy may have a commit whose fence has failed.
        pool.check_writable()?;
        let stored_bytes = state.stored_bytes.max(pool_bytes);
        file.allocate(state.stored_bytes..stored_bytes)?;
        file.sync()?;
        state.stored_bytes = stored_bytes;
        let (pages, _) = file.read_vital(&state, &Patches::default())?;
        let copy = SecondCopy { state, pages };
        copy.write(fs, directory)?;
        copy.state.write(fs, directory)
    }
}

/// Returns the numbers of the lost pages.
async fn copy_pages(pool: &Pool, file: &PageFile, len_bytes: u64) -> Result<BTreeSet<u64>> {
    let mut all_lost = BTreeSet::new();
    for pages in runs_of(0..len_bytes / PAGE_BYTES) {
        let range = pages.start * PAGE_BYTES..pages.end * PAGE_BYTES;
        pool.load(range.clone()).await?;
        // Before the memory is read, because a lost page may be corrected at any time.
        let lost: Vec<_> =
            pages.clone().filter_map(|it| Some((it, pool.pages()?.lost_page(it)?))).collect();
        let mut bytes = vec![0; (range.end - range.start) as usize];
        // The pool may have shrunk.
        let held_bytes = pool.len_bytes().clamp(range.start, range.end) - range.start;
        pool.region().read(range.start, &mut bytes[..held_bytes as usize]);
        if range.start == 0 {
            // The patches complete the commits that are running, so nothing may undo them.
            bytes[INTENTS as usize..HEAP as usize].fill(0);
        }
        let mut run = Run::new(pages.start, bytes);
        for (page, damaged) in lost {
            run.set_damaged(page, damaged);
            all_lost.insert(page);
        }
        file.write(&run)?;
        give_way().await;
    }
    Ok(all_lost)
}

fn check_unused(fs: &dyn Fs, directory: &str) -> Result<()> {
    match fs.list(directory)?.iter().all(|entry| entry.name == LOCK_FILE_NAME) {
        true => Ok(()),
        false => Err(in_use(directory)),
    }
}

fn in_use(directory: &str) -> Error {
    Error::invalid("checkpoint", "the directory is not empty").with_file(directory)
}
