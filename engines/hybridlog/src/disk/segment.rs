//! [`Segments`]: the segment files, each of which stores a fixed number of consecutive pages of the
//! record log.
//!
//! ```text
//! segment-<number in hex>:  header (4 KiB) | page | page | ...     each page at its own offset
//! header = magic(8) format(4) page_bytes(4) pages(4) zero(4) number(8) engine(8) checksum(8)
//! ```
//! Numbers are little-endian. A page takes `page_bytes` of the file. The part after its records is
//! a hole. After a restart, only the pages that the checkpoint lists are valid.
//! A page may be [compressed](super::compressed), which leaves a longer hole.
//!
//! The newest segments may be mapped ([`mapped`](super::mapped)). The oldest may be in the object
//! tier ([`place`](super::place)) and have no file here. A reader holds a reference to its source,
//! so a file lives on until its last reader is done.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use ferrokit_engine::{Error, ErrorKind, Op, Result};
use ferrokit_primitives::Fields;
use ferrokit_storage::atomic_file::{create_anew, join};
use ferrokit_storage::{Compression, DamageLog, File, Fs, Mapping, OpenMode};
use xxhash_rust::xxh3::xxh3_64;

use super::checkpoint_file::number_behind;
use super::compressed::PageCodec;
use super::compressed::table::{ChunkTable, ChunkTables};
use super::image::PageFacts;
use super::packed::PackedSegment;
use super::place::{Objects, PLACES, Places};
use super::runs::ReadMode;
use super::tier_counts::TierCounts;
use crate::log::Span;

const MAGIC: &[u8; 8] = b"FKHLSEGM";
const FORMAT: u32 = 1;
/// Bytes of a file before its first page.
pub(super) const HEADER_BYTES: u64 = 4096;
const PREFIX: &str = ferrokit_storage::sparse::SPARSE_PREFIX;

/// How pages are laid out in files, and which engine owns them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Layout {
    pub(crate) page_bytes: u64,
    pub(crate) pages_per_segment: u64,
    /// The engine's id, by which segments of another engine are rejected.
    pub(crate) engine: u64,
}

impl Layout {
    /// Returns where a page's slot begins in its file.
    pub(super) fn offset_of(self, page: u64) -> u64 {
        HEADER_BYTES + page % self.pages_per_segment * self.page_bytes
    }
}

/// All segments of the record log, in every tier.
pub(crate) struct Segments {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) directory: String,
    pub(super) layout: Layout,
    /// The object tier, if there is one.
    pub(super) objects: Option<Objects>,
    pub(crate) counts: TierCounts,
    pub(crate) damage: Arc<DamageLog>,
    pub(super) codec: PageCodec,
    /// Pages before this one were removed, and may read as zeros.
    first_page: AtomicU64,
    /// The file system has refused to punch a hole.
    lacks_punching: AtomicBool,
    state: RwLock<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) files: BTreeMap<u64, Arc<dyn File>>,
    /// The memory mappings of some of the files.
    pub(super) mappings: BTreeMap<u64, Arc<dyn Mapping>>,
    /// Segments in the object tier; none of them has a file.
    pub(super) packed: BTreeMap<u64, Arc<PackedSegment>>,
    /// Obsolete objects, which earlier readers may still be using.
    pub(super) unneeded: Vec<(String, Arc<PackedSegment>)>,
    pub(super) pages: BTreeMap<u64, PageFacts>,
    /// Only those of pages in `files`.
    tables: ChunkTables,
    /// The sum over `tables`.
    table_bytes: u64,
    /// Segments with unsynced writes, each with the number of its last write.
    pub(super) unsynced: BTreeMap<u64, u64>,
    /// The sum over `pages`.
    used_bytes: u64,
    /// Counts writes.
    writes: u64,
    /// The segments before this one may be mapped, or linked into a backup, so their files must not
    /// change.
    shared_before: u64,
}

impl State {
    /// Returns the bytes that local pages take in their files.
    fn local_bytes(&self, pages: Range<u64>) -> u64 {
        let used: u64 =
            self.pages.range(pages.clone()).map(|(_, it)| u64::from(it.used_bytes)).sum();
        used.saturating_sub(self.tables.range(pages).map(|(_, it)| it.saved_bytes()).sum())
    }

