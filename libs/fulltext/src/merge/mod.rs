//! Merges parts into one segment, without their deleted documents.

mod policy;
mod sources;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::fmt;
use std::sync::Arc;

pub(crate) use policy::{choose, is_closed_buffer};
use sources::{DROPPED, Reader, Source};

use crate::error::Result;
use crate::files::Folder;
use crate::part::{Doc, END, KeyWriter, Part, Segment, SegmentWriter};
use crate::task::Pacer;

/// The outcome of a merge, for [`Index::install`](crate::Index::install).
///
/// It holds the parts that were merged. Dropping it frees their memory and files.
pub struct Merged {
    /// As they were when the merge began. No other merge takes them while this lives.
    pub(crate) inputs: Arc<Vec<Part>>,
    /// None if all documents were deleted.
    pub(crate) output: Option<Arc<Segment>>,
}

impl fmt::Debug for Merged {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Merged").finish_non_exhaustive()
    }
}

/// Writes the segment to the folder, or to memory if there is none.
pub(crate) async fn merge(
    parts: &[Part],
    folder: Option<&Folder>,
    pacer: &mut Pacer,
) -> Result<Option<Arc<Segment>>> {
    if parts.iter().all(|part| part.live() == 0) {
        return Ok(None);
    }
    let mut writer = SegmentWriter::new(folder)?;
    let numbers = merge_rows(parts, &mut writer, pacer).await?;
    let mut keys = writer.keys()?;
    merge_keys(Source::all(parts, &numbers)?, &mut keys, pacer).await?;
    keys.finish()?;
    Ok(Some(Arc::new(writer.finish(pacer).await?)))
}

/// Writes the live rows by id. Returns the new number of each document of each part.
async fn merge_rows(
    parts: &[Part],
    writer: &mut SegmentWriter,
    pacer: &mut Pacer,
) -> Result<Vec<Vec<Doc>>> {
    let mut numbers: Vec<Vec<Doc>> =
        parts.iter().map(|part| Vec::with_capacity(part.len() as usize)).collect();
    let entry = |index: usize, doc: Doc| {
        (doc < parts[index].len()).then(|| Reverse((parts[index].row(doc).id, index, doc)))
    };
    let mut queue: BinaryHeap<_> = (0..parts.len()).filter_map(|index| entry(index, 0)).collect();
    while let Some(Reverse((_, index, doc))) = queue.pop() {
        let part = &parts[index];
        let is_live = !part.deleted.contains(doc);
        numbers[index].push(if is_live { writer.add_row(part.row(doc))? } else { DROPPED });
        queue.extend(entry(index, doc + 1));
        pacer.spend(5).await;
    }
    Ok(numbers)
}

async fn merge_keys(
    mut sources: Vec<Source<'_>>,
    writer: &mut KeyWriter<'_>,
    pacer: &mut Pacer,
) -> Result<()> {
    let mut queue = BinaryHeap::with_capacity(sources.len());
    for (index, source) in sources.iter_mut().enumerate() {
        let mut key = Vec::new();
        if source.next_key(&mut key) {
            queue.push(Reverse((key, index)));
        }
    }
    let mut key = Vec::new();
    let mut postings = PostingsMerger::default();
    while let Some(Reverse((lowest, _))) = queue.peek() {
        key.clone_from(lowest);
        while let Some(mut head) = queue.peek_mut().filter(|head| head.0.0 == key) {
            let Reverse((next_key, index)) = &mut *head;
            postings.add(sources[*index].reader()?);
            if !sources[*index].next_key(next_key) {
                PeekMut::pop(head);
            }
        }
        pacer.spend(50 + 20 * postings.readers.len()).await;
        postings.write(&key, writer, pacer).await?;
    }
    Ok(())
}

/// Merges the postings of one key at a time.
#[derive(Default)]
struct PostingsMerger<'a> {
    readers: Vec<Reader<'a>>,
    queue: BinaryHeap<Reverse<(Doc, usize)>>,
    positions: Vec<u32>,
}

impl<'a> PostingsMerger<'a> {
    fn add(&mut self, reader: Reader<'a>) {
        self.queue.push(Reverse((reader.turn(), self.readers.len())));
        self.readers.push(reader);
    }

    async fn write(
        &mut self,
        key: &[u8],
        writer: &mut KeyWriter<'_>,
        pacer: &mut Pacer,
    ) -> Result<()> {
        while let Some(mut head) = self.queue.peek_mut() {
            let Reverse((turn, index)) = &mut *head;
            let reader = &mut self.readers[*index];
            if let Some((doc, positions)) = reader.take(&mut self.positions) {
                writer.add(key, doc, positions)?;
            }
            *turn = reader.turn();
            if *turn == END {
                PeekMut::pop(head);
            }
            pacer.spend(5 + self.positions.len() / 8).await;
        }
        self.readers.clear();
        Ok(writer.end_key()?)
    }
}
