//! Packed segments: the format of a segment in the object tier. Pages are cut into chunks, which
//! are compressed and optionally encrypted one by one, so a read fetches only one chunk.
//!
//! ```text
//! object  = chunk* index trailer
//! chunk   = whole records of one page, a block (ferrokit_storage::codec)
//! index   = per chunk: page in the segment(4) begin in the page(4) plain bytes(4) stored bytes(4);
//!           a block
//! trailer = magic(8) format(4) flags(4) engine(8) segment(8) identity(8) page_bytes(8)
//!           pages(8) index_bytes(8) wrapped key(68) zero(4) checksum(8)
//! ```
//! Numbers are little-endian; flag 1 is "encrypted". Every block is bound to its offset and to the
//! object's id (a hash of engine, segment and identity), so a misplaced block is detected. The
//! identity is a random number, new for each attempt to pack a segment.
//!
//! One request reads the index and the trailer, whose length is stored in `PLACES`. A second
//! request reads a chunk.

mod reader;
mod writer;

pub(crate) use reader::{Decoded, PackedSegment};
pub(crate) use writer::Packer;

use std::sync::Arc;

use ferrokit_engine::{Error, ErrorKind, Result};
use ferrokit_primitives::Fields;
use ferrokit_storage::atomic_file::read_file;
use ferrokit_storage::codec::Feature;
use ferrokit_storage::codec::WRAPPED_KEY_BYTES;
use ferrokit_storage::{BlockCodec, Compression, FileKey, Fs, KeyId, KeyRing, WrappedKey};
use xxhash_rust::xxh3::xxh3_64;

use super::segment::Layout;

const MAGIC: &[u8; 8] = b"FKHLPACK";
const FORMAT: u32 = 1;
const ENCRYPTED: u32 = 1;
const TRAILER_BYTES: usize = 8 + 4 + 4 + 6 * 8 + WRAPPED_KEY_BYTES + 4 + 8;
/// Bytes of a chunk's place in the index.
const PLACE_BYTES: usize = 16;
/// The maximum uncompressed size of a chunk, unless a single record is longer.
const CHUNK_BYTES_MAX: u64 = 32 << 10;
/// The id of the one key-encryption key.
const KEY_ID: KeyId = KeyId(1);

/// The metadata needed to read a packed segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PackedFacts {
    /// A random number, chosen when the segment was packed.
    pub(crate) identity: u64,
    /// Length of the object.
    pub(crate) bytes: u64,
    /// Length of index and trailer.
    pub(crate) tail_bytes: u64,
    pub(crate) is_encrypted: bool,
}

/// How segments are packed and unpacked.
pub(crate) struct Packing {
    codec: BlockCodec,
    keys: Option<KeyRing>,
}

impl Packing {
    /// # Errors
    /// `InvalidArgument` for a compression out of range.
    pub(crate) fn new(
        compression: Compression,
        key: Option<&[u8; 32]>,
        layout: Layout,
    ) -> Result<Self> {
        let plain_bytes_max = layout.page_bytes.max(layout.index_bytes_max()) as usize;
        let codec = BlockCodec::new(compression, plain_bytes_max)?;
        Ok(Self { codec, keys: key.map(|key| KeyRing::new(KEY_ID, key)) })
    }

    /// Returns a new key for `file_id` and its wrapped form, or `None` without encryption.
    pub(crate) fn new_key(&self, file_id: u64) -> Result<Option<(FileKey, WrappedKey)>> {
        self.keys.as_ref().map(|keys| keys.new_file_key(file_id)).transpose()
    }

    /// Unwraps the key stored in the object or file `file_id`.
    ///
    /// # Errors
    /// `InvalidArgument` if `object_key` is missing or wrong; `Unsupported` without the cargo
    /// feature `encryption`.
    pub(crate) fn key(
        &self,
        file_id: u64,
        wrapped: &WrappedKey,
        path: &str,
        offset: u64,
    ) -> Result<FileKey> {
        Feature::Encryption.require("hybridlog.unpack").map_err(|error| error.with_file(path))?;
        let refuse = |what: &'static str| {
            Error::invalid("hybridlog.unpack", what).with_file(path).with_offset(offset)
        };
        let keys = self.keys.as_ref().ok_or_else(|| {
            refuse("object_key: the segment is encrypted; open the engine with its key")
        })?;
        keys.unwrap_key(file_id, wrapped).map_err(|error| match error.kind() {
            // The wrapped key has passed a checksum, so the cause is a wrong key and not damage.
            ErrorKind::Corruption | ErrorKind::NotFound => {
                refuse("object_key: the segment was encrypted with another key").with_source(error)
            }
            _ => error.with_file(path).with_offset(offset),
        })
    }
}

/// Reads the file of a key. Blocks.
///
/// # Errors
/// `InvalidArgument` if the file is not 32 bytes long, `NotFound`, `Io`.
pub(crate) fn read_key(fs: &dyn Fs, path: &str) -> Result<[u8; 32]> {
    let refuse = || Error::invalid("hybridlog.open", "object_key: a file of 32 bytes is wanted");
    let bytes =
        ferrokit_engine::block_on(read_file(fs, path, 32)).map_err(|error| match error.kind() {
            ErrorKind::InvalidArgument => refuse().with_file(path),
            _ => error,
        })?;
    bytes.try_into().map_err(|_| refuse().with_file(path))
}

/// Returns the id that binds blocks to their object.
fn file_id(layout: Layout, segment: u64, identity: u64) -> u64 {
    xxh3_64([layout.engine, segment, identity].map(u64::to_le_bytes).as_flattened())
}

impl Layout {
    /// Returns the maximum uncompressed size of a chunk, unless a single record is longer.
    pub(crate) fn chunk_bytes(self) -> u64 {
        CHUNK_BYTES_MAX.min(self.page_bytes / 4)
    }