    /// Drops the tables of the pages that are gone, or have no local file.
    pub(super) fn prune_tables(&mut self, layout: Layout) {
        self.tables.retain(|page, _| {
            self.pages.contains_key(page)
                && self.files.contains_key(&(page / layout.pages_per_segment))
        });
        self.table_bytes = self.tables.values().map(ChunkTable::bytes).sum();
    }

    /// Notes that the file of a complete segment must not change any more.
    pub(super) fn share(&mut self, segment: u64) {
        self.shared_before = self.shared_before.max(segment + 1);
    }
}

/// From where a record is read.
pub(super) enum Source {
    Local(LocalPage),
    Packed(Arc<PackedSegment>),
}

/// A page in a local file.
pub(super) struct LocalPage {
    pub(super) page: u64,
    pub(super) file: Arc<dyn File>,
    mapping: Option<Arc<dyn Mapping>>,
    /// The written part of its slot.
    pub(super) stored_bytes: u64,
    /// Set if the page is compressed.
    pub(super) table: Option<ChunkTable>,
}

/// Returns the ordinary write of a slot.
fn write_cached(bytes: Vec<u8>) -> impl FnOnce(&dyn File, u64) -> Result<()> {
    |file, offset| file.write_at(offset, bytes).wait().map(drop)
}

/// Returns the name of a segment's file.
pub(crate) fn file_name(segment: u64) -> String {
    format!("{PREFIX}{segment:016x}")
}

/// Returns the segment a file name belongs to.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    number_behind(PREFIX, name)
}

/// Reads the layout from the header of a segment file.
///
/// # Errors
/// `Corruption`, `Io`.
pub(crate) fn layout_of(file: &dyn File, number: u64) -> Result<Layout> {
    let corrupt = || Error::corruption("hybridlog.verify", "not a segment", file.path(), 0);
    if file.len()? < HEADER_BYTES {
        return Err(corrupt());
    }
    let header = file.read_at(0, HEADER_BYTES as usize).wait()?;
    let word = |at: usize| Fields(&header[at..]).u64().unwrap_or(0);
    let sizes = word(12);
    let engine = word(32);
    let layout = Layout { page_bytes: sizes & 0xffff_ffff, pages_per_segment: sizes >> 32, engine };
    let is_sound = header.get(..8) == Some(MAGIC)
        && word(24) == number
        && word(40) == xxh3_64(&header[..40])
        && layout.page_bytes.is_power_of_two()
        && layout.page_bytes >= 8
        && layout.pages_per_segment > 0;
    if is_sound { Ok(layout) } else { Err(corrupt()) }
}

impl Segments {
    /// Creates an empty set of segments.
    pub(crate) fn new(fs: Arc<dyn Fs>, directory: &str, layout: Layout) -> Result<Self> {
        Ok(Self {
            fs,
            directory: directory.to_owned(),
            layout,
            objects: None,
            counts: TierCounts::default(),
            damage: Arc::default(),
            codec: PageCodec::new(Compression::None, layout)?,
            first_page: AtomicU64::new(Span::EMPTY.begin),
            lacks_punching: AtomicBool::new(false),
            state: RwLock::default(),
        })
    }

    /// Sets how pages are compressed from now on.
    pub(crate) fn with_compression(self, compression: Compression) -> Result<Self> {
        Ok(Self { codec: PageCodec::new(compression, self.layout)?, ..self })
    }

    /// Says which of the opened pages are compressed.
    pub(crate) fn restore_tables(&self, tables: &ChunkTables) {
        let mut state = self.write_state();
        state.tables = tables.clone();
        state.prune_tables(self.layout);
    }

    /// Adds an object tier, which holds no segments yet.
    pub(crate) fn with_objects(mut self, objects: Option<Objects>) -> Self {
        self.objects = objects;
        self
    }

