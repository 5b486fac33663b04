//! [`Store`]: file operations in the log's directory. They block, so they are for recovery and
//! jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::sort;

use super::header::{BadHeader, FORMAT_VERSION, Opening, SEGMENT_HEADER_BYTES, SegmentHeader};
use super::segment::{Segment, Spare};
use crate::fs::{File, Fs, OpenMode};

/// The size of each write that fills a new file with zeros. Linux caches it as one group of pages.
/// Every later sync visits all blocks of such a group, and writes them all if the group is mapped.
const FILL_WRITE_BYTES: usize = 32 << 10;
/// So many zeros go to the device at a time. A sync of the log may have to wait behind them.
const FILL_BYTES: u64 = 256 << 10;

pub(super) struct Store {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) directory: String,
    pub(super) segment_bytes: u64,
    pub(super) next_spare: AtomicU64,
}

/// The size of a log's first segment, unless segments are smaller.
const FIRST_SEGMENT_BYTES: u64 = 16 << 10;

/// The log files found in the directory.
#[derive(Default)]
pub(super) struct Found {
    /// The start positions from the file names, sorted.
    pub(super) segments: Vec<u64>,
    pub(super) spares: Vec<u64>,
    /// The `next-` segments, begun before their predecessor was synced. Normally at most one.
    pub(super) successors: Vec<u64>,
}

impl Store {
    pub(super) fn segment_path(&self, start: u64) -> String {
        format!("{}/log-{start:016x}.log", self.directory)
    }

    pub(super) fn successor_path(&self, start: u64) -> String {
        format!("{}/next-{start:016x}.log", self.directory)
    }

    /// Returns the size of the first segment of a log, and of one on a full device.
    pub(super) fn first_segment_bytes(&self) -> u64 {
        FIRST_SEGMENT_BYTES.min(self.segment_bytes)
    }

    /// Returns a path that no spare file has.
    pub(super) fn new_spare_path(&self) -> String {
        self.spare_path(self.next_spare.fetch_add(1, Ordering::Relaxed))
    }

    fn spare_path(&self, number: u64) -> String {
        format!("{}/spare-{number}.log", self.directory)
    }

    pub(super) fn find(&self) -> Result<Found> {
        let mut found = Found::default();
        for entry in self.fs.list(&self.directory)? {
            let Some(stem) = entry.name.strip_suffix(".log") else { continue };
            let start_behind = |prefix| {
                let digits = stem.strip_prefix(prefix).filter(|digits| digits.len() == 16)?;
                u64::from_str_radix(digits, 16).ok()
            };
            if let Some(start) = start_behind("log-") {
                found.segments.push(start);
            } else if let Some(start) = start_behind("next-") {
                found.successors.push(start);
            } else if let Some(number) = stem.strip_prefix("spare-") {
                found.spares.extend(number.parse::<u64>().ok());
            }
        }
        sort::ascending(&mut found.segments);
        sort::ascending(&mut found.successors);
        Ok(found)
    }

    /// Opens an existing segment and checks its header.
    pub(super) fn open_segment(&self, start: u64) -> Result<Segment> {
        self.open_segment_at(self.segment_path(start), start)
    }

    /// Opens a successor that lacks its final name.
    pub(super) fn open_successor(&self, start: u64) -> Result<Segment> {
        self.open_segment_at(self.successor_path(start), start)
    }

    fn open_segment_at(&self, path: String, start: u64) -> Result<Segment> {
        let file = self.fs.open(&path, OpenMode::ReadWrite)?;
        let file_bytes = file.len()?;
        let head = file_bytes.min(SEGMENT_HEADER_BYTES as u64) as usize;
        let head = file.read_at(0, head).wait()?;
        let header = SegmentHeader::decode(&head).map_err(|bad| bad_header(bad, &path))?;
        if header.start != start {
            let bad = BadHeader::Damaged("the segment header is of another position");
            return Err(bad_header(bad, &path));
        }
        Ok(self.segment(&header, file_bytes, file))
    }

    /// Makes a file of the given size.
    pub(super) fn create_spare(&self, file_bytes: u64) -> Result<Spare> {
        let path = self.new_spare_path();
        let made = self.fs.open(&path, OpenMode::OpenOrCreate).and_then(|file| {
            file.allocate(0, file_bytes).wait()?;
            Ok(file)
        });
        match made {
            Ok(file) => Ok(Spare { path, file, file_bytes }),
            Err(error) => {
                // The file holds no records, so a failed removal is harmless.
                let _unneeded = self.fs.remove_file(&path);
                Err(error)
            }
        }
    }

    /// Removes a file that holds nothing; if that fails, the next open tries again.
    pub(super) fn discard_spare(&self, spare: &Spare) {
        if let Err(error) = self.fs.remove_file(&spare.path) {
            tracing::debug!(%error, "a spare log segment could not be removed");
        }
    }

