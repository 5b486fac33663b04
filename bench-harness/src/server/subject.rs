//! [`Subject`]: a server with its command line.

use std::path::{Path, PathBuf};
use std::process::Command;

use ferrokit_engine::{Durability, Error, Result};
use ferrokit_storage::Host;

use super::engine::EngineTemplate;
use super::locate::version_of;
use super::plan::ServerPlan;
use super::product::Product;
pub use super::product::ServerKind;
use crate::dataset::KEY_BYTES;
use crate::plan::Promise;

/// Connections beside those of the clients.
const SPARE_CONNECTIONS: usize = 100;
/// A generous estimate of the memory that memcached needs for a record, in addition to key and
/// value.
const MEMCACHED_OVERHEAD_BYTES: u64 = 128;

/// A server with its engine, if it has a choice.
#[derive(Debug, Clone)]
pub struct Subject {
    /// Its name in results: `redis`, `ferrokit:lsm`.
    pub name: String,
    /// Which server it is. Kvrocks counts as Redis, whose protocol it speaks.
    pub kind: ServerKind,
    pub(super) product: Product,
    program: PathBuf,
    engine: Option<EngineTemplate>,
    /// Whether durability `os` also syncs the log once a second, where the server can.
    syncs_every_second: bool,
    extra_arguments: Vec<String>,
    /// The program that runs it, with its arguments. Usually there is none.
    launcher: Vec<String>,
}

impl Subject {
    /// A server that gives `promise`. Only ferrokit uses `engine`. `scratch` is a directory that
    /// does not exist before or afterwards.
    ///
    /// # Errors
    /// `Unsupported` if it cannot keep the promise; `InvalidArgument` for a bad engine.
    pub fn new(
        host: &Host,
        kind: ServerKind,
        program: PathBuf,
        engine: Option<&str>,
        promise: Promise,
        scratch: &str,
    ) -> Result<Self> {
        Self::of_product(host, Product::of(kind), program, engine, promise, scratch)
    }

    /// Like [`new`](Self::new), for any product.
    pub(super) fn of_product(
        host: &Host,
        product: Product,
        program: PathBuf,
        engine: Option<&str>,
        promise: Promise,
        scratch: &str,
    ) -> Result<Self> {
        let durability = promise.durability();
        if product == Product::Memcached && durability > Durability::Memory {
            return Err(Error::unsupported("bench.server", "memcached keeps nothing"));
        }
        let (name, engine) = match engine {
            None => (product.name().to_owned(), None),
            Some(url) => (
                format!("{}:{}", product.name(), url.strip_suffix(':').unwrap_or(url)),
                Some(EngineTemplate::find(host, url, durability, scratch)?),
            ),
        };
        Ok(Self {
            name,
            kind: product.kind(),
            product,
            program,
            engine,
            syncs_every_second: false,
            extra_arguments: Vec::new(),
            launcher: Vec::new(),
        })
    }

    /// Adds arguments to its command line.
    #[must_use]
    pub fn with_arguments(mut self, arguments: &[String]) -> Self {
        self.extra_arguments = arguments.to_vec();
        self
    }

    /// Another build of the server, with the same settings.
    pub(super) fn with_program(&self, name: &str, program: PathBuf) -> Self {
        Self { name: name.to_owned(), program, ..self.clone() }
    }

    /// The same server, run by another program in that program's process.
    pub(super) fn with_launcher(&self, launcher: Vec<String>) -> Self {
        Self { launcher, ..self.clone() }
    }

    /// Its command, without its [arguments](Self::arguments).
    pub(super) fn command(&self) -> Command {
        let Some((launcher, arguments)) = self.launcher.split_first() else {
            return Command::new(&self.program);
        };
        let mut command = Command::new(launcher);
        command.args(arguments).arg(&self.program);
        command
    }

    /// Puts arguments before the added ones, which can overrule them.
    pub(super) fn preset(&mut self, options: &[(&str, &str)]) {
        self.extra_arguments.splice(..0, words(options));
    }

    /// Makes durability `os` mean `appendfsync everysec`.
    pub(super) fn sync_every_second(&mut self) {
        self.syncs_every_second = true;
    }

    /// Gives it `bytes` of memory for data that stays on disk.
    ///
    /// # Errors
    /// `Unsupported` if it keeps all data in memory.
    pub(super) fn limit_memory(&mut self, bytes: u64) -> Result<()> {
        match (self.product, &mut self.engine) {
            (Product::Ferrokit, Some(engine)) => engine.limit_memory(bytes),
            (Product::Kvrocks, _) => {
                // Half is cache. A type writes to up to three column families, with two buffers each.
                let mib = |share: u64| ((bytes / share) >> 20).max(1).to_string();
                self.preset(&[
                    ("--rocksdb.block_cache_size", &mib(2)),
                    ("--rocksdb.write_buffer_size", &mib(12)),
                    ("--rocksdb.max_write_buffer_number", "2"),
                ]);
                Ok(())
            }
            _ => Err(Error::unsupported("bench.server", "it keeps all data in memory")),
        }
    }

