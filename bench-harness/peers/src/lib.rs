//! Foreign engines behind ferrokit's engine API, to compare with.
//!
//! | URL | engine | options |
//! |---|---|---|
//! | `rocksdb:` | RocksDB | `compression` = `lz4` (the default) or `none` |
//! | `fjall:` | fjall | `compression` = `lz4` (the default) or `none` |
//! | `surrealkv:` | SurrealKV | `compression` = `snappy` (the default) or `none` |
//! | `slatedb:` | SlateDB on files | `compression` = `lz4` (the default) or `none` |
//! | `redb:` | redb, a copy-on-write B-tree | none |
//! | `lmdb:` | LMDB, a memory-mapped copy-on-write B-tree | `map` = the largest size of the file |
//! | `sled:` | sled 0.34 | none |
//! | `dashmap:` | DashMap, a hash map in memory, locked in shards | none |
//! | `papaya:` | papaya, a lock-free hash map in memory | none |
//! | `scc:` | scc's `HashMap`, a hash map in memory, locked by bucket | none |
//! | `skiplist:` | crossbeam's `SkipMap`, an ordered map in memory | none |
//!
//! An adapter follows its engine's documentation for the available memory and two cores. It adds no
//! copy and no lock that the engine does not need. The head of each module describes what the
//! durabilities mean for its engine. `Subject::settings` repeats it in every report, with the
//! engine's version.
//!
//! Each engine is behind the cargo feature of its name. `unsafe` code is only in `raw`.

#![cfg_attr(not(feature = "default"), allow(dead_code, reason = "helpers of the engines left out"))]

use std::ops::Bound;
use std::sync::Arc;

use ferrokit_bench::peer::{Peer, PeerEngine};
use ferrokit_bench::subject::{Adapter, Subject};
use ferrokit_engine::{Error, ErrorKind, KeyRange, Result};

#[cfg(feature = "dashmap")]
mod dashmap;
#[cfg(feature = "fjall")]
mod fjall;
#[cfg(feature = "lmdb")]
mod lmdb;
#[cfg(feature = "papaya")]
mod papaya;
#[cfg(feature = "lmdb")]
mod raw;
#[cfg(feature = "redb")]
mod redb;
#[cfg(feature = "rocksdb")]
mod rocksdb;
#[cfg(feature = "scc")]
mod scc;
#[cfg(feature = "skiplist")]
mod skiplist;
#[cfg(feature = "slatedb")]
mod slatedb;
#[cfg(feature = "sled")]
mod sled;
#[cfg(feature = "surrealkv")]
mod surrealkv;
pub mod transactions;

/// Every adapter that is built.
pub const PEERS: &[Adapter] = &[
    #[cfg(feature = "rocksdb")]
    rocksdb::ADAPTER,
    #[cfg(feature = "fjall")]
    fjall::ADAPTER,
    #[cfg(feature = "surrealkv")]
    surrealkv::ADAPTER,
    #[cfg(feature = "slatedb")]
    slatedb::ADAPTER,
    #[cfg(feature = "redb")]
    redb::ADAPTER,
    #[cfg(feature = "lmdb")]
    lmdb::ADAPTER,
    #[cfg(feature = "sled")]
    sled::ADAPTER,
    #[cfg(feature = "dashmap")]
    dashmap::ADAPTER,
    #[cfg(feature = "papaya")]
    papaya::ADAPTER,
    #[cfg(feature = "scc")]
    scc::ADAPTER,
    #[cfg(feature = "skiplist")]
    skiplist::ADAPTER,
];

/// The versions of the engines, by crate.
pub const VERSIONS: &[(&str, &str)] = &[
    #[cfg(feature = "rocksdb")]
    ("rocksdb", rocksdb::VERSION),
    #[cfg(feature = "fjall")]
    ("fjall", fjall::VERSION),
    #[cfg(feature = "surrealkv")]
    ("surrealkv", surrealkv::VERSION),
    #[cfg(feature = "slatedb")]
    ("slatedb", slatedb::VERSION),
    #[cfg(feature = "redb")]
    ("redb", redb::VERSION),
    #[cfg(feature = "lmdb")]
    ("heed", lmdb::VERSION),
    #[cfg(feature = "sled")]
    ("sled", sled::VERSION),
    #[cfg(feature = "dashmap")]
    ("dashmap", dashmap::VERSION),
    #[cfg(feature = "papaya")]
    ("papaya", papaya::VERSION),
    #[cfg(feature = "scc")]
    ("scc", scc::VERSION),
    #[cfg(feature = "skiplist")]
    ("crossbeam-skiplist", skiplist::VERSION),
];

