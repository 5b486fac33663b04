//! Flat and HNSW indexes of vectors.
//!
//! A [`Codec`] turns numbers into [`Vector`]s and measures their distances. An [`Index`] holds
//! vectors under the caller's ids, and finds the nearest ones. The module [`graph`] has the
//! algorithms of HNSW by themselves, for a caller that stores the nodes in its own way.
//!
//! ```
//! use ferrokit_spill::Budget;
//! use ferrokit_vectors::{Algorithm, Codec, Element, Index, Metric, Quantization, Query, Shape};
//!
//! let codec = Codec::new(2, Element::F32, Metric::L2, Quantization::None)?;
//! let mut index = Index::new(codec, Algorithm::Hnsw(Shape::default()), &Budget::unlimited());
//! for id in 0..100 {
//!     index.insert(id, &codec.encode_numbers(&[f64::from(id), 0.0])?)?;
//! }
//! // The vectors can be found already. Linking them makes that fast.
//! while let Some(plan) = index.plan() {
//!     index.apply(plan)?;
//! }
//! let found = index.search(Query::nearest(codec.encode_numbers(&[41.8, 1.0])?, 2));
//! assert_eq!([found[0].id, found[1].id], [42, 41]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![deny(unsafe_code)]

mod codec;
mod element;
pub mod graph;
mod halves;
mod index;
#[expect(unsafe_code, reason = "instructions that only some processors have")]
mod simd;

pub use codec::{Codec, MAX_DIMENSIONS, Metric, Quantization, Vector, VectorError};
pub use element::Element;
pub use graph::{Neighbor, Shape};
pub use index::{Algorithm, Index, Plan, Query, Saving, Search};

const _: () = assert!(cfg!(target_endian = "little"), "vectors are stored as they lie in memory");
