//! The TLS setup that `ferrokit-server` and `ferrokit-node` share: rustls with ring, certificates in
//! PEM, and advice on the usual mistakes in them.

#![forbid(unsafe_code)]

#[cfg(feature = "server")]
pub mod client;
#[cfg(feature = "server")]
mod client_verifier;
mod recipes;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "server")]
pub mod shown;
#[cfg(feature = "server")]
mod version_1;

pub use recipes::{certificate_advice, with_advice};

/// The cryptography of every connection. It has no post-quantum key exchange.
#[cfg(feature = "provider")]
#[expect(deprecated, reason = "aws-lc-rs, the successor of ring, would lengthen every build")]
pub fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
