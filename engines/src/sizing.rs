//! Chooses the option `memory` of an engine, for a program that has a budget.
//!
//! `hybridlog` and `lsm` have that option. The other engines keep all their data in memory, so their
//! URLs stay as they are.

use ferrokit_engine::{EngineUrl, Result};
use ferrokit_storage::Host;

/// A copy of a store is opened with one part in so many of the store's memory.
const COPY_PARTS: u64 = 8;

/// What an engine needs beside its option `memory`.
trait Sizing {
    fn default_bytes(&self) -> u64;

    /// Returns the least `memory` that the other options, and the directory, allow.
    fn least_bytes(&self, host: &Host, url: &EngineUrl) -> Result<u64>;

    /// Sets the options whose defaults must not follow a `memory` that the user has not chosen.
    fn adapt(&self, url: EngineUrl, _bytes: u64) -> EngineUrl {
        url
    }

    /// Tells the engine how much of its files the system can cache.
    fn with_page_cache(&self, url: EngineUrl, _bytes: u64) -> EngineUrl {
        url
    }

    /// Takes out the options that would not fit the memory of a copy.
    fn adapt_copy(&self, url: &EngineUrl);
}

/// Returns the memory that the engine of a URL may take; `None` if it has no option for that.
///
/// # Errors
/// `InvalidArgument` if the option is no size.
pub fn memory_of(url: &EngineUrl) -> Result<Option<u64>> {
    let Some(sizing) = sizing_of(url) else { return Ok(None) };
    Ok(Some(bytes_of(url, "memory")?.unwrap_or(sizing.default_bytes())))
}

/// Gives the engine about `bytes` of memory, unless the URL has the option `memory`. It gets more
/// only if it could not open with that.
///
/// # Errors
/// `InvalidArgument` for an option that is no size.
pub fn with_default_memory(host: &Host, url: EngineUrl, bytes: u64) -> Result<EngineUrl> {
    let Some(sizing) = sizing_of(&url).filter(|_| !url.has("memory")) else { return Ok(url) };
    let bytes = rounded(bytes).max(sizing.least_bytes(host, &url)?);
    Ok(sizing.adapt(url, bytes).with_option("memory", bytes))
}

/// Tells the engine that it shares `budget_bytes` with the system's cache of its files, unless the URL
/// has the option `page_cache`.
///
/// # Errors
/// `InvalidArgument` for an option that is no size.
pub fn with_page_cache_within(url: EngineUrl, budget_bytes: u64) -> Result<EngineUrl> {
    Ok(match sizing_of(&url).zip(memory_of(&url)?) {
        Some((sizing, bytes)) => sizing.with_page_cache(url, budget_bytes.saturating_sub(bytes)),
        None => url,
    })
}

/// Returns the URL of a copy in `directory`, such as a checkpoint, that is opened for a while beside
/// the store of `url`. The copy gets an eighth of that store's memory.
///
/// # Errors
/// `InvalidArgument` for an option that is no size.
pub fn url_of_copy(host: &Host, url: EngineUrl, directory: &str) -> Result<EngineUrl> {
    let url = url.with_path(directory)?;
    let Some((sizing, original_bytes)) = sizing_of(&url).zip(memory_of(&url)?) else {
        return Ok(url);
    };
    sizing.adapt_copy(&url);
    let bytes = rounded(original_bytes / COPY_PARTS).max(sizing.least_bytes(host, &url)?);
    Ok(url.with_option("memory", bytes))
}

fn sizing_of(url: &EngineUrl) -> Option<&'static dyn Sizing> {
    let all: &[(&str, &'static dyn Sizing)] = &[
        #[cfg(feature = "hybridlog-lean")]
        ("hybridlog", &hybridlog::HybridLog),
        #[cfg(feature = "lsm-lean")]
        ("lsm", &lsm::Lsm),
    ];
    all.iter().find(|(name, _)| *name == url.engine()).map(|(_, sizing)| *sizing)
}

/// Reads an option, and leaves it in the URL.
fn bytes_of(url: &EngineUrl, option: &str) -> Result<Option<u64>> {
    url.clone().take_bytes(option)
}

/// Keeps the four highest bits. So the result is a multiple of every page of which it holds eight.
fn rounded(bytes: u64) -> u64 {
    let unit = 1 << bytes.max(8).ilog2().saturating_sub(3);
    bytes / unit * unit
}

