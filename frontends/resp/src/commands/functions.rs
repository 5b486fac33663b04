//! FUNCTION: loads, lists, exports and removes libraries. The rows are in `scripting`.

use std::sync::Arc;

use ferrokit_redis::dump::functions as payload;
use ferrokit_redis::{Db, glob};

use super::scripting::is_flush_mode;
use super::{Context, Outcome, Refusal, help, shown};
use crate::resp::Reply;
use crate::scripts::{
    Kind, LIBRARIES_BYTES_MAX, Libraries, Library, LibraryChange, Loader, refusal,
};
use crate::session::special;

/// `FUNCTION LOAD [REPLACE] code`.
pub(super) async fn load(cx: &mut Context<'_>) -> Outcome {
    let (shared, last) = (cx.shared, cx.args.len() - 1);
    if let Some(option) =
        cx.args.from(2).take(last - 2).find(|it| !it.eq_ignore_ascii_case(b"replace"))
    {
        return Err(refusal(format!("ERR Unknown option given: {}", shown(option))));
    }
    let text = cx.args.at(last);
    let name = change(cx, async |all| all.load(text, last > 2, Loader::new(shared)).await).await?;
    cx.reply.bulk(name.as_bytes());
    Ok(())
}

pub(super) async fn delete(cx: &mut Context<'_>) -> Outcome {
    let name = String::from_utf8_lossy(cx.args.at(2));
    change(cx, async |all| {
        all.remove(&name).then_some(()).ok_or(Refusal::text("ERR Library not found"))
    })
    .await?;
    cx.reply.ok();
    Ok(())
}

pub(super) async fn flush(cx: &mut Context<'_>) -> Outcome {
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

pub(super) async fn dump(cx: &mut Context<'_>) -> Outcome {
    cx.reply.bulk(&payload::write(libraries(cx).texts()));
    Ok(())
}

/// `FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE]`.
pub(super) async fn restore(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 4 {
        return Err(help::wrong_subcommand(cx, "FUNCTION"));
    }
    let policy = cx.args.get(3).unwrap_or(b"append").to_ascii_lowercase();
    if !matches!(policy.as_slice(), b"flush" | b"append" | b"replace") {
        return Err(Refusal::text(
            "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.",
        ));
    }
    let mut restored = Libraries::default();
    for text in payload::read(cx.args.at(2), 2 * LIBRARIES_BYTES_MAX)? {
        restored.load(&text, false, Loader::new(cx.shared)).await?;
        tokio::task::yield_now().await;
    }
    let join = async |all: &mut Libraries| {
        if policy == b"flush" {
            *all = Libraries::default();
        }
        all.join(restored, policy == b"replace")
    };
    change(cx, join).await?;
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
        None => read(&cx.shared.scripts.libraries.load()),
    }
}

/// Edits a copy of the libraries. Other clients see the copy once the engine has it.
async fn change<T>(
    cx: &mut Context<'_>,
    edit: impl AsyncFnOnce(&mut Libraries) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let scripts = &cx.shared.scripts;
    let mut change = match cx.session.library_change.take() {
        Some(change) => change,
        None => Box::new(LibraryChange::begin(scripts).await),
    };
    let outcome = edit_and_store(&mut cx.db, &mut change, edit).await;
    if cx.session.special & special::EXECUTING != 0 {
        cx.session.library_change = Some(change);
    } else if outcome.is_ok() {
        change.publish(scripts);
    }
    outcome
}

async fn edit_and_store<T>(
    db: &mut Db<'_>,
    change: &mut LibraryChange,
    edit: impl AsyncFnOnce(&mut Libraries) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let mut libraries = Libraries::clone(&change.libraries);
    let result = edit(&mut libraries).await?;
    if libraries.bytes() > LIBRARIES_BYTES_MAX {
        return Err(Refusal::text("ERR the libraries would be over 64 MiB"));
    }
    db.set_libraries(&libraries.texts().collect::<Vec<_>>()).await?;
    change.libraries = Arc::new(libraries);
    Ok(result)
}

/// `FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE]`.
pub(super) async fn list(cx: &mut Context<'_>) -> Outcome {
    let (mut has_code, mut pattern, mut options) = (false, None, cx.args.from(2));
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
    for text in ["library_name", &library.name, "engine", "LUA", "functions"] {
        reply.bulk(text.as_bytes());
    }
    reply.array(library.functions.len());
    for function in &library.functions {
        reply.map(3);
        reply.bulk(b"name");
        reply.bulk(function.name.as_bytes());
        reply.bulk(b"description");
        match &function.description {
            Some(description) => reply.bulk(description),
            None => reply.null(),
        }
        reply.bulk(b"flags");
        reply.set(function.flags.names().count());
        function.flags.names().for_each(|name| reply.status(name));
    }
    if has_code {
        reply.bulk(b"library_code");
        reply.bulk(&library.source.text);
    }
}

/// FUNCTION STATS. Of several running functions it shows the oldest.
pub(super) async fn stats(cx: &mut Context<'_>) -> Outcome {
    let libraries = libraries(cx);
    let (scripts, reply) = (&cx.shared.scripts, &mut *cx.reply);
    if scripts.running.busy() == Some(Kind::Eval) {
        return Err(Kind::Eval.busy());
    }
    reply.map(2);
    reply.bulk(b"running_script");
    if let Some(running) = scripts.running.oldest(Kind::Function) {
        let request = running.request.as_command();
        let time = cx.shared.host.env.clock.monotonic().saturating_sub(running.since);
        reply.map(3);
        reply.bulk(b"name");
        reply.bulk(request.at(1));
        reply.bulk(b"command");
        reply.array(request.len());
        request.from(0).for_each(|argument| reply.bulk(argument));
        reply.bulk(b"duration_ms");
        reply.integer(i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
    } else {
        reply.null();
    }
    reply.bulk(b"engines");
    reply.map(1);
    reply.bulk(b"LUA");
    reply.map(2);
    reply.bulk(b"libraries_count");
    reply.count(libraries.iter().len());
    reply.bulk(b"functions_count");
    reply.count(libraries.function_count());
    Ok(())
}

const HELP: &[&str] = &[
    "LOAD [REPLACE] <CODE>",
    "    Add a library. Its code begins with the line: #!lua name=<LIBRARY NAME>",
    "DELETE <LIBRARY NAME>",
    "    Remove a library.",
    "LIST [LIBRARYNAME PATTERN] [WITHCODE]",
    "    Describe the libraries.",
    "STATS",
    "    Describe the function that is running.",
    "KILL",
    "    Stop a running function that has not written yet.",
    "FLUSH [ASYNC|SYNC]",
    "    Remove every library.",
    "DUMP",
    "    Export all libraries as one payload.",
    "RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]",
    "    Import a payload. FLUSH removes all libraries first, REPLACE those of the same names.",
];

pub(super) async fn show_help(cx: &mut Context<'_>) -> Outcome {
    help::write(cx.reply, "FUNCTION", HELP);
    Ok(())
}
