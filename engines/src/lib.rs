//! Opens ferrokit engines by URL: the one place that names concrete engines.
//!
//! Each engine has a cargo feature of its name. [`engines`] lists those that are compiled in, and
//! [`open`] opens one: `lsm:./data?memory=1GiB`, `memory:`, `mvcc+hybridlog:`. [`open_at`] takes
//! the path as a separate argument.
//!
//! `lsm` includes the feature `zstd`, and `hybridlog` also `encryption`, so they can open all of
//! their stores. `lsm-lean` and `hybridlog-lean` are the same engines without those. An option or
//! a stored block that needs a missing feature gets `Unsupported`, with the feature's name.
//!
//! Every engine also takes the options of a [`DataLimit`](ferrokit_engine::DataLimit):
//! `hybridlog:./cache?data_limit=10GiB&eviction=allkeys-lfu`.
//!
//! A program that has a budget of memory lets [`with_default_memory`] choose the option `memory`.
//!
//! A directory belongs to the engine and the wrapper that it was first opened with. Others refuse
//! it.
//!
//! With `?read_only=true`, several processes can open a store or a checkpoint, and none changes a
//! byte of it. [`convert`], [`restore`] and [`copy`] move data to another engine.
//! [`verify`], [`repair`] and [`dump`] work on a store that is not open. The program `ferrokit`
//! (feature `cli`) runs them.

#![forbid(unsafe_code)]

mod convert;
mod directory;
mod options;
mod read_only;
#[cfg(test)]
#[cfg(all(feature = "dash", feature = "hybridlog", feature = "logmap", feature = "lsm"))]
#[cfg(all(feature = "memory", feature = "mvcc"))]
mod reference;
mod sizing;
mod store_files;
mod tools;

use std::path::Path;
use std::sync::Arc;

use ferrokit_engine::{EngineUrl, Error, KvEngine, Limited, Op, Result, Sequence, UrlOption};
use ferrokit_storage::Host;
use ferrokit_storage::identity::Identity;

pub use convert::{Converted, Phase, Progress, Restored, convert, copy, restore};
pub use convert::{continue_timestamps, fill_directory};
use directory::StoreDirectory;
pub use options::COMMON_OPTIONS;
use options::CommonOptions;
pub use read_only::read_only_view;
use read_only::{ReadOnlyOptions, Reader};
pub use sizing::{memory_of, url_of_copy, with_default_memory, with_page_cache_within};
pub use store_files::is_store_file;
pub use tools::{Dump, Repaired, Verified, dump, repair, verify};

/// An engine, or a wrapper around engines, that can be opened by URL.
#[derive(Debug, Clone, Copy)]
pub struct EngineInfo {
    /// The name in a URL.
    pub name: &'static str,
    /// A description in one line.
    pub description: &'static str,
    /// An example of a URL.
    pub example: &'static str,
    /// The options of its URL, beside the [`COMMON_OPTIONS`].
    pub options: &'static [UrlOption],
    open: Open,
}

#[derive(Debug, Clone, Copy)]
#[allow(dead_code, reason = "each is made by the engines that are compiled in")]
enum Open {
    /// Takes the engine's options from the URL, and returns the function that opens it.
    Engine(fn(&EngineUrl) -> Result<OpenEngine>),
    /// Takes the wrapper's options from the URL, and returns the function that wraps an engine.
    Wrapper(fn(&Host, &EngineUrl) -> Result<Wrap>),
}

/// Opens an engine, with options that were parsed before.
type OpenEngine = Box<dyn FnOnce(&Host) -> Result<Arc<dyn KvEngine>>>;

/// Wraps an engine.
type Wrap = Box<dyn FnOnce(Arc<dyn KvEngine>) -> Result<Arc<dyn Wrapper>>>;

/// An engine around another one, which gives its commits timestamps.
trait Wrapper: KvEngine {
    fn last_timestamp(&self) -> Sequence;

