//! Values as payloads: DUMP, RESTORE.

use ferrokit_engine::UnixMillis;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::{Refusal, RestoreOptions};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("generic", Categories::KEYSPACE).since("2.6.0");
    group
        .command("dump", Exactly(2), dump)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Turns a value into bytes that RESTORE takes.")
        .arguments("key:key")
        .complexity(
            "O(1) to access the key and additional O(N*M) to serialize it, where N is the \
                 number of Redis objects composing the value and M their average size. For \
                 small string values the time complexity is thus O(1)+O(1*M) where M is small, \
                 so simply O(1).",
        );
    group
        .command("restore", AtLeast(4), restore)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .categories(Categories::DANGEROUS)
        .summary("Creates a key from the bytes that DUMP gave.")
        .arguments(
            "key:key ttl:integer serialized-value:string [replace=REPLACE@3.0.0] \
                 [absttl=ABSTTL@5.0.0] [seconds:integer=IDLETIME@5.0.0] \
                 [frequency:integer=FREQ@5.0.0]",
        )
        .complexity(
            "O(1) to create the new key and additional O(N*M) to reconstruct the serialized \
                 value, where N is the number of Redis objects composing the value and M their \
                 average size. For small string values the time complexity is thus O(1)+O(1*M) \
                 where M is small, so simply O(1). However for sorted set values the complexity \
                 is O(N*M*log(N)) because inserting values into sorted sets is O(log(N)).",
        )
        .changed("3.0.0", "`REPLACE` allows the key to exist.")
        .changed("5.0.0", "`ABSTTL` takes the expiry as a point in time.")
        .changed("5.0.0", "`IDLETIME` and `FREQ` set how the key was used.");
    commands
        .group("server", Categories::KEYSPACE)
        .command("restore-asking", AtLeast(4), restore)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::WRITTEN))
        .categories(Categories::DANGEROUS)
        .summary("Does what RESTORE does. MIGRATE sends it from a node of a Redis Cluster.")
        .arguments(
            "key:key ttl:integer serialized-value:string [replace=REPLACE] [absttl=ABSTTL] \
                 [seconds:integer=IDLETIME] [frequency:integer=FREQ]",
        )
        .complexity("That of RESTORE.")
        .since("3.0.0");
}

const BUSY_KEY: Refusal = Refusal::text("BUSYKEY Target key name already exists.");

async fn dump(cx: &mut Context<'_>) -> Outcome {
    let payload = cx.db.dump(cx.args.at(1)).await?;
    cx.reply.bulk_or_null(payload.as_deref());
    Ok(())
}

/// The options, and whether the time to live is an absolute time.
fn parse(cx: &Context<'_>) -> Result<(RestoreOptions, bool), Refusal> {
    let mut options = RestoreOptions::default();
    let mut is_absolute = false;
    let mut index = 4;
    while index < cx.args.len() {
        let has_argument = index + 1 < cx.args.len();
        if cx.args.is(index, "replace") {
            options.replaces = true;
        } else if cx.args.is(index, "absttl") {
            is_absolute = true;
        } else if cx.args.is(index, "idletime") && has_argument && options.frequency.is_none() {
            index += 1;
            let idle = u64::try_from(cx.args.integer(index)?)
                .map_err(|_| Refusal::text("ERR Invalid IDLETIME value, must be >= 0"))?;
            options.idle_secs = Some(u32::try_from(idle).unwrap_or(u32::MAX));
        } else if cx.args.is(index, "freq") && has_argument && options.idle_secs.is_none() {
            index += 1;
            let frequency = u8::try_from(cx.args.integer(index)?)
                .map_err(|_| Refusal::text("ERR Invalid FREQ value, must be >= 0 and <= 255"))?;
            options.frequency = Some(frequency);
        } else {
            return Err(Refusal::SYNTAX);
        }
        index += 1;
    }
    Ok((options, is_absolute))
}

async fn restore(cx: &mut Context<'_>) -> Outcome {
    let (mut options, is_absolute) = parse(cx)?;
    let key = cx.args.at(1);
    // As in Redis, this is checked before the time and the payload.
    if !options.replaces && cx.db.key_info(key).await?.is_some() {
        return Err(BUSY_KEY);
    }
    let millis = u64::try_from(cx.args.integer(2)?)
        .map_err(|_| Refusal::text("ERR Invalid TTL value, must be >= 0"))?;
    options.expire_at = (millis > 0).then(|| {
        let since = if is_absolute { 0 } else { cx.db.timestamp().0 };
        UnixMillis(since.saturating_add(millis))
    });
    if !cx.db.restore(key, cx.args.at(3), &options).await? {
        return Err(BUSY_KEY);
    }
    cx.reply.ok();
    Ok(())
}
