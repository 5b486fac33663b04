//! [`VectorSet`]: the handle of a vector set. It needs the feature `vector-sets`.
//!
//! ```
//! # ferrokit::block_on(async {
//! use ferrokit::vector_sets::{Filter, Probe, SearchOptions};
//!
//! let kv = ferrokit::open("memory:").await?;
//! let films = kv.vector_set("films");
//! films.add("Alien", &[0.9, 0.1, 0.4]).await?;
//! films.add("Moon", &[0.8, 0.2, 0.1]).await?;
//! films.set_attributes("Moon", r#"{"year": 2009}"#).await?;
//! assert_eq!(films.nearest(&[1.0, 0.0, 0.5], 1).await?[0].name, b"Alien");
//!
//! let filter = Filter::parse(".year > 2000")?;
//! let options = SearchOptions { filter: Some(&filter), ..SearchOptions::default() };
//! assert_eq!(films.search(Probe::Element(b"Alien"), options).await?[0].name, b"Moon");
//! # kv.close().await
//! # }).unwrap();
//! ```
//!
//! # Errors
//! Beside those of all [handles](super): `Refused` if a vector or an option does not fit the set.

use std::ops::{Bound, ControlFlow};

use bytes::Bytes;
use ferrokit_vector_sets as sets;
pub use ferrokit_vector_sets::{
    AddOptions, Embedding, Filter, Info, Match, Probe, Quantization, SearchOptions,
};

use super::target::{Target, on};
use super::{handles, signed};
use crate::Result;
use crate::operations::owned;

/// Named vectors with attributes, found by the cosine of their angle. The [module](self) has an
/// example, and describes errors.
#[derive(Debug, Clone)]
pub struct VectorSet<'a>(Target<'a>);

handles! { vector_set -> VectorSet, "vector set"; }

impl VectorSet<'_> {
    /// The number of elements.
    pub async fn len(&self) -> Result<usize> {
        on!(self.0, |db, key| sets::len(&mut db, key))
    }

    /// Whether the set is absent.
    pub async fn is_empty(&self) -> Result<bool> {
        Ok(self.len().await? == 0)
    }

    /// The settings and counts of the set, unless it is absent.
    pub async fn info(&self) -> Result<Option<Info>> {
        on!(self.0, |db, key| sets::info(&mut db, key))
    }

    /// Adds an element or replaces its vector, with the default options. Returns whether it is new.
    pub async fn add(&self, name: impl AsRef<[u8]> + Send, vector: &[f32]) -> Result<bool> {
        self.add_with(name, vector, AddOptions::default()).await
    }

    /// Like [`add`](Self::add), with options.
    pub async fn add_with(
        &self,
        name: impl AsRef<[u8]> + Send,
        vector: &[f32],
        options: AddOptions<'_>,
    ) -> Result<bool> {
        on!(self.0, |db, key| sets::add(&mut db, key, name.as_ref(), vector, options))
    }

    /// Removes an element, and returns whether it existed.
    pub async fn remove(&self, name: impl AsRef<[u8]> + Send) -> Result<bool> {
        on!(self.0, |db, key| sets::remove(&mut db, key, name.as_ref()))
    }

    /// Whether an element exists.
    pub async fn contains(&self, name: impl AsRef<[u8]> + Send) -> Result<bool> {
        on!(self.0, |db, key| sets::contains(&mut db, key, name.as_ref()))
    }

    /// The vector of an element, as far as the set keeps it.
    pub async fn get(&self, name: impl AsRef<[u8]> + Send) -> Result<Option<Embedding>> {
        on!(self.0, |db, key| sets::embedding(&mut db, key, name.as_ref()))
    }

    /// The attributes of an element, if it exists and has any.
    pub async fn attributes(&self, name: impl AsRef<[u8]> + Send) -> Result<Option<Bytes>> {
        Ok(on!(self.0, |db, key| sets::attributes(&mut db, key, name.as_ref()))?.map(Bytes::from))
    }

    /// Replaces the attributes of an element by a JSON object, or removes them by an empty text.
    /// Returns whether the element exists.
    pub async fn set_attributes(
        &self,
        name: impl AsRef<[u8]> + Send,
        text: impl AsRef<[u8]> + Send,
    ) -> Result<bool> {
        on!(self.0, |db, key| sets::set_attributes(&mut db, key, name.as_ref(), text.as_ref()))
    }

    /// Up to `count` elements that are similar to a vector, the best first.
    pub async fn nearest(&self, vector: &[f32], count: usize) -> Result<Vec<Match>> {
        self.search(Probe::Vector(vector), SearchOptions { count, ..Default::default() }).await
    }

    /// Like [`nearest`](Self::nearest), with options.
    pub async fn search(&self, probe: Probe<'_>, options: SearchOptions<'_>) -> Result<Vec<Match>> {
        Ok(on!(self.0, |db, key| sets::similar(&mut db, key, probe, options))?.unwrap_or_default())
    }

    /// Up to `count` names in the order of their bytes. Page on from behind the last one.
    pub async fn names(&self, start: Bound<&[u8]>, count: usize) -> Result<Vec<Bytes>> {
        let mut names = Vec::new();
        let mut keep = keeping(&mut names);
        let bounds = (start, Bound::Unbounded);
        on!(self.0, |db, key| sets::range(&mut db, key, bounds, count, &mut keep))?;
        drop(keep);
        Ok(names)
    }

    /// Up to `count` different random names.
    pub async fn sample(&self, count: usize) -> Result<Vec<Bytes>> {
        let mut names = Vec::new();
        let mut keep = keeping(&mut names);
        on!(self.0, |db, key| sets::random(&mut db, key, signed(count), &mut keep))?;
        drop(keep);
        Ok(names)
    }
}

fn keeping(names: &mut Vec<Bytes>) -> impl FnMut(&[u8]) -> ControlFlow<()> {
    |name| {
        names.push(owned(name));
        ControlFlow::Continue(())
    }
}