    /// Makes all later commits have higher timestamps, also after a restart.
    fn advance_to(&self, timestamp: Sequence) -> Op<'_, ()>;
}

#[cfg(feature = "mvcc")]
impl Wrapper for ferrokit_mvcc::Mvcc {
    fn last_timestamp(&self) -> Sequence {
        Self::last_timestamp(self)
    }

    fn advance_to(&self, timestamp: Sequence) -> Op<'_, ()> {
        Op::pending(Self::advance_to(self, timestamp))
    }
}

/// An open store.
struct Opened {
    /// The outermost layer.
    engine: Arc<dyn KvEngine>,
    wrapper: Option<Arc<dyn Wrapper>>,
    directory: String,
}

impl Opened {
    /// Makes new versionstamps sort after those that the entries of `source` may contain.
    fn continue_timestamps_of(&self, host: &Host, source: &Self) -> Result<()> {
        match (&self.wrapper, &source.wrapper) {
            (Some(new), Some(old)) => host.wait(new.advance_to(old.last_timestamp())),
            _ => Ok(()),
        }
    }
}

const ENGINES: &[EngineInfo] = &[
    #[cfg(feature = "dash")]
    EngineInfo {
        name: "dash",
        description: "a hash table for persistent memory or any disk: durable, open at once after a \
                      crash",
        example: "dash:./data",
        options: ferrokit_dash::URL_OPTIONS,
        open: Open::Engine(|url| {
            use ferrokit_dash::{DashEngine, PoolConfig};
            let config = PoolConfig::from_url(url)?;
            Ok(Box::new(move |host| Ok(DashEngine::open_pool(host, &config)?)))
        }),
    },
    #[cfg(feature = "hybridlog-lean")]
    EngineInfo {
        name: "hybridlog",
        description: "a hybrid log with a latch-free hash index and updates in place, in memory or \
                      with a directory: durable, larger than memory",
        example: "hybridlog:./data?memory=1GiB",
        options: ferrokit_hybridlog::URL_OPTIONS,
        open: Open::Engine(|url| {
            use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine, HybridLogOptions};
            let options = HybridLogOptions::from_url(url)?;
            let config = HybridLogConfig::from_url(url)?;
            Ok(Box::new(move |host| Ok(HybridLogEngine::open_with(host, config, options)?)))
        }),
    },
    #[cfg(feature = "logmap")]
    EngineInfo {
        name: "logmap",
        description: "a sorted map in memory that is stored as a log: the smallest durable engine, to be copied",
        example: "logmap:./data",
        options: ferrokit_logmap::URL_OPTIONS,
        open: Open::Engine(|url| {
            use ferrokit_logmap::{LogMapConfig, LogMapEngine};
            let config = LogMapConfig::from_url(url)?;
            Ok(Box::new(move |host| Ok(LogMapEngine::open(host, &config)?)))
        }),
    },
    #[cfg(feature = "lsm-lean")]
    EngineInfo {
        name: "lsm",
        description: "a log-structured merge-tree: durable, ordered, larger than memory",
        example: "lsm:./data",
        options: ferrokit_lsm::URL_OPTIONS,
        open: Open::Engine(|url| {
            use ferrokit_lsm::{LsmConfig, LsmEngine};
            let config = LsmConfig::from_url(url)?;
            Ok(Box::new(|host| Ok(LsmEngine::open(host, config)?)))
        }),
    },
    #[cfg(feature = "memory")]
    EngineInfo {
        name: "memory",
        description: "the ordered in-memory model, complete and untuned",
        example: "memory:",
        options: ferrokit_memory::URL_OPTIONS,
        open: Open::Engine(|url| {
            use ferrokit_memory::{MemoryConfig, MemoryEngine};
            let config = MemoryConfig::from_url(url)?;
            Ok(Box::new(|host| Ok(MemoryEngine::open(host, config)?)))
        }),
    },
    #[cfg(feature = "mvcc")]
    EngineInfo {
        name: "mvcc",
        description: "wraps an engine: versions, snapshots, serializable transactions",
        example: "mvcc+memory:",
        options: ferrokit_mvcc::URL_OPTIONS,
        open: Open::Wrapper(|host, url| {
            use ferrokit_mvcc::{Mvcc, MvccOptions, ViewOptions};
            let options = MvccOptions::from_url(url, Arc::clone(&host.env.clock))?;
            let views = ViewOptions::default().with_url(url)?;
            Ok(Box::new(|engine| Ok(Mvcc::with_views(engine, options, views)?)))
        }),
    },
];