    /// Opens the files of `pages`, and the objects of those that moved to the object tier, and cuts
    /// off what follows the last page.
    ///
    /// # Errors
    /// `Corruption` if a segment is missing or belongs to another engine, `InvalidArgument` if one
    /// moved to an object tier that is not given, `VersionTooNew`, `Io`.
    pub(crate) fn open(
        fs: Arc<dyn Fs>,
        directory: &str,
        layout: Layout,
        pages: BTreeMap<u64, PageFacts>,
        (objects, places): (Option<Objects>, Option<Places>),
    ) -> Result<Self> {
        let segments = Self::new(fs, directory, layout)?.with_objects(objects);
        let last = pages.last_key_value().map(|(page, _)| *page);
        segments.open_all(pages, places, OpenMode::ReadWrite, &mut Err)?;
        let state = segments.read_state();
        if let Some(page) = last
            && let Some(file) = state.files.get(&segments.segment_of(page))
        {
            // Discard data from before a crash, so that it cannot appear after new records.
            file.set_len(segments.offset_of(page) + layout.page_bytes).wait()?;
            file.set_len(segments.file_bytes()).wait()?;
        }
        drop(state);
        Ok(segments)
    }

    /// Opens the files and objects of `pages`, and truncates nothing. A segment that cannot be
    /// opened is skipped if `lost` returns `Ok` for its error.
    ///
    /// # Errors
    /// Those that `lost` returns.
    pub(crate) fn open_all(
        &self,
        pages: BTreeMap<u64, PageFacts>,
        places: Option<Places>,
        mode: OpenMode,
        lost: &mut dyn FnMut(Error) -> Result<()>,
    ) -> Result<()> {
        let wanted: BTreeSet<u64> = pages.keys().map(|page| self.segment_of(*page)).collect();
        let mut files = BTreeMap::new();
        let mut packed = BTreeMap::new();
        for number in wanted {
            let moved = places.as_ref().and_then(|places| places.segments.get(&number));
            match (moved, &self.objects) {
                (None, _) => match self.open_file(number, mode) {
                    Ok((file, damage)) => {
                        files.insert(number, file);
                        match damage {
                            Some(error) if mode == OpenMode::Read => lost(error)?,
                            Some(error) => self.damage.note(&error),
                            None => {}
                        }
                    }
                    Err(error) => lost(error)?,
                },
                (Some(facts), Some(objects)) => match objects.segment(number, *facts) {
                    Ok(segment) => drop(packed.insert(number, segment)),
                    Err(error) => lost(error)?,
                },
                (Some(_), None) => {
                    let what = "object: segments were moved to an object tier; name it";
                    let path = join(&self.directory, PLACES);
                    return Err(Error::invalid("hybridlog.open", what).with_file(&path));
                }
            }
        }
        let mut state = self.write_state();
        state.used_bytes = sum_of_used_bytes(&pages);
        // An earlier opening may have linked any complete segment.
        state.shared_before = pages.last_key_value().map_or(0, |(it, _)| self.segment_of(it + 1));
        state.files = files;
        state.packed = packed;
        state.pages = pages;
        Ok(())
    }

    /// Returns whether the segment of a page is there.
    pub(crate) fn has(&self, page: u64) -> bool {
        let state = self.read_state();
        let segment = self.segment_of(page);
        state.files.contains_key(&segment) || state.packed.contains_key(&segment)
    }

    /// Also returns the damage of the header. It costs no record: each has a checksum of its own.
    fn open_file(&self, number: u64, mode: OpenMode) -> Result<(Arc<dyn File>, Option<Error>)> {
        let path = join(&self.directory, &file_name(number));
        let corrupt = |what| Error::corruption("hybridlog.open", what, &path, 0);
        let file = self.fs.open(&path, mode).map_err(|error| match error.kind() {
            ErrorKind::NotFound => corrupt("a segment is missing"),
            _ => error,
        })?;
        if file.len()? < HEADER_BYTES {
            return Err(corrupt("a segment without its header"));
        }
        let header = file.read_at(0, HEADER_BYTES as usize).wait()?;
        let is_sound = header[40..48] == xxh3_64(&header[..40]).to_le_bytes();
        let format = u32::from_le_bytes([header[8], header[9], header[10], header[11]]);
        // A damaged format field must not pass for a newer format.
        if format > FORMAT && is_sound {
            return Err(Error::new(
                ErrorKind::VersionTooNew,
                "hybridlog.open",
                "the segment was written by a newer version",
            ));
        }
        let expected = self.header(number);
        if is_sound && header[..48] != expected[..48] {
            return Err(corrupt("a segment of another engine"));
        }
        file.expect_random_reads();
        Ok((file, (header != expected).then(|| corrupt("the header of a segment is damaged"))))
    }

