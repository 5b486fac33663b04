//! Turns texts into vectors, by an OpenAI-compatible endpoint or by a model in the process.
//!
//! A [`Declaration`] opens a [`Model`]. A call of a model blocks and makes one attempt, so threads
//! and retries are the caller's. The manual is `docs/embeddings.md` in the repository.

#![forbid(unsafe_code)]
#![expect(clippy::disallowed_methods, reason = "keys and models are files outside the store")]

mod declaration;
mod endpoint;
mod error;
#[cfg(feature = "local")]
mod local;

pub use self::declaration::{Declaration, Limits};
pub use self::error::{Error, ErrorKind};

/// A function from texts to vectors.
pub trait Model: Send + Sync {
    /// The name that is stored with its vectors.
    fn name(&self) -> &str;

    /// The length of its vectors, if that is known without a call.
    fn dimensions(&self) -> Option<usize>;

    /// Returns one vector for each text, in their order. No text is empty.
    ///
    /// # Errors
    /// Their [kind](Error::kind) says what the caller should do.
    fn embed(&self, texts: &[&str]) -> Result<Vec<Vec<f32>>, Error>;
}
