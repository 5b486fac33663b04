//! The `TOPK.*` commands.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::replies::{boolean, double};
use ferrokit_module::{Call, Command, Flags, Module, Outcome, Refusal, Result, require};

use super::words::{float, integer};
use super::{CREATES, NEW_KEY, SHOWN_KEY, adding, reading};
use crate::errors::{TOP_K_COUNT, TOP_K_DECAY, TOP_K_DEPTH, TOP_K_INCREMENT, TOP_K_WIDTH};
use crate::top_k::{self, INCREMENT_MAX, Options, Reader, Writer};

const NOT_WITH_COUNT: Refusal = Refusal::text("WITHCOUNT keyword expected");

pub(super) fn declare(module: &mut Module) {
    module
        .command("topk.reserve", AtLeast(3), reserve)
        .flags(CREATES | Flags::FAST)
        .keys(NEW_KEY)
        .summary("Makes a sketch that keeps the most frequent items.")
        .arguments("key:key topk:integer [settings{width:integer depth:integer decay:double}]")
        .complexity("O(1)");
    adding(module, "topk.add", AtLeast(3), add)
        .keys(SHOWN_KEY)
        .summary("Counts items in a top-k sketch, and returns those that they push out.")
        .arguments("key:key item:string...")
        .complexity("O(D+log(K)) for each item, with the depth D");
    adding(module, "topk.incrby", AtLeast(4), increment)
        .keys(SHOWN_KEY)
        .summary(
            "Raises the counts of items in a top-k sketch, and returns those that they push out.",
        )
        .arguments("key:key items{item:string increment:integer}...")
        .complexity("At most O(D*I+log(K)) for each item, with the depth D and the increment I");
    reading(module, "topk.query", AtLeast(3), query)
        .summary("Tells for each item whether it is among the top k.")
        .arguments("key:key item:string...")
        .complexity("O(1) for each item");
    reading(module, "topk.count", AtLeast(3), count)
        .summary("Estimates the counts of items in a top-k sketch.")
        .arguments("key:key item:string...")
        .complexity("O(D) for each item, with the depth D");
    reading(module, "topk.list", AtLeast(2), list)
        .summary("Lists the top k items, the most frequent first.")
        .arguments("key:key [withcount=WITHCOUNT]")
        .complexity("O(K*log(K))");
    reading(module, "topk.info", Exactly(2), info)
        .flags(Flags::FAST)
        .summary("Describes a top-k sketch.")
        .arguments("key:key")
        .complexity("O(1)");
}

async fn reserve(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    let k = integer(args, 2, TOP_K_COUNT)?;
    let options = match args.len() {
        3 => Options::new(k),
        6 => Options {
            k,
            width: integer(args, 3, TOP_K_WIDTH)?,
            depth: integer(args, 4, TOP_K_DEPTH)?,
            decay: float(args, 5, TOP_K_DECAY)?,
        },
        _ => return Err(Refusal::wrong_arity("topk.reserve")),
    };
    top_k::create(&mut call.db, args.at(1), &options).await?;
    call.reply.ok();
    Ok(())
}

async fn add(call: &mut Call<'_>) -> Outcome {
    let mut sketch = Writer::open(&mut call.db, call.args.at(1)).await?;
    call.reply.array(call.args.len() - 2);
    for item in call.args.from(2) {
        call.reply.bulk_or_null(sketch.add(item, 1).await?.as_deref());
    }
    sketch.commit().await
}

async fn increment(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    if !args.len().is_multiple_of(2) {
        return Err(Refusal::wrong_arity("topk.incrby"));
    }
    let is_bad = |index: &usize| increment_at(args, index + 1).is_err();
    let first_bad = (2..args.len()).step_by(2).find(is_bad);
    // Redis adds the items before a bad increment, and passes the command on.
    require(first_bad.is_none() || call.frontend.is_replaying(), TOP_K_INCREMENT)?;
    let items = (2..first_bad.unwrap_or(args.len())).step_by(2);
    let mut sketch = Writer::open(&mut call.db, args.at(1)).await?;
    call.reply.array(items.len());
    for index in items {
        let expelled = sketch.add(args.at(index), increment_at(args, index + 1)?).await?;
        call.reply.bulk_or_null(expelled.as_deref());
    }
    sketch.commit().await
}

fn increment_at(args: Command<'_>, index: usize) -> Result<u32> {
    let increment = integer(args, index, TOP_K_INCREMENT)?;
    require(increment <= INCREMENT_MAX, TOP_K_INCREMENT)?;
    Ok(increment)
}

async fn query(call: &mut Call<'_>) -> Outcome {
    let mut sketch = Reader::open(&mut call.db, call.args.at(1)).await?;
    call.reply.array(call.args.len() - 2);
    for item in call.args.from(2) {
        boolean(call.reply, sketch.contains(item).await?);
    }
    Ok(())
}

async fn count(call: &mut Call<'_>) -> Outcome {
    let mut sketch = Reader::open(&mut call.db, call.args.at(1)).await?;
    call.reply.array(call.args.len() - 2);
    for item in call.args.from(2) {
        call.reply.integer(sketch.count(item).await?.into());
    }
    Ok(())
}

async fn list(call: &mut Call<'_>) -> Outcome {
    if call.args.len() > 3 {
        return Err(Refusal::wrong_arity("topk.list"));
    }
    let has_counts = call.args.len() == 3;
    require(!has_counts || call.args.is(2, "WITHCOUNT"), NOT_WITH_COUNT)?;
    let entries = Reader::open(&mut call.db, call.args.at(1)).await?.list().await?;
    call.reply.array(if has_counts { 2 * entries.len() } else { entries.len() });
    for entry in entries {
        call.reply.bulk(&entry.item);
        if has_counts {
            call.reply.integer(entry.count.into());
        }
    }
    Ok(())
}

async fn info(call: &mut Call<'_>) -> Outcome {
    let options = Reader::open(&mut call.db, call.args.at(1)).await?.options();
    call.reply.map(4);
    for (name, number) in [("k", options.k), ("width", options.width), ("depth", options.depth)] {
        call.reply.status(name);
        call.reply.integer(number.into());
    }
    call.reply.status("decay");
    double(call.reply, options.decay);
    Ok(())
}
