//! [`Cipher`]: AES-256-GCM, with the feature `encryption`.

use aes_gcm::{AeadInOut, Aes256Gcm, KeyInit};
use ferrokit_engine::{Error, Result};

use super::keys::{AUTHENTICATION_TAG_BYTES, KEY_BYTES};

/// A key that is ready for use.
pub(super) struct Cipher(Aes256Gcm);

impl Cipher {
    pub(super) fn new(key: &[u8; KEY_BYTES]) -> Self {
        Self(Aes256Gcm::new(key.into()))
    }

    /// Encrypts `bytes` in place. Returns the authentication tag.
    pub(super) fn seal(
        &self,
        nonce: &[u8],
        associated: &[u8],
        bytes: &mut [u8],
    ) -> Result<[u8; AUTHENTICATION_TAG_BYTES]> {
        let nonce = nonce.try_into().map_err(|_| Error::invalid("block.encode", "not a nonce"))?;
        self.0
            .encrypt_inout_detached(nonce, associated, bytes.into())
            .map(Into::into)
            .map_err(|_| Error::invalid("block.encode", "too long for AES-GCM"))
    }

    /// Decrypts `bytes` in place. Returns whether they are authentic.
    pub(super) fn open(
        &self,
        nonce: &[u8],
        associated: &[u8],
        bytes: &mut [u8],
        tag: &[u8],
    ) -> Result<bool> {
        let (Ok(nonce), Ok(tag)) = (nonce.try_into(), tag.try_into()) else {
            return Ok(false);
        };
        Ok(self.0.decrypt_inout_detached(nonce, associated, bytes.into(), tag).is_ok())
    }

    /// Fills a key or a nonce from the system's source of randomness.
    pub(super) fn randomize(bytes: &mut [u8]) -> Result<()> {
        getrandom::fill(bytes)
            .map_err(|error| Error::io("keys.random", std::io::Error::other(error.to_string())))
    }
}
