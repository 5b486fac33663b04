//! [`Pages`]: brings the pages of a pool's file into memory when they are first needed.
//!
//! A page is loaded once, and is the pool's own from then on. Pages behind those that existed at
//! the opening are zeros, and need no load.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::Result;
use ferrokit_storage::PmemRegion;

use super::layout::PAGE_BYTES;
use super::page_file::{PageFile, RUN_PAGES_MAX, runs_of};
use super::patches::Patches;
use super::state::State;
use crate::wait::{give_way, locked};

pub(crate) struct Pages {
    file: PageFile,
    /// The state at the opening. It stays true of every page that is not loaded.
    state: State,
    /// The patches that the log had at the opening, until all their pages are loaded. The lock is
    /// also held while pages are put into memory.
    recovered: Mutex<Arc<Patches>>,
    /// The number of pages at the opening.
    count: u64,
    /// One bit for each of them.
    loaded: Box<[AtomicU64]>,
    missing: AtomicU64,
}

impl Pages {
    pub(crate) fn new(file: PageFile, state: State, recovered: Patches) -> Self {
        let count = state.stored_bytes.max(recovered.end()) / PAGE_BYTES;
        Self {
            file,
            state,
            recovered: Mutex::new(Arc::new(recovered)),
            count,
            loaded: (0..count.div_ceil(64)).map(|_| AtomicU64::new(0)).collect(),
            missing: AtomicU64::new(count),
        }
    }

    pub(crate) fn file(&self) -> &PageFile {
        &self.file
    }

    /// The length that the pool had at the opening, as far as it was ever written to.
    pub(crate) fn len_bytes(&self) -> u64 {
        self.count * PAGE_BYTES
    }

    pub(crate) fn missing_bytes(&self) -> u64 {
        self.missing.load(Ordering::Relaxed) * PAGE_BYTES
    }

    #[inline]
    pub(crate) fn are_loaded(&self, range: &Range<u64>) -> bool {
        self.missing.load(Ordering::Acquire) == 0 || self.missing_in(range).next().is_none()
    }

    fn missing_in(&self, range: &Range<u64>) -> impl Iterator<Item = u64> + use<'_> {
        let pages = range.start / PAGE_BYTES..range.end.div_ceil(PAGE_BYTES).min(self.count);
        pages.filter(|page| !self.is_loaded(*page))
    }

    fn is_loaded(&self, page: u64) -> bool {
        self.loaded[(page / 64) as usize].load(Ordering::Acquire) & 1 << (page % 64) != 0
    }

    /// Loads the pages that a range of bytes touches.
    pub(crate) async fn load(&self, region: &PmemRegion, range: Range<u64>) -> Result<()> {
        for pages in runs_of(self.missing_in(&range)) {
            self.load_run(region, pages).await?;
        }
        Ok(())
    }

    /// Loads all pages that can be read, and gives way between runs.
    pub(crate) async fn load_all(&self, region: &PmemRegion) {
        let run_bytes = RUN_PAGES_MAX * PAGE_BYTES;
        for at in (0..self.len_bytes()).step_by(run_bytes as usize) {
            if self.are_loaded(&(at..at + run_bytes)) {
                continue;
            }
            if let Err(error) = self.load(region, at..at + run_bytes).await {
                tracing::warn!(%error, "a page of the pool cannot be loaded");
            }
            give_way().await;
        }
    }

    /// Loads the pages that the log had patches for. Only then may a write-back change the file.
    pub(crate) async fn load_patched(&self, region: &PmemRegion) -> Result<()> {
        let recovered = Arc::clone(&locked(&self.recovered));
        for pages in runs_of(recovered.pages().filter(|page| !self.is_loaded(*page))) {
            self.load_run(region, pages).await?;
        }
        *locked(&self.recovered) = Arc::default();
        Ok(())
    }

    async fn load_run(&self, region: &PmemRegion, pages: Range<u64>) -> Result<()> {
        let mut run = self.file.read(pages.clone(), self.state.stored_bytes).await?;
        let recovered = locked(&self.recovered);
        let damaged = run.patch(&self.state, &recovered);
        let mut result = Ok(());
        for (page, bytes) in pages.zip(run.bytes().chunks(PAGE_BYTES as usize)) {
            // If another task was faster, a write-back may have changed the page during the read.
            if self.is_loaded(page) {
                continue;
            }
            if damaged.contains(&page) {
                result = result.and(Err(self.file.damaged(page)));
                continue;
            }
            // Zeros that are not stored take no memory.
            if bytes != [0; PAGE_BYTES as usize] {
                region.write(page * PAGE_BYTES, bytes);
            }
            self.loaded[(page / 64) as usize].fetch_or(1 << (page % 64), Ordering::Release);
            self.missing.fetch_sub(1, Ordering::Release);
        }
        result
    }
}
