//! [`Libraries`]: the loaded libraries of functions. A change builds a new set, stores it in the
//! engine, and then replaces the old set.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Env;
use ferrokit_lua::{Function, Host, LogLevel, Protocol, Stop};
use ferrokit_primitives::compiled_once;
use ferrokit_redis::{Refusal, Result, Store};
use tokio::sync::OwnedMutexGuard;

use super::pool::new_interpreter;
use super::source::{Source, library_name};
use super::{Scripts, refusal, wasm};

/// The most bytes of all source texts.
pub const LIBRARIES_BYTES_MAX: usize = 64 << 20;
/// Each module keeps stacks and buffers, however small it is.
const WASM_LIBRARIES_MAX: usize = 128;
/// How long the code of a library may run.
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);

/// What happens if a library of the same name is loaded already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Existing {
    Refuse,
    Replace,
}

/// A library with the functions that its code registers.
pub struct Library {
    pub name: String,
    pub source: Source,
    pub functions: Vec<Function>,
    /// `None` for a library in Lua.
    pub module: Option<wasm::Module>,
}

impl Library {
    pub const LUA: &str = "LUA";
    pub const WASM: &str = "WASM";

    pub fn engine(&self) -> &'static str {
        if self.module.is_some() { Self::WASM } else { Self::LUA }
    }
}

/// Libraries whose functions all have different names.
#[derive(Clone, Default)]
pub struct Libraries {
    by_name: BTreeMap<String, Arc<Library>>,
    /// The library and the index of each function, by its name in lower case.
    functions: HashMap<Vec<u8>, (Arc<Library>, usize)>,
}

/// New libraries that only their own client sees, until the engine has them.
pub struct LibraryChange {
    pub libraries: Arc<Libraries>,
    _right: OwnedMutexGuard<()>,
}

impl LibraryChange {
    /// Waits for the right to change the libraries.
    pub async fn begin(scripts: &Scripts) -> Self {
        let right = Arc::clone(&scripts.changing).lock_owned().await;
        Self { libraries: scripts.libraries.load_full(), _right: right }
    }

    /// Shows the libraries to all clients.
    pub fn publish(self, scripts: &Scripts) {
        scripts.libraries.store(self.libraries);
        // Interpreters would keep the code of libraries that are gone.
        scripts.pool.clear();
    }
}

impl Libraries {
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.by_name.values().map(Arc::as_ref)
    }

    pub fn of_engine(&self, engine: &'static str) -> impl Iterator<Item = &Library> {
        self.iter().filter(move |library| library.engine() == engine)
    }

    pub fn texts(&self) -> impl Iterator<Item = &[u8]> {
        self.iter().map(|library| &*library.source.text)
    }

    pub fn bytes(&self) -> usize {
        self.texts().map(<[u8]>::len).sum()
    }

    pub(crate) fn function_count(&self) -> usize {
        self.functions.len()
    }

    /// The library of a function, and the function's index in it.
    pub fn find(&self, name: &[u8]) -> Option<(Arc<Library>, usize)> {
        self.functions.get(name).or_else(|| self.functions.get(&name.to_ascii_lowercase())).cloned()
    }

    /// Returns whether there was such a library.
    pub fn remove(&mut self, name: &str) -> bool {
        let Some(library) = self.by_name.remove(name) else { return false };
        self.functions.retain(|_, (owner, _)| !Arc::ptr_eq(owner, &library));
        true
    }

    /// Adds a library and returns its name. After an error the set must be dropped.
    pub fn load(
        &mut self,
        text: &[u8],
        existing: Existing,
        mut loader: Loader<'_>,
    ) -> impl Future<Output = Result<String>> {
        compiled_once(async move {
            let name = library_name(text)?;
            if self.remove(&name) && existing == Existing::Refuse {
                return Err(refusal(format!("ERR Library '{name}' already exists")));
            }
            let source = Source::new(text);
            let (module, functions) = if let Some(code) = source.wasm_code() {
                let is_stored = loader.deadline.is_none();
                let (module, functions) = wasm::compile(code, loader.env, is_stored).await?;
                (Some(module), functions)
            } else {
                (None, new_interpreter()?.load(source.chunk(), &mut loader).await.map_err(refusal)?)
            };
            if functions.is_empty() {
                return Err(Refusal::text("ERR No functions registered"));
            }
            self.insert(Arc::new(Library { name: name.clone(), source, functions, module }))?;
            Ok(name)
        })
    }

    /// Adds other libraries. After an error the set must be dropped.
    pub fn join(&mut self, others: Self, existing: Existing) -> Result<()> {
        for name in others.by_name.keys() {
            if self.remove(name) && existing == Existing::Refuse {
                return Err(refusal(format!("ERR Library {name} already exists")));
            }
        }
        others.by_name.into_values().try_for_each(|library| self.insert(library))
    }

    fn insert(&mut self, library: Arc<Library>) -> Result<()> {
        if library.module.is_some() && self.of_engine(Library::WASM).count() >= WASM_LIBRARIES_MAX {
            return Err(Refusal::text("ERR there would be over 128 WebAssembly libraries"));
        }
        for (index, Function { name, .. }) in library.functions.iter().enumerate() {
            let key = name.as_bytes().to_ascii_lowercase();
            if self.functions.insert(key, (Arc::clone(&library), index)).is_some() {
                return Err(refusal(format!("ERR Function {name} already exists")));
            }
        }
        self.by_name.insert(library.name.clone(), library);
        Ok(())
    }
}

