//! The commands that change an array.

use std::num::NonZeroU64;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::parse_integer;
use ferrokit_redis::arrays::INVALID_INDEX;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;
use smallvec::SmallVec;

use super::{all_indexes, index, range_at, unsigned};

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("array", Categories::ARRAY).since("8.8.0");
    group
        .treated(Treatment::COMBINES)
        .command("ardel", AtLeast(3), remove)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes the elements at some indexes.")
        .arguments("key:key index:integer...")
        .complexity("O(log N) for each index");
    group
        .command("ardelrange", AtLeast(4), remove_ranges)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes the elements in ranges of indexes.")
        .arguments("key:key range{start:integer end:integer}...")
        .complexity("O(log N) for each range");
    group
        .treated(Treatment::COMBINES)
        .command("arinsert", AtLeast(3), insert)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Stores values at the cursor of an array, and advances it.")
        .arguments("key:key value:string...")
        .complexity("O(log N) for each value");
    group
        .treated(Treatment::COMBINES)
        .command("armset", AtLeast(4), set_many)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Stores values, each at its own index.")
        .arguments("key:key data{index:integer value:string}...")
        .complexity("O(log N) for each value");
    group
        .treated(Treatment::COMBINES)
        .command("arring", AtLeast(4), insert_in_ring)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Stores values in a ring buffer, in place of the oldest ones.")
        .arguments("key:key size:integer value:string...")
        .complexity(
            "O(log N) for each value. Another size takes O(M) for the M elements that stay.",
        );
    group
        .command("arseek", Exactly(3), seek)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Sets the index at which ARINSERT and ARRING go on.")
        .arguments("key:key index:integer")
        .complexity("O(1)");
    group
        .treated(Treatment::COMBINES)
        .command("arset", AtLeast(4), set)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Stores values from an index on.")
        .arguments("key:key index:integer value:string...")
        .complexity("O(log N) for each value");
}

async fn set(cx: &mut Context<'_>) -> Outcome {
    let first = index(cx.args.at(2))?;
    let values = cx.rest(3);
    let added = cx.db.array_set(cx.args.at(1), first, &values).await?;
    cx.reply.count(added);
    Ok(())
}

async fn set_many(cx: &mut Context<'_>) -> Outcome {
    require_pairs(cx)?;
    let pairs = cx.pairs(2).into_iter().map(|(text, value)| Ok((index(text)?, value)));
    let pairs: SmallVec<[_; 4]> = pairs.collect::<Result<_>>()?;
    let added = cx.db.array_set_many(cx.args.at(1), &pairs).await?;
    cx.reply.count(added);
    Ok(())
}

async fn insert(cx: &mut Context<'_>) -> Outcome {
    let values = cx.rest(2);
    let last = cx.db.array_insert(cx.args.at(1), &values).await?;
    cx.reply.unsigned(last);
    Ok(())
}

async fn insert_in_ring(cx: &mut Context<'_>) -> Outcome {
    let size = parse_integer(cx.args.at(2)).ok_or(Refusal::text("ERR invalid size"))?;
    let size = u64::try_from(size).ok().and_then(NonZeroU64::new);
    let size = size.ok_or(Refusal::text("ERR size must be positive"))?;
    let values = cx.rest(3);
    let last = cx.db.array_insert_in_ring(cx.args.at(1), size, &values).await?;
    cx.reply.unsigned(last);
    Ok(())
}

async fn seek(cx: &mut Context<'_>) -> Outcome {
    let cursor = unsigned(cx.args.at(2)).ok_or(INVALID_INDEX)?;
    let exists = cx.db.array_seek(cx.args.at(1), cursor).await?;
    cx.reply.integer(exists.into());
    Ok(())
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let indexes = all_indexes(cx)?;
    let removed = cx.db.array_remove(cx.args.at(1), &indexes).await?;
    cx.reply.count(removed);
    Ok(())
}

async fn remove_ranges(cx: &mut Context<'_>) -> Outcome {
    require_pairs(cx)?;
    let ranges = (2..cx.args.len()).step_by(2).map(|first| range_at(cx, first));
    let ranges: Vec<_> = ranges.collect::<Result<_>>()?;
    let removed = cx.db.array_remove_ranges(cx.args.at(1), &ranges).await?;
    cx.reply.count(removed);
    Ok(())
}

fn require_pairs(cx: &Context<'_>) -> Outcome {
    if cx.args.len().is_multiple_of(2) { Ok(()) } else { Err(Refusal::wrong_arity(cx.entry.name)) }
}
