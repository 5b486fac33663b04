//! COMMAND: shows the declarations to clients.

mod docs;
mod info;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, KeyPlace, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::{Refusal, glob};

use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::entry::CommandEntry;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::CONNECTION).since("2.8.13");
    group
        .immediate("command", AtLeast(1), all)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output_order"])
        .summary("Describes every command: arity, flags, keys.")
        .complexity("O(N) where N is the total number of Redis commands");
    group
        .immediate("command|count", Exactly(2), count)
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Tells how many commands there are.")
        .complexity("O(1)");
    group
        .immediate("command|docs", AtLeast(2), docs)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output_order"])
        .summary("Shows what commands are for and which arguments they take.")
        .arguments("[command-name:string...]")
        .complexity("O(N) where N is the number of commands to look up")
        .since("7.0.0");
    group
        .immediate("command|getkeys", AtLeast(3), |cx| get_keys(cx, Shown::Keys))
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Picks the keys out of a complete command.")
        .arguments("command:string [arg:string...]")
        .complexity("O(N) where N is the number of arguments to the command");
    group
        .immediate("command|getkeysandflags", AtLeast(3), |cx| get_keys(cx, Shown::KeysAndAccess))
        .flags(Flags::LOADING | Flags::STALE)
        .summary("Picks the keys out of a complete command and tells how each is used.")
        .arguments("command:string [arg:string...]")
        .complexity("O(N) where N is the number of arguments to the command")
        .since("7.0.0");
    group.help("command|help").since("5.0.0");
    group
        .immediate("command|info", AtLeast(2), info)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output_order"])
        .summary("Describes the commands that are named: arity, flags, keys.")
        .arguments("[command-name:string...]")
        .complexity("O(N) where N is the number of commands to look up")
        .changed("7.0.0", "Without arguments it describes all commands.");
    group
        .immediate("command|list", AtLeast(2), list)
        .flags(Flags::LOADING | Flags::STALE)
        .tips(&["nondeterministic_output_order"])
        .summary("Names all commands, or those that match a filter.")
        .arguments(
            "[filterby=FILTERBY(module-name:string=MODULE|category:string=ACLCAT|\
                 pattern:pattern=PATTERN)]",
        )
        .complexity("O(N) where N is the total number of Redis commands")
        .since("7.0.0");
}

fn all(cx: &mut Context<'_>) -> Outcome {
    let registry = &cx.services.registry;
    cx.reply.array(registry.commands().count());
    registry.commands().for_each(|entry| info::write(cx.reply, registry, entry));
    Ok(())
}

fn count(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.services.registry.commands().count());
    Ok(())
}

fn info(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() == 2 {
        return all(cx);
    }
    let registry = &cx.services.registry;
    cx.reply.array(cx.args.len() - 2);
    for name in cx.args.from(2) {
        match registry.by_full_name(name) {
            Some(entry) => info::write(cx.reply, registry, entry),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

fn docs(cx: &mut Context<'_>) -> Outcome {
    let registry = &cx.services.registry;
    let entries: Vec<_> = match cx.args.len() {
        2 => registry.commands().collect(),
        _ => cx.args.from(2).filter_map(|name| registry.by_full_name(name)).collect(),
    };
    cx.reply.map(entries.len());
    entries.into_iter().for_each(|entry| docs::write(cx.reply, registry, entry));
    Ok(())
}

/// `COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]`.
fn list(cx: &mut Context<'_>) -> Outcome {
    let mut entries: Vec<_> = cx.services.registry.entries().iter().collect();
    if cx.args.len() != 2 {
        if cx.args.len() != 5 || !cx.args.is(2, "filterby") {
            return Err(Refusal::SYNTAX);
        }
        if cx.args.is(3, "module") {
            entries.retain(|entry| entry.module.is_some_and(|module| cx.args.is(4, module)));
        } else if cx.args.is(3, "aclcat") {
            let category = Categories::named(cx.args.at(4)).unwrap_or_default();
            entries.retain(|entry| entry.all_categories().intersects(category));
        } else if cx.args.is(3, "pattern") {
            let pattern = cx.args.at(4).to_ascii_lowercase();
            entries.retain(|entry| glob::matches(&pattern, entry.name.as_bytes()));
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    cx.reply.bulks(entries.iter().map(|entry| entry.name.as_bytes()));
    Ok(())
}

/// What COMMAND GETKEYS and GETKEYSANDFLAGS show.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shown {
    Keys,
    KeysAndAccess,
}

/// Answers the keys of the request in the arguments.
fn get_keys(cx: &mut Context<'_>, shown: Shown) -> Outcome {
    let request = cx.args.tail(2);
    let entry = cx.services.registry.named_by(request);
    let entry = entry.map_err(|_| Refusal::text("ERR Invalid command specified"))?;
    if !entry.has_keys() {
        return Err(Refusal::text("ERR The command has no key arguments"));
    }
    if !entry.arity.admits(request.len()) {
        return Err(Refusal::text("ERR Invalid number of arguments specified for command"));
    }
    let mut keys = entry.find_keys.map_or_else(|| declared_keys(entry, request), |it| it(request));
    keys.retain(|(index, _)| *index < request.len());
    if keys.is_empty() && !entry.flags.contains(Flags::NO_MANDATORY_KEYS) {
        return Err(Refusal::text("ERR Invalid arguments specified for command"));
    }
    cx.reply.array(keys.len());
    for (index, access) in keys {
        if shown == Shown::KeysAndAccess {
            cx.reply.array(2);
        }
        cx.reply.bulk(request.at(index));
        if shown == Shown::KeysAndAccess {
            info::write_names(cx.reply, access.names());
        }
    }
    Ok(())
}

/// The positions of a request's keys, with how each is used. Returns none if a group of keys is
/// missing.
fn declared_keys(entry: &CommandEntry, args: Command<'_>) -> Vec<(usize, Access)> {
    let mut found = Vec::new();
    for keys in entry.keys.iter().filter(|keys| keys.are_keys()) {
        let before = found.len();
        found.extend(keys.positions(args).map(|index| (index, keys.access)));
        let is_mandatory = matches!(keys.place, KeyPlace::Range { .. } | KeyPlace::Counted(_));
        if is_mandatory && found.len() == before {
            return Vec::new();
        }
    }
    found
}