    /// Returns the maximum size of an index. Of two chunks that follow each other in a page at
    /// least one is more than half full.
    pub(crate) fn index_bytes_max(self) -> u64 {
        let chunks = self.page_bytes / self.chunk_bytes() * 2 + 2;
        self.pages_per_segment.saturating_mul(chunks * PLACE_BYTES as u64)
    }
}

/// The position and the size of a chunk, in its page and in the object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ChunkPlace {
    page: u32,
    begin: u32,
    plain_bytes: u32,
    stored_bytes: u32,
    offset: u64,
}

/// The positions of all chunks, and their codec.
pub(crate) struct Index {
    places: Vec<ChunkPlace>,
    codec: BlockCodec,
}

impl Index {
    fn encode(places: &[ChunkPlace]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(places.len() * PLACE_BYTES);
        for place in places {
            for number in [place.page, place.begin, place.plain_bytes, place.stored_bytes] {
                bytes.extend_from_slice(&number.to_le_bytes());
            }
        }
        bytes
    }

    /// Returns the places, if they fill the object up to `end` without a gap and ascend.
    fn decode(bytes: &[u8], end: u64) -> Option<Vec<ChunkPlace>> {
        let mut places: Vec<ChunkPlace> = Vec::with_capacity(bytes.len() / PLACE_BYTES);
        let mut offset = 0;
        for mut fields in bytes.chunks(PLACE_BYTES).map(Fields) {
            let place = ChunkPlace {
                page: fields.u32()?,
                begin: fields.u32()?,
                plain_bytes: fields.u32()?,
                stored_bytes: fields.u32()?,
                offset,
            };
            let follows = match places.last() {
                Some(last) if last.page == place.page => {
                    last.begin.checked_add(last.plain_bytes) == Some(place.begin)
                }
                Some(last) => last.page < place.page && place.begin == 0,
                None => place.begin == 0,
            };
            if !follows || place.plain_bytes == 0 {
                return None;
            }
            offset = offset.checked_add(u64::from(place.stored_bytes))?;
            places.push(place);
        }
        (offset == end).then_some(places)
    }

    /// Returns the chunk that contains `offset` of `page`, and its number.
    fn place(&self, page: u32, offset: u32) -> Option<(usize, ChunkPlace)> {
        let after = self.places.partition_point(|it| (it.page, it.begin) <= (page, offset));
        let number = after.checked_sub(1)?;
        let place = *self.places.get(number)?;
        let is_there = place.page == page && offset - place.begin < place.plain_bytes;
        is_there.then_some((number, place))
    }

    /// Returns the chunks of a page.
    fn places_of(&self, page: u32) -> &[ChunkPlace] {
        let begin = self.places.partition_point(|it| it.page < page);
        let end = self.places.partition_point(|it| it.page <= page);
        self.places.get(begin..end).unwrap_or_default()
    }

    /// Returns the size of the index in memory, in bytes.
    fn bytes(&self) -> u64 {
        (self.places.len() * size_of::<ChunkPlace>() + size_of::<Self>()) as u64
    }
}

/// An object's trailer.
struct Trailer {
    index_bytes: u64,
    wrapped: Option<WrappedKey>,
}

impl Trailer {
    /// Everything before the index's length.
    fn head(layout: Layout, segment: u64, facts: (u64, bool)) -> Vec<u8> {
        let (identity, is_encrypted) = facts;
        let mut bytes = Vec::with_capacity(TRAILER_BYTES);
        bytes.extend_from_slice(MAGIC);
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&(if is_encrypted { ENCRYPTED } else { 0 }).to_le_bytes());
        let numbers =
            [layout.engine, segment, identity, layout.page_bytes, layout.pages_per_segment];
        for number in numbers {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        bytes
    }

    fn encode(&self, layout: Layout, segment: u64, identity: u64) -> Vec<u8> {
        let mut bytes = Self::head(layout, segment, (identity, self.wrapped.is_some()));
        bytes.extend_from_slice(&self.index_bytes.to_le_bytes());
        bytes.extend_from_slice(&self.wrapped.unwrap_or([0; WRAPPED_KEY_BYTES]));
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&xxh3_64(&bytes).to_le_bytes());
        bytes
    }

    /// Decodes the trailer and checks that it belongs to the expected object.
    fn decode(
        bytes: &[u8],
        layout: Layout,
        segment: u64,
        facts: PackedFacts,
    ) -> Result<Self, &'static str> {
        let (covered, checksum) = bytes.split_last_chunk::<8>().ok_or("cut short")?;
        if bytes.len() != TRAILER_BYTES || covered.get(..8) != Some(MAGIC) {
            return Err("not a packed segment");
        }
        if xxh3_64(covered).to_le_bytes() != *checksum {
            return Err("the trailer does not match its checksum");
        }
        let head = Self::head(layout, segment, (facts.identity, facts.is_encrypted));
        let rest = covered.strip_prefix(&head[..]).ok_or("another segment, or another engine's")?;
        let (index_bytes, rest) = rest.split_first_chunk::<8>().ok_or("cut short")?;
        let (wrapped, _) = rest.split_first_chunk::<WRAPPED_KEY_BYTES>().ok_or("cut short")?;
        Ok(Self {
            index_bytes: u64::from_le_bytes(*index_bytes),
            wrapped: facts.is_encrypted.then_some(*wrapped),
        })
    }
}

/// Returns a codec for one object.
fn codec(packing: &Packing, key: Option<FileKey>) -> BlockCodec {
    let codec = packing.codec.clone();
    match key {
        Some(key) => codec.with_key(Arc::new(key)),
        None => codec,
    }
}