    pub(super) fn header(&self, number: u64) -> Vec<u8> {
        let mut header = Vec::with_capacity(HEADER_BYTES as usize);
        header.extend_from_slice(MAGIC);
        header.extend_from_slice(&FORMAT.to_le_bytes());
        header.extend_from_slice(&(self.layout.page_bytes as u32).to_le_bytes());
        header.extend_from_slice(&(self.layout.pages_per_segment as u32).to_le_bytes());
        header.extend_from_slice(&[0; 4]);
        header.extend_from_slice(&number.to_le_bytes());
        header.extend_from_slice(&self.layout.engine.to_le_bytes());
        header.extend_from_slice(&xxh3_64(&header).to_le_bytes());
        header.resize(HEADER_BYTES as usize, 0);
        header
    }

    /// Returns the segment of a page.
    pub(crate) fn segment_of(&self, page: u64) -> u64 {
        page / self.layout.pages_per_segment
    }

    /// Returns the pages that belong into the same segment as this one.
    pub(crate) fn pages_around(&self, page: u64) -> Range<u64> {
        let first = page - page % self.layout.pages_per_segment;
        first..first + self.layout.pages_per_segment
    }

    pub(crate) fn layout(&self) -> Layout {
        self.layout
    }

    pub(super) fn offset_of(&self, page: u64) -> u64 {
        self.layout.offset_of(page)
    }

    pub(super) fn file_bytes(&self) -> u64 {
        HEADER_BYTES + self.layout.pages_per_segment * self.layout.page_bytes
    }

    /// Writes a page that follows all pages there are. Blocks.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`; the page may be written again.
    pub(crate) fn write_page(&self, page: u64, bytes: Vec<u8>) -> Result<()> {
        self.write_slot(page, PageFacts::of(&bytes), None, bytes.len(), write_cached(bytes))
    }

    /// As [`write_page`](Self::write_page), for a page that stays in memory. The system's cache
    /// would only hold it a second time.
    pub(crate) fn write_resident_page(&self, page: u64, bytes: &[u8]) -> Result<()> {
        let write = |file: &dyn File, offset| file.write_direct(offset, bytes);
        self.write_slot(page, PageFacts::of(bytes), None, bytes.len(), write)
    }

    /// As [`write_page`](Self::write_page), but compresses the page if that pays.
    pub(crate) fn write_cold_page(&self, page: u64, bytes: Vec<u8>) -> Result<()> {
        let facts = PageFacts::of(&bytes);
        let (stored, table) = self.codec.encode(page, bytes)?;
        self.write_slot(page, facts, table, stored.len(), write_cached(stored))?;
        // Dirty pages count against a memory limit, and cannot be reclaimed.
        if let Some(Source::Local(local)) = self.source(page) {
            local.file.begin_writeback(self.offset_of(page), local.stored_bytes);
        }
        Ok(())
    }

    fn write_slot(
        &self,
        page: u64,
        facts: PageFacts,
        table: Option<ChunkTable>,
        stored_bytes: usize,
        write: impl FnOnce(&dyn File, u64) -> Result<()>,
    ) -> Result<()> {
        let number = self.segment_of(page);
        let file = self.open_or_create(number)?;
        if stored_bytes > 0 {
            // A write that fails halfway would keep its space on a full device.
            file.allocate(self.offset_of(page), stored_bytes as u64).wait()?;
        }
        self.note_unsynced(number);
        write(&*file, self.offset_of(page))?;
        let mut state = self.write_state();
        state.used_bytes += u64::from(facts.used_bytes);
        state.pages.insert(page, facts);
        if let Some(table) = table {
            state.table_bytes += table.bytes();
            state.tables.insert(page, table);
        }
        Ok(())
    }

    pub(super) fn note_unsynced(&self, number: u64) {
        let mut state = self.write_state();
        state.writes += 1;
        let write = state.writes;
        state.unsynced.insert(number, write);
    }

    fn open_or_create(&self, number: u64) -> Result<Arc<dyn File>> {
        let known = self.read_state().files.get(&number).cloned();
        known.map_or_else(|| self.create(number), Ok)
    }