#[cfg(feature = "hybridlog-lean")]
mod hybridlog {
    use ferrokit_engine::{EngineUrl, Result};
    use ferrokit_hybridlog::{HybridLogConfig, tools};
    use ferrokit_storage::Host;

    use super::{Sizing, bytes_of};

    /// Its pages follow its memory and stay for good. With less, they would not take keys of 4 KiB.
    const LEAST_BYTES_OF_NEW_STORE: u64 = 8 << 20;

    pub(super) struct HybridLog;

    impl Sizing for HybridLog {
        fn default_bytes(&self) -> u64 {
            HybridLogConfig::default().memory_bytes
        }

        fn least_bytes(&self, host: &Host, url: &EngineUrl) -> Result<u64> {
            // If the directory cannot be read, the opening says why.
            let directory = Some(url.path()).filter(|path| !path.is_empty());
            let stored = || tools::page_bytes(host, directory?).ok()?;
            Ok(match bytes_of(url, "page")?.or_else(stored) {
                None if directory.is_some() => LEAST_BYTES_OF_NEW_STORE,
                page_bytes => HybridLogConfig::least_memory_bytes(page_bytes),
            })
        }

        fn with_page_cache(&self, url: EngineUrl, bytes: u64) -> EngineUrl {
            if url.path().is_empty() { url } else { url.with_default("page_cache", bytes) }
        }

        fn adapt_copy(&self, url: &EngineUrl) {
            url.take("index");
            url.take("index_max");
        }
    }
}

#[cfg(feature = "lsm-lean")]
mod lsm {
    use ferrokit_engine::{EngineUrl, Result};
    use ferrokit_lsm::LsmConfig;
    use ferrokit_storage::Host;

    use super::{Sizing, bytes_of};

    const LEAST_BYTES: u64 = 4 << 20;

    pub(super) struct Lsm;

    impl Sizing for Lsm {
        fn default_bytes(&self) -> u64 {
            LsmConfig::new("").memory_bytes
        }

        fn least_bytes(&self, _: &Host, url: &EngineUrl) -> Result<u64> {
            let memtable_bytes = bytes_of(url, "memtable")?.unwrap_or(0);
            Ok(memtable_bytes.saturating_mul(2).max(LEAST_BYTES))
        }

        /// Further memory goes to the cache. A larger memtable would prolong a recovery.
        fn adapt(&self, url: EngineUrl, bytes: u64) -> EngineUrl {
            let usual = LsmConfig::new("");
            if bytes <= usual.memory_bytes {
                return url;
            }
            url.with_default("memtable", usual.memtable_bytes)
                .with_default("file", usual.file_bytes)
                .with_default("log_segment", usual.log_segment_bytes)
        }

        /// A checkpoint has no log, so a small memtable will do.
        fn adapt_copy(&self, url: &EngineUrl) {
            url.take("memtable");
        }
    }
}

#[cfg(test)]
#[cfg(all(feature = "hybridlog", feature = "lsm", feature = "memory"))]
mod tests {
    use ferrokit_engine::{Durability, ErrorKind, KeyspaceId, KvEngineExt, WriteOptions};
    use ferrokit_storage::sim::SimMachine;

    use super::*;
    use crate::open_parsed;

    const MIB: u64 = 1 << 20;

    fn url(text: &str) -> EngineUrl {
        EngineUrl::parse(text).unwrap()
    }

    /// Opens a store, and returns the memory that its engine says it has.
    fn memory_when_open(host: &Host, url: &EngineUrl) -> Option<u64> {
        let engine = open_parsed(host, url).unwrap();
        let options = WriteOptions::with_durability(Durability::Memory);
        host.wait(engine.put(KeyspaceId::DEFAULT, b"key", b"value", None, &options)).unwrap();
        let bytes = engine.stats().get("memory_limit_bytes");
        host.wait(engine.close()).unwrap();
        bytes
    }

    #[test]
    fn an_engine_gets_the_memory_unless_its_url_decides() {
        for (text, offered, expected) in [
            ("hybridlog:data", 100 * MIB + 1, 96 * MIB),
            ("hybridlog:", 0, 32 * MIB),
            ("hybridlog:data", 0, 8 * MIB),
            ("hybridlog:data?memory=16MiB", 100 * MIB, 16 * MIB),
            ("hybridlog:data?page=16MiB", 100 * MIB, 128 * MIB),
            ("lsm:data", 512 * MIB, 512 * MIB),
            ("lsm:data?memtable=64MiB", 100 * MIB, 128 * MIB),
        ] {
            let host = SimMachine::new(1).host();
            let fitted = with_default_memory(&host, url(text), offered).unwrap();
            assert_eq!(memory_of(&fitted).unwrap(), Some(expected), "{text}");
            assert_eq!(memory_when_open(&host, &fitted), Some(expected), "{text}");
        }
        let host = SimMachine::new(1).host();
        assert_eq!(with_default_memory(&host, url("memory:"), MIB).unwrap(), url("memory:"));
    }

