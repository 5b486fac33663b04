//! Idempotent producers: XCFGSET, XIDMPRECORD, and the options IDMP and IDMPAUTO of XADD.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::streams::{Message, Retention};
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;

use super::arguments::{self, syntax};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("stream", Categories::STREAM);
    group
        .command("xcfgset", AtLeast(2), configure)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Sets how long a stream remembers the messages of producers, and how many.")
        .arguments(
            "key:key [idmp-duration:integer=IDMP-DURATION] [idmp-maxsize:integer=IDMP-MAXSIZE]",
        )
        .complexity("O(log N)")
        .since("8.6.0");
    group
        .command("xidmprecord", Exactly(5), record)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Remembers an entry as the message of a producer.")
        .arguments("key:key pid:string iid:string stream-id:string")
        .complexity("O(log N)")
        .since("8.6.2");
}

/// The sender of an entry.
#[derive(Clone, Copy)]
pub(super) struct Producer<'c> {
    pub name: &'c [u8],
    /// `None` with IDMPAUTO.
    pub message: Option<&'c [u8]>,
}

impl<'c> Producer<'c> {
    /// Parses the option at argument `index`, if there is one. Also returns its number of arguments.
    pub(crate) fn parse(args: Command<'c>, index: usize) -> Result<Option<(Self, usize)>> {
        let (option, len) = match () {
            () if args.is(index, "idmp") && index + 2 < args.len() => ("IDMP", 3),
            () if args.is(index, "idmpauto") && index + 1 < args.len() => ("IDMPAUTO", 2),
            () => return Ok(None),
        };
        let name = args.at(index + 1);
        let message = args.get(index + 2).filter(|_| len == 3);
        if name.is_empty() {
            return Err(syntax(&format!("{option} requires a non-empty producer ID")));
        }
        if message.is_some_and(<[u8]>::is_empty) {
            return Err(syntax("IDMP requires a non-empty idempotent ID"));
        }
        Ok(Some((Self { name, message }, len)))
    }
}

/// As in Redis, an absent key goes before wrong options.
async fn configure(cx: &mut Context<'_>) -> Outcome {
    let args = cx.args;
    cx.db.stream_set_retention(args.at(1), |old| changed_retention(args, old)).await?;
    cx.reply.ok();
    Ok(())
}

fn changed_retention(args: Command<'_>, mut retention: Retention) -> Result<Retention> {
    let mut given = Vec::new();
    for index in (2..args.len()).step_by(2) {
        let is = |word: &str| args.is(index, word) && index + 1 < args.len();
        let (option, number) = match () {
            () if is("idmp-duration") => ("IDMP-DURATION", &mut retention.duration_secs),
            () if is("idmp-maxsize") => ("IDMP-MAXSIZE", &mut retention.messages_max),
            () => return Err(Refusal::SYNTAX),
        };
        if given.contains(&option) {
            return Err(Refusal::Text(format!("ERR {option} specified multiple times").into()));
        }
        given.push(option);
        *number = args.integer(index + 1)?.cast_unsigned();
        retention.check()?;
    }
    if given.is_empty() {
        return Err(Refusal::text("ERR At least one parameter must be specified"));
    }
    Ok(retention)
}

async fn record(cx: &mut Context<'_>) -> Outcome {
    let id = arguments::id(cx.args.at(4))?;
    let message = Message { producer: cx.args.at(2), name: cx.args.at(3) };
    if message.producer.is_empty() {
        return Err(Refusal::text("ERR producer ID must be non-empty"));
    }
    if message.name.is_empty() {
        return Err(Refusal::text("ERR idempotent ID must be non-empty"));
    }
    cx.db.stream_record_message(cx.args.at(1), message, id).await?;
    cx.reply.ok();
    Ok(())
}
