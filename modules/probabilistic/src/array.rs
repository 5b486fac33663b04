//! [`Array`]: a long, sparse array of bytes in the table of a value.
//!
//! An array is cut into *stripes*. Each lies in a *block*, which is an entry of the table. Bytes that
//! no block holds are zeros. So making an array costs nothing, whatever its length, and an access
//! reads one page.

use ferrokit_module::Result;
use ferrokit_module::types::{ValueReader, ValueWriter, VisitEntry};
use smallvec::SmallVec;

/// The usual length of a stripe. The table keeps about two in a page.
pub(crate) const STRIPE_BYTES: usize = 256;
/// The longest array.
pub(crate) const BYTES_MAX: u64 = STRIPE_BYTES as u64 * u32::MAX as u64;
/// A long write lets the store take its pages after so many stripes.
pub(crate) const HELD_STRIPES: usize = 1024;
const SCANNED_AT_ONCE: usize = 16;

/// A copy of a block or a stripe.
pub(crate) type Bytes = SmallVec<[u8; STRIPE_BYTES]>;

/// Names a block. A *region* holds the blocks of one array, or of several that share them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Block {
    pub(crate) region: u16,
    pub(crate) index: u32,
}

impl Block {
    /// Its bytes; none if it is absent.
    #[inline]
    pub(crate) async fn get<'v>(self, value: &'v mut ValueReader<'_>) -> Result<&'v [u8]> {
        Ok(value.table_get(&self.key()).await?.unwrap_or_default())
    }

    /// Replaces it. A block of zeros is removed.
    #[inline]
    pub(crate) async fn put(self, value: &mut ValueWriter<'_>, bytes: &[u8]) -> Result<()> {
        match is_zero(bytes) {
            true => Box::pin(value.table_remove(&self.key())).await.map(drop),
            false => value.table_put(&self.key(), bytes).await.map(drop),
        }
    }

    #[inline]
    pub(crate) fn key(self) -> [u8; 6] {
        let [.., a, b, c, d, e, f] =
            (u64::from(self.region) << 32 | u64::from(self.index)).to_be_bytes();
        [a, b, c, d, e, f]
    }

    fn of_key(key: &[u8]) -> Option<Self> {
        let (region, index) = key.split_first_chunk()?;
        let index = u32::from_be_bytes(index.try_into().ok()?);
        Some(Self { region: u16::from_be_bytes(*region), index })
    }
}

/// Where an array lies.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Array {
    pub(crate) region: u16,
    /// The arrays of a region keep their stripes side by side in each block, in this order.
    pub(crate) lane: usize,
    pub(crate) stripe_bytes: usize,
    pub(crate) len: u64,
}

impl Array {
    /// An array that has a region to itself.
    pub(crate) fn new(region: u16, len: u64) -> Self {
        Self { region, lane: 0, stripe_bytes: STRIPE_BYTES, len }
    }

    /// Whether each stripe can have a block.
    pub(crate) fn is_addressable(self) -> bool {
        (1..=self.stripe_bytes as u64 * u64::from(u32::MAX)).contains(&self.len)
    }

    /// Copies the bytes from an offset on.
    pub(crate) async fn read(
        self,
        value: &mut ValueReader<'_>,
        mut offset: u64,
        mut out: &mut [u8],
    ) -> Result<()> {
        while !out.is_empty() {
            let (block, start, room) = self.locate(offset);
            let (piece, rest) = out.split_at_mut(room.min(out.len()));
            let stored = block.get(value).await?.get(start..).unwrap_or_default();
            let (copied, zeros) = piece.split_at_mut(stored.len().min(piece.len()));
            copied.copy_from_slice(&stored[..copied.len()]);
            zeros.fill(0);
            offset += piece.len() as u64;
            out = rest;
        }
        Ok(())
    }

    /// Returns the bytes from an offset on.
    pub(crate) async fn bytes<const N: usize>(
        self,
        value: &mut ValueReader<'_>,
        offset: u64,
    ) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read(value, offset, &mut bytes).await?;
        Ok(bytes)
    }

    /// Overwrites bytes, which must lie within the array.
    pub(crate) async fn write(
        self,
        value: &mut ValueWriter<'_>,
        mut offset: u64,
        mut bytes: &[u8],
    ) -> Result<()> {
        while !bytes.is_empty() {
            let (block, start, room) = self.locate(offset);
            let (piece, rest) = bytes.split_at(room.min(bytes.len()));
            let stored = block.get(value).await?;
            if stored.len() >= start + piece.len() && !is_zero(piece) {
                value.table_overwrite(&block.key(), &[(start, piece)]).await?;
            } else if stored.len() > start || !is_zero(piece) {
                let mut stored = Bytes::from_slice(stored);
                // The whole stripe is stored at once, so that later writes keep the block's length.
                let stripe_end = start + (self.len - offset).min(room as u64) as usize;
                stored.resize(stored.len().max(stripe_end), 0);
                stored[start..][..piece.len()].copy_from_slice(piece);
                block.put(value, &stored).await?;
            }
            offset += piece.len() as u64;
            bytes = rest;
        }
        Ok(())
    }

    /// Like [`write`](Self::write), for bytes of any length.
    pub(crate) async fn load(
        self,
        value: &mut ValueWriter<'_>,
        mut offset: u64,
        bytes: &[u8],
    ) -> Result<()> {
        for piece in bytes.chunks(HELD_STRIPES * STRIPE_BYTES) {
            self.write(value, offset, piece).await?;
            value.write_ahead().await?;
            offset += piece.len() as u64;
        }
        Ok(())
    }

    /// The offsets and lengths of the stripes that may hold more than zeros, in ascending order.
    pub(crate) async fn used_stripes(
        self,
        value: &mut ValueReader<'_>,
    ) -> Result<Vec<(u64, usize)>> {
        let stripe_bytes = self.stripe_bytes as u64;
        let mut stripes = Vec::new();
        let mut note = |key: &[u8], _: &[u8]| {
            let block = Block::of_key(key).filter(|block| block.region == self.region);
            let offset = block.map(|block| u64::from(block.index) * stripe_bytes);
            if let Some(offset) = offset.filter(|offset| *offset < self.len) {
                stripes.push((offset, stripe_bytes.min(self.len - offset) as usize));
            }
        };
        visit_table(value, &mut note).await?;
        stripes.sort_unstable();
        stripes.dedup();
        Ok(stripes)
    }

    /// The block of an offset.
    pub(crate) fn block_at(self, offset: u64) -> Block {
        self.locate(offset).0
    }

    /// The block of an offset, the place in it, and the bytes from there to the end of the stripe.
    #[inline]
    fn locate(self, offset: u64) -> (Block, usize, usize) {
        let index = (offset / self.stripe_bytes as u64) as u32;
        let within = (offset % self.stripe_bytes as u64) as usize;
        let start = self.lane * self.stripe_bytes + within;
        (Block { region: self.region, index }, start, self.stripe_bytes - within)
    }
}

/// Visits each entry of the table at least once, with pauses.
pub(crate) async fn visit_table(
    value: &mut ValueReader<'_>,
    visit: &mut VisitEntry<'_>,
) -> Result<()> {
    let mut cursor = 0;
    loop {
        cursor = value.table_scan(cursor, SCANNED_AT_ONCE, visit).await?;
        if cursor == 0 {
            return Ok(());
        }
    }
}

#[inline]
fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}
