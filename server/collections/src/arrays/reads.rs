//! The commands that return the elements of an array, or describe it.

use std::ops::ControlFlow;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_protocol::parse_integer;
use ferrokit_redis::arrays::{INDEX_MAX, SLICE_LEN};
use ferrokit_redis::{End, Refusal};
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::declaring::Commands;

use super::{all_indexes, limit_at, range_at, write_element};

/// Redis calls a slice with more elements dense.
const SPARSE_LEN_MAX: usize = 10;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("array", Categories::ARRAY).since("8.8.0");
    group
        .command("arcount", Exactly(2), count)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Counts the elements of an array.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("arget", Exactly(3), get)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the element at an index.")
        .arguments("key:key index:integer")
        .complexity("O(log N)");
    group
        .command("argetrange", Exactly(4), range)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the element or null for each index of a range.")
        .arguments("key:key start:integer end:integer")
        .complexity("O(log N + M) for M indexes");
    group
        .command("arinfo", AtLeast(2), info)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Describes an array.")
        .arguments("key:key [full=FULL]")
        .complexity("O(log N), with FULL for each slice");
    group
        .command("arlastitems", AtLeast(3), newest)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the elements before the cursor of an array.")
        .arguments("key:key count:integer [rev=REV]")
        .complexity("O(log N + M) for M returned elements");
    group
        .command("arlen", Exactly(2), len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the highest index of an element, plus one.")
        .arguments("key:key")
        .complexity("O(log N)");
    group
        .command("armget", AtLeast(3), get_many)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the elements at some indexes.")
        .arguments("key:key index:integer...")
        .complexity("O(log N) for each index");
    group
        .command("arnext", Exactly(2), next)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the index at which ARINSERT goes on.")
        .arguments("key:key")
        .complexity("O(log N)");
    group
        .command("arscan", AtLeast(4), scan)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Returns the elements in a range, with their indexes.")
        .arguments("key:key start:integer end:integer [limit:integer=LIMIT]")
        .complexity("O(log N + M) for M returned elements");
}

async fn get(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let indexes = all_indexes(cx);
    if indexes.is_err() {
        // As in Redis, a wrong type goes before a wrong index.
        cx.db.array_count(key).await?;
    }
    cx.db.array_get(key, &indexes?, &mut |value| cx.reply.bulk_or_null(value)).await
}

async fn get_many(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    get(cx).await
}

async fn range(cx: &mut Context<'_>) -> Outcome {
    let indexes = range_at(cx, 2)?;
    let mark = cx.reply.mark();
    let mut write = |value: Option<&[u8]>| cx.reply.bulk_or_null(value);
    let len = cx.db.array_range(cx.args.at(1), indexes, &mut write).await?;
    cx.reply.insert(mark, |reply| reply.array(len));
    Ok(())
}

async fn scan(cx: &mut Context<'_>) -> Outcome {
    let indexes = range_at(cx, 2)?;
    let limit = match cx.args.len() {
        4 => usize::MAX,
        6 if cx.args.is(4, "limit") => limit_at(cx, 5)?,
        6 => return Err(Refusal::SYNTAX),
        _ => return Err(Refusal::wrong_arity(cx.entry.name)),
    };
    let mark = cx.reply.mark();
    let mut found = 0;
    let mut write = |index: u64, value: &[u8]| {
        write_element(cx.reply, index, value);
        found += 1;
        if found < limit { cx.reply.while_it_fits() } else { ControlFlow::Break(()) }
    };
    cx.db.array_scan(cx.args.at(1), indexes, &mut write).await?;
    cx.reply.insert(mark, |reply| reply.array(found));
    Ok(())
}

async fn newest(cx: &mut Context<'_>) -> Outcome {
    let count = parse_integer(cx.args.at(2)).ok_or(Refusal::text("ERR invalid COUNT"))?;
    let Ok(count @ 1..) = usize::try_from(count) else {
        cx.reply.array(0);
        return Ok(());
    };
    let from = match cx.args.len() {
        3 => End::Front,
        4 if cx.args.is(3, "rev") => End::Back,
        4 => return Err(Refusal::SYNTAX),
        _ => return Err(Refusal::wrong_arity(cx.entry.name)),
    };
    let mark = cx.reply.mark();
    let mut write = |value: Option<&[u8]>| cx.reply.bulk_or_null(value);
    let len = cx.db.array_newest(cx.args.at(1), count, from, &mut write).await?;
    cx.reply.insert(mark, |reply| reply.array(len));
    Ok(())
}

async fn count(cx: &mut Context<'_>) -> Outcome {
    let count = cx.db.array_count(cx.args.at(1)).await?;
    cx.reply.count(count);
    Ok(())
}

async fn len(cx: &mut Context<'_>) -> Outcome {
    let info = cx.db.array_info(cx.args.at(1)).await?;
    cx.reply.unsigned(info.len);
    Ok(())
}

async fn next(cx: &mut Context<'_>) -> Outcome {
    match cx.db.array_info(cx.args.at(1)).await?.cursor {
        cursor @ ..=INDEX_MAX => cx.reply.unsigned(cursor),
        _ => cx.reply.null(),
    }
    Ok(())
}

/// The dense or the sparse slices of an array.
#[derive(Default)]
struct Slices {
    count: usize,
    elements: usize,
}

impl Slices {
    fn mean_len(&self) -> f64 {
        self.elements as f64 / self.count.max(1) as f64
    }
}

/// An array is not stored in slices. So FULL counts them, and without it the answer has the least
/// number that the elements could have.
async fn info(cx: &mut Context<'_>) -> Outcome {
    let is_full = cx.args.is(2, "full");
    if cx.args.len() != 2 + usize::from(is_full) {
        return Err(Refusal::SYNTAX);
    }
    let [mut dense, mut sparse]: [Slices; 2] = Default::default();
    let mut add = |len: usize| {
        let slices = if len > SPARSE_LEN_MAX { &mut dense } else { &mut sparse };
        slices.count += 1;
        slices.elements += len;
    };
    let info = match is_full {
        true => cx.db.array_info_with_slices(cx.args.at(1), &mut add).await?,
        false => cx.db.array_info(cx.args.at(1)).await?,
    };
    if info.count == 0 {
        return Err(Refusal::NO_SUCH_KEY);
    }
    let slices = (info.count as u64).div_ceil(SLICE_LEN).max((dense.count + sparse.count) as u64);
    let mut counts = vec![
        ("count", info.count as u64),
        ("len", info.len),
        ("next-insert-index", if info.cursor > INDEX_MAX { 0 } else { info.cursor }),
        ("slices", slices),
        ("directory-size", slices),
        ("super-dir-entries", 0),
        ("slice-size", SLICE_LEN),
    ];
    let mut means = Vec::new();
    if is_full {
        counts
            .extend([("dense-slices", dense.count as u64), ("sparse-slices", sparse.count as u64)]);
        means.extend([
            ("avg-dense-size", dense.mean_len()),
            ("avg-dense-fill", dense.mean_len() / SLICE_LEN as f64),
            ("avg-sparse-size", sparse.mean_len()),
        ]);
    }
    cx.reply.map(counts.len() + means.len());
    for (name, count) in counts {
        cx.reply.field(name).unsigned(count);
    }
    for (name, mean) in means {
        cx.reply.field(name).score(mean);
    }
    Ok(())
}
