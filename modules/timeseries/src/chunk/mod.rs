//! Chunks: runs of samples that are compressed together.
//!
//! ```text
//! key   = start (8, big-endian)
//! value = count (2) end (8) codes
//! ```

mod bits;
mod coder;
mod numbers;
#[cfg(test)]
mod tests;

use ferrokit_module::{Result, require};

pub(crate) use self::bits::BitReader;
pub(crate) use self::coder::Coder;
use crate::errors::DAMAGED;
use crate::fields::{Fields, Put};
use crate::options::{Encoding, Settings};
use crate::sample::Sample;

/// The most bytes of codes. Four chunks fill a page of the tree, and a late sample rewrites little.
pub(crate) const BYTES_MAX: usize = 480;

/// The most bytes of codes in a new chunk of a series.
pub(crate) fn capacity(settings: &Settings) -> usize {
    BYTES_MAX.min(settings.chunk_size as usize)
}

/// A chunk, as it is stored.
#[derive(Clone, Copy)]
pub(crate) struct Chunk<'a> {
    /// The first timestamp.
    pub(crate) start: u64,
    /// The last timestamp.
    pub(crate) end: u64,
    pub(crate) count: u16,
    pub(crate) codes: &'a [u8],
}

impl<'a> Chunk<'a> {
    pub(crate) fn parse(key: &[u8], value: &'a [u8]) -> Option<Self> {
        let mut fields = Fields(value);
        let start = u64::from_be_bytes(key.try_into().ok()?);
        let chunk = Self { start, count: fields.u16()?, end: fields.u64()?, codes: fields.0 };
        (chunk.count > 0 && chunk.codes.len() <= BYTES_MAX).then_some(chunk)
    }

    pub(crate) fn value(&self) -> Vec<u8> {
        let mut value = Vec::with_capacity(10 + self.codes.len());
        value.put(&self.count.to_le_bytes());
        value.put_u64(self.end);
        value.put(self.codes);
        value
    }

    /// Appends the samples, and returns the coder that has written them.
    pub(crate) fn decode(&self, encoding: Encoding, samples: &mut Vec<Sample>) -> Result<Coder> {
        let coder = Coder::decode(self.start, self.count, encoding, self.codes, samples);
        let coder = coder.ok_or(DAMAGED)?;
        require(coder.end == self.end, DAMAGED)?;
        Ok(coder)
    }
}

/// A chunk that takes further samples.
#[derive(Clone, Default)]
pub(crate) struct OpenChunk {
    pub(crate) coder: Coder,
    /// The codes, and then zeros. Codes that fit into these are written in place.
    pub(crate) buffer: Vec<u8>,
}

impl OpenChunk {
    const BUFFER_BYTES_MIN: usize = 32;

    /// Adds a sample that is later than all others. Returns `false` if it does not fit, which no
    /// first sample does.
    pub(crate) fn push(&mut self, sample: Sample, settings: &Settings) -> bool {
        let offset = self.coder.next_byte();
        let mut coder = self.coder;
        let code = coder.encode(sample, settings.encoding);
        if coder.len() > capacity(settings) {
            return false;
        }
        if coder.len() > self.buffer.len() {
            let len = coder.len().next_power_of_two().max(Self::BUFFER_BYTES_MIN);
            self.buffer.resize(len.min(capacity(settings)), 0);
        }
        let rest = &mut self.buffer[offset..];
        code.with_bytes(rest[0], |bytes| rest[..bytes.len()].copy_from_slice(bytes));
        self.coder = coder;
        true
    }

    /// Removes the samples, and keeps the buffer.
    pub(crate) fn clear(&mut self) {
        self.coder = Coder::default();
        self.buffer.fill(0);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.coder.count == 0
    }

    pub(crate) fn as_chunk(&self) -> Chunk<'_> {
        let Coder { start, end, count, .. } = self.coder;
        Chunk { start, end, count, codes: &self.buffer[..self.coder.len()] }
    }
}

/// Encodes samples as chunks of about equal lengths, which leaves room for more late samples.
pub(crate) fn encode_evenly(samples: &[Sample], settings: &Settings) -> Vec<OpenChunk> {
    let mut chunks = Vec::new();
    let mut parts = vec![samples];
    while let Some(part) = parts.pop() {
        let mut chunk = OpenChunk::default();
        if !part.iter().all(|sample| chunk.push(*sample, settings)) {
            let (earlier, later) = part.split_at(part.len() / 2);
            parts.extend([later, earlier]);
        } else if !chunk.is_empty() {
            chunks.push(chunk);
        }
    }
    chunks
}
