//! FUNCTION: loads, lists, exports and removes libraries.

use std::sync::Arc;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Keyword, Reply, shown};
use ferrokit_redis::dump::functions as payload;
use ferrokit_redis::{Db, Refusal, glob};

use super::help;
use super::scripting::is_flush_mode;
use crate::commands::context::{Context, Replying};
use crate::commands::declaring::Commands;
use crate::commands::redaction;
use crate::commands::session::Modes;
use crate::scripts::{
    Existing, Kind, LIBRARIES_BYTES_MAX, Libraries, Library, LibraryChange, Loader, refusal,
};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("scripting", Categories::empty());
    group
        .container("function")
        .summary("Manages libraries of functions that run in the server.")
        .since("7.0.0");
    let mut group = commands.group("scripting", Categories::SCRIPTING).since("7.0.0");
    group
        .command("function|delete", Exactly(3), delete)
        .flags(Flags::WRITE | Flags::NOSCRIPT)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Removes a library.")
        .arguments("library-name:string")
        .complexity("O(N) for N bytes of all libraries");
    group
        .immediate("function|dump", Exactly(2), dump)
        .flags(Flags::NOSCRIPT)
        .summary("Exports all libraries as one payload.")
        .complexity("O(N) for N bytes of all libraries");
    group
        .command("function|flush", AtLeast(2), flush)
        .flags(Flags::WRITE | Flags::NOSCRIPT)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Removes every library.")
        .arguments("[flush-type(async=ASYNC|sync=SYNC)]")
        .complexity("O(N) for N functions");
    group.help("function|help");
    group
        .immediate("function|kill", Exactly(2), kill)
        .flags(Flags::NOSCRIPT | Flags::ALLOW_BUSY)
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .summary("Stops a running function that has not written yet.")
        .complexity("O(1)");
    group
        .immediate("function|list", AtLeast(2), list)
        .flags(Flags::NOSCRIPT)
        .tips(&["nondeterministic_output_order"])
        .summary("Describes the libraries that are loaded.")
        .arguments("[library-name-pattern:string=LIBRARYNAME] [withcode=WITHCODE]")
        .complexity("O(N) for N functions");
    group
        .command("function|load", AtLeast(3), load)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::NOSCRIPT)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Adds or replaces a library.")
        .arguments("[replace=REPLACE] function-code:string")
        .complexity("O(N) for N bytes of all libraries");
    group
        .command("function|restore", AtLeast(3), restore)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::NOSCRIPT)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Imports the libraries of a payload.")
        .arguments("serialized-value:string [policy(flush=FLUSH|append=APPEND|replace=REPLACE)]")
        .complexity("O(N) for N bytes of all libraries");
    group
        .immediate("function|stats", Exactly(2), stats)
        .flags(Flags::NOSCRIPT | Flags::ALLOW_BUSY)
        .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
        .summary("Describes the function that is running and the engines there are.")
        .complexity("O(1)");
}

/// `FUNCTION LOAD [REPLACE] code`.
async fn load(cx: &mut Context<'_>) -> Outcome {
    let services = cx.services;
    let last = cx.args.len() - 1;
    if let Some(option) =
        cx.args.from(2).take(last - 2).find(|it| !it.eq_ignore_ascii_case(b"replace"))
    {
        return Err(refusal(format!("ERR Unknown option given: {}", shown(option))));
    }
    let text = cx.args.at(last);
    let existing = if last > 2 { Existing::Replace } else { Existing::Refuse };
    let name =
        change(cx, async |all| all.load(text, existing, Loader::new(&services.host.env)).await)
            .await?;
    cx.reply.bulk(name.as_bytes());
    Ok(())
}

async fn delete(cx: &mut Context<'_>) -> Outcome {
    let name = String::from_utf8_lossy(cx.args.at(2));
    change(cx, async |all| {
        all.remove(&name).then_some(()).ok_or(Refusal::text("ERR Library not found"))
    })
    .await?;
    cx.reply.ok();
    Ok(())
}

async fn flush(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 3 {
        return Err(help::wrong_subcommand(cx, "FUNCTION"));
    }
    if !cx.args.from(2).all(is_flush_mode) {
        return Err(Refusal::text("ERR FUNCTION FLUSH only supports SYNC|ASYNC option"));
    }
    if libraries(cx).function_count() > 0 {
        change(cx, async |all| Ok(std::mem::take(all))).await?;
    }
    cx.reply.ok();
    Ok(())
}

fn dump(cx: &mut Context<'_>) -> Outcome {
    cx.reply.bulk(&payload::write(libraries(cx).texts()));
    Ok(())
}

/// `FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE]`.
async fn restore(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 4 {
        return Err(help::wrong_subcommand(cx, "FUNCTION"));
    }
    let policy = Keyword::of(cx.args.get(3).unwrap_or(b"append"));
    if !matches!(policy.as_slice(), b"flush" | b"append" | b"replace") {
        return Err(Refusal::text(
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ));
    }
    let mut restored = Libraries::default();
    for text in payload::read(cx.args.at(2), 2 * LIBRARIES_BYTES_MAX)? {
        restored.load(&text, Existing::Refuse, Loader::new(&cx.services.host.env)).await?;
        crate::system::rounds::next_round().await;
    }
    let join = async |all: &mut Libraries| {
        if policy.as_slice() == b"flush" {
            *all = Libraries::default();
        }
        all.join(
            restored,
            if policy.as_slice() == b"replace" { Existing::Replace } else { Existing::Refuse },
        )
    };
    change(cx, join).await?;
    cx.reply.ok();
    Ok(())
}

