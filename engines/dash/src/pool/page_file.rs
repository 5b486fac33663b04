//! [`PageFile`]: a pool in an ordinary file, with a checksum for each page in a second one.
//!
//! A page is its bytes in the file with the patches of the log applied. A crash may tear a page
//! while it is overwritten, but only where patches differ from it. So it is whole again after the
//! patches, and the [announcement](super::state::Announcement) has its checksum at that point.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use ferrokit_engine::{Error, Result};
use ferrokit_storage::atomic_file::join;
use ferrokit_storage::{File, Fs, OpenMode};

use super::checksum::{checksum, with_bit_corrected};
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
    /// For a repair: missing pages read as zeros, and pages without a checksum pass.
    may_be_cut_off: bool,
}

/// Consecutive pages, as they were read.
pub(crate) struct Run {
    first: u64,
    bytes: Vec<u8>,
    /// Those of the pages that the file has.
    checksums: Vec<u8>,
    /// The pages that have failed their check, by number.
    pub(crate) damaged: BTreeMap<u64, DamagedPage>,
    /// The sound pages whose checksum has a flipped bit.
    pub(crate) with_damaged_checksum: Vec<u64>,
}

/// A page whose checksum differs, with the patches applied.
#[derive(Clone)]
pub(crate) struct DamagedPage {
    pub(crate) bytes: Vec<u8>,
    /// What the page should be, if a single flipped bit explains the difference.
    pub(crate) corrected: Option<Vec<u8>>,
}

impl DamagedPage {
    /// The checksum with which it is as damaged after it was written again.
    fn checksum(&self) -> u32 {
        self.corrected.as_deref().map_or_else(|| !checksum(&self.bytes), checksum)
    }
}

impl PageFile {
    pub(crate) fn open(fs: &dyn Fs, directory: &str, form: Form, mode: OpenMode) -> Result<Self> {
        let open = |name| fs.open(&join(directory, name), mode);
        let pool = open(POOL_FILE)?;
        let checksums = (form == Form::Logged).then(|| open(CHECKSUMS_FILE)).transpose()?;
        Ok(Self { pool, checksums, may_be_cut_off: false })
    }

    pub(crate) fn allowing_cut_off(self) -> Self {
        Self { may_be_cut_off: true, ..self }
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
            if len < range.end && !self.may_be_cut_off {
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

    /// Gives the space behind a length of the pool back to the device. Blocks.
    pub(crate) fn truncate(&self, len_bytes: u64) -> Result<()> {
        for (file, range) in self.places(&(0..len_bytes)) {
            if file.len()? > range.end {
                file.set_len(range.end).wait()?;
            }
        }
        Ok(())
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
        let mut places: Vec<_> = self.places(&stored).filter(|_| !stored.is_empty()).collect();
        for (file, range) in places.iter_mut().filter(|_| self.may_be_cut_off) {
            let len = file.len().unwrap_or(u64::MAX);
            *range = range.start.min(len)..range.end.min(len);
        }
        places.into_iter()
    }

    /// Reads pages, checks them, and applies the patches. Blocks.
    pub(crate) fn read_patched(
        &self,
        pages: Range<u64>,
        state: &State,
        patches: &Patches,
    ) -> Result<Run> {
        let mut run = self.read_now(pages, state.stored_bytes)?;
        run.patch(state, patches);
        Ok(run)
    }

    /// Writes pages and their checksums. Blocks.
    pub(crate) fn write(&self, run: &Run) -> Result<()> {
        self.pool.write_from(run.first * PAGE_BYTES, &run.bytes)?;
        self.write_checksums(run)
    }

    /// Blocks.
    pub(crate) fn write_checksums(&self, run: &Run) -> Result<()> {
        let Some(file) = &self.checksums else { return Ok(()) };
        let checksums: Vec<u8> = run.new_checksums().flat_map(|(_, it)| it.to_le_bytes()).collect();
        file.write_from(run.first * CHECKSUM_BYTES, &checksums)
    }

    /// Calls `visit` with each run of patched pages. Blocks, and gives way between runs.
    pub(crate) async fn for_each_patched(
        &self,
        state: &State,
        patches: &Patches,
        mut visit: impl FnMut(&Run) -> Result<()>,
    ) -> Result<()> {
        for pages in runs_of(patches.pages()) {
            visit(&self.read_patched(pages, state, patches)?)?;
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
        Self { checksums: parts.next().unwrap_or_default(), ..Self::new(pages.start, bytes) }
    }

    /// Pages to be written, from the number `first` on.
    pub(crate) fn new(first: u64, bytes: Vec<u8>) -> Self {
        Self {
            first,
            bytes,
            checksums: Vec::new(),
            damaged: BTreeMap::new(),
            with_damaged_checksum: Vec::new(),
        }
    }

    pub(crate) fn set_damaged(&mut self, page: u64, damaged: DamagedPage) {
        let start = ((page - self.first) * PAGE_BYTES) as usize;
        self.bytes[start..][..damaged.bytes.len()].copy_from_slice(&damaged.bytes);
        self.damaged.insert(page, damaged);
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether pages and checksums are zeros, as in newly allocated space.
    pub(crate) fn is_blank(&self) -> bool {
        self.pages().all(|(_, bytes)| bytes == [0; PAGE_BYTES as usize])
            && self.checksums.iter().all(|byte| *byte == 0)
    }

    /// Each page with its number.
    pub(crate) fn pages(&self) -> impl Iterator<Item = (u64, &[u8])> {
        (self.first..).zip(self.bytes.chunks(PAGE_BYTES as usize))
    }

    /// The checksum that each page is written with.
    pub(crate) fn new_checksums(&self) -> impl Iterator<Item = (u64, u32)> {
        self.pages().map(|(page, bytes)| {
            (page, self.damaged.get(&page).map_or_else(|| checksum(bytes), DamagedPage::checksum))
        })
    }

    /// Checks the pages and applies the patches.
    pub(crate) fn patch(&mut self, state: &State, patches: &Patches) {
        let announced = &state.announced;
        let is_later = |position| position > announced.end;
        let (stored, _) = self.checksums.as_chunks();
        let mut stored = stored.iter().map(|bytes| u32::from_le_bytes(*bytes));
        for (page, bytes) in (self.first..).zip(self.bytes.chunks_mut(PAGE_BYTES as usize)) {
            let expected = announced.checksum_of(page).or(stored.next());
            patches.apply(page, bytes, |position| !is_later(position));
            match expected.filter(|it| *it != checksum(bytes) && !patches.replace(page)) {
                None => {}
                // Damage of the page itself changes about half of the checksum's bits.
                Some(expected) if (expected ^ checksum(bytes)).is_power_of_two() => {
                    self.with_damaged_checksum.push(page);
                }
                Some(expected) => {
                    let corrected = with_bit_corrected(bytes, expected);
                    let mut damaged = DamagedPage { bytes: bytes.to_vec(), corrected };
                    for version in damaged.corrected.iter_mut().chain([&mut damaged.bytes]) {
                        patches.apply(page, version, is_later);
                    }
                    self.damaged.insert(page, damaged);
                }
            }
            patches.apply(page, bytes, is_later);
        }
    }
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
