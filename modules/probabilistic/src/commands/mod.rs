//! The commands: a file for each type, with its declarations and its handlers.

mod bloom;
mod count_min;
mod cuckoo;
mod filters;
mod t_digest;
mod top_k;
mod words;

use ferrokit_module::{Access, Arity, Call, Categories, Declaration, Flags, Keys, Module, Outcome};

/// A command that changes only its first argument.
const CHANGES: Flags = Flags::WRITE.union(Flags::LOCKS_ITSELF).union(Flags::COMBINES);
const CREATES: Flags = Flags::WRITE.union(Flags::DENYOOM).union(Flags::LOCKS_ITSELF);
/// A command that the server runs in a transaction.
const TRANSACTS: Flags = Flags::WRITE.union(Flags::DENYOOM);

const NEW_KEY: Keys = Keys::at(1, Access::RW.union(Access::INSERT));
const CHANGED_KEY: Keys = Keys::at(1, Access::CHANGED);
/// The reply of such a write tells what the value holds.
const SHOWN_KEY: Keys = Keys::at(1, Access::CHANGED.union(Access::ACCESS));

pub(crate) fn declare(module: &mut Module) {
    let mut declare = |commands: fn(&mut Module), group, category| {
        let first = module.commands.len();
        commands(module);
        for (declaration, _) in &mut module.commands[first..] {
            declaration.group(group).categories(category);
        }
    };
    declare(bloom::declare, "bf", Categories::BLOOM);
    declare(cuckoo::declare, "cf", Categories::CUCKOO);
    declare(count_min::declare, "cms", Categories::CMS);
    declare(top_k::declare, "topk", Categories::TOPK);
    declare(t_digest::declare, "tdigest", Categories::TDIGEST);
}

/// Declares a command that reads only its first argument.
fn reading<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    let flags = Flags::READONLY | Flags::LOCKS_ITSELF | Flags::COMBINES;
    module.command(name, arity, handler).flags(flags).keys(Keys::at(1, Access::READ))
}

/// Declares a command that adds only to its first argument.
fn adding<'m>(
    module: &'m mut Module,
    name: &'static str,
    arity: Arity,
    handler: impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static,
) -> &'m mut Declaration {
    module.command(name, arity, handler).flags(CHANGES | Flags::DENYOOM)
}
