//! [`PageFile`]: a pool in an ordinary file, with a checksum for each page in a second one.
//!
//! A page is its bytes in the file with the patches of the log applied. A crash may tear a page
//! while it is overwritten, but only where patches differ from it. So it is whole again after the
//! patches, and the [announcement](super::state::Announcement) has its checksum at that point.

use std::ops::Range;
use std::sync::{Arc, LazyLock};

use ferrokit_engine::{Error, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{File, Fs, OpenMode};

use super::layout::PAGE_BYTES;
use super::patches::Patches;
use super::state::{Form, State};
use crate::wait::give_way;

pub(crate) const POOL_FILE: &str = "dash.pool";
pub(crate) const CHECKSUMS_FILE: &str = "dash.checksums";

const CHECKSUM_BYTES: u64 = 4;
/// The most pages that one call reads or writes.
pub(crate) const RUN_PAGES_MAX: u64 = 64;

pub(crate) struct PageFile {
    pool: Arc<dyn File>,
    /// A pool that is changed in place has none.
    checksums: Option<Arc<dyn File>>,
}

/// Consecutive pages, as they were read.
pub(crate) struct Run {
    first: u64,
    bytes: Vec<u8>,
    /// Those of the pages that the file has.
    checksums: Vec<u8>,
}

impl PageFile {
    pub(crate) fn open(fs: &dyn Fs, directory: &str, form: Form, mode: OpenMode) -> Result<Self> {
        let open = |name| fs.open(&join(directory, name), mode);
        let pool = open(POOL_FILE)?;
        let checksums = (form == Form::Logged).then(|| open(CHECKSUMS_FILE)).transpose()?;
        Ok(Self { pool, checksums })
    }

    pub(crate) fn path(&self) -> &str {
        self.pool.path()
    }

    pub(crate) fn len_bytes(&self) -> Result<u64> {
        self.pool.len()
    }

    /// Checks that both files reach to `stored_bytes` of the pool.
    pub(crate) fn check_len(&self, stored_bytes: u64) -> Result<()> {
        for (file, range) in self.places(&(0..stored_bytes)) {
            let len = file.len()?;
            if len < range.end {
                return Err(Error::corruption(
                    "dash.open",
                    "the file is cut off",
                    file.path(),
                    len,
                ));
            }
        }
        Ok(())
    }

    /// Each file, with its part that belongs to a range of the pool.
    fn places(&self, range: &Range<u64>) -> impl Iterator<Item = (&dyn File, Range<u64>)> {
        let scale = |offset: u64| offset / PAGE_BYTES * CHECKSUM_BYTES;
        let checksums =
            self.checksums.as_deref().map(|it| (it, scale(range.start)..scale(range.end)));
        std::iter::once((&*self.pool, range.clone())).chain(checksums)
    }

    /// Reserves space on the device for a range of the pool. Blocks.
    pub(crate) fn allocate(&self, range: Range<u64>) -> Result<()> {
        let mut places = self.places(&range).filter(|(_, range)| !range.is_empty());
        places.try_for_each(|(file, range)| file.allocate_now(range.start, range.end - range.start))
    }

    /// Blocks.
    pub(crate) fn sync(&self) -> Result<()> {
        self.places(&(0..0)).try_for_each(|(file, _)| file.sync_data_now())
    }

    /// Reads pages, given by their numbers. Those beyond `stored_bytes` are zeros.
    pub(crate) async fn read(&self, pages: Range<u64>, stored_bytes: u64) -> Result<Run> {
        let mut parts = Vec::new();
        for (file, range) in self.stored_places(&pages, stored_bytes) {
            parts.push(file.read_at(range.start, (range.end - range.start) as usize).await?);
        }
        Ok(Run::of(pages, parts))
    }

    /// As [`read`](Self::read), but blocks.
    pub(crate) fn read_now(&self, pages: Range<u64>, stored_bytes: u64) -> Result<Run> {
        let parts = self
            .stored_places(&pages, stored_bytes)
            .map(|(file, range)| file.read_now(range.start, (range.end - range.start) as usize));
        Ok(Run::of(pages.clone(), parts.collect::<Result<_>>()?))
    }

    fn stored_places(
        &self,
        pages: &Range<u64>,
        stored_bytes: u64,
    ) -> std::vec::IntoIter<(&dyn File, Range<u64>)> {
        let stored = pages.start * PAGE_BYTES..stored_bytes.min(pages.end * PAGE_BYTES);
        self.places(&stored).filter(|_| !stored.is_empty()).collect::<Vec<_>>().into_iter()
    }

    /// Writes whole pages and their checksums. Blocks.
    pub(crate) fn write(&self, first_page: u64, bytes: &[u8]) -> Result<()> {
        self.pool.write_from(first_page * PAGE_BYTES, bytes)?;
        self.write_checksums(first_page, bytes)
    }

    /// Blocks.
    pub(crate) fn write_checksums(&self, first_page: u64, bytes: &[u8]) -> Result<()> {
        let Some(file) = &self.checksums else { return Ok(()) };
        let pages = bytes.chunks(PAGE_BYTES as usize);
        let checksums: Vec<u8> = pages.flat_map(|page| checksum(page).to_le_bytes()).collect();
        file.write_from(first_page * CHECKSUM_BYTES, &checksums)
    }

    /// Calls `visit` with each run of patched pages: its first number, and its checked and patched
    /// bytes. Blocks, and gives way between runs.
    pub(crate) async fn for_each_patched(
        &self,
        state: &State,
        patches: &Patches,
        mut visit: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        for pages in runs_of(patches.pages()) {
            let mut run = self.read_now(pages, state.stored_bytes)?;
            if let Some(page) = run.patch(state, patches).first() {
                return Err(self.damaged(*page));
            }
            visit(run.first, &run.bytes)?;
            give_way().await;
        }
        Ok(())
    }

    pub(crate) fn damaged(&self, page: u64) -> Error {
        Error::corruption("dash.read", "a page's checksum differs", self.path(), page * PAGE_BYTES)
    }
}

impl Run {
    /// `parts` are what was read from the pool's file and from that of the checksums.
    fn of(pages: Range<u64>, parts: Vec<Vec<u8>>) -> Self {
        let mut parts = parts.into_iter();
        let mut bytes = parts.next().unwrap_or_default();
        bytes.resize(((pages.end - pages.start) * PAGE_BYTES) as usize, 0);
        Self { first: pages.start, bytes, checksums: parts.next().unwrap_or_default() }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Checks the pages and applies the patches. Returns the numbers of the damaged ones.
    pub(crate) fn patch(&mut self, state: &State, patches: &Patches) -> Vec<u64> {
        let announced = &state.announced;
        let (stored, _) = self.checksums.as_chunks();
        let mut stored = stored.iter().map(|bytes| u32::from_le_bytes(*bytes));
        let mut damaged = Vec::new();
        for (page, bytes) in (self.first..).zip(self.bytes.chunks_mut(PAGE_BYTES as usize)) {
            let stored = stored.next();
            patches.apply(page, bytes, |position| position <= announced.end);
            if announced.checksum_of(page).or(stored).is_some_and(|it| it != checksum(bytes)) {
                damaged.push(page);
            }
            patches.apply(page, bytes, |position| position > announced.end);
        }
        damaged
    }
}

/// The checksum of a page. That of zeros is 0, so newly allocated space needs no write.
pub(crate) fn checksum(page: &[u8]) -> u32 {
    static OF_ZEROS: LazyLock<u32> = LazyLock::new(|| crc32c::crc32c(&[0; PAGE_BYTES as usize]));
    crc32c::crc32c(page) ^ *OF_ZEROS
}

/// Joins rising page numbers into ranges of at most [`RUN_PAGES_MAX`].
pub(crate) fn runs_of(pages: impl Iterator<Item = u64>) -> Vec<Range<u64>> {
    let mut runs: Vec<Range<u64>> = Vec::new();
    for page in pages {
        match runs.last_mut() {
            Some(run) if run.end == page && run.end - run.start < RUN_PAGES_MAX => run.end += 1,
            _ => runs.push(page..page + 1),
        }
    }
    runs
}