/// What an adapter without time to live and keyspaces leaves out.
const SKIPS: &str = "expiry, keyspaces";
/// The same for an engine that takes no empty key.
const SKIPS_EMPTY_KEYS: &str = "expiry, keyspaces, the empty key (the engine has none)";
/// The same for a map in memory.
const SKIPS_OF_MAPS: &str = "expiry, keyspaces, batches (the map has none)";

const LONGEST_KEY_BYTES: usize = 64 << 10;
const LONGEST_VALUE_BYTES: usize = 64 << 20;

fn subject(peer: impl Peer, settings: String) -> Subject {
    let updates_are_atomic = peer.facts().updates_are_atomic;
    Subject { engine: Arc::new(PeerEngine::new(peer)), settings, updates_are_atomic }
}

/// The failure of a foreign engine.
#[cold]
fn failed(
    operation: &'static str,
    source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> Error {
    Error::new(ErrorKind::Io, operation, "the engine failed").with_source(source)
}

/// Refuses the empty key, for engines that have none.
fn refuse_empty(operation: &'static str, key: &[u8]) -> Result<()> {
    match key {
        [] => Err(Error::invalid(operation, "the engine takes no empty key")),
        _ => Ok(()),
    }
}

/// A tokio runtime for an engine that is asynchronous.
#[cfg(any(feature = "surrealkv", feature = "slatedb"))]
fn runtime(threads: usize) -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build()
        .map_err(|error| failed("runtime", error))
}

fn usize_of(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The bounds of a range, borrowed.
fn bounds(range: &KeyRange) -> Bounds<'_> {
    fn borrowed(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
        bound.as_ref().map(Vec::as_slice)
    }
    (borrowed(&range.start), borrowed(&range.end))
}

/// The bounds of a range for an engine without empty keys, which may refuse them in bounds too;
/// `None` if no other key lies within.
fn bounds_without_empty(range: &KeyRange) -> Option<Bounds<'_>> {
    match bounds(range) {
        (_, Bound::Included([]) | Bound::Excluded([])) => None,
        (Bound::Included([]) | Bound::Excluded([]), end) => Some((Bound::Unbounded, end)),
        bounds => Some(bounds),
    }
}

/// The first key and the key after the last one, for engines with half-open ranges.
fn half_open(range: &KeyRange) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
    fn after(key: &[u8]) -> Vec<u8> {
        [key, &[0]].concat()
    }
    let start = match &range.start {
        Bound::Included(key) => Some(key.clone()),
        Bound::Excluded(key) => Some(after(key)),
        Bound::Unbounded => None,
    };
    let end = match &range.end {
        Bound::Included(key) => Some(after(key)),
        Bound::Excluded(key) => Some(key.clone()),
        Bound::Unbounded => None,
    };
    (start, end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_versions_match_the_built_crates() {
        let lock = include_str!("../Cargo.lock");
        for (name, version) in VERSIONS {
            let package = format!("name = \"{name}\"\nversion = \"{version}\"\n");
            assert!(lock.contains(&package), "{name} {version} is not in Cargo.lock");
        }
    }

    #[test]
    fn adapters_have_unique_names_and_descriptions() {
        for (index, adapter) in PEERS.iter().enumerate() {
            assert!(PEERS[..index].iter().all(|other| other.name != adapter.name));
            assert!(!adapter.description.is_empty() && !adapter.skips.is_empty());
        }
    }

    #[test]
    fn ranges_without_the_empty_key_have_no_empty_bound() {
        let range = |start, end| KeyRange { start, end };
        let empty = || Bound::Included(Vec::new());
        assert_eq!(bounds_without_empty(&range(Bound::Unbounded, empty())), None);
        for start in [empty(), Bound::Excluded(Vec::new()), Bound::Unbounded] {
            assert_eq!(
                bounds_without_empty(&range(start, Bound::Excluded(b"b".to_vec()))),
                Some((Bound::Unbounded, Bound::Excluded(&b"b"[..])))
            );
        }
    }

    #[test]
    fn half_open_ranges_hold_the_same_keys() {
        let range =
            KeyRange { start: Bound::Excluded(b"a".to_vec()), end: Bound::Included(b"c".to_vec()) };
        assert_eq!(half_open(&range), (Some(b"a\0".to_vec()), Some(b"c\0".to_vec())));
        assert_eq!(half_open(&KeyRange::ALL), (None, None));
    }
}
