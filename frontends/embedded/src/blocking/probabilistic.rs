//! The handles of [filters and sketches](crate::probabilistic), blocking.

use ferrokit_engine::block_on;

use super::{blocking, handles};
use crate::Result;
use crate::probabilistic::{
    Added, BloomInfo, BloomOptions, Chunk, CountMinInfo, CuckooInfo, CuckooOptions, Dimensions,
    Distribution, MergeOptions, TDigestInfo, TopKEntry, TopKOptions,
};

handles!(probabilistic: BloomFilter, CuckooFilter, CountMinSketch, TopK, TDigest);

impl BloomFilter<'_> {
    blocking! { crate::probabilistic::BloomFilter:
        create(options: &BloomOptions) -> ();
        add(item: impl AsRef<[u8]> + Send) -> Added;
        add_all(items: &[impl AsRef<[u8]> + Sync]) -> Vec<Added>;
        contains(item: impl AsRef<[u8]> + Send) -> bool;
        contains_each(items: &[impl AsRef<[u8]> + Sync]) -> Vec<bool>;
        info() -> Option<BloomInfo>;
        next_chunk(iterator: u64) -> Option<Chunk>;
        load_chunk(chunk: &Chunk) -> ();
    }
}

impl CuckooFilter<'_> {
    blocking! { crate::probabilistic::CuckooFilter:
        create(options: &CuckooOptions) -> ();
        add(item: impl AsRef<[u8]> + Send) -> Added;
        add_all(items: &[impl AsRef<[u8]> + Sync]) -> Vec<Added>;
        add_if_absent(item: impl AsRef<[u8]> + Send) -> Added;
        contains(item: impl AsRef<[u8]> + Send) -> bool;
        contains_each(items: &[impl AsRef<[u8]> + Sync]) -> Vec<bool>;
        count(item: impl AsRef<[u8]> + Send) -> u64;
        remove(item: impl AsRef<[u8]> + Send) -> bool;
        compact() -> ();
        info() -> Option<CuckooInfo>;
        next_chunk(iterator: u64) -> Option<Chunk>;
        load_chunk(chunk: &Chunk) -> ();
    }
}

impl CountMinSketch<'_> {
    blocking! { crate::probabilistic::CountMinSketch:
        create(dimensions: Dimensions) -> ();
        incr_by(item: impl AsRef<[u8]> + Send, increment: u64) -> u32;
        count(item: impl AsRef<[u8]> + Send) -> u32;
        info() -> CountMinInfo;
        merge(sources: &[(impl AsRef<[u8]> + Sync, i64)]) -> ();
    }
}

impl TopK<'_> {
    blocking! { crate::probabilistic::TopK:
        create(options: &TopKOptions) -> ();
        incr_by(item: impl AsRef<[u8]> + Send, increment: u32) -> Option<Vec<u8>>;
        contains(item: impl AsRef<[u8]> + Send) -> bool;
        list() -> Vec<TopKEntry>;
        options() -> TopKOptions;
    }
}

impl TDigest<'_> {
    blocking! { crate::probabilistic::TDigest:
        create(compression: u32) -> ();
        add(observations: &[f64]) -> ();
        distribution() -> Distribution;
        info() -> TDigestInfo;
        reset() -> ();
        merge(sources: &[impl AsRef<[u8]> + Sync], options: MergeOptions) -> ();
    }
}
