//! DEBUG: subcommands for tests.

mod digest;

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferrokit_engine::{Durability, Entry};
use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::{Keyword, Protocol};
use ferrokit_redis::{Refusal, glob};

use super::{config, help};
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::commands::tenancy::only_for_server;
use crate::configuration::settings::Added;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty());
    group
        .treated(Treatment::NEEDS_DATA)
        .command("debug", AtLeast(2), debug)
        .flags(
            Flags::ADMIN | Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::UNDECLARED_KEYS,
        )
        .summary("Helps to test and debug the server.")
        .complexity("Depends on subcommand.")
        .since("1.0.0")
        .internal();
}

const REFUSED: Refusal = Refusal::text(
    "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can \
     run it from a local connection, otherwise you need to set this option in the configuration file, \
     and then restart the server.",
);

/// The longest time of DEBUG SLEEP.
const SLEEP_MAX: Duration = Duration::from_secs(24 * 3600);

async fn debug(cx: &mut Context<'_>) -> Outcome {
    if !cx.services.settings.enable_debug_command.get().admits(cx.session.client.peer.is_local()) {
        return Err(REFUSED);
    }
    let name = Keyword::of(cx.args.at(1));
    match (name.as_slice(), cx.args.len()) {
        (b"change-repl-id" | b"config-rewrite-force-all" | b"pause-cron", _)
            if cx.services.tenancy.is_some() =>
        {
            return Err(only_for_server(&format!("debug {}", name.as_slice().escape_ascii())));
        }
        (b"change-repl-id", 2) => {
            if let Some(replica_set) = &cx.services.replica_set {
                replica_set.change_id(cx.services.store()).await?;
            }
        }
        (b"config-rewrite-force-all", 2) => return config::rewrite_with(cx, Added::All).await,
        (b"digest", 2) => return digest::databases(cx).await,
        (b"digest-value", _) => return digest::values(cx).await,
        (b"error", 3) => {
            cx.reply.error(&String::from_utf8_lossy(cx.args.at(2)));
            return Ok(());
        }
        (b"help", 2) => {
            help::write(cx.reply, "DEBUG", HELP);
            return Ok(());
        }
        (b"log", 3) => {
            let message = String::from_utf8_lossy(cx.args.at(2)).into_owned();
            tracing::warn!(message, "DEBUG LOG");
        }
        (b"loadaof" | b"reload", _) => sync(cx).await?,
        (b"object", 3) => return object(cx).await,
        (b"pause-cron", 3) => {
            cx.services.instance.pauses_jobs.store(cx.args.integer(2)? != 0, Ordering::Relaxed);
        }
        (b"populate", 3..=5) => populate(cx).await?,
        (b"protocol", 3) => return protocol(cx),
        (b"set-active-expire", 3) => {
            cx.services.store().pause_expiry_cycle(cx.args.integer(2)? == 0);
        }
        (b"set-disable-deny-scripts", 3) => {
            cx.services.scripts.allows_noscript.store(cx.args.integer(2)? != 0, Ordering::Relaxed);
        }
        (b"sleep", 3) => sleep(cx).await?,
        (b"stringmatch-len", 4) => return match_long_string(cx),
        _ => return Err(help::wrong_subcommand(cx, "DEBUG")),
    }
    cx.reply.ok();
    Ok(())
}

/// Delays the reply. Other clients are served meanwhile.
async fn sleep(cx: &Context<'_>) -> Outcome {
    let text = std::str::from_utf8(cx.args.at(2)).unwrap_or_default();
    let secs: f64 = text.parse().unwrap_or(0.0);
    let time = Duration::try_from_secs_f64(secs.max(0.0)).unwrap_or(SLEEP_MAX).min(SLEEP_MAX);
    cx.services.host.env.timer.sleep(time).await;
    Ok(())
}

/// Syncs the engine, for DEBUG RELOAD and LOADAOF. Nothing has to be loaded again, because reads
/// use the data on the device anyway.
async fn sync(cx: &Context<'_>) -> Outcome {
    if !cx.services.persistence.is_durable() {
        return Err(Refusal::text("ERR the engine keeps nothing that could be loaded again"));
    }
    Ok(cx.services.persistence.engine().sync(Durability::Synced).await?)
}

async fn object(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(2);
    let info = cx.db.key_info(key).await?.ok_or(Refusal::NO_SUCH_KEY)?;
    cx.reply.status(&format!(
        "Value at:0x0 refcount:1 encoding:{} serializedlength:{} lru:0 lru_seconds_idle:{}",
        info.encoding,
        info.value_bytes,
        cx.db.idle_secs(key)
    ));
    Ok(())
}

