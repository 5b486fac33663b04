//! Messages as a stream of bytes.
//!
//! ```text
//! stream = "fkregion" version (1) frame*
//! frame  = length (4, little-endian; the highest bit: more of the message follows) stored block
//! ```
//!
//! The checksum of a block covers its place in the stream. Memory grows only with the blocks that
//! have arrived.

use std::sync::Arc;
use std::time::Duration;

use ferrokit_storage::codec::{BlockCodec, BlockContext, Compression};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::time::timeout;

use super::Stream;
use super::message::Message;
use crate::Result;
use crate::state::wire::Wire;
use crate::state::{Local, failure};

/// A link that is silent for this long is broken.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// The longest message that has no keys.
pub(super) const CONTROL_BYTES_MAX: usize = 1 << 20;

const SILENT: &str = "the other server does not answer";
const PREAMBLE: &[u8; 9] = b"fkregion\x01";
const BLOCK_BYTES_MAX: usize = 512 << 10;
/// Compression gains nothing on shorter blocks.
const COMPRESSED_BYTES_MIN: usize = 256;
const HAS_MORE: u32 = 1 << 31;
const LENGTH_BYTES: usize = 4;

/// Both directions of a stream. After an error or a cancelled call, one can only be closed.
pub(super) struct Connection {
    pub(super) input: Input,
    pub(super) output: Output,
}

pub(super) struct Input {
    stream: BufReader<ReadHalf<Box<dyn Stream>>>,
    pub(super) silence_max: Duration,
    codec: BlockCodec,
    offset: u64,
    counted: Option<Arc<Local>>,
}

pub(super) struct Output {
    stream: WriteHalf<Box<dyn Stream>>,
    plain: BlockCodec,
    compressed: BlockCodec,
    /// Whether a message was sent only in part.
    is_torn: bool,
    offset: u64,
    counted: Option<Arc<Local>>,
}

impl Connection {
    /// `counted` gets the numbers of bytes.
    pub(super) fn new(stream: Box<dyn Stream>, counted: Option<Arc<Local>>) -> Result<Self> {
        let codec = |compression| BlockCodec::new(compression, BLOCK_BYTES_MAX);
        let (reading, writing) = tokio::io::split(stream);
        let input = Input {
            stream: BufReader::new(reading),
            silence_max: SILENCE_MAX,
            codec: codec(Compression::None)?,
            offset: 0,
            counted: counted.clone(),
        };
        let output = Output {
            stream: writing,
            plain: codec(Compression::None)?,
            compressed: codec(Compression::Zstd(1)).or_else(|_| codec(Compression::Lz4))?,
            is_torn: false,
            offset: 0,
            counted,
        };
        Ok(Self { input, output })
    }

    /// Sends a message of a handshake.
    pub(super) async fn send(&mut self, message: &Message) -> Result<()> {
        in_time(self.output.send(message, false)).await
    }

    /// Receives a message of a handshake.
    pub(super) async fn receive(&mut self) -> Result<Message> {
        self.input.receive(CONTROL_BYTES_MAX).await
    }
}

impl Input {
    /// Receives a message. A refusal becomes an error.
    pub(super) async fn receive(&mut self, bytes_max: usize) -> Result<Message> {
        if self.offset == 0 && self.read(PREAMBLE.len()).await? != PREAMBLE {
            return Err(failure("the other server does not speak version 1 of the links"));
        }
        let (mut bytes, mut has_more) = self.read_block().await?;
        while has_more {
            let block;
            (block, has_more) = self.read_block().await?;
            if bytes.len() + block.len() > bytes_max {
                return Err(failure("a message of the link is too long"));
            }
            bytes.extend_from_slice(&block);
        }
        match Message::decode(&bytes) {
            Some(Message::Refusal(why)) => Err(failure(why.replace(char::is_control, " "))),
            Some(message) => Ok(message),
            None => Err(failure("a message of the link is malformed")),
        }
    }

    /// Discards the rest of the stream.
    pub(super) async fn drain(&mut self) {
        tokio::io::copy_buf(&mut self.stream, &mut tokio::io::sink()).await.ok();
    }

    async fn read_block(&mut self) -> Result<(Vec<u8>, bool)> {
        let mut length = [0; LENGTH_BYTES];
        self.fill(&mut length).await?;
        let length = u32::from_le_bytes(length);
        let len = (length & !HAS_MORE) as usize;
        if len > BLOCK_BYTES_MAX + self.codec.overhead_bytes() {
            return Err(failure("a frame of the link is too long"));
        }
        let context = context(self.offset);
        let stored = self.read(len).await?;
        Ok((self.codec.decode(context, &stored)?, length & HAS_MORE != 0))
    }

    async fn read(&mut self, len: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        self.fill(&mut bytes).await?;
        Ok(bytes)
    }

    /// The time limit holds for each read, so that a slow link is not taken for a silent one.
    async fn fill(&mut self, mut bytes: &mut [u8]) -> Result<()> {
        while !bytes.is_empty() {
            let read = timeout(self.silence_max, self.stream.read(bytes)).await;
            let len = read.map_err(|_| failure(SILENT))?.map_err(failure)?;
            if len == 0 {
                return Err(failure("the other server has closed the link"));
            }
            bytes = &mut bytes[len..];
            self.offset += len as u64;
            if let Some(local) = &self.counted {
                local.counters.received_bytes.add(len as u64);
            }
        }
        Ok(())
    }
}

impl Output {
    pub(super) async fn send(&mut self, message: &Message, compresses: bool) -> Result<()> {
        let mut bytes = Vec::new();
        message.put(&mut bytes);
        let mut blocks = bytes.chunks(BLOCK_BYTES_MAX);
        self.is_torn = true;
        while let Some(block) = blocks.next() {
            let more = if blocks.len() > 0 { HAS_MORE } else { 0 };
            let frame = self.frame(block, more, compresses)?;
            self.stream.write_all(&frame).await.map_err(failure)?;
            self.offset += frame.len() as u64;
            if let Some(local) = &self.counted {
                local.counters.sent_bytes.add(frame.len() as u64);
            }
        }
        self.is_torn = false;
        self.stream.flush().await.map_err(failure)
    }

    /// Ends this direction, with a last message if that is still possible.
    pub(super) async fn close_with(&mut self, message: &Message) {
        if !self.is_torn {
            self.send(message, false).await.ok();
        }
        self.stream.shutdown().await.ok();
    }

    fn frame(&self, block: &[u8], more: u32, compresses: bool) -> Result<Vec<u8>> {
        let gains = compresses && block.len() >= COMPRESSED_BYTES_MIN;
        let codec = if gains { &self.compressed } else { &self.plain };
        let mut frame = if self.offset == 0 { PREAMBLE.to_vec() } else { Vec::new() };
        frame.extend([0; LENGTH_BYTES]);
        let start = frame.len();
        codec.encode(context(self.offset + start as u64), block, &mut frame)?;
        let length = (frame.len() - start) as u32 | more;
        frame[start - LENGTH_BYTES..start].copy_from_slice(&length.to_le_bytes());
        Ok(frame)
    }
}

/// Limits a wait for another server.
pub(super) async fn in_time<T>(wait: impl Future<Output = Result<T>>) -> Result<T> {
    timeout(SILENCE_MAX, wait).await.map_err(|_| failure(SILENT))?
}

fn context(offset: u64) -> BlockContext<'static> {
    BlockContext { file: "a link between regions", file_id: 0, offset }
}
