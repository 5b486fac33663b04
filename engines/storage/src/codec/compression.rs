//! Compression of blocks: none, lz4, zstd.

use ferrokit_engine::{Error, Result};

use super::Feature;
#[cfg(feature = "zstd")]
use super::zstandard::Zstandard;

/// How a block is compressed. The value in a stored block's tag is in parentheses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Compression {
    /// Not at all (0).
    None,
    /// LZ4's block format (1): cheap enough for every read.
    #[default]
    Lz4,
    /// Zstandard (2) of a level (1 to 22; higher is smaller and slower to write). It needs the
    /// feature `zstd`.
    Zstd(i32),
}

const NONE: u8 = 0;
const LZ4: u8 = 1;
pub(super) const ZSTD: u8 = 2;

/// The highest possible compression ratios. They bound the allocation for a claimed length. In LZ4,
/// one length byte extends a match by 255 bytes. In Zstandard, four bytes encode a 128 KiB run of
/// one byte.
const LZ4_RATIO_MAX: usize = 255;
#[cfg(feature = "zstd")]
const ZSTD_RATIO_MAX: usize = 32 << 10;

/// Compresses with one algorithm, and decompresses all of them.
pub(super) struct Compressor {
    compression: Compression,
    #[cfg(feature = "zstd")]
    zstd: Zstandard,
}

impl Compressor {
    pub(super) fn new(compression: Compression) -> Result<Self> {
        if let Compression::Zstd(level) = compression {
            Feature::Zstd.require("block.codec")?;
            if !(1..=22).contains(&level) {
                let message = format!("zstd level {level}, levels are 1 to 22");
                return Err(Error::invalid("block.codec", message));
            }
        }
        Ok(Self {
            compression,
            #[cfg(feature = "zstd")]
            zstd: Zstandard::new(),
        })
    }

    /// Appends the compressed form of `plain`, or `plain` itself where compression would not save
    /// an eighth. Returns the tag of the chosen form.
    pub(super) fn compress(&self, plain: &[u8], out: &mut Vec<u8>) -> u8 {
        let start = out.len();
        // Output longer than this saves too little, and the block is stored uncompressed.
        let room = plain.len() - plain.len() / 8;
        let compressed = match self.compression {
            Compression::None => None,
            Compression::Lz4 => {
                out.resize(start + lz4_flex::block::get_maximum_output_size(plain.len()), 0);
                lz4_flex::block::compress_into(plain, &mut out[start..])
                    .ok()
                    .map(|bytes| (LZ4, bytes))
            }
            #[cfg(feature = "zstd")]
            Compression::Zstd(level) => {
                out.resize(start + room, 0);
                self.zstd.compress(level, plain, &mut out[start..]).ok().map(|bytes| (ZSTD, bytes))
            }
            #[cfg(not(feature = "zstd"))]
            Compression::Zstd(_) => unreachable!("`new` has refused it"),
        };
        match compressed {
            Some((tag, bytes)) if bytes < room => {
                out.truncate(start + bytes);
                tag
            }
            _ => {
                out.truncate(start);
                out.extend_from_slice(plain);
                NONE
            }
        }
    }

    /// Decompresses `payload` into `plain_bytes` bytes. Returns `None` for a tag that this build
    /// does not know.
    pub(super) fn decompress(
        &self,
        tag: u8,
        payload: &[u8],
        plain_bytes: usize,
    ) -> Option<Result<Vec<u8>, String>> {
        Some(match tag {
            NONE if payload.len() == plain_bytes => Ok(payload.to_vec()),
            NONE => Err(format!("{} bytes stored, {plain_bytes} claimed", payload.len())),
            LZ4 => expand(payload, plain_bytes, LZ4_RATIO_MAX, |plain| {
                lz4_flex::block::decompress_into(payload, plain)
                    .map_err(|error| format!("lz4: {error}"))
            }),
            #[cfg(feature = "zstd")]
            ZSTD => expand(payload, plain_bytes, ZSTD_RATIO_MAX, |plain| {
                self.zstd.decompress(payload, plain).map_err(|error| format!("zstd: {error}"))
            }),
            _ => return None,
        })
    }
}

/// Lets `decompress` fill a buffer of the claimed length, if the payload can hold that much.
fn expand(
    payload: &[u8],
    plain_bytes: usize,
    ratio_max: usize,
    decompress: impl FnOnce(&mut [u8]) -> Result<usize, String>,
) -> Result<Vec<u8>, String> {
    if plain_bytes > payload.len().saturating_mul(ratio_max) {
        return Err(format!(
            "{plain_bytes} bytes claimed, more than {} compressed bytes can hold",
            payload.len()
        ));
    }
    let mut plain = vec![0; plain_bytes];
    match decompress(&mut plain)? {
        bytes if bytes == plain_bytes => Ok(plain),
        bytes => Err(format!("{bytes} bytes decompressed, {plain_bytes} claimed")),
    }
}
