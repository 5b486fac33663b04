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