    /// Writes one chunk of zeros into a spare file at `from`. Returns the next offset to fill, or
    /// `None` once the file is filled and synced.
    pub(super) fn fill_spare(&self, spare: &Spare, from: u64) -> Result<Option<u64>> {
        let len = FILL_BYTES.min(spare.file_bytes - from);
        if len == 0 {
            spare.file.sync_all().wait()?;
            return Ok(None);
        }
        let zeros = vec![0; FILL_WRITE_BYTES];
        for done in (0..len).step_by(FILL_WRITE_BYTES) {
            let count = FILL_WRITE_BYTES.min((len - done) as usize);
            spare.file.write_from(from + done, &zeros[..count])?;
        }
        spare.file.sync_data_now()?;
        Ok(Some(from + len))
    }

    /// Turns a spare file into the segment with this header, durably, replacing one of the same
    /// name.
    pub(super) fn become_segment(&self, spare: &Spare, header: SegmentHeader) -> Result<Segment> {
        let header = self.header_for(spare, header)?;
        spare.file.write_at(0, header.encode()).wait()?;
        // The name must never appear before the header that belongs to it.
        spare.file.sync_all().wait()?;
        let path = self.segment_path(header.start);
        self.fs.rename(&spare.path, &path)?;
        self.fs.sync_dir(&self.directory)?;
        let file = self.fs.open(&path, OpenMode::ReadWrite)?;
        Ok(self.segment(&header, spare.file_bytes, file))
    }

    /// Turns a spare file into the segment that follows `before` at `start`, before the earlier
    /// records are synced. The segment survives a process crash at once.
    /// [`name_successor`](Self::name_successor) must follow.
    pub(super) fn begin_successor(
        &self,
        spare: &Spare,
        start: u64,
        before: &Segment,
    ) -> Result<Segment> {
        // Nothing is known to be on the device.
        let header = SegmentHeader { start, synced_through: 0, ..before.header };
        let header = self.header_for(spare, header)?;
        spare.file.write_now(0, header.encode())?;
        let path = self.successor_path(start);
        self.fs.rename(&spare.path, &path)?;
        let file = self.fs.open(&path, OpenMode::ReadWrite)?;
        Ok(self.segment(&header, spare.file_bytes, file))
    }

    /// Gives a successor its final name. The caller must have synced all earlier records, because
    /// recovery takes the name as proof of that.
    pub(super) fn name_successor(&self, successor: &Arc<dyn File>, start: u64) -> Result<()> {
        // The name must never appear before the header that belongs to it.
        successor.sync_all().wait()?;
        // A crash must not restore the file's spare name beside the final name either.
        self.fs.sync_dir(&self.directory)?;
        self.fs.rename(&self.successor_path(start), &self.segment_path(start))?;
        self.fs.sync_dir(&self.directory)
    }

    /// Rewrites a header. A failed sync may have left it clean in the page cache, but not on the
    /// device.
    pub(super) fn write_header_again(&self, segment: &Segment) -> Result<()> {
        self.note_synced(segment, segment.header.synced_through)
    }

    /// Stores the synced position and the current boot id in a segment's header. The header fits
    /// one sector, so a crash leaves either the old or the new header.
    pub(super) fn note_synced(&self, segment: &Segment, synced_through: u64) -> Result<()> {
        let header = SegmentHeader { synced_through, boot: self.fs.boot_id(), ..segment.header };
        segment.file.write_from(0, &header.encode())
    }

    /// Notes that this opening has appended nothing to a closed log, so that the earlier closing
    /// frame still counts. If the note is lost, the log only takes a new history without need.
    pub(super) fn note_unused(&self, segment: &Segment) -> Result<()> {
        let opening = segment.header.opening.map(|opening| Opening { opened_at: 0, ..opening });
        segment.file.write_from(0, &SegmentHeader { opening, ..segment.header }.encode())
    }

    /// Completes a header with the facts of its file and of this boot.
    fn header_for(&self, spare: &Spare, header: SegmentHeader) -> Result<SegmentHeader> {
        let file = spare.file.identity()?;
        let opening = header.opening.map(|opening| Opening { file, ..opening });
        Ok(SegmentHeader { boot: self.fs.boot_id(), opening, ..header })
    }

    pub(super) fn segment(
        &self,
        header: &SegmentHeader,
        file_bytes: u64,
        file: Arc<dyn File>,
    ) -> Segment {
        let is_of_this_boot = header.boot.is_known() && header.boot == self.fs.boot_id();
        Segment { start: header.start, header: *header, file_bytes, file, is_of_this_boot }
    }

    /// Removes a successor that is not contiguous with the log.
    pub(super) fn discard_successor(&self, start: u64) -> Result<()> {
        self.fs.remove_file(&self.successor_path(start))
    }

    pub(super) fn open_spare(&self, number: u64) -> Result<Spare> {
        self.open_spare_at(self.spare_path(number))
    }

    pub(super) fn open_spare_at(&self, path: String) -> Result<Spare> {
        let file: Arc<dyn File> = self.fs.open(&path, OpenMode::ReadWrite)?;
        let file_bytes = file.len()?;
        Ok(Spare { path, file, file_bytes })
    }
}

pub(super) fn bad_header(bad: BadHeader, path: &str) -> Error {
    match bad {
        BadHeader::Damaged(what) => Error::corruption("log.open", what, path, 0),
        BadHeader::TooNew(version) => Error::new(
            ErrorKind::VersionTooNew,
            "log.open",
            format!(
                "the segment has format version {version}; this code knows up to {FORMAT_VERSION}"
            ),
        )
        .with_file(path),
    }
}
