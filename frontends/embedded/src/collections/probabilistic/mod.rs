//! Handles of filters and sketches. The server's `BF.*`, `CF.*`, `CMS.*`, `TOPK.*` and `TDIGEST.*`
//! commands use the same values.
//!
//! ```
//! use ferrokit::probabilistic::{Added, BloomOptions};
//!
//! # ferrokit::block_on(async {
//! let kv = ferrokit::open("memory:").await?;
//! let seen = kv.bloom_filter("seen");
//! seen.create(&BloomOptions { capacity: 1_000_000, ..BloomOptions::default() }).await?;
//! assert_eq!(seen.add("page:1").await?, Added::New);
//! assert!(seen.contains("page:1").await?);
//!
//! let latencies = kv.t_digest("latencies");
//! latencies.create(100).await?;
//! latencies.add(&[12.0, 14.0, 90.0]).await?;
//! assert_eq!(latencies.distribution().await?.quantile(0.5)?, 14.0);
//! # kv.close().await
//! # }).unwrap();
//! ```
//!
//! An absent filter contains nothing, and an addition makes it with the default options. A sketch
//! must be created first; otherwise the [reason](crate::Error::reason) of the error is `NoSuchKey`.
//! The [collections](super) describe the other errors.

mod filters;
mod sketches;

pub use ferrokit_probabilistic::bloom::{
    Info as BloomInfo, Layout as BloomLayout, Options as BloomOptions,
};
pub use ferrokit_probabilistic::count_min::{Dimensions, Info as CountMinInfo};
pub use ferrokit_probabilistic::cuckoo::{Info as CuckooInfo, Options as CuckooOptions};
pub use ferrokit_probabilistic::t_digest::{Distribution, Info as TDigestInfo, MergeOptions};
pub use ferrokit_probabilistic::top_k::{Entry as TopKEntry, Options as TopKOptions};
pub use ferrokit_probabilistic::{Added, Chunk};

use super::handles;
use super::target::Target;

/// A set that never forgets an item, and claims a few that it was not given.
#[derive(Debug, Clone)]
pub struct BloomFilter<'a>(Target<'a>);

/// Like a [`BloomFilter`], but items can be removed.
#[derive(Debug, Clone)]
pub struct CuckooFilter<'a>(Target<'a>);

/// How often each item was added, or a bit more.
#[derive(Debug, Clone)]
pub struct CountMinSketch<'a>(Target<'a>);

/// The items that were added most often.
#[derive(Debug, Clone)]
pub struct TopK<'a>(Target<'a>);

/// The quantiles and ranks of many numbers.
#[derive(Debug, Clone)]
pub struct TDigest<'a>(Target<'a>);

handles! {
    bloom_filter -> BloomFilter, "Bloom filter";
    cuckoo_filter -> CuckooFilter, "cuckoo filter";
    count_min_sketch -> CountMinSketch, "count-min sketch";
    top_k -> TopK, "top-k sketch";
    t_digest -> TDigest, "t-digest";
}
