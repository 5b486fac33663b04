//! [`Fingerprints`]: the items of a filter beyond its capacity, in a hash table that grows.
//!
//! The low bits of a hash choose a bucket, by linear hashing. The bucket keeps the next bits, below a
//! leading one that marks their number. A split uses up the lowest bit of each fingerprint, so it
//! needs no item (InfiniFilter: Dayan et al., SIGMOD 2023). A fingerprint that has no bits left goes
//! to both halves (Aleph Filter: Dayan, Bercea and Pagh, VLDB 2024).
//!
//! An item thus matches the same share of all hashes for ever. Each doubling of the table adds at
//! most `load / 2^bits` to the error rate.

use ferrokit_module::types::{ValueReader, ValueWriter};
use ferrokit_module::{Result, require};

use crate::Added;
use crate::array::{Block, Bytes};
use crate::errors::{BAD_CHUNK, CHUNK_OUTSIDE};
use crate::fields::{Fields, Record, little_endian};

const REGION: u16 = 1;
/// The bytes of a bucket on average. One that is about to be split has twice as many, and still lies
/// in the page of its key.
const BUCKET_BYTES: u64 = 160;
const WIDTH_MAX: u8 = 8;
/// The table begins with one bucket, and ends with 2^32.
const DOUBLINGS: f64 = 33.0;
/// The buckets in a chunk of SCANDUMP.
const CHUNK_BUCKETS: u64 = 4096;
/// No bucket comes near this. A longer one would make each of its lookups slow.
const LOADED_BYTES_MAX: usize = 16 << 10;
/// A fingerprint that has no bits left.
const VOID: u64 = 1;

pub(super) struct Fingerprints {
    /// The bytes of each.
    width: u8,
    len: u64,
}

impl Fingerprints {
    /// The shortest ones that keep an error rate at any size.
    pub(super) fn fitting(error_rate: f64) -> Self {
        let mut fitting = Self { width: 1, len: 0 };
        while fitting.width < WIDTH_MAX && fitting.error_rate_max() > error_rate {
            fitting.width += 1;
        }
        fitting
    }

    #[inline]
    pub(super) fn parse(fields: &mut Fields<'_>) -> Option<Self> {
        let parsed = Self { width: fields.u8()?, len: fields.u64()? };
        let is_valid = (1..=WIDTH_MAX).contains(&parsed.width)
            && (parsed.len == 0 || parsed.len <= parsed.len_max());
        is_valid.then_some(parsed)
    }

    #[inline]
    pub(super) fn encode(&self, record: &mut Record) {
        record.put([self.width]);
        record.put(self.len.to_le_bytes());
    }

