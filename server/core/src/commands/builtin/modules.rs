//! MODULE. Modules are crates that are linked into the program, so none is loaded at run time.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::Reply;
use ferrokit_redis::Refusal;

use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::registry::{ListedModule, Registry};
use crate::commands::tenancy::Scope;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("4.0.0");
    group.scoped(Scope::Tenant).container("module").summary("Manages extensions of the server.");
    group.scoped(Scope::Tenant).help("module|help").since("5.0.0");
    group
        .scoped(Scope::Tenant)
        .immediate("module|list", Exactly(2), list)
        .flags(Flags::ADMIN | Flags::NOSCRIPT)
        .tips(&["nondeterministic_output_order"])
        .summary("Names the modules that are loaded.")
        .complexity("O(N) where N is the number of loaded modules.");
    group
        .scoped(Scope::Server)
        .immediate("module|load", AtLeast(3), load)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING)
        .summary("Loads a module from a file.")
        .arguments("path:string [arg:string...]")
        .complexity("O(1)");
    group
        .scoped(Scope::Server)
        .immediate("module|loadex", AtLeast(3), load)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING)
        .summary("Loads a module from a file with parameters of its own.")
        .complexity("O(1)")
        .since("7.0.0");
    group
        .scoped(Scope::Server)
        .immediate("module|unload", Exactly(3), load)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING)
        .summary("Removes a module.")
        .arguments("name:string")
        .complexity("O(1)");
}

fn list(cx: &mut Context<'_>) -> Outcome {
    write_list(cx.reply, &cx.services.registry);
    Ok(())
}

/// The modules, as MODULE LIST and HELLO show them.
pub(super) fn write_list(reply: &mut Reply, registry: &Registry) {
    reply.array(registry.modules.len());
    for ListedModule { name, version, .. } in &registry.modules {
        reply.map(4);
        reply.field("name").bulk(name.as_bytes());
        reply.field("ver").integer(i64::from(*version));
        reply.field("path").bulk(b"");
        reply.field("args").array(0);
    }
}

/// Answers as Redis does with `enable-module-command no`.
fn load(_: &mut Context<'_>) -> Outcome {
    Err(Refusal::text(
        "ERR MODULE command not allowed. If the enable-module-command option is set to \"local\", \
         you can run it from a local connection, otherwise you need to set this option in the \
         configuration file, and then restart the server.",
    ))
}
