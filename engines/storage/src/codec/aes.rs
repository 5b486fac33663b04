//! [`Cipher`]: AES-256-GCM, with the feature `encryption`.

use aes_gcm::aead::rand_core::RngCore;
use aes_gcm::aead::{AeadInPlace, KeyInit, OsRng};
use aes_gcm::{Aes256Gcm, Nonce, Tag};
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
        self.0
            .encrypt_in_place_detached(Nonce::from_slice(nonce), associated, bytes)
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
        let nonce = Nonce::from_slice(nonce);
        Ok(self.0.decrypt_in_place_detached(nonce, associated, bytes, Tag::from_slice(tag)).is_ok())
    }

    /// Fills a key or a nonce from the system's source of randomness.
    pub(super) fn randomize(bytes: &mut [u8]) -> Result<()> {
        OsRng
            .try_fill_bytes(bytes)
            .map_err(|error| Error::io("keys.random", std::io::Error::other(error.to_string())))
    }
}
