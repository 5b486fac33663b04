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

use super::target::Target;
use crate::{Ferrokit, OptimisticTransaction, Transaction};

/// Defines each handle, and the methods that return it.
macro_rules! handles {
    ($($(#[$doc:meta])* $handle:ident = $method:ident, $what:literal;)+) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone)]
        pub struct $handle<'a>(Target<'a>);

        impl $handle<'_> {
            /// The key.
            pub fn key(&self) -> &bytes::Bytes {
                &self.0.key
            }
        }

        impl Ferrokit {
            #[doc = concat!("A handle of the ", $what, " under a key.")]
            pub fn $method(&self, key: impl AsRef<[u8]>) -> $handle<'static> {
                $handle(Target::new(self, key.as_ref()))
            }
        }

        impl Transaction<'_> {
            #[doc = concat!("A handle of the ", $what, " under a key of this transaction.")]
            pub fn $method(&mut self, key: impl AsRef<[u8]>) -> $handle<'_> {
                $handle(Target::inside(self, key.as_ref()))
            }
        }

        impl OptimisticTransaction {
            #[doc = concat!("A handle of the ", $what, " under a key, inside this transaction.")]
            pub fn $method(&self, key: impl AsRef<[u8]>) -> $handle<'static> {
                $handle(Target::optimistic(self, key.as_ref()))
            }
        }
    )+};
}

handles! {
    /// A set that never forgets an item, and claims a few that it was not given.
    BloomFilter = bloom_filter, "Bloom filter";
    /// Like a [`BloomFilter`], but items can be removed.
    CuckooFilter = cuckoo_filter, "cuckoo filter";
    /// How often each item was added, or a bit more.
    CountMinSketch = count_min_sketch, "count-min sketch";
    /// The items that were added most often.
    TopK = top_k, "top-k sketch";
    /// The quantiles and ranks of many numbers.
    TDigest = t_digest, "t-digest";
}
