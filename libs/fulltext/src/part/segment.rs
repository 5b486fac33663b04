//! An immutable inverted index in tantivy's format, with a row for each document.

use std::io::{self, Write};
use std::sync::{Arc, OnceLock};

use tantivy::directory::OwnedBytes;
use tantivy::postings::{SegmentPostings, TermInfo};
use tantivy::schema::IndexRecordOption;
use tantivy::termdict::TermDictionary;
use tantivy::{InvertedIndexReader, SegmentReader};

use super::sections::{DICTIONARY, EXTENSIONS, FIELD, POSITIONS, POSTINGS, Sections};
use super::{Doc, Row};
use crate::error::{Error, Result};
use crate::files::{CHUNK_BYTES, Folder, SegmentFile};
use crate::task::Pacer;

/// The end of a segment. The rows come first, and then the sections.
#[derive(Default)]
pub(crate) struct Trailer {
    pub(super) sections: [u64; EXTENSIONS.len()],
    pub(super) rows: u64,
    /// Pairs of a key and a document.
    pub(crate) records: u64,
    pub(crate) positions: u64,
}

impl Trailer {
    const BYTES: usize = (EXTENSIONS.len() + 3) * size_of::<u64>();

    pub(super) fn encode(&self) -> Vec<u8> {
        let numbers = self.sections.into_iter().chain([self.rows, self.records, self.positions]);
        numbers.flat_map(u64::to_le_bytes).collect()
    }

    fn decode(segment: &[u8]) -> Option<Self> {
        let (body, trailer) = segment.split_last_chunk::<{ Self::BYTES }>()?;
        let mut numbers = trailer.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        let mut next = || numbers.next().unwrap_or(0);
        let sections = std::array::from_fn(|_| next());
        let trailer = Self { sections, rows: next(), records: next(), positions: next() };
        let row_bytes = trailer.rows.checked_mul(Row::BYTES as u64)?;
        let total = sections.into_iter().try_fold(row_bytes, u64::checked_add)?;
        (total == body.len() as u64).then_some(trailer)
    }

    pub(crate) fn dictionary_bytes(&self) -> u64 {
        self.sections[DICTIONARY]
    }

    pub(crate) fn postings_bytes(&self) -> u64 {
        self.sections[POSTINGS]
    }

    pub(crate) fn positions_bytes(&self) -> u64 {
        self.sections[POSITIONS]
    }
}

pub(crate) struct Segment {
    bytes: OwnedBytes,
    rows: OwnedBytes,
    inverted: Arc<InvertedIndexReader>,
    /// The file that is mapped, or the copy that a save has made of a segment in memory.
    file: OnceLock<Arc<SegmentFile>>,
    pub(crate) is_mapped: bool,
    pub(crate) checksum: u32,
    pub(crate) trailer: Trailer,
}

impl Segment {
    /// Opens bytes that are known to have this checksum. tantivy trusts what it reads.
    pub(super) fn open(
        bytes: OwnedBytes,
        checksum: u32,
        file: Option<SegmentFile>,
    ) -> Result<Self> {
        let trailer = Trailer::decode(&bytes).ok_or(Error::Damaged("a wrong trailer"))?;
        let (rows, mut rest) = bytes.clone().split(trailer.rows as usize * Row::BYTES);
        let mut sections = Sections::default();
        for length in trailer.sections {
            sections.readable.push(rest.slice(0..length as usize));
            rest.advance(length as usize);
        }
        let reader = SegmentReader::open(&sections.into_segment()?).map_err(Error::other)?;
        Ok(Self {
            bytes,
            rows,
            inverted: reader.inverted_index(FIELD).map_err(Error::other)?,
            is_mapped: file.is_some(),
            file: file.map(Arc::new).map(OnceLock::from).unwrap_or_default(),
            checksum,
            trailer,
        })
    }

    pub(crate) async fn load(file: SegmentFile, checksum: u32, pacer: &mut Pacer) -> Result<Self> {
        let bytes = file.map()?;
        let mut found = 0;
        for chunk in bytes.chunks(CHUNK_BYTES) {
            found = crc32c::crc32c_append(found, chunk);
            pacer.end_turn().await;
        }
        if found != checksum {
            return Err(Error::Damaged("a segment has a wrong checksum"));
        }
        Self::open(bytes, checksum, Some(file))
    }

    /// Sees to it that a durable file has the segment.
    pub(crate) async fn save(
        &self,
        folder: &Folder,
        pacer: &mut Pacer,
    ) -> Result<Arc<SegmentFile>> {
        if let Some(handle) = self.file.get() {
            handle.sync()?;
            return Ok(Arc::clone(handle));
        }
        let (handle, mut file) = folder.create()?;
        for chunk in self.bytes.chunks(CHUNK_BYTES) {
            file.write_all(chunk)?;
            pacer.end_turn().await;
        }
        handle.sync()?;
        Ok(Arc::clone(self.file.get_or_init(|| Arc::new(handle))))
    }

    pub(crate) fn file(&self) -> Option<&Arc<SegmentFile>> {
        self.file.get()
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn dictionary(&self) -> &TermDictionary {
        self.inverted.terms()
    }

    pub(crate) fn postings(
        &self,
        place: &TermInfo,
        with_positions: bool,
    ) -> io::Result<SegmentPostings> {
        let option = if with_positions {
            IndexRecordOption::WithFreqsAndPositions
        } else {
            IndexRecordOption::WithFreqs
        };
        self.inverted.read_postings_from_terminfo(place, option)
    }

    pub(super) fn len(&self) -> u32 {
        self.rows().len() as u32
    }

    #[inline]
    pub(super) fn row(&self, doc: Doc) -> Row {
        Row::decode(&self.rows()[doc as usize])
    }

    pub(super) fn first_from(&self, id: u32) -> Doc {
        self.rows().partition_point(|row| Row::decode(row).id < id) as Doc
    }

    #[inline]
    fn rows(&self) -> &[[u8; Row::BYTES]] {
        self.rows.as_slice().as_chunks().0
    }
}
