//! [`Commands`] collects the declarations from which the registry is built.
//!
//! A file declares its commands in its function `declare`:
//!
//! ```text
//! let mut group = commands.group("hash", Categories::HASH);
//! group
//!     .command("hlen", Exactly(2), len)
//!     .flags(Flags::READONLY | Flags::FAST)
//!     .keys(Keys::at(1, Access::RO))
//!     .summary("Counts the fields of a hash.")
//!     .arguments("key:key");
//! ```

use ferrokit_module::{Arity, Categories, Declaration, Outcome};

use super::context::Context;
use super::entry::{CommandEntry, CountPuts, Handler, Immediate, ScriptSource, Treatment};
use super::tenancy::Scope;

/// The commands that are declared so far.
#[derive(Default)]
pub struct Commands {
    pub entries: Vec<CommandEntry>,
    /// The scope of the commands that name none, in the file that declares.
    pub scope: Option<Scope>,
}

impl Commands {
    /// Begins commands that have this section of the documentation and these categories.
    pub fn group(&mut self, name: &'static str, categories: Categories) -> Group<'_> {
        Group {
            commands: self,
            name,
            categories,
            since: None,
            common_treatment: Treatment::empty(),
            treatment: Treatment::empty(),
            scope: None,
            script: None,
            count_puts: None,
        }
    }
}

/// Declares commands that have some facts in common.
pub struct Group<'c> {
    commands: &'c mut Commands,
    name: &'static str,
    categories: Categories,
    since: Option<&'static str>,
    common_treatment: Treatment,
    treatment: Treatment,
    scope: Option<Scope>,
    script: Option<ScriptSource>,
    count_puts: Option<CountPuts>,
}

impl Group<'_> {
    /// Names the version that added the commands, except those that name their own.
    pub fn since(self, version: &'static str) -> Self {
        Self { since: Some(version), ..self }
    }

    /// Gives all commands a treatment.
    pub fn all_treated(self, common_treatment: Treatment) -> Self {
        Self { common_treatment, ..self }
    }

    /// Gives the next command a treatment.
    pub fn treated(&mut self, treatment: Treatment) -> &mut Self {
        self.treatment = treatment;
        self
    }

    /// Says what the next command is to a tenant.
    pub fn scoped(&mut self, scope: Scope) -> &mut Self {
        self.scope = Some(scope);
        self
    }

    /// Says that the next command runs Lua.
    pub(super) fn running(&mut self, source: ScriptSource) -> &mut Self {
        self.script = Some(source);
        self
    }

    /// Says that requests of the next command can be written together.
    pub fn putting(&mut self, count_puts: CountPuts) -> &mut Self {
        self.count_puts = Some(count_puts);
        self
    }

    /// Declares a command, or with a name like `container|subcommand` a subcommand.
    pub fn command(
        &mut self,
        name: &'static str,
        arity: Arity,
        handler: impl AsyncFn(&mut Context<'_>) -> Outcome + Send + Sync + 'static,
    ) -> &mut Declaration {
        self.add(name, arity, Handler::Async(Box::new(handler)))
    }

    /// Declares a command whose handler never waits.
    pub fn immediate(
        &mut self,
        name: &'static str,
        arity: Arity,
        handler: Immediate,
    ) -> &mut Declaration {
        self.add(name, arity, Handler::Immediate(handler))
    }

    /// Declares a command whose handler also gets the state of its feature.
    pub fn command_with<S: Clone + Send + Sync + 'static>(
        &mut self,
        name: &'static str,
        arity: Arity,
        state: &S,
        handler: impl AsyncFn(&mut Context<'_>, &S) -> Outcome + Send + Sync + 'static,
    ) -> &mut Declaration {
        let state = state.clone();
        self.command(name, arity, async move |cx| handler(cx, &state).await)
    }

    /// The same for a handler that never waits.
    pub fn immediate_with<S: Clone + Send + Sync + 'static>(
        &mut self,
        name: &'static str,
        arity: Arity,
        state: &S,
        handler: fn(&mut Context<'_>, &S) -> Outcome,
    ) -> &mut Declaration {
        self.command_with(name, arity, state, async move |cx, state| handler(cx, state))
    }

    /// Declares a command that only has subcommands.
    pub fn container(&mut self, name: &'static str) -> &mut Declaration {
        self.add(name, Arity::AtLeast(2), Handler::Container).complexity("Depends on subcommand.")
    }

    fn add(&mut self, name: &'static str, arity: Arity, handler: Handler) -> &mut Declaration {
        let entries = &mut self.commands.entries;
        let index = entries.len();
        let mut entry = CommandEntry::new(Declaration::new(name, arity), handler);
        entry.treatment = std::mem::replace(&mut self.treatment, Treatment::empty());
        entry.treatment |= self.common_treatment;
        entry.declaration.since = self.since;
        entry.scope = self.scope.take().or(self.commands.scope);
        entry.script = self.script.take();
        entry.count_puts = self.count_puts.take();
        entries.push(entry);
        entries[index].declaration.group(self.name).categories(self.categories)
    }
}
