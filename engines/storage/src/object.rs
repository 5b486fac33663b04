//! [`ObjectTier`]: object storage for immutable data that is too cold for the local disk. A tier is
//! a directory ([`DirectoryTier`]), or a cloud store (`RemoteTier`, with the feature
//! `object-store`).
//!
//! An object is written once, from front to back, and appears atomically. It is read in ranges and
//! deleted. Names are flat: letters, digits, `-` and `.`.
//!
//! Reads never block the caller. The other operations may block in a directory tier, like the
//! namespace operations of an [`Fs`](crate::Fs). Use them only while opening or from maintenance
//! jobs.
//!
//! Crash-safety: an object survives every crash once its upload has completed. An unfinished upload
//! is not listed. Its space is freed by [`ObjectTier::remove_unfinished`] or, in a cloud, by the
//! bucket's lifecycle rule.

mod directory;
#[cfg(feature = "object-store")]
mod remote;
#[cfg(feature = "object-store")]
mod throttling;

pub use directory::DirectoryTier;
#[cfg(feature = "object-store")]
pub use remote::RemoteTier;

use std::sync::Arc;

use ferrokit_engine::{Error, Op, Result};

use crate::Host;

/// One name in a tier.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectEntry {
    /// The object's name.
    pub name: String,
    /// Its length.
    pub bytes: u64,
}

/// A completely uploaded object.
pub trait Object: Send + Sync {
    /// Returns the tier's location and the object's name, for messages.
    fn path(&self) -> &str;

    /// Reads exactly `len` bytes from `offset`.
    ///
    /// # Errors
    /// `NotFound`, `Io` (source `UnexpectedEof` if the object ends before that).
    fn read_at(&self, offset: u64, len: usize) -> Op<'static, Vec<u8>>;
}

/// An upload in progress. Dropping it creates no object, but may leave partial data to be
/// [removed](ObjectTier::remove_unfinished).
pub trait Upload: Send {
    /// Appends bytes. The previous append must have completed.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`. The upload cannot continue after an error.
    fn append(&mut self, bytes: Vec<u8>) -> Op<'static, ()>;

    /// Publishes the object under its name, durably. After an error the object may or may not
    /// exist.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    fn finish(self: Box<Self>) -> Op<'static, ()>;
}

/// A store of immutable objects.
pub trait ObjectTier: Send + Sync {
    /// Returns the tier's directory or URL, for messages.
    fn location(&self) -> &str;

    /// Begins an upload. `name` must never be used for another object.
    ///
    /// # Errors
    /// `Io`, `OutOfSpace`.
    fn upload(&self, name: &str) -> Result<Box<dyn Upload>>;

    /// Opens an object of `bytes` bytes. If requests are expensive, a missing object is only
    /// reported when it is read.
    ///
    /// # Errors
    /// `NotFound`, `Io`, `Corruption` if it has another length.
    fn open(&self, name: &str, bytes: u64) -> Result<Arc<dyn Object>>;

    /// Deletes an object; an absent one is not an error. Readers that have it open may go on or
    /// fail.
    ///
    /// # Errors
    /// `Io`.
    fn delete(&self, name: &str) -> Op<'static, ()>;

    /// Returns the objects whose names begin with `prefix`, sorted.
    ///
    /// # Errors
    /// `Io`.
    fn list(&self, prefix: &str) -> Op<'static, Vec<ObjectEntry>>;

    /// Frees the space of unfinished uploads whose names begin with `prefix`, if the tier can find
    /// them.
    ///
    /// # Errors
    /// `Io`.
    fn remove_unfinished(&self, prefix: &str) -> Op<'static, ()>;
}

/// Opens the tier at `location`: a directory, or the URL of a store (`s3://bucket/prefix`).
///
/// # Errors
/// `InvalidArgument` for a URL that names no store, `Unsupported` for any URL without the feature
/// `object-store`, `Io`, `OutOfSpace`.
pub fn open_tier(host: &Host, location: &str) -> Result<Arc<dyn ObjectTier>> {
    if location.is_empty() {
        return Err(Error::invalid("object.open", "a directory or a URL is wanted"));
    }
    if !location.contains("://") {
        return Ok(Arc::new(DirectoryTier::open(Arc::clone(&host.fs), location)?));
    }
    #[cfg(feature = "object-store")]
    return Ok(Arc::new(RemoteTier::open(&host.env, location)?));
    #[cfg(not(feature = "object-store"))]
    Err(Error::unsupported(
        "object.open",
        "the URL of an object store: this program was built without the feature object-store",
    ))
}

/// Refuses names that are not portable across tiers.
fn check_name(name: &str) -> Result<()> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    let is_name = !name.is_empty() && !name.starts_with('.') && name.bytes().all(is_plain);
    if is_name && !name.ends_with(crate::atomic_file::TEMPORARY_SUFFIX) {
        return Ok(());
    }
    Err(Error::invalid("object.name", "not the name of an object").with_file(name))
}