    fn create(&self, number: u64) -> Result<Arc<dyn File>> {
        let path = join(&self.directory, &file_name(number));
        let file = create_anew(&*self.fs, &path)?;
        let begun = file.set_len(self.file_bytes()).wait();
        let begun = begun.and_then(|()| file.write_at(0, self.header(number)).wait().map(drop));
        if let Err(error) = begun {
            // The file is empty. If the removal fails, the next attempt removes it.
            let _ = self.fs.remove_file(&path);
            return Err(error);
        }
        file.expect_random_reads();
        let mut state = self.write_state();
        state.files.insert(number, Arc::clone(&file));
        Ok(file)
    }

    /// Starts to sync every file with unsynced writes. Returns each sync with the token to pass to
    /// [`note_synced`](Self::note_synced) when it completes. A failed sync is final for the writes
    /// it covers. The directory must be synced separately.
    pub(crate) fn begin_sync(&self) -> Vec<((u64, u64), Op<'static, ()>)> {
        let state = self.read_state();
        let syncs = state.unsynced.iter().filter_map(|(number, write)| {
            let file = state.files.get(number)?;
            Some(((*number, *write), file.sync_data()))
        });
        syncs.collect()
    }

    /// Marks files as synced, unless they were written again after their sync began.
    pub(crate) fn note_synced(&self, synced: &[(u64, u64)]) {
        let mut state = self.write_state();
        for (number, write) in synced {
            if state.unsynced.get(number) == Some(write) {
                state.unsynced.remove(number);
            }
        }
    }

