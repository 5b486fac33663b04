//! [`Module`]: the commands and value types that a crate adds to the server.

use std::pin::Pin;

use ferrokit_redis::commit::CommitHook;
use ferrokit_redis::types::ValueType;
use ferrokit_redis::{Refusal, Result, Store};

use crate::declaration::{Arity, Declaration};
use crate::handler::{Call, Handler, Outcome};
use crate::job::{Job, JobBody};

/// Prepares a store that has been opened and does not serve yet.
pub type StoreSetup = Box<dyn for<'s> FnOnce(&'s mut Store) -> Preparing<'s> + Send>;

type Preparing<'s> = Pin<Box<dyn Future<Output = Result<()>> + 's>>;

/// Takes over parameters. It gets a function that returns their values as CONFIG GET shows them.
pub type Configure = Box<dyn Fn(&dyn Fn(&str) -> Option<String>) + Send + Sync>;

/// Returns fields for the section `modules` of INFO.
pub type Report = fn(&Store) -> Vec<(&'static str, u64)>;

/// The commands and value types of a crate.
#[non_exhaustive]
pub struct Module {
    /// Its name in MODULE LIST.
    pub name: &'static str,
    /// Its version in MODULE LIST.
    pub version: u32,
    /// Its commands. A container has no handler.
    pub commands: Vec<(Declaration, Option<Box<dyn Handler>>)>,
    /// What registers its value types and hooks.
    pub setups: Vec<StoreSetup>,
    /// Its jobs, each with the name of its thread.
    pub jobs: Vec<(&'static str, JobBody)>,
    /// The server calls it at its start, and when a parameter of modules has changed.
    pub configure: Option<Configure>,
    /// Its figures in INFO.
    pub report: Option<Report>,
    /// The memory that it keeps for a store, as in indexes and caches. INFO shows it among the holders.
    pub held_bytes: Option<fn(&Store) -> u64>,
}

impl Module {
    /// A module that adds nothing yet.
    pub fn new(name: &'static str, version: u32) -> Self {
        Self {
            name,
            version,
            commands: Vec::new(),
            setups: Vec::new(),
            jobs: Vec::new(),
            configure: None,
            report: None,
            held_bytes: None,
        }
    }

    /// Adds a command, or with a name like `container|subcommand` a subcommand. The caller
    /// completes the declaration.
    pub fn command(
        &mut self,
        name: &'static str,
        arity: Arity,
        handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
    ) -> &mut Declaration {
        self.add(Declaration::new(name, arity), Some(Box::new(handler)))
    }

    /// Adds a command that only has subcommands.
    pub fn container(&mut self, name: &'static str) -> &mut Declaration {
        self.add(Declaration::new(name, Arity::AtLeast(2)), None)
    }

    /// Adds a type of values. The server does not start if another type has its name.
    pub fn value_type(&mut self, value_type: impl ValueType) {
        self.setups.push(Box::new(move |store| {
            let registered = store.register_type(value_type);
            let registered = registered.map_err(|why| Refusal::Text(why.to_string().into()));
            Box::pin(std::future::ready(registered))
        }));
    }

    /// Adds a hook that sees commits and adds writes to them, as a secondary index does.
    pub fn hook(&mut self, hook: impl CommitHook) {
        self.setups.push(Box::new(move |store| {
            Box::pin(async move { store.register_hook(hook).await.map(drop) })
        }));
    }

    /// Adds code that runs when the store has been opened, and does not serve yet. It may
    /// [attach](Store::attach) the module's state.
    pub fn setup(&mut self, setup: impl AsyncFnOnce(&mut Store) -> Result<()> + Send + 'static) {
        self.setups.push(Box::new(move |store| Box::pin(setup(store))));
    }

    /// Has the store [keep](Store::attach) some state, which handlers and jobs find by its type.
    pub fn attach(&mut self, state: impl Send + Sync + 'static) {
        self.setup(async move |store| {
            store.attach(state);
            Ok(())
        });
    }

    /// Adds work that runs on a thread of this name while the store is open.
    pub fn job(&mut self, name: &'static str, body: impl AsyncFnOnce(Job<'_>) + Send + 'static) {
        self.jobs.push((name, Box::new(move |job| Box::pin(body(job)))));
    }

    fn add(
        &mut self,
        declaration: Declaration,
        handler: Option<Box<dyn Handler>>,
    ) -> &mut Declaration {
        let index = self.commands.len();
        self.commands.push((declaration, handler));
        &mut self.commands[index].0
    }
}
