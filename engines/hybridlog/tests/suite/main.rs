//! Tests of hybridlog's own mechanisms. They are one program, which builds faster than many.

#[path = "../support/mod.rs"]
mod support;

mod backup;
mod behind;
mod changes;
mod clears;
mod cold_index;
mod common;
mod compression;
mod concurrency;
mod counts;
mod damage;
mod edits;
mod expired;
mod expiry_index;
mod failures;
mod formats;
mod full_compaction;
mod full_disk;
mod full_index;
mod garbage;
mod in_place;
mod incremental;
mod key_lists;
mod large_batches;
mod large_store;
mod log_sweeps;
mod long;
mod many_keys;
mod model;
mod object_tier;
mod partitions;
mod recovery;
mod resident;
mod small_store;
mod space;
mod stress;
mod tiers;
mod tools;
