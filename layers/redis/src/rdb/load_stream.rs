//! Reads a stream from a file: node by node, and then each pending entry by itself.

use super::file_input::FileInput;
use super::load_value::{Failure, ValueLoader};
use super::report::{PROGRESS_BYTES, SkipReason};
use crate::collection::{ADDED_AT_ONCE, Collection};
use crate::datatypes::streams::StreamEntry;
use crate::datatypes::streams::transfer::{self, Counters, Holder};
use crate::dump::budget::Budget;
use crate::dump::source::{STRING_BYTES_MAX, Source};
use crate::dump::stream::{NodeReader, Revision, group, producers, take_raw_id};
use crate::dump::{DumpError, require};

/// Fills an empty stream. If the store cannot hold it, reads past the rest and returns why.
pub(super) async fn fill(
    loader: &mut ValueLoader<'_>,
    stream: &mut Collection<'_>,
    revision: Revision,
) -> Result<Option<SkipReason>, Failure> {
    let bytes_max = loader.store.string_bytes_max();
    let mut nodes = NodeReader::begin(&mut loader.input)?;
    let mut entries = Vec::new();
    let mut held = 0;
    while nodes.read(&mut loader.input, None, &mut entries)? {
        if entries.iter().any(|entry| bytes_of(entry) > bytes_max) {
            skip_rest(&mut loader.input, nodes, revision)?;
            return Ok(Some(SkipReason::ValueTooLong(bytes_max)));
        }
        transfer::append(stream, &entries).await?;
        entries.clear();
        // Asking for the engine's limit costs more than a small node.
        if stream.stored_bytes() >= held + PROGRESS_BYTES as usize {
            stream.write_ahead().await?;
            held = stream.stored_bytes();
        }
        loader.tell_progress(PROGRESS_BYTES);
    }
    let input = &mut loader.input;
    let counters = nodes.finish(input, revision)?;
    counters.save(stream)?;
    let mut groups = GroupLoader { input, stream, revision, bytes_max, added: 0 };
    for _ in 0..groups.input.number()? {
        groups.load_group(&counters).await?;
    }
    let mut budget = Budget::without_total(bytes_max);
    if let Some(idempotence) = producers::read(&mut loader.input, &mut budget, revision)? {
        idempotence.import(stream).await?;
    }
    Ok(None)
}

fn bytes_of(entry: &StreamEntry) -> usize {
    entry.fields.iter().map(|(name, value)| name.len() + value.len()).sum()
}

struct GroupLoader<'l, 'i, 'c> {
    input: &'l mut FileInput<'i>,
    stream: &'l mut Collection<'c>,
    revision: Revision,
    /// The longest name.
    bytes_max: usize,
    added: usize,
}

impl GroupLoader<'_, '_, '_> {
    async fn load_group(&mut self, counters: &Counters) -> Result<(), Failure> {
        let start = group::read_start(self.input, self.bytes_max, self.revision, counters)?;
        let group = Holder::add_group(self.stream, &start).await?.ok_or(Failure::Malformed)?;
        self.count_addition().await?;
        let pending = self.input.number()?;
        for _ in 0..pending {
            group.add_pending(self.stream, group::read_delivery(self.input)?).await?;
            self.count_addition().await?;
        }
        let mut owned = 0;
        for _ in 0..self.input.number()? {
            let start = group::read_consumer_start(self.input, self.bytes_max, self.revision)?;
            require(group.consumer(self.stream, &start.name).await?.is_none())?;
            let consumer = group.add_consumer(self.stream, &start).await?;
            self.count_addition().await?;
            let count = self.input.number()?;
            self.hand_over(consumer, count).await?;
            owned += count;
        }
        let released =
            if self.revision >= Revision::WithReleased { self.input.number()? } else { 0 };
        self.hand_over(group, released).await?;
        // An entry is taken at most once, so this also finds an id that was pending twice.
        Ok(require(owned + released == pending)?)
    }

    /// Reads ids, and gives these pending entries to a consumer, or back to their group.
    async fn hand_over(&mut self, consumer: Holder, count: u64) -> Result<(), Failure> {
        for _ in 0..count {
            require(consumer.take(self.stream, take_raw_id(self.input)?).await?)?;
            self.count_addition().await?;
        }
        Ok(())
    }

    async fn count_addition(&mut self) -> Result<(), Failure> {
        self.added += 1;
        if self.added.is_multiple_of(ADDED_AT_ONCE) {
            self.stream.write_ahead().await?;
        }
        Ok(())
    }
}

/// Reads past a stream.
pub(super) fn skip(input: &mut FileInput<'_>, revision: Revision) -> Result<(), DumpError> {
    let nodes = NodeReader::begin(input)?;
    skip_rest(input, nodes, revision)
}

fn skip_rest(
    input: &mut FileInput<'_>,
    mut nodes: NodeReader,
    revision: Revision,
) -> Result<(), DumpError> {
    while nodes.read(input, None, &mut Vec::new())? {}
    let counters = nodes.finish(input, revision)?;
    for _ in 0..input.number()? {
        group::read_start(input, STRING_BYTES_MAX, revision, &counters)?;
        for _ in 0..input.number()? {
            group::read_delivery(input)?;
        }
        for _ in 0..input.number()? {
            group::read_consumer_start(input, STRING_BYTES_MAX, revision)?;
            skip_ids(input)?;
        }
        if revision >= Revision::WithReleased {
            skip_ids(input)?;
        }
    }
    producers::read(input, &mut Budget::without_total(STRING_BYTES_MAX), revision).map(drop)
}

fn skip_ids(input: &mut FileInput<'_>) -> Result<(), DumpError> {
    (0..input.number()?).try_for_each(|_| take_raw_id(input).map(drop))
}
