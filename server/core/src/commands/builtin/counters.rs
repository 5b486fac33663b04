//! Counters: INCR, DECR and similar commands.

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::Refusal;
use ferrokit_redis::decimal::Number;

use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::update_runs::{self, PerRequest, Updates};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("string", Categories::STRING).since("1.0.0");
    group
        .putting(|_| Some(1))
        .command("decr", Exactly(2), async |cx| add(cx, Delta::Fixed(-1)).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Subtracts one from the integer in a key; a missing key counts as 0.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .putting(|_| Some(1))
        .command("decrby", Exactly(3), async |cx| add(cx, Delta::Subtracted).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Subtracts a number from the integer in a key; a missing key counts as 0.")
        .arguments("key:key decrement:integer")
        .complexity("O(1)");
    group
        .putting(|_| Some(1))
        .command("incr", Exactly(2), async |cx| add(cx, Delta::Fixed(1)).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds one to the integer in a key; a missing key counts as 0.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .putting(|_| Some(1))
        .command("incrby", Exactly(3), async |cx| add(cx, Delta::Added).await)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds a number to the integer in a key; a missing key counts as 0.")
        .arguments("key:key increment:integer")
        .complexity("O(1)");
    group
        .command("incrbyfloat", Exactly(3), incr_by_float)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds a decimal number to the one in a key; a missing key counts as 0.")
        .arguments("key:key increment:double")
        .complexity("O(1)")
        .since("2.6.0");
}

/// What a command adds.
#[derive(Clone, Copy)]
enum Delta {
    Fixed(i64),
    /// The argument behind the key.
    Added,
    Subtracted,
}

impl Delta {
    /// That of the request whose key is the argument `key`.
    #[inline]
    fn of(self, args: Command<'_>, key: usize) -> Result<i64, Refusal> {
        match self {
            Self::Fixed(delta) => Ok(delta),
            Self::Added => args.integer(key + 1),
            Self::Subtracted => {
                let negated = args.integer(key + 1)?.checked_neg();
                negated.ok_or(Refusal::text("ERR decrement would overflow"))
            }
        }
    }
}

async fn add(cx: &mut Context<'_>, delta: Delta) -> Outcome {
    if cx.calls() == 1 {
        return add_to(cx, cx.args.at(1), delta.of(cx.args, 1)?).await;
    }
    let keys = (1..cx.args.len()).step_by(update_runs::width(cx));
    let Ok(deltas) = keys.map(|key| delta.of(cx.args, key)).collect() else {
        cx.scratch.is_run_declined = true;
        return Ok(());
    };
    update_runs::run(cx, Increments(deltas)).await
}

async fn add_to(cx: &mut Context<'_>, key: &[u8], delta: i64) -> Outcome {
    let sum = cx.db.incr_by(key, delta).await?;
    cx.reply.integer(sum);
    Ok(())
}

/// The deltas of a run.
struct Increments(PerRequest<i64>);

impl Updates for Increments {
    fn run_in_place(&self, cx: &mut Context<'_>, index: usize, keys: &[&[u8]]) -> usize {
        cx.db.incr_in_place(keys, &self.0[index..], |sum| cx.reply.integer(sum))
    }

    async fn run_alone(&self, cx: &mut Context<'_>, index: usize, key: &[u8]) -> Outcome {
        add_to(cx, key, self.0[index]).await
    }
}

async fn incr_by_float(cx: &mut Context<'_>) -> Outcome {
    let delta = Number::parse(cx.args.at(2)).ok_or(Refusal::NOT_A_FLOAT)?;
    let sum = cx.db.incr_by_float(cx.args.at(1), delta).await?;
    cx.reply.bulk(sum.as_bytes());
    Ok(())
}