    #[inline]
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) fn bytes(&self) -> u64 {
        self.len * u64::from(self.width)
    }

    pub(super) async fn contains(&self, value: &mut ValueReader<'_>, hash: u128) -> Result<bool> {
        let (bucket, rest) = self.place_of(hash);
        Ok(self.has_match(bucket.get(value).await?, rest))
    }

    pub(super) async fn add(&mut self, value: &mut ValueWriter<'_>, hash: u128) -> Result<Added> {
        let (bucket, rest) = self.place_of(hash);
        let stored = bucket.get(value).await?;
        if self.has_match(stored, rest) {
            return Ok(Added::Present);
        }
        if self.len == self.len_max() {
            return Ok(Added::Full);
        }
        let mut bytes = Bytes::from_slice(stored);
        let mark = 1 << self.bits();
        self.push(&mut bytes, mark | rest & (mark - 1));
        bucket.put(value, &bytes).await?;
        let buckets = self.buckets();
        self.len += 1;
        if self.buckets() > buckets {
            Box::pin(self.split_off(value, buckets)).await?;
        }
        Ok(Added::New)
    }

    /// Copies some buckets from `first` on, and no further one at so many bytes. Returns the next
    /// one, and the chunk.
    ///
    /// ```text
    /// chunk = first (4) (len (4) bucket)*
    /// ```
    pub(super) async fn read_chunk(
        &self,
        value: &mut ValueReader<'_>,
        first: u64,
        bytes_max: usize,
    ) -> Result<Option<(u64, Vec<u8>)>> {
        if self.len == 0 || first >= self.buckets() {
            return Ok(None);
        }
        let end = self.buckets().min(first + CHUNK_BUCKETS);
        let mut chunk = (first as u32).to_le_bytes().to_vec();
        for index in first..end {
            let bytes = bucket(index).get(value).await?;
            chunk.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
            chunk.extend_from_slice(bytes);
            if chunk.len() >= bytes_max {
                return Ok(Some((index + 1, chunk)));
            }
        }
        Ok(Some((end, chunk)))
    }

    /// Stores a chunk whose buckets lie before `end`.
    pub(super) async fn write_chunk(
        &self,
        value: &mut ValueWriter<'_>,
        end: u64,
        chunk: &[u8],
    ) -> Result<()> {
        require(end <= self.buckets(), CHUNK_OUTSIDE)?;
        let mut fields = Fields(chunk);
        let first = fields.u32().ok_or(BAD_CHUNK)?;
        for index in first.into()..end {
            let bytes = fields.string().ok_or(BAD_CHUNK)?;
            let len = bytes.len();
            require(len <= LOADED_BYTES_MAX && len.is_multiple_of(self.width.into()), BAD_CHUNK)?;
            bucket(index).put(value, bytes).await?;
        }
        require(fields.is_empty(), BAD_CHUNK)
    }

    /// Makes the bucket `new` from the fingerprints of its parent whose next bit is set.
    async fn split_off(&self, value: &mut ValueWriter<'_>, new: u64) -> Result<()> {
        let parent = bucket(new ^ 1 << new.ilog2());
        let mut halves = [Bytes::new(), Bytes::new()];
        for bytes in parent.get(value).await?.chunks_exact(self.width.into()) {
            match little_endian(bytes) {
                VOID => halves.iter_mut().for_each(|half| self.push(half, VOID)),
                fingerprint => self.push(&mut halves[fingerprint as usize & 1], fingerprint >> 1),
            }
        }
        parent.put(value, &halves[0]).await?;
        bucket(new).put(value, &halves[1]).await
    }

    /// The bucket of a hash, and the bits that have not chosen it.
    fn place_of(&self, hash: u128) -> (Block, u64) {
        let buckets = self.buckets();
        let level = buckets.ilog2();
        let low_bits = |count: u32| hash as u64 & ((1 << count) - 1);
        let is_split = (low_bits(level) | 1 << level) < buckets;
        let depth = level + u32::from(is_split);
        (bucket(low_bits(depth)), (hash >> depth) as u64)
    }

    fn has_match(&self, bucket: &[u8], rest: u64) -> bool {
        // With a constant width, each fingerprint is one load.
        match self.width {
            3 => has_match(bucket, 3, rest),
            4 => has_match(bucket, 4, rest),
            width => has_match(bucket, width.into(), rest),
        }
    }

    fn push(&self, bucket: &mut Bytes, fingerprint: u64) {
        bucket.extend_from_slice(&fingerprint.to_le_bytes()[..self.width.into()]);
    }

    /// The bits of a new fingerprint.
    fn bits(&self) -> u32 {
        8 * u32::from(self.width) - 1
    }

    /// The fingerprints in a bucket on average.
    fn load(&self) -> u64 {
        BUCKET_BYTES / u64::from(self.width)
    }

    fn buckets(&self) -> u64 {
        self.len / self.load() + 1
    }

    fn len_max(&self) -> u64 {
        self.load() * u64::from(u32::MAX - 1)
    }

    fn error_rate_max(&self) -> f64 {
        DOUBLINGS * self.load() as f64 / f64::from(self.bits()).exp2()
    }
}

fn bucket(index: u64) -> Block {
    Block { region: REGION, index: index as u32 }
}

#[inline(always)]
fn has_match(bucket: &[u8], width: usize, rest: u64) -> bool {
    bucket.chunks_exact(width).map(little_endian).any(|fingerprint| {
        let bits = (fingerprint | VOID).ilog2();
        (fingerprint ^ rest).trailing_zeros() >= bits
    })
}