/// Loads the libraries that the engine holds: when the server starts, and when a primary has changed
/// them.
pub fn reload(
    scripts: &Scripts,
    store: &Store,
    host: &ferrokit_storage::Host,
) -> impl Future<Output = ferrokit_engine::Result<()>> {
    compiled_once(async move {
        let load = async {
            let mut libraries = Libraries::default();
            let known = scripts.libraries.load_full();
            for text in store.libraries().await? {
                // Otherwise a replica would compile all modules again for each one that changes.
                let namesake = known.by_name.get(&library_name(&text)?);
                if let Some(unchanged) = namesake.filter(|it| *it.source.text == *text) {
                    libraries.insert(Arc::clone(unchanged))?;
                    continue;
                }
                let loader = Loader { env: &host.env, deadline: None };
                libraries.load(&text, Existing::Refuse, loader).await?;
            }
            Ok(libraries)
        };
        let mut change = LibraryChange::begin(scripts).await;
        let libraries = match load.await {
            Err(Refusal::Engine(error))
                if error.kind() == ferrokit_engine::ErrorKind::Corruption =>
            {
                tracing::error!(%error, "the functions are damaged: load them again");
                Libraries::default()
            }
            loaded => loaded.map_err(|refusal| refusal.into_error("functions.load"))?,
        };
        change.libraries = Arc::new(libraries);
        change.publish(scripts);
        Ok(())
    })
}

/// The host of a library's code, which can run no commands.
pub struct Loader<'s> {
    env: &'s Env,
    /// `None` at the start of the server, where a slow machine must not lose a library.
    deadline: Option<Duration>,
}

impl<'s> Loader<'s> {
    pub fn new(env: &'s Env) -> Self {
        Self { env, deadline: Some(env.clock.monotonic() + LOAD_TIME_MAX) }
    }
}

impl Host for Loader<'_> {
    async fn call(&mut self, _: &[u8], _: Protocol) -> Result<&[u8], Stop> {
        Err(Stop("a library cannot run commands while it is loaded"))
    }

    fn permits(&mut self, _: &[u8]) -> Option<bool> {
        Some(false)
    }

    fn log(&mut self, level: LogLevel, message: String) -> Result<(), Stop> {
        log(level, &message);
        Ok(())
    }

    async fn pause(&mut self) -> Result<(), Stop> {
        let Some(deadline) = &mut self.deadline else { return Ok(()) };
        let clock = &self.env.clock;
        let paused_at = clock.monotonic();
        if paused_at > *deadline {
            return Err(Stop("FUNCTION LOAD timeout"));
        }
        crate::system::rounds::next_round().await;
        // The time of other clients does not count.
        *deadline += clock.monotonic().saturating_sub(paused_at);
        Ok(())
    }
}

/// Writes a message of `redis.log`.
pub fn log(level: LogLevel, text: &str) {
    match level {
        LogLevel::Debug => tracing::trace!(text, "a script logs"),
        LogLevel::Verbose => tracing::debug!(text, "a script logs"),
        LogLevel::Notice => tracing::info!(text, "a script logs"),
        LogLevel::Warning => tracing::warn!(text, "a script logs"),
    }
}
