//! The commands: a file for each type, with its declarations and its handlers.

mod bloom;
mod count_min;
mod cuckoo;
mod filters;
mod t_digest;
mod top_k;
mod words;

use ferrokit_module::{Access, Categories, Flags, Keys, Module};

/// A command that reads only its first argument.
const READS: Flags = Flags::READONLY.union(Flags::LOCKS_ITSELF).union(Flags::COMBINES);
/// A command that changes only its first argument.
const CHANGES: Flags = Flags::WRITE.union(Flags::LOCKS_ITSELF).union(Flags::COMBINES);
const ADDS: Flags = CHANGES.union(Flags::DENYOOM);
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
            if declaration.flags.contains(Flags::READONLY) {
                declaration.keys(Keys::at(1, Access::READ));
            }
        }
    };
    declare(bloom::declare, "bf", Categories::BLOOM);
    declare(cuckoo::declare, "cf", Categories::CUCKOO);
    declare(count_min::declare, "cms", Categories::CMS);
    declare(top_k::declare, "topk", Categories::TOPK);
    declare(t_digest::declare, "tdigest", Categories::TDIGEST);
}