/// Returns the engines and wrappers compiled in.
pub fn engines() -> impl Iterator<Item = &'static EngineInfo> {
    ENGINES.iter()
}

/// Opens the engine that a URL names.
///
/// # Errors
/// `InvalidArgument` for an invalid URL, an engine that is not compiled in (the error lists the
/// others), an unknown option, the directory of another engine or wrapper, and an ambiguous path;
/// `Corruption` for the directory of an unfinished [conversion](convert); `NotFound` if there is no
/// store to open read-only; the engine's errors.
pub fn open(host: &Host, url: &str) -> Result<Arc<dyn KvEngine>> {
    open_parsed(host, &parse_url(host, url)?)
}

/// Parses a URL as [`open`] does.
///
/// # Errors
/// `InvalidArgument` for an invalid URL, and for an ambiguous path.
pub fn parse_url(host: &Host, url: &str) -> Result<EngineUrl> {
    let parsed = EngineUrl::parse(url)?;
    refuse_misread_path(host, url, &parsed)?;
    Ok(parsed)
}

/// Returns whether an engine was opened with `read_only=true`.
pub fn is_read_only(engine: &dyn KvEngine) -> bool {
    engine.stats().get(read_only::STAT_NAME).is_some()
}

/// Opens the engine that a URL without a path names, such as `lsm:` or `lsm:?memory=1GiB`, in a
/// directory. The path is taken literally: `%` and `?` have no special meaning.
///
/// # Errors
/// `InvalidArgument` if the URL has a path too, or if `path` is not UTF-8; those of [`open`].
pub fn open_at(host: &Host, url: &str, path: impl AsRef<Path>) -> Result<Arc<dyn KvEngine>> {
    let parsed = EngineUrl::parse(url)?;
    if !parsed.path().is_empty() {
        let message = format!("the URL names a path, \"{}\", beside the one given", parsed.path());
        return Err(Error::invalid("engine url", message));
    }
    open_parsed(host, &parsed.with_path(path)?)
}

/// Opens the engine of a parsed URL. A relative path is resolved at once, because the process may
/// change its working directory later.
///
/// # Errors
/// Those of [`open`].
pub fn open_parsed(host: &Host, url: &EngineUrl) -> Result<Arc<dyn KvEngine>> {
    open_layers(host, url, None).map(|opened| opened.engine)
}