fn kill(cx: &mut Context<'_>) -> Outcome {
    cx.services.scripts.running.kill(Kind::Function)?;
    cx.reply.ok();
    Ok(())
}

/// The libraries that the client sees.
fn libraries(cx: &Context<'_>) -> Arc<Libraries> {
    with_libraries(cx, Arc::clone)
}

/// Lends the libraries that the client sees: in EXEC, with its own changes.
pub(super) fn with_libraries<T>(cx: &Context<'_>, read: impl FnOnce(&Arc<Libraries>) -> T) -> T {
    match &cx.session.library_change {
        Some(change) => read(&change.libraries),
        None => read(&cx.services.scripts.libraries.load()),
    }
}

/// Edits a copy of the libraries. Other clients see the copy once the engine has it.
async fn change<T>(
    cx: &mut Context<'_>,
    edit: impl AsyncFnOnce(&mut Libraries) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let scripts = &cx.services.scripts;
    let mut change = match cx.session.library_change.take() {
        Some(change) => change,
        None => Box::new(LibraryChange::begin(scripts).await),
    };
    // A replica holds what its primary holds.
    let is_of_primary = cx.session.modes.contains(Modes::APPLIES);
    let room = if is_of_primary { usize::MAX } else { cx.services.settings.small_part_of_budget() };
    let outcome = edit_and_store(&mut cx.db, &mut change, room, edit).await;
    if cx.origin.is_in_transaction() {
        cx.session.library_change = Some(change);
    } else if outcome.is_ok() {
        cx.services.note_libraries(&change.libraries);
        change.publish(scripts);
    }
    outcome
}

async fn edit_and_store<T>(
    db: &mut Db<'_>,
    change: &mut LibraryChange,
    room_bytes: usize,
    edit: impl AsyncFnOnce(&mut Libraries) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let mut libraries = Libraries::clone(&change.libraries);
    let result = edit(&mut libraries).await?;
    if libraries.bytes() > LIBRARIES_BYTES_MAX {
        return Err(Refusal::text("ERR the libraries would be over 64 MiB"));
    }
    if libraries.bytes() > room_bytes.max(change.libraries.bytes()) {
        return Err(Refusal::text("ERR the libraries would be over a sixteenth of memory-budget"));
    }
    db.set_libraries(&libraries.texts().collect::<Vec<_>>()).await?;
    change.libraries = Arc::new(libraries);
    Ok(result)
}

/// `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`.
fn list(cx: &mut Context<'_>) -> Outcome {
    let mut has_code = false;
    let mut pattern = None;
    let mut options = cx.args.from(2);
    while let Some(option) = options.next() {
        if !has_code && option.eq_ignore_ascii_case(b"withcode") {
            has_code = true;
        } else if pattern.is_none() && option.eq_ignore_ascii_case(b"libraryname") {
            let missing = Refusal::text("ERR library name argument was not given");
            pattern = Some(options.next().ok_or(missing)?);
        } else {
            return Err(refusal(format!("ERR Unknown argument {}", shown(option))));
        }
    }
    let pattern = pattern.unwrap_or(b"*").to_ascii_lowercase();
    let libraries = libraries(cx);
    let matches = |it: &&Library| glob::matches(&pattern, it.name.to_ascii_lowercase().as_bytes());
    let listed: Vec<&Library> = libraries.iter().filter(matches).collect();
    cx.reply.array(listed.len());
    listed.into_iter().for_each(|library| describe(cx.reply, library, has_code));
    Ok(())
}

fn describe(reply: &mut Reply, library: &Library, has_code: bool) {
    reply.map(3 + usize::from(has_code));
    for text in ["library_name", &library.name, "engine", library.engine(), "functions"] {
        reply.bulk(text.as_bytes());
    }
    reply.array(library.functions.len());
    for function in &library.functions {
        reply.map(3);
        reply.field("name").bulk(function.name.as_bytes());
        reply.field("description").bulk_or_null(function.description.as_deref());
        reply.field("flags").set(function.flags.names().count());
        function.flags.names().for_each(|name| reply.status(name));
    }
    if has_code {
        reply.field("library_code").bulk(&library.source.text);
    }
}

/// FUNCTION STATS. Of several running functions it shows the oldest.
fn stats(cx: &mut Context<'_>) -> Outcome {
    let libraries = libraries(cx);
    let scripts = &cx.services.scripts;
    let reply = &mut *cx.reply;
    if scripts.running.busy() == Some(Kind::Eval) {
        return Err(Kind::Eval.busy());
    }
    reply.map(2);
    reply.bulk(b"running_script");
    if let Some(running) = scripts.running.oldest(Kind::Function) {
        let request = running.request.as_command();
        let time = cx.services.monotonic().saturating_sub(running.since);
        reply.map(3);
        reply.field("name").bulk(request.at(1));
        reply.field("command").array(request.len());
        let entry = cx.services.registry.named_by(request).unwrap_or(cx.entry);
        redaction::arguments(cx.session, entry, request).for_each(|argument| reply.bulk(argument));
        reply.field("duration_ms").integer(i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
    } else {
        reply.null();
    }
    reply.bulk(b"engines");
    // Without a library in WebAssembly, the reply is that of Redis.
    let has_wasm = libraries.of_engine(Library::WASM).next().is_some();
    let engines: &[_] = if has_wasm { &[Library::LUA, Library::WASM] } else { &[Library::LUA] };
    reply.map(engines.len());
    for engine in engines {
        reply.field(engine).map(2);
        reply.field("libraries_count").count(libraries.of_engine(engine).count());
        let functions = libraries.of_engine(engine).map(|library| library.functions.len());
        reply.field("functions_count").count(functions.sum());
    }
    Ok(())
}
