//! EVAL, FCALL, their variants, and SCRIPT.

mod attempt;
mod effects;
mod execution;
mod rows;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferrokit_lua::{Entry, Flags, digest};

use super::table::{CommandInfo, flag};
use super::{Context, Outcome, Refusal, functions, help, monitor};
use crate::resp::Command;
use crate::scripts::{Kind, Script, refusal};
use crate::shared::{Shared, special};
use execution::{Program, execute};
pub(super) use rows::ROWS;

const NO_SCRIPT: Refusal = Refusal::text("NOSCRIPT No matching script. Please use EVAL.");

/// Whether a command runs a script or a function. Only these may have keys or none.
pub(super) fn runs_script(info: &CommandInfo) -> bool {
    info.flags & flag::NO_MANDATORY_KEYS != 0
}

/// The flags of a request. What a script declares replaces what the row assumes.
pub(super) fn flags_of(shared: &Shared, info: &CommandInfo, args: Command<'_>) -> u32 {
    let Some(declared) = declared_flags(shared, info, args) else { return info.flags };
    let added = match (declared.may_write(), declared.allows_oom()) {
        (false, _) => 0,
        (true, true) => flag::WRITE,
        (true, false) => flag::WRITE | flag::DENYOOM,
    };
    info.flags & !flag::MAY_REPLICATE | added
}

fn declared_flags(shared: &Shared, info: &CommandInfo, args: Command<'_>) -> Option<Flags> {
    match info.name {
        "eval" | "eval_ro" => Script::flags_of(args.at(1)),
        "evalsha" | "evalsha_ro" => shared.scripts.cache.get(args.at(1))?.flags,
        "fcall" | "fcall_ro" => {
            let (library, index) = shared.scripts.libraries.load().find(args.at(1))?;
            Some(library.functions[index].flags)
        }
        _ => None,
    }
}

async fn eval(cx: &mut Context<'_>) -> Outcome {
    show(cx);
    let keys = key_count(cx, Refusal::NOT_AN_INTEGER)?;
    let script = compile(cx, cx.args.at(1)).await?;
    execute(cx, &program_of(&script, keys)).await
}

async fn eval_sha(cx: &mut Context<'_>) -> Outcome {
    show(cx);
    if cx.args.at(1).len() != 40 {
        return Err(NO_SCRIPT);
    }
    let keys = key_count(cx, Refusal::NOT_AN_INTEGER)?;
    let script = cx.shared.scripts.cache.get(cx.args.at(1)).ok_or(NO_SCRIPT)?;
    execute(cx, &program_of(&script, keys)).await
}

async fn fcall(cx: &mut Context<'_>) -> Outcome {
    show(cx);
    let found = functions::with_libraries(cx, |all| all.find(cx.args.at(1)));
    let (library, index) = found.ok_or(Refusal::text("ERR Function not found"))?;
    let function = &library.functions[index];
    let program = Program {
        entry: Entry::Function(library.source.chunk(), index),
        name: function.name.as_bytes(),
        flags: Some(function.flags),
        keys: key_count(cx, Refusal::text("ERR Bad number of keys provided"))?,
    };
    execute(cx, &program).await
}

fn program_of(script: &Script, keys: usize) -> Program<'_> {
    Program {
        entry: Entry::Script(script.source.chunk()),
        name: &script.digest,
        flags: script.flags,
        keys,
    }
}

/// Monitors see a script before its commands.
fn show(cx: &Context<'_>) {
    if cx.shared.special() & special::MONITORED != 0 {
        monitor::show(cx);
    }
}

fn key_count(cx: &Context<'_>, not_a_number: Refusal) -> Result<usize, Refusal> {
    match usize::try_from(cx.integer(2).map_err(|_| not_a_number)?) {
        Ok(count) if count <= cx.args.len() - 3 => Ok(count),
        Ok(_) => Err(Refusal::text("ERR Number of keys can't be greater than number of args")),
        Err(_) => Err(Refusal::text("ERR Number of keys can't be negative")),
    }
}

/// Finds a script in the cache, or adds it if it compiles.
async fn compile(cx: &Context<'_>, text: &[u8]) -> Result<Arc<Script>, Refusal> {
    let scripts = &cx.shared.scripts;
    if let Some(script) = scripts.cache.get(&digest(text)) {
        return Ok(script);
    }
    let script = Script::parse(text)?;
    let mut lease = scripts.pool.lease(cx.session.worker).await?;
    let compiled = lease.interpreter.compile(script.source.chunk());
    lease.give_back();
    compiled.map_err(refusal)?;
    scripts.cache.insert(script)
}

async fn load(cx: &mut Context<'_>) -> Outcome {
    let script = compile(cx, cx.args.at(2)).await?;
    script.is_pinned.store(true, Ordering::Relaxed);
    cx.reply.bulk(&script.digest);
    Ok(())
}

async fn exists(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    for digest in cx.args.from(2) {
        cx.reply.integer(cx.shared.scripts.cache.get(digest).is_some().into());
    }
    Ok(())
}

pub(super) fn is_flush_mode(mode: &[u8]) -> bool {
    mode.eq_ignore_ascii_case(b"async") || mode.eq_ignore_ascii_case(b"sync")
}

async fn flush(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 3 || !cx.args.from(2).all(is_flush_mode) {
        return Err(Refusal::text("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
    }
    cx.shared.scripts.cache.clear();
    cx.shared.scripts.pool.clear();
    cx.reply.ok();
    Ok(())
}

async fn kill(cx: &mut Context<'_>, kind: Kind) -> Outcome {
    cx.shared.scripts.running.kill(kind)?;
    cx.reply.ok();
    Ok(())
}

async fn debug(cx: &mut Context<'_>) -> Outcome {
    match cx.args.at(2).to_ascii_lowercase().as_slice() {
        b"no" => cx.reply.ok(),
        b"yes" | b"sync" => return Err(Refusal::text("ERR this server has no Lua debugger")),
        _ => return Err(Refusal::text("ERR Use SCRIPT DEBUG YES/SYNC/NO")),
    }
    Ok(())
}

const HELP: &[&str] = &[
    "DEBUG NO",
    "    Run scripts without a debugger, which is the only mode.",
    "EXISTS <sha1> [<sha1> ...]",
    "    Tell for each digest whether EVALSHA knows it.",
    "FLUSH [ASYNC|SYNC]",
    "    Forget every script.",
    "KILL",
    "    Stop a running script that has not written yet.",
    "LOAD <script>",
    "    Compile a script, keep it for EVALSHA and show its digest.",
];

async fn show_help(cx: &mut Context<'_>) -> Outcome {
    help::write(cx.reply, "SCRIPT", HELP);
    Ok(())
}
