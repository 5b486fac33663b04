//! [`Cipher`] without the feature `encryption`: every use is refused.

use ferrokit_engine::Result;

use super::Feature;
use super::keys::{AUTHENTICATION_TAG_BYTES, KEY_BYTES};

pub(super) struct Cipher;

impl Cipher {
    pub(super) fn new(_: &[u8; KEY_BYTES]) -> Self {
        Self
    }

    pub(super) fn seal(
        &self,
        _: &[u8],
        _: &[u8],
        _: &mut [u8],
    ) -> Result<[u8; AUTHENTICATION_TAG_BYTES]> {
        Err(Feature::Encryption.missing("block.encode"))
    }

    pub(super) fn open(&self, _: &[u8], _: &[u8], _: &mut [u8], _: &[u8]) -> Result<bool> {
        Err(Feature::Encryption.missing("keys.unwrap"))
    }

    pub(super) fn randomize(_: &mut [u8]) -> Result<()> {
        Err(Feature::Encryption.missing("keys.random"))
    }
}