/// Opens a store. With `read_only` it is read-only even if the URL does not say so.
fn open_layers(host: &Host, url: &EngineUrl, read_only: Option<ReadOnlyOptions>) -> Result<Opened> {
    let mut url = url.clone();
    if !url.path().is_empty() {
        let path = host.fs.absolute(url.path())?;
        url = url.with_path(path)?;
    }
    let common = CommonOptions::from_url(&url)?;
    let read_only = common.read_only.or(read_only);
    let host =
        &read_only.as_ref().map_or_else(|| host.clone(), |_| read_only::with_forward_clock(host));
    let Open::Engine(prepare_engine) = find(url.engine(), "engine")?.open else {
        return Err(unknown("engine", url.engine()));
    };
    let wrap = match url.wrapper() {
        None => None,
        Some(name) => match find(name, "wrapper")?.open {
            // The wrapper takes its options first, because the engine refuses those it does not
            // know.
            Open::Wrapper(prepare) => Some(prepare(host, &url)?),
            Open::Engine(_) => return Err(unknown("wrapper", name)),
        },
    };
    // A limit concerns only writes.
    let limit = common.limit.filter(|_| read_only.is_none());
    // Check the whole URL before anything is written.
    let open_engine = prepare_engine(&url)?;
    let reader = read_only.map(|options| Reader::lock(host, url.path(), options)).transpose()?;
    let engine_host = reader.as_ref().map_or(host, |reader| &reader.host).clone();
    let identity = Identity::new(url.wrapper(), url.engine());
    let directory = match url.path() {
        "" => None,
        path => {
            convert::refuse_unfinished(host, path)?;
            if reader.is_some() && directory::holder(host, path)?.is_none() {
                return Err(directory::no_store(path));
            }
            Some(StoreDirectory::check(&engine_host, path, identity)?)
        }
    };
    let inner = open_engine(&engine_host)?;
    let inner = match reader {
        Some(reader) => reader.wrap(inner),
        None => inner,
    };
    let opened = wrap.map(|wrap| wrap(Arc::clone(&inner))).transpose().and_then(|wrapper| {
        directory.map_or(Ok(()), |directory| directory.confirm(&*inner))?;
        let mut engine = wrapper.clone().map_or_else(|| Arc::clone(&inner), |it| it as _);
        if let Some(limit) = limit {
            refuse_used_partitions(host, &*engine)?;
            engine = host.wait(Limited::new(engine, limit, &host.env))?;
        }
        Ok(Opened { engine, wrapper, directory: url.path().to_owned() })
    });
    if opened.is_err()
        && let Err(error) = host.wait(inner.close())
    {
        tracing::warn!(%error, "an engine that was opened in vain could not be closed");
    }
    opened
}

/// A data limit hides the partitions, so a copy of the store would lack them.
fn refuse_used_partitions(host: &Host, engine: &dyn KvEngine) -> Result<()> {
    match engine.as_partitions() {
        Some(partitions) if !host.wait(partitions.used_keyspaces(None))?.is_empty() => {
            let message = "the store has data of tenants, which `data_limit` does not cover";
            Err(Error::invalid("open", message))
        }
        _ => Ok(()),
    }
}

/// Refuses a path that was passed as a URL without escapes, if it exists and the URL means another
/// path.
fn refuse_misread_path(host: &Host, url: &str, parsed: &EngineUrl) -> Result<()> {
    let literal = url.split_once(':').map_or("", |(_, literal)| literal);
    // If the file system rejects the name, no such file exists.
    if literal == parsed.path() || !host.fs.exists(literal).unwrap_or(false) {
        return Ok(());
    }
    let message = format!(
        "\"{literal}\" exists, but in a URL it means \"{}\": write %25 for %, %3F for ?, or give the path \
         apart from the URL",
        parsed.path()
    );
    Err(Error::invalid("engine url", message))
}

