//! Messages as a stream of bytes. A message is cut into blocks, each with a checksum that covers its
//! place in the stream.
//!
//! ```text
//! block = length (4, little-endian; the highest bit: more of the message follows) stored block
//! ```

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_storage::codec::{BlockCodec, BlockContext, Compression};

const BLOCK_BYTES_MAX: usize = 512 << 10;
const HAS_MORE: u32 = 1 << 31;
const LENGTH_BYTES: usize = 4;

fn context(offset: u64) -> BlockContext<'static> {
    BlockContext { file: "the replication stream", file_id: 0, offset }
}

/// Frames the messages of one direction.
pub(crate) struct Framer {
    codec: BlockCodec,
    offset: u64,
    /// What has to be sent.
    pub(crate) output: Vec<u8>,
}

impl Framer {
    pub(crate) fn new() -> Result<Self> {
        let codec = BlockCodec::new(Compression::None, BLOCK_BYTES_MAX)?;
        Ok(Self { codec, offset: 0, output: Vec::new() })
    }

    /// Compresses all later messages.
    pub(crate) fn compress(&mut self) -> Result<()> {
        let strong = BlockCodec::new(Compression::Zstd(1), BLOCK_BYTES_MAX);
        self.codec = strong.or_else(|_| BlockCodec::new(Compression::Lz4, BLOCK_BYTES_MAX))?;
        Ok(())
    }

    pub(crate) fn push(&mut self, message: &[u8]) -> Result<()> {
        let mut blocks = message.chunks(BLOCK_BYTES_MAX).peekable();
        while let Some(block) = blocks.next() {
            let start = self.output.len();
            self.output.extend_from_slice(&[0; LENGTH_BYTES]);
            self.codec.encode(context(self.offset), block, &mut self.output)?;
            let len = self.output.len() - start - LENGTH_BYTES;
            let more = if blocks.peek().is_some() { HAS_MORE } else { 0 };
            self.output[start..][..LENGTH_BYTES]
                .copy_from_slice(&(len as u32 | more).to_le_bytes());
            self.offset += len as u64;
        }
        Ok(())
    }
}

/// Takes the messages of one direction. Its memory grows only with the blocks that have arrived.
pub struct Deframer {
    codec: BlockCodec,
    offset: u64,
    message: Vec<u8>,
    message_bytes_max: usize,
}

impl Deframer {
    pub fn new(message_bytes_max: usize) -> Result<Self> {
        let codec = BlockCodec::new(Compression::None, BLOCK_BYTES_MAX.min(message_bytes_max))?;
        Ok(Self { codec, offset: 0, message: Vec::new(), message_bytes_max })
    }

    /// Takes whole blocks from the front of `input`, until a message is complete.
    ///
    /// # Errors
    /// `Corruption`.
    pub fn next(&mut self, input: &mut &[u8]) -> Result<Option<Vec<u8>>> {
        let too_long = || Error::new(ErrorKind::Corruption, "replication", "a message is too long");
        while let Some((length, rest)) = input.split_first_chunk() {
            let length = u32::from_le_bytes(*length);
            let len = (length & !HAS_MORE) as usize;
            if len > BLOCK_BYTES_MAX.min(self.message_bytes_max) + self.codec.overhead_bytes() {
                return Err(too_long());
            }
            let Some((stored, rest)) = rest.split_at_checked(len) else { break };
            let block = self.codec.decode(context(self.offset), stored)?;
            *input = rest;
            self.offset += len as u64;
            if self.message.len() + block.len() > self.message_bytes_max {
                return Err(too_long());
            }
            if self.message.is_empty() {
                self.message = block;
            } else {
                self.message.extend_from_slice(&block);
            }
            if length & HAS_MORE == 0 {
                return Ok(Some(std::mem::take(&mut self.message)));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_that_is_lost_repeated_or_changed_is_noticed() {
        let mut framer = Framer::new().unwrap();
        framer.push(b"one").unwrap();
        let first = std::mem::take(&mut framer.output);
        framer.compress().unwrap();
        let long = vec![7; 3 * BLOCK_BYTES_MAX];
        framer.push(&long).unwrap();
        let second = framer.output;
        assert!(second.len() < long.len() / 100);
        let all = |stream: Vec<u8>, bytes_max| {
            let mut deframer = Deframer::new(bytes_max).unwrap();
            let mut input = stream.as_slice();
            std::iter::from_fn(|| deframer.next(&mut input).transpose()).collect::<Result<Vec<_>>>()
        };
        let whole = [&first[..], &second].concat();
        assert_eq!(all(whole.clone(), long.len()).unwrap(), [b"one".to_vec(), long.clone()]);
        assert!(all(whole, long.len() - 1).is_err());
        assert!(all(second, usize::MAX).is_err());
        assert!(all(first.repeat(2), usize::MAX).is_err());
        let mut changed = first;
        changed[9] ^= 1;
        assert!(all(changed, usize::MAX).is_err());
    }
}
