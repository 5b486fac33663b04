//! EVAL, FCALL, their variants, and SCRIPT.

mod attempt;
mod execution;

use std::sync::Arc;

use ferrokit_lua::Entry;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::Keyword;
use ferrokit_redis::Refusal;

use self::execution::{Code, Program, execute};
use super::functions;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::entry::ScriptSource;
use crate::scripts::{Kind, Script, refusal};

const NO_SCRIPT: Refusal = Refusal::text("NOSCRIPT No matching script. Please use EVAL.");
const RUNS_CODE: Flags =
    Flags::NOSCRIPT.union(Flags::STALE).union(Flags::SKIP_MONITOR).union(Flags::NO_MANDATORY_KEYS);

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("scripting", Categories::empty());
    group.container("script").summary("Manages Lua scripts.").since("2.6.0");

    let mut group = commands.group("scripting", Categories::SCRIPTING).since("2.6.0");
    group
        .running(ScriptSource::Text)
        .command("eval", AtLeast(3), eval)
        .flags(RUNS_CODE | Flags::MAY_REPLICATE)
        .keys(Keys::counted(2, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Runs a Lua script.")
        .arguments("script:string numkeys:integer [key:key...] [arg:string...]")
        .complexity("That of the Lua code and its commands.");
    group
        .running(ScriptSource::Text)
        .command("eval_ro", AtLeast(3), eval)
        .flags(RUNS_CODE | Flags::READONLY)
        .keys(Keys::counted(2, Access::READ))
        .summary("Runs a Lua script, and refuses its writes.")
        .arguments("script:string numkeys:integer [key:key...] [arg:string...]")
        .complexity("That of the Lua code and its commands.")
        .since("7.0.0");
    group
        .running(ScriptSource::Digest)
        .command("evalsha", AtLeast(3), eval_sha)
        .flags(RUNS_CODE | Flags::MAY_REPLICATE)
        .keys(Keys::counted(2, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Runs the Lua script with this digest.")
        .arguments("sha1:string numkeys:integer [key:key...] [arg:string...]")
        .complexity("That of the Lua code and its commands.");
    group
        .running(ScriptSource::Digest)
        .command("evalsha_ro", AtLeast(3), eval_sha)
        .flags(RUNS_CODE | Flags::READONLY)
        .keys(Keys::counted(2, Access::READ))
        .summary("Runs the Lua script with this digest, and refuses its writes.")
        .arguments("sha1:string numkeys:integer [key:key...] [arg:string...]")
        .complexity("That of the Lua code and its commands.")
        .since("7.0.0");
    group
        .running(ScriptSource::Function)
        .command("fcall", AtLeast(3), fcall)
        .flags(RUNS_CODE | Flags::MAY_REPLICATE)
        .keys(Keys::counted(2, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Runs a function of a library.")
        .arguments("function:string numkeys:integer [key:key...] [arg:string...]")
        .complexity("That of the function and its commands.")
        .since("7.0.0");
    group
        .running(ScriptSource::Function)
        .command("fcall_ro", AtLeast(3), fcall)
        .flags(RUNS_CODE | Flags::READONLY)
        .keys(Keys::counted(2, Access::READ))
        .summary("Runs a function of a library, and refuses its writes.")
        .arguments("function:string numkeys:integer [key:key...] [arg:string...]")
        .complexity("That of the function and its commands.")
        .since("7.0.0");
    group
        .immediate("script|debug", Exactly(3), debug)
        .flags(Flags::NOSCRIPT)
        .summary("Accepts only NO, since there is no debugger.")
        .arguments("mode(yes=YES|sync=SYNC|no=NO)")
        .complexity("O(1)")
        .since("3.2.0");
    group
        .immediate("script|exists", AtLeast(3), exists)
        .flags(Flags::NOSCRIPT)
        .tips(&["request_policy:all_shards", "response_policy:agg_logical_and"])
        .summary("Tells for each digest whether EVALSHA knows it.")
        .arguments("sha1:string...")
        .complexity("O(N) for N digests");
    group
        .immediate("script|show", Exactly(3), show)
        .flags(Flags::NOSCRIPT | Flags::STALE)
        .summary("Returns the text of the script with a digest.")
        .arguments("sha1:string")
        .complexity("O(1)")
        .since("8.0.0");
    group
        .immediate("script|flush", AtLeast(2), flush)
        .flags(Flags::NOSCRIPT)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Forgets every script.")
        .arguments("[flush-type(async=ASYNC|sync=SYNC)@6.2.0]")
        .complexity("O(N) for N scripts")
        .changed("6.2.0", "Takes `ASYNC` and `SYNC`.");
    group.help("script|help").since("5.0.0");
    group
        .immediate("script|kill", Exactly(2), kill)
        .flags(Flags::NOSCRIPT | Flags::ALLOW_BUSY)
        .tips(&["request_policy:all_shards", "response_policy:one_succeeded"])
        .summary("Stops a running script that has not written yet.")
        .complexity("O(1)");
    group
        .command("script|load", Exactly(3), load)
        .flags(Flags::NOSCRIPT | Flags::STALE)
        .tips(&["request_policy:all_nodes", "response_policy:all_succeeded"])
        .summary("Compiles a script and keeps it for EVALSHA.")
        .arguments("script:string")
        .complexity("O(N) for N bytes of the script");
}

async fn eval(cx: &mut Context<'_>) -> Outcome {
    let keys = key_count(cx, Refusal::NOT_AN_INTEGER)?;
    let script = compile(cx, cx.args.at(1)).await?;
    execute(cx, &program_of(&script, keys)).await
}

async fn eval_sha(cx: &mut Context<'_>) -> Outcome {
    if cx.args.at(1).len() != 40 {
        return Err(NO_SCRIPT);
    }
    let keys = key_count(cx, Refusal::NOT_AN_INTEGER)?;
    let script = cx.services.scripts.cache.get(cx.args.at(1)).ok_or(NO_SCRIPT)?;
    execute(cx, &program_of(&script, keys)).await
}

async fn fcall(cx: &mut Context<'_>) -> Outcome {
    let found = functions::with_libraries(cx, |all| all.find(cx.args.at(1)));
    let (library, index) = found.ok_or(Refusal::text("ERR Function not found"))?;
    let function = &library.functions[index];
    let program = Program {
        code: match &library.module {
            Some(module) => Code::Wasm(module, index),
            None => Code::Lua(Entry::Function(library.source.chunk(), index)),
        },
        name: function.name.as_bytes(),
        flags: Some(function.flags),
        keys: key_count(cx, Refusal::text("ERR Bad number of keys provided"))?,
    };
    execute(cx, &program).await
}

fn program_of(script: &Script, keys: usize) -> Program<'_> {
    Program {
        code: Code::Lua(Entry::Script(script.source.chunk())),
        name: &script.digest,
        flags: script.flags,
        keys,
    }
}

fn key_count(cx: &Context<'_>, not_a_number: Refusal) -> Result<usize, Refusal> {
    match usize::try_from(cx.args.integer(2).map_err(|_| not_a_number)?) {
        Ok(count) if count <= cx.args.len() - 3 => Ok(count),
        Ok(_) => Err(Refusal::text("ERR Number of keys can't be greater than number of args")),
        Err(_) => Err(Refusal::text("ERR Number of keys can't be negative")),
    }
}

/// Finds a script in the cache, or adds it if it compiles.
async fn compile(cx: &Context<'_>, text: &[u8]) -> Result<Arc<Script>, Refusal> {
    let scripts = &cx.services.scripts;
    if let Some(script) = scripts.cache.find(text) {
        return Ok(script);
    }
    let script = Script::parse(text)?;
    let mut lease = scripts.pool.lease(cx.session.worker).await?;
    let compiled = lease.interpreter.compile(script.source.chunk());
    lease.give_back();
    compiled.map_err(refusal)?;
    Ok(scripts.cache.insert(script))
}

async fn load(cx: &mut Context<'_>) -> Outcome {
    let script = compile(cx, cx.args.at(2)).await?;
    cx.services.scripts.cache.pin(&script)?;
    cx.reply.bulk(&script.digest);
    Ok(())
}

fn exists(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    for digest in cx.args.from(2) {
        cx.reply.integer(cx.services.scripts.cache.get(digest).is_some().into());
    }
    Ok(())
}

fn show(cx: &mut Context<'_>) -> Outcome {
    let script = cx.services.scripts.cache.get(cx.args.at(2));
    cx.reply.bulk(&script.ok_or(Refusal::text("NOSCRIPT No matching script."))?.source.text);
    Ok(())
}

pub(super) fn is_flush_mode(mode: &[u8]) -> bool {
    mode.eq_ignore_ascii_case(b"async") || mode.eq_ignore_ascii_case(b"sync")
}

fn flush(cx: &mut Context<'_>) -> Outcome {
    if cx.args.len() > 3 || !cx.args.from(2).all(is_flush_mode) {
        return Err(Refusal::text("ERR SCRIPT FLUSH only support SYNC|ASYNC option"));
    }
    cx.services.scripts.cache.clear();
    cx.services.scripts.pool.clear();
    cx.reply.ok();
    Ok(())
}

fn kill(cx: &mut Context<'_>) -> Outcome {
    cx.services.scripts.running.kill(Kind::Eval)?;
    cx.reply.ok();
    Ok(())
}

fn debug(cx: &mut Context<'_>) -> Outcome {
    match Keyword::of(cx.args.at(2)).as_slice() {
        b"no" => cx.reply.ok(),
        b"yes" | b"sync" => return Err(Refusal::text("ERR this server has no Lua debugger")),
        _ => return Err(Refusal::text("ERR Use SCRIPT DEBUG YES/SYNC/NO")),
    }
    Ok(())
}