fn find(name: &str, kind: &'static str) -> Result<&'static EngineInfo> {
    ENGINES.iter().find(|info| info.name == name).ok_or_else(|| unknown(kind, name))
}

fn unknown(kind: &'static str, name: &str) -> Error {
    let known: Vec<&str> =
        ENGINES.iter().filter(|info| info.kind() == kind).map(|info| info.name).collect();
    let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
    Error::invalid("engine url", format!("no {kind} \"{name}\"; compiled in: {known}"))
}

impl EngineInfo {
    fn kind(&self) -> &'static str {
        match self.open {
            Open::Engine(_) => "engine",
            Open::Wrapper(_) => "wrapper",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ferrokit_engine::ErrorKind;
    use ferrokit_storage::IoBackend;

    fn host() -> Host {
        Host::system(IoBackend::Threads).unwrap()
    }

    fn refusal(url: &str) -> String {
        let error = open(&host(), url).map(|_| ()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
        error.to_string()
    }

    #[test]
    fn an_unknown_engine_or_wrapper_is_answered_with_the_known_ones() {
        let error = refusal("rocks:./data");
        assert!(error.contains("no engine \"rocks\""), "{error}");
        for info in engines() {
            assert_eq!(error.contains(info.name), info.kind() == "engine", "{error}");
        }
        #[cfg(feature = "memory")]
        {
            assert!(refusal("cache+memory:").contains("no wrapper \"cache\""));
            assert!(refusal("memory+memory:").contains("no wrapper \"memory\""));
        }
        #[cfg(feature = "mvcc")]
        assert!(refusal("mvcc:").contains("no engine \"mvcc\""));
    }

    #[cfg(feature = "memory")]
    #[test]
    fn an_engine_opens_and_an_unknown_option_is_refused() {
        let host = host();
        let engine = open(&host, "memory:").unwrap();
        assert_eq!(engine.capabilities().engine, "memory");
        host.wait(engine.close()).unwrap();
        assert!(refusal("memory:?speed=9").contains("no option \"speed\""));
    }

    #[cfg(all(feature = "memory", feature = "mvcc"))]
    #[test]
    fn a_wrapper_takes_its_own_options_and_leaves_the_engine_its_own() {
        let host = host();
        let engine = open(&host, "mvcc+memory:?mvcc_views=3&max_views=9").unwrap();
        assert!(engine.as_transactions().is_some());
        host.wait(engine.close()).unwrap();
        assert!(refusal("mvcc+memory:?mvcc_speed=9").contains("no option \"mvcc_speed\""));
    }

    #[cfg(feature = "lsm-lean")]
    #[test]
    fn a_durable_engine_keeps_its_data_after_closing() {
        use ferrokit_engine::KvEngineExt;

        let host = host();
        let directory =
            std::env::temp_dir().join(format!("ferrokit-engines-{}", std::process::id()));
        let url = format!("lsm:{}", directory.display());
        let keyspace = ferrokit_engine::KeyspaceId::DEFAULT;
        let engine = open(&host, &url).unwrap();
        host.wait(engine.set(keyspace, b"k", b"v")).unwrap();
        let locked = open(&host, &url).map(|_| ()).unwrap_err();
        assert_eq!(locked.kind(), ErrorKind::Locked);
        host.wait(engine.close()).unwrap();
        let engine = open(&host, &url).unwrap();
        assert_eq!(host.wait(engine.get(keyspace, b"k")).unwrap(), Some(b"v".to_vec()));
        host.wait(engine.close()).unwrap();
        host.fs.remove_dir_all(&directory.display().to_string()).unwrap();
    }

    #[cfg(feature = "lsm-lean")]
    #[test]
    fn a_path_is_not_silently_read_as_a_url() {
        let host = host();
        let base = std::env::temp_dir().join(format!("ferrokit-paths-{}", std::process::id()));
        for name in ["100%", "50%20off", "why?", "a?memory=64MiB", "x&y"] {
            let path = base.join(name);
            host.fs.create_dir_all(path.to_str().unwrap()).unwrap();
            let engine = open_at(&host, "lsm:?memory=64MiB", &path).unwrap();
            host.wait(engine.close()).unwrap();
            drop(engine);
            assert!(host.fs.exists(path.join("CURRENT").to_str().unwrap()).unwrap());
            let opened = open(&host, &format!("lsm:{}", path.display()));
            assert_eq!(opened.is_ok(), name == "x&y", "{name}");
            if let Err(error) = opened {
                assert!(error.to_string().contains("write %"), "{error}");
            }
        }
        assert_eq!(host.fs.list(base.to_str().unwrap()).unwrap().len(), 5, "nothing beside them");
        assert!(open_at(&host, "lsm:./a", &base).is_err(), "two paths");
        host.fs.remove_dir_all(base.to_str().unwrap()).unwrap();
    }

    #[test]
    fn every_engine_has_one_line_and_an_example_of_its_own() {
        for info in engines() {
            assert!(!info.description.is_empty() && !info.description.contains('\n'));
            assert!(info.example.contains(info.name), "{}", info.example);
        }
    }
}