/// `DEBUG POPULATE count [prefix] [size]`. Existing keys are left alone.
async fn populate(cx: &mut Context<'_>) -> Outcome {
    let positive =
        |index| cx.args.at_least(index, 0, "ERR value is out of range, must be positive");
    let count = positive(2)?;
    let size = if cx.args.len() == 5 { positive(4)? } else { 0 };
    if size > cx.services.store().string_bytes_max() {
        return Err(Refusal::text("ERR string exceeds maximum allowed size (proto-max-bulk-len)"));
    }
    let prefix = cx.args.get(3).unwrap_or(b"key");
    for number in 0..count {
        let mut key = prefix.to_vec();
        key.extend_from_slice(format!(":{number}").as_bytes());
        if cx.db.peek(&key, &mut |_: Entry<'_>| {}).await? {
            continue;
        }
        let mut value = format!("value:{number}").into_bytes();
        if size > 0 {
            value.resize(size, 0);
        }
        cx.db.set(&key, &value, None).await?;
        if number % 1024 == 1023 {
            crate::system::rounds::next_round().await;
        }
    }
    Ok(())
}

/// DEBUG STRINGMATCH-LEN length pattern: whether a string of that many `a` matches.
fn match_long_string(cx: &mut Context<'_>) -> Outcome {
    let len = usize::try_from(cx.args.integer(2)?)
        .unwrap_or(0)
        .min(cx.services.store().string_bytes_max());
    let matches = glob::matches(cx.args.at(3), &vec![b'a'; len]);
    cx.reply.integer(i64::from(matches));
    Ok(())
}

/// DEBUG PROTOCOL type: a sample reply of that type.
fn protocol(cx: &mut Context<'_>) -> Outcome {
    let is_new = cx.reply.protocol() == Protocol::Resp3;
    let reply = &mut *cx.reply;
    let either = |old: &'static [u8], new: &'static [u8]| if is_new { new } else { old };
    let yes = either(b":1\r\n", b"#t\r\n");
    let no = either(b":0\r\n", b"#f\r\n");
    match Keyword::of(cx.args.at(2)).as_slice() {
        b"string" => reply.bulk(b"Hello World"),
        b"integer" => reply.integer(12_345),
        b"double" => reply.raw(either(b"$5\r\n3.141\r\n", b",3.141\r\n")),
        b"bignum" => reply.raw(either(
            b"$37\r\n1234567999999999999999999999999999999\r\n",
            b"(1234567999999999999999999999999999999\r\n",
        )),
        b"null" => reply.null(),
        b"array" => {
            reply.array(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        b"set" => {
            reply.set(3);
            (0..3).for_each(|number| reply.integer(number));
        }
        b"map" => {
            reply.map(3);
            for number in 0..3 {
                reply.integer(number);
                reply.raw(if number == 1 { yes } else { no });
            }
        }
        b"attrib" => {
            if is_new {
                reply.raw(b"|1\r\n");
                reply.bulk(b"key-popularity");
                reply.array(2);
                reply.bulk(b"key:123");
                reply.integer(90);
            }
            reply.bulk(b"Some real reply following the attribute");
        }
        b"push" if !is_new => {
            return Err(Refusal::text("ERR RESP2 is not supported by this command"));
        }
        b"push" => {
            reply.raw(b">2\r\n");
            reply.bulk(b"server-cpu-usage");
            reply.integer(42);
            reply.bulk(b"Some real reply following the push reply");
        }
        b"true" => reply.raw(yes),
        b"false" => reply.raw(no),
        b"verbatim" => reply.verbatim("This is a verbatim\nstring"),
        _ => {
            return Err(Refusal::text(
                "ERR Wrong protocol type name. Please use one of the following: \
                 string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false",
            ));
        }
    }
    Ok(())
}

const HELP: &[&str] = &[
    "CHANGE-REPL-ID",
    "    Begin a new replication ID.",
    "CONFIG-REWRITE-FORCE-ALL",
    "    Write every parameter to the configuration file, defaults included.",
    "DIGEST",
    "    Compute a checksum of all data, in hexadecimal digits.",
    "DIGEST-VALUE <key> [<key> ...]",
    "    Compute a checksum of the value of each key.",
    "ERROR <string>",
    "    Answer with the error <string>, so that a client can test how it takes it.",
    "LOADAOF",
    "    Make everything written so far durable.",
    "LOG <message>",
    "    Add <message> to the log.",
    "OBJECT <key>",
    "    Show how the value of <key> is stored.",
    "PAUSE-CRON <0|1>",
    "    Stop what is done by the clock: expiring keys, disconnecting silent or slow",
    "    clients, checkpoints, a region's upkeep. What appendfsync promises is kept.",
    "POPULATE <count> [<prefix>] [<size>]",
    "    Create <count> strings in keys named <prefix>:<number> (default prefix: key).",
    "PROTOCOL <type>",
    "    Answer with a sample of a RESP type: string, integer, double, bignum, null,",
    "    array, set, map, attrib, push, verbatim, true or false.",
    "RELOAD",
    "    Make everything written so far durable.",
    "SET-ACTIVE-EXPIRE <0|1>",
    "    0: remove expired keys only when a command meets them. 1: remove them in the",
    "    background, too (default).",
    "SET-DISABLE-DENY-SCRIPTS <0|1>",
    "    With 1, let scripts run commands such as DEBUG and CLIENT.",
    "SLEEP <seconds>",
    "    Reply after <seconds>. Decimals allowed. Other clients are served meanwhile.",
    "STRINGMATCH-LEN <len> <pattern>",
    "    Whether a string of <len> times 'a' matches <pattern>.",
];
