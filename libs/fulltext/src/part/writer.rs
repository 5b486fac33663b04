//! Writes a segment: first the rows, then the keys in order.

use std::io::{self, Write};

use tantivy::columnar::ColumnarWriter;
use tantivy::directory::{CompositeWrite, TerminatingWrite};
use tantivy::index::SegmentComponent;
use tantivy::postings::{FieldSerializer, InvertedIndexSerializer};

use super::sections::{EXTENSIONS, FIELD, POSITIONS, Sections, SharedSpool};
use super::segment::Trailer;
use super::{Doc, Row, Segment};
use crate::error::{Error, Result};
use crate::files::{CHUNK_BYTES, Folder, Spool};
use crate::task::Pacer;

pub(crate) struct SegmentWriter {
    output: Output,
    /// tantivy writes its sections side by side. They are appended to the output at the end.
    sections: Vec<SharedSpool>,
    serializer: InvertedIndexSerializer,
    trailer: Trailer,
}

impl SegmentWriter {
    /// Writes to a file in the folder, or to memory if there is none.
    pub(crate) fn new(folder: Option<&Folder>) -> Result<Self> {
        let sections = (0..EXTENSIONS.len())
            .map(|section| Spool::new(folder.filter(|_| section <= POSITIONS)))
            .map(|spool| spool.map(SharedSpool::new))
            .collect::<io::Result<Vec<_>>>()?;
        let directory = Sections { writable: sections.clone(), readable: Vec::new() };
        let segment = directory.into_segment()?;
        write_unused_sections(&segment)?;
        Ok(Self {
            output: Output { spool: Spool::new(folder)?, checksum: 0 },
            sections,
            serializer: InvertedIndexSerializer::open(&segment).map_err(Error::other)?,
            trailer: Trailer::default(),
        })
    }

    /// Adds a document, whose id is above all earlier ones.
    pub(crate) fn add_row(&mut self, row: Row) -> io::Result<Doc> {
        let doc = self.trailer.rows as Doc;
        self.output.append(row.encode().as_flattened())?;
        self.trailer.rows += 1;
        Ok(doc)
    }

    pub(crate) fn keys(&mut self) -> io::Result<KeyWriter<'_>> {
        let serializer = self.serializer.new_field(FIELD, 0, None)?;
        Ok(KeyWriter { serializer, trailer: &mut self.trailer, in_key: false, gaps: Vec::new() })
    }

    pub(crate) async fn finish(mut self, pacer: &mut Pacer) -> Result<Segment> {
        self.serializer.close()?;
        for (section, length) in self.sections.iter().zip(&mut self.trailer.sections) {
            let (bytes, _scratch_file) = section.take().finish()?;
            *length = bytes.len() as u64;
            for chunk in bytes.chunks(CHUNK_BYTES) {
                self.output.append(chunk)?;
                pacer.end_turn().await;
            }
        }
        self.output.append(&self.trailer.encode())?;
        let (bytes, file) = self.output.spool.finish()?;
        Segment::open(bytes, self.output.checksum, file)
    }
}

fn write_unused_sections(segment: &tantivy::Segment) -> Result<()> {
    let open = |component| segment.open_write(component).map_err(Error::other);
    open(SegmentComponent::Store)?.terminate()?;
    CompositeWrite::wrap(open(SegmentComponent::FieldNorms)?).close()?;
    let mut columns = open(SegmentComponent::FastFields)?;
    ColumnarWriter::default().serialize(0, None, &mut columns)?;
    Ok(columns.terminate()?)
}

struct Output {
    spool: Spool,
    checksum: u32,
}

impl Output {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        self.spool.write_all(bytes)
    }
}

pub(crate) struct KeyWriter<'a> {
    serializer: FieldSerializer<'a>,
    trailer: &'a mut Trailer,
    in_key: bool,
    gaps: Vec<u32>,
}

impl KeyWriter<'_> {
    /// Adds the next document of the current key. A key that gets none is not written.
    pub(crate) fn add(&mut self, key: &[u8], doc: Doc, positions: &[u32]) -> io::Result<()> {
        if !self.in_key {
            // The count of documents only serves bounds of scores, which are not written.
            self.serializer.new_term(key, 0, true)?;
            self.in_key = true;
        }
        let mut previous = 0;
        let gaps = positions.iter().map(|&next| next - std::mem::replace(&mut previous, next));
        self.gaps.clear();
        self.gaps.extend(gaps);
        self.serializer.write_doc(doc, positions.len() as u32, &self.gaps);
        self.trailer.records += 1;
        self.trailer.positions += positions.len() as u64;
        Ok(())
    }

    pub(crate) fn end_key(&mut self) -> io::Result<()> {
        self.in_key = false;
        self.serializer.close_term()
    }

    pub(crate) fn finish(self) -> io::Result<()> {
        self.serializer.close()
    }
}