    /// The first line that its program prints for `--version`.
    pub fn version(&self) -> Option<String> {
        version_of(&self.program)
    }

    /// Its program.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// The arguments that start the server on a port, with its data in `directory`. Port 0 lets
    /// ferrokit choose one.
    pub fn arguments(&self, plan: &ServerPlan, port: u16, directory: &str) -> Vec<String> {
        let mut words = match self.product {
            Product::Ferrokit => self.ferrokit_arguments(plan, port, directory),
            Product::Redis | Product::Valkey => self.redis_arguments(plan, port, directory),
            Product::Kvrocks => kvrocks_arguments(plan, port, directory),
            Product::Memcached => memcached_arguments(plan, port),
        };
        words.extend_from_slice(&self.extra_arguments);
        words
    }

    /// The command line for the results, without what differs between runs.
    pub fn settings(&self, plan: &ServerPlan) -> String {
        let arguments = self.arguments(plan, 0, "DIRECTORY").into_iter();
        let quoted = arguments.map(|word| if word.is_empty() { "''".to_owned() } else { word });
        let words: Vec<String> = quoted.collect();
        format!("{} {}", self.product.program(), words.join(" "))
    }

    fn ferrokit_arguments(&self, plan: &ServerPlan, port: u16, directory: &str) -> Vec<String> {
        let engine = self.engine.as_ref().map_or(String::new(), |engine| engine.url(directory));
        words(&[
            ("--port", &port.to_string()),
            ("--engine", &engine),
            ("--appendfsync", self.append_fsync(plan)),
            ("--maxclients", &connections(plan)),
            ("--loglevel", "notice"),
        ])
    }

    fn append_fsync(&self, plan: &ServerPlan) -> &'static str {
        match plan.durability {
            Promise::Os if self.syncs_every_second => "everysec",
            Promise::Memory | Promise::Os => "no",
            Promise::Synced => "always",
        }
    }

    fn redis_arguments(&self, plan: &ServerPlan, port: u16, directory: &str) -> Vec<String> {
        words(&[
            ("--port", &port.to_string()),
            ("--bind", "127.0.0.1"),
            ("--dir", directory),
            ("--save", ""),
            ("--appendonly", yes_if(plan.durability != Promise::Memory)),
            ("--appendfsync", self.append_fsync(plan)),
            ("--maxclients", &connections(plan)),
            ("--daemonize", "no"),
        ])
    }
}

fn kvrocks_arguments(plan: &ServerPlan, port: u16, directory: &str) -> Vec<String> {
    words(&[
        ("--port", &port.to_string()),
        ("--bind", "127.0.0.1"),
        ("--dir", directory),
        ("--log-dir", "stdout"),
        ("--rocksdb.write_options.disable_wal", yes_if(plan.durability == Promise::Memory)),
        ("--rocksdb.write_options.sync", yes_if(plan.durability == Promise::Synced)),
        ("--maxclients", &connections(plan)),
    ])
}

fn yes_if(condition: bool) -> &'static str {
    if condition { "yes" } else { "no" }
}

fn memcached_arguments(plan: &ServerPlan, port: u16) -> Vec<String> {
    let record_bytes = (KEY_BYTES + plan.value_bytes) as u64 + MEMCACHED_OVERHEAD_BYTES;
    // Twice the data, because items are in slabs of fixed sizes, 25 % apart, each of whole pages.
    let memory_mib = ((2 * plan.records * record_bytes) >> 20) + 256;
    let item_mib = (record_bytes >> 20) + 1;
    let mut words = words(&[
        ("-p", &port.to_string()),
        ("-U", "0"),
        ("-l", "127.0.0.1"),
        ("-c", &connections(plan)),
        ("-m", &memory_mib.to_string()),
        ("-I", &format!("{item_mib}m")),
    ]);
    // Without space it must refuse writes instead of evicting records.
    words.push("-M".to_owned());
    if rustix::process::geteuid().is_root() {
        words.extend(["-u".to_owned(), "root".to_owned()]);
    }
    words
}

pub(super) fn connections(plan: &ServerPlan) -> String {
    (plan.connections + SPARE_CONNECTIONS).to_string()
}

pub(super) fn words(options: &[(&str, &str)]) -> Vec<String> {
    options.iter().flat_map(|(name, value)| [*name, *value]).map(str::to_owned).collect()
}
