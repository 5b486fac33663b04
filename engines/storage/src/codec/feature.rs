//! [`Feature`]: the parts of the codec that a build may lack.

use ferrokit_engine::{Error, Result};

/// A cargo feature that the codec needs for some blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// `zstd`, for [`Compression::Zstd`](super::Compression::Zstd).
    Zstd,
    /// `encryption`, for the keys of a [`KeyRing`](super::KeyRing).
    Encryption,
}

impl Feature {
    /// Refuses `operation` in a build without this feature.
    ///
    /// # Errors
    /// `Unsupported`, naming the feature. It is never `Corruption`, so no repair discards the data.
    #[inline]
    pub fn require(self, operation: &'static str) -> Result<()> {
        let is_built = match self {
            Self::Zstd => cfg!(feature = "zstd"),
            Self::Encryption => cfg!(feature = "encryption"),
        };
        if is_built { Ok(()) } else { Err(self.missing(operation)) }
    }

    #[cold]
    pub(super) fn missing(self, operation: &'static str) -> Error {
        let name = match self {
            Self::Zstd => "zstd",
            Self::Encryption => "encryption",
        };
        let message = format!("this program was built without the cargo feature `{name}`");
        Error::unsupported(operation, message)
    }
}

#[cfg(test)]
#[cfg(not(any(feature = "zstd", feature = "encryption")))]
mod tests {
    use ferrokit_engine::ErrorKind;

    use crate::codec::*;

    fn assert_lacks<T>(result: Result<T>, feature: &str) {
        let error = result.map(drop).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported, "{error}");
        assert!(error.to_string().contains(&format!("feature `{feature}`")), "{error}");
    }

    #[test]
    fn an_option_that_needs_a_missing_feature_is_refused() {
        assert_lacks(BlockCodec::new(Compression::Zstd(1), 100), "zstd");
        let ring = KeyRing::new(KeyId(0), &[9; 32]);
        assert_lacks(ring.new_file_key(7), "encryption");
        assert_lacks(ring.unwrap_key(7, &[0; WRAPPED_KEY_BYTES]), "encryption");
    }

    #[test]
    fn a_block_that_needs_a_missing_feature_is_not_taken_for_damage() {
        let context = BlockContext { file: "table", file_id: 7, offset: 0 };
        let codec = BlockCodec::new(Compression::Lz4, 100).unwrap();
        for (tag, feature) in [(2, "zstd"), (ENCRYPTED, "encryption")] {
            let mut block = vec![tag, 1, 0, 0, 0, 42];
            let checksum = crc32c::crc32c_append(crc32c::crc32c(&context.bytes()), &block);
            block.extend_from_slice(&checksum.to_le_bytes());
            assert_lacks(codec.decode(context, &block), feature);
        }
    }
}