    /// Reads `len` bytes of a page from `offset`, where a record begins. Returns `None` if the
    /// segment was removed. Bytes after that record (in the object tier: after its chunk) may read
    /// as zeros. A compressed page also returns the rest of the last chunk.
    pub(crate) fn read(&self, page: u64, offset: u64, len: usize) -> Option<Op<'static, Vec<u8>>> {
        Some(self.read_from(self.source(page)?, page, offset, len, ReadMode::Await))
    }

    /// As [`read`](Self::read), for one record that probably has at most `len` bytes. A compressed
    /// page returns just the rest of its chunk, however long that is.
    pub(crate) fn read_record(
        &self,
        page: u64,
        offset: u64,
        len: usize,
        how: ReadMode,
    ) -> Option<Op<'static, Vec<u8>>> {
        let source = self.source(page)?;
        let is_compressed = matches!(&source, Source::Local(local) if local.table.is_some());
        Some(self.read_from(source, page, offset, if is_compressed { 1 } else { len }, how))
    }

    fn read_from(
        &self,
        source: Source,
        page: u64,
        offset: u64,
        len: usize,
        how: ReadMode,
    ) -> Op<'static, Vec<u8>> {
        match source {
            Source::Local(local) => {
                local.mapping.as_ref().map_or(&self.counts.disk, |_| &self.counts.mapped).add(1);
                self.read_local(&local, offset, len, how)
            }
            Source::Packed(packed) => {
                self.counts.object.add(1);
                let read = packed.read(page, offset, len);
                if how == ReadMode::Now { read.wait().into() } else { read }
            }
        }
    }

    fn read_local(
        &self,
        local: &LocalPage,
        offset: u64,
        len: usize,
        how: ReadMode,
    ) -> Op<'static, Vec<u8>> {
        match &local.table {
            Some(table) => self.read_chunks(local, table, offset..offset + len as u64, how),
            None => self.read_slot(local, offset, len, how),
        }
    }

    /// Reads bytes as they are stored.
    pub(super) fn read_slot(
        &self,
        local: &LocalPage,
        offset: u64,
        len: usize,
        how: ReadMode,
    ) -> Op<'static, Vec<u8>> {
        let in_file = self.offset_of(local.page) + offset;
        match &local.mapping {
            Some(mapping) => {
                Op::ok(self.read_mapping(&**mapping, local.page, offset..local.stored_bytes, len))
            }
            None => how.read(&*local.file, in_file, len),
        }
    }

    pub(super) fn source(&self, page: u64) -> Option<Source> {
        let segment = self.segment_of(page);
        let state = self.read_state();
        let Some(file) = state.files.get(&segment).cloned() else {
            return state.packed.get(&segment).cloned().map(Source::Packed);
        };
        // A page may be dropped before the rest of its segment. Its form is unknown then, and a
        // read could touch a hole.
        let used_bytes = u64::from(state.pages.get(&page)?.used_bytes);
        let table = state.tables.get(&page).cloned();
        let stored_bytes =
            used_bytes.saturating_sub(table.as_ref().map_or(0, ChunkTable::saved_bytes));
        let mapping = state.mappings.get(&segment).cloned();
        Some(Source::Local(LocalPage { page, file, mapping, stored_bytes, table }))
    }

    /// Reads and checks all records of a page. Blocks.
    ///
    /// # Errors
    /// `Corruption`, `Io`.
    pub(crate) fn read_page(&self, page: u64) -> Result<Vec<u8>> {
        self.check_page(page, self.begin_page_read(page)?.wait()?)
    }

    /// Reads a page whose records the caller checks one by one. If it is damaged it is read twice,
    /// because the fault may have been in the transfer. Blocks.
    ///
    /// # Errors
    /// `Corruption` if it is not there, `Io`.
    pub(crate) fn read_page_as_it_is(&self, page: u64) -> Result<Vec<u8>> {
        let read = || self.begin_page_read(page)?.wait();
        self.check_page(page, read()?).or_else(|_| read())
    }

    /// Begins to read all records of a page, for [`check_page`](Self::check_page).
    ///
    /// # Errors
    /// `Corruption` if it is not there.
    pub(crate) fn begin_page_read(&self, page: u64) -> Result<Op<'static, Vec<u8>>> {
        let missing = || self.corruption(page, 0, "a page is missing");
        let facts = self.facts(page).ok_or_else(missing)?;
        Ok(match self.source(page).ok_or_else(missing)? {
            Source::Local(local) => {
                self.read_local(&local, 0, facts.used_bytes as usize, ReadMode::Await)
            }
            Source::Packed(packed) => packed.read_page(page, facts.used_bytes),
        })
    }

    /// Returns `bytes` if they match the page's length and checksum.
    ///
    /// # Errors
    /// `Corruption`.
    pub(crate) fn check_page(&self, page: u64, bytes: Vec<u8>) -> Result<Vec<u8>> {
        match self.facts(page) {
            Some(facts) if PageFacts::of(&bytes) == facts => Ok(bytes),
            _ => Err(self.corruption(page, 0, "a page does not match its checksum")),
        }
    }

    /// Returns a `Corruption` error for an offset in a page (in the object tier: in the page as it
    /// was before it was packed). In a compressed page it names the chunk.
    pub(crate) fn corruption(&self, page: u64, offset: u64, what: &'static str) -> Error {
        if let Some(packed) = self.read_state().packed.get(&self.segment_of(page)) {
            return Error::corruption("hybridlog.read", what, packed.path(), offset);
        }
        let path = join(&self.directory, &file_name(self.segment_of(page)));
        let offset = self.table(page).map_or(offset, |table| table.start_around(offset).1);
        Error::corruption("hybridlog.read", what, &path, self.offset_of(page) + offset)
    }

    /// Returns the length and the checksum of a page.
    pub(crate) fn facts(&self, page: u64) -> Option<PageFacts> {
        self.read_state().pages.get(&page).copied()
    }

    /// Returns the facts of the pages in `begin..end`.
    pub(crate) fn facts_between(&self, begin: u64, end: u64) -> Vec<(u64, PageFacts)> {
        self.read_state().pages.range(begin..end).map(|(page, facts)| (*page, *facts)).collect()
    }

    /// Returns `None` unless the page is local and compressed.
    pub(crate) fn table(&self, page: u64) -> Option<ChunkTable> {
        self.read_state().tables.get(&page).cloned()
    }

    pub(crate) fn tables(&self, pages: Range<u64>) -> ChunkTables {
        self.read_state().tables.range(pages).map(|(page, table)| (*page, table.clone())).collect()
    }

    /// Returns what the tables of all compressed pages take in memory, and in a checkpoint.
    pub(crate) fn table_bytes(&self) -> u64 {
        self.read_state().table_bytes
    }

    /// Returns the bytes that all pages take in their files and objects.
    pub(crate) fn stored_bytes(&self) -> u64 {
        let first_local = self.first_local_page();
        let state = self.read_state();
        let packed: u64 = state.packed.values().map(|it| it.facts().bytes).sum();
        packed + state.local_bytes(first_local..u64::MAX)
    }

    /// Returns the used bytes of all pages.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.read_state().used_bytes
    }

    /// Returns the page after the last one in the object tier, or 0.
    pub(crate) fn first_local_page(&self) -> u64 {
        let last = self.read_state().packed.keys().next_back().copied();
        last.map_or(0, |last| (last + 1) * self.layout.pages_per_segment)
    }

    /// Returns the numbers of the segments that have a local file.
    pub(crate) fn numbers(&self) -> Vec<u64> {
        self.read_state().files.keys().copied().collect()
    }

    /// Removes the files of which every page lies before `page`; objects are noted to be deleted.
    /// Blocks.
    ///
    /// # Errors
    /// `Io`; the file is removed at the next open.
    pub(crate) fn remove_before(&self, page: u64) -> Result<()> {
        let first_kept = self.segment_of(page);
        let removed: Vec<u64> = {
            let mut state = self.write_state();
            state.pages = state.pages.split_off(&page);
            state.used_bytes = sum_of_used_bytes(&state.pages);
            state.mappings = state.mappings.split_off(&first_kept);
            let kept = state.packed.split_off(&first_kept);
            for (number, packed) in std::mem::replace(&mut state.packed, kept) {
                if let Some(objects) = &self.objects {
                    let name = objects.name(number, packed.facts().identity);
                    state.unneeded.push((name, packed));
                }
            }
            let kept = state.files.split_off(&first_kept);
            let removed = std::mem::replace(&mut state.files, kept);
            state.unsynced.retain(|number, _| *number >= first_kept);
            state.prune_tables(self.layout);
            removed.into_keys().collect()
        };
        for number in removed {
            self.fs.remove_file(&join(&self.directory, &file_name(number)))?;
        }
        self.punch_before(page)
    }

    /// Returns the used bytes of the pages before `page`, and the bytes that
    /// [`remove_before`](Self::remove_before) would give back to the device.
    pub(crate) fn bytes_before(&self, page: u64) -> (u64, u64) {
        let state = self.read_state();
        let used = state.pages.range(..page).map(|(_, it)| u64::from(it.used_bytes)).sum();
        let freed_before = match self.is_punchable(&state, self.segment_of(page)) {
            true => page,
            false => self.pages_around(page).start,
        };
        (used, state.local_bytes(0..freed_before))
    }

    /// Whether pages may be punched out of a segment's file. With an object tier, a complete
    /// segment may be on its way there.
    fn is_punchable(&self, state: &State, segment: u64) -> bool {
        segment >= state.shared_before
            && !(self.objects.is_some() && self.is_complete(state, segment))
            && !self.lacks_punching.load(Ordering::Relaxed)
    }

    /// Frees the space of the pages before `page` in its own segment, if that file may change.
    /// Otherwise a store smaller than a segment could never free any.
    fn punch_before(&self, page: u64) -> Result<()> {
        let segment = self.segment_of(page);
        let is_new = self.first_page.fetch_max(page, Ordering::SeqCst) < page;
        let bytes = self.offset_of(page) - HEADER_BYTES;
        let file = {
            let state = self.read_state();
            state.files.get(&segment).filter(|_| self.is_punchable(&state, segment)).cloned()
        };
        let Some(file) = file.filter(|_| is_new && bytes > 0) else { return Ok(()) };
        match file.punch_hole(HEADER_BYTES, bytes).wait() {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                self.lacks_punching.store(true, Ordering::Relaxed);
                Ok(())
            }
            punched => punched,
        }
    }

    /// Whether a page was removed. A reader asks after its read, which may have returned zeros
    /// then.
    pub(crate) fn is_removed(&self, page: u64) -> bool {
        page < self.first_page.load(Ordering::SeqCst)
    }

    /// Returns the size of a segment in bytes, without its header.
    pub(crate) fn pages_bytes(&self) -> u64 {
        self.layout.pages_per_segment * self.layout.page_bytes
    }

    /// Returns whether all pages of a segment are written.
    pub(super) fn is_complete(&self, state: &State, segment: u64) -> bool {
        state.pages.contains_key(&((segment + 1) * self.layout.pages_per_segment - 1))
    }

    pub(super) fn read_state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn write_state(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

fn sum_of_used_bytes(pages: &BTreeMap<u64, PageFacts>) -> u64 {
    pages.values().map(|facts| u64::from(facts.used_bytes)).sum()
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use ferrokit_storage::sim::SimMachine;

    use super::*;

    const LAYOUT: Layout = Layout { page_bytes: 4096, pages_per_segment: 4, engine: 77 };

    #[test]
    fn pages_come_back_and_files_go_when_all_their_pages_did() {
        let machine = SimMachine::new(1);
        let fs = machine.host().fs;
        fs.create_dir_all("d").unwrap();
        let segments = Segments::new(Arc::clone(&fs), "d", LAYOUT).unwrap();
        for page in 1..10 {
            segments.write_page(page, vec![page as u8; 100 * page as usize]).unwrap();
        }
        let synced: Vec<_> = segments
            .begin_sync()
            .into_iter()
            .map(|(noted, sync)| {
                sync.wait().unwrap();
                noted
            })
            .collect();
        assert_eq!(synced.len(), 3);
        segments.write_page(10, vec![1; 8]).unwrap();
        segments.note_synced(&synced);
        assert_eq!(segments.begin_sync().len(), 1, "what was written since is to be synced");
        assert_eq!(segments.numbers(), [0, 1, 2]);
        let again: BTreeMap<u64, PageFacts> = segments.facts_between(4, 9).into_iter().collect();
        drop(segments);
        let segments =
            Segments::open(Arc::clone(&fs), "d", LAYOUT, again.clone(), (None, None)).unwrap();
        assert_eq!(segments.numbers(), [1, 2], "of the first no page is wanted");
        assert_eq!(segments.read_page(8).unwrap(), vec![8; 800]);
        assert_eq!(segments.read_page(9).unwrap_err().kind(), ErrorKind::Corruption);
        segments.remove_before(8).unwrap();
        assert_eq!(segments.numbers(), [2]);
        assert!(segments.read(4, 0, 1).is_none());
        drop(segments);
        let other = Layout { engine: 78, ..LAYOUT };
        let wanted: BTreeMap<_, _> = again.into_iter().filter(|(page, _)| *page == 8).collect();
        let error = Segments::open(fs, "d", other, wanted, (None, None)).err().unwrap();
        assert_eq!(error.kind(), ErrorKind::Corruption);
    }

    #[test]
    fn pages_are_punched_out_of_a_complete_segment_unless_its_file_is_shared() {
        for sharing in ["none", "link", "mapping", "earlier opening"] {
            let machine = SimMachine::new(1);
            let fs = machine.host().fs;
            fs.create_dir_all("d/backup").unwrap();
            let mut segments = Segments::new(Arc::clone(&fs), "d", LAYOUT).unwrap();
            for page in 4..8 {
                segments.write_page(page, vec![7; LAYOUT.page_bytes as usize]).unwrap();
            }
            match sharing {
                "link" => assert!(segments.link(1, "d/backup").unwrap().is_some()),
                "mapping" => segments.remap(8, u64::MAX),
                "earlier opening" => {
                    let pages = segments.facts_between(4, 8).into_iter().collect();
                    segments = Segments::open(fs, "d", LAYOUT, pages, (None, None)).unwrap();
                }
                _ => {}
            }
            let freed = if sharing == "none" { 2 * LAYOUT.page_bytes } else { 0 };
            assert_eq!(segments.bytes_before(6), (2 * LAYOUT.page_bytes, freed), "{sharing}");
            let before = machine.used_bytes();
            segments.remove_before(6).unwrap();
            assert_eq!(before - machine.used_bytes(), freed, "{sharing}");
        }
    }

    /// A late reader of a dropped page gets `None`, not zeros.
    #[test]
    fn a_page_that_was_given_up_is_gone_though_its_segment_is_mapped() {
        let machine = SimMachine::new(1);
        let fs = machine.host().fs;
        fs.create_dir_all("d").unwrap();
        let segments = Segments::new(fs, "d", LAYOUT).unwrap();
        for page in 4..9 {
            segments.write_page(page, vec![page as u8; 100]).unwrap();
        }
        segments.remap(8, u64::MAX);
        assert_eq!(segments.read_state().mappings.len(), 1);
        assert_eq!(segments.read(5, 0, 8).unwrap().wait().unwrap(), [5; 8]);
        segments.remove_before(6).unwrap();
        assert!(
            segments.read(5, 0, 8).is_none()
                && segments.read_record(5, 0, 8, ReadMode::Now).is_none()
        );
        assert_eq!(segments.read(6, 0, 8).unwrap().wait().unwrap(), [6; 8]);
    }
}