    #[test]
    fn much_memory_does_not_enlarge_the_memtable() {
        let host = SimMachine::new(1).host();
        let fitted = with_default_memory(&host, url("lsm:data"), 64 << 30).unwrap();
        assert_eq!(bytes_of(&fitted, "memtable").unwrap(), Some(32 * MIB));
    }

    #[test]
    fn the_page_cache_is_what_the_engine_leaves_of_the_budget() {
        for (text, expected) in [
            ("hybridlog:data?memory=64MiB", Some(36 * MIB)),
            ("hybridlog:data?memory=64MiB&page_cache=1MiB", Some(MIB)),
            ("hybridlog:?memory=64MiB", None),
            ("lsm:data", None),
        ] {
            let told = with_page_cache_within(url(text), 100 * MIB).unwrap();
            assert_eq!(bytes_of(&told, "page_cache").unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn the_largest_machines_get_valid_options() {
        let host = SimMachine::new(1).host();
        let fitted = with_default_memory(&host, url("hybridlog:data"), 6 << 40).unwrap();
        let copy = url_of_copy(&host, fitted.clone(), "copy").unwrap();
        for url in [fitted, copy] {
            ferrokit_hybridlog::HybridLogConfig::from_url(&url).unwrap();
        }
    }

    #[test]
    fn a_store_opens_on_a_machine_that_is_too_small_for_its_pages() {
        let host = SimMachine::new(1).host();
        memory_when_open(&host, &url("hybridlog:data?memory=64MiB&page=8MiB"));
        let fitted = with_default_memory(&host, url("hybridlog:data"), 40 * MIB).unwrap();
        assert_eq!(memory_when_open(&host, &fitted), Some(64 * MIB));
    }

    #[test]
    fn a_read_only_copy_moves_a_large_index_to_its_scratch_directory() {
        const KEYS: u32 = 40_000;
        let machine = SimMachine::new(1);
        let host = machine.host();
        let store = url("hybridlog:data?memory=2MiB&page=16KiB&index_max=1MiB");
        let engine = open_parsed(&host, &store).unwrap();
        let options = WriteOptions::with_durability(Durability::Memory);
        for key in (0..KEYS).map(u32::to_be_bytes) {
            host.wait(engine.put(KeyspaceId::DEFAULT, &key, &key, None, &options)).unwrap();
        }
        host.wait(engine.as_checkpoint().unwrap().checkpoint("copy")).unwrap();
        host.fs.create_dir_all("scratch").unwrap();
        let files = host.fs.list("copy").unwrap();
        let copy = url_of_copy(&host, store, "copy").unwrap().with_option("read_only", true);
        let with_scratch = copy.clone().with_option("read_only_scratch", "scratch");
        for (url, fits) in [(copy, false), (with_scratch.clone(), true)] {
            let copy = open_parsed(&host, &url.with_option("read_only_memory", "64KiB")).unwrap();
            assert_eq!(copy.stats().get("index_bytes").unwrap() < 256 << 10, fits);
            for key in (0..KEYS).step_by(7).map(u32::to_be_bytes) {
                assert_eq!(host.wait(copy.get(KeyspaceId::DEFAULT, &key)).unwrap().unwrap(), key);
            }
        }
        machine.set_capacity_bytes(machine.used_bytes() + (32 << 20));
        let refusal = open_parsed(&host, &with_scratch).err().unwrap();
        assert_eq!(refusal.kind(), ErrorKind::OutOfSpace, "the writers keep a segment's space");
        assert_eq!(host.fs.list("copy").unwrap(), files);
        assert_eq!(host.fs.list("scratch").unwrap(), []);
    }

    #[test]
    fn a_copy_gets_an_eighth_of_the_memory() {
        for text in ["hybridlog:data?memory=128MiB", "lsm:data?memory=128MiB&memtable=64MiB"] {
            let host = SimMachine::new(1).host();
            memory_when_open(&host, &url(text));
            let copy = url_of_copy(&host, url(text), "data").unwrap();
            assert_eq!(memory_when_open(&host, &copy), Some(16 * MIB), "{text}");
        }
    }
}
