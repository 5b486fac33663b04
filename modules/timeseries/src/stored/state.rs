//! [`State`]: all of a series but its labels and its sealed chunks.
//!
//! ```text
//! state = header links (a string) buffer
//! ```

use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{Result, require};

use super::header::{Header, StateParts};
use super::links::Links;
use crate::chunk::OpenChunk;
use crate::errors::{DAMAGED, NO_SUCH_KEY};
use crate::fields::Put;
use crate::options::Settings;
use crate::sample::Sample;

/// A copy of the state of a series.
pub(crate) struct State {
    /// Its coder is that of the stored state. `open` has the current one.
    pub(crate) header: Header,
    pub(crate) links: Links,
    /// The samples between the tree and the newest one.
    pub(crate) open: OpenChunk,
}

impl State {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { header: Header::new(settings), links: Links::default(), open: OpenChunk::default() }
    }

    /// Fails if the key is absent.
    pub(crate) fn of(value: &ValueReader<'_>) -> Result<Self> {
        require(value.exists(), NO_SUCH_KEY)?;
        Self::parse(value.state()).ok_or(DAMAGED)
    }

    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let StateParts { header, links, buffer } = StateParts::split(bytes)?;
        let open = OpenChunk { coder: header.coder, buffer: buffer.to_vec() };
        Some(Self { header, links: Links::parse(links)?, open })
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let links = self.links.encode();
        let mut out = Vec::with_capacity(StateParts::LINKS + links.len() + self.open.buffer.len());
        Header { coder: self.open.coder, ..self.header }.put(&mut out);
        out.put_string(&links);
        out.put(&self.open.buffer);
        out
    }

    /// Adds a sample that is later than all others.
    pub(super) async fn append(
        &mut self,
        value: &mut ValueWriter<'_>,
        sample: Sample,
    ) -> Result<()> {
        match self.header.newest.replace(sample) {
            Some(previous) => self.push(value, previous).await,
            None => Ok(()),
        }
    }

    /// Adds a sample to the open chunk, which is sealed first if it is full.
    pub(super) async fn push(&mut self, value: &mut ValueWriter<'_>, sample: Sample) -> Result<()> {
        let Self { header, open, .. } = self;
        while !open.push(sample, &header.settings) {
            let chunk = open.as_chunk();
            value.tree_put(&chunk.start.to_be_bytes(), &chunk.value()).await?;
            header.sealed_samples += u64::from(chunk.count);
            header.oldest_end = header.oldest_end.min(chunk.end);
            open.clear();
        }
        Ok(())
    }

    pub(crate) fn open_samples(&self) -> Result<Vec<Sample>> {
        let mut samples = Vec::new();
        self.open.as_chunk().decode(self.header.settings.encoding, &mut samples)?;
        Ok(samples)
    }

    /// Whether no sealed chunk has a sample from this time on.
    pub(crate) fn is_behind_tree(&self, timestamp: u64) -> bool {
        let first_unsealed = match self.open.is_empty() {
            true => self.header.newest.map_or(0, |newest| newest.timestamp),
            false => self.open.coder.start,
        };
        self.header.sealed_samples == 0 || timestamp >= first_unsealed
    }
}
