//! Hashes: HSET, HGET, HGETALL, HSCAN and others.

mod expiry;
mod field_list;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::decimal::Number;
use ferrokit_redis::{Refusal, Type};
use ferrokit_server_core::commands::builtin::scan::ElementScan;
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;
use ferrokit_server_core::commands::entry::Treatment;
use ferrokit_server_core::commands::update_runs::{self, Updates};

use crate::arguments;

pub(super) fn declare(commands: &mut Commands) {
    expiry::declare(commands);
    let mut group = commands.group("hash", Categories::HASH).since("2.0.0");
    group
        .treated(Treatment::COMBINES)
        .command("hdel", AtLeast(3), remove)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::DELETE))
        .summary("Removes fields.")
        .arguments("key:key field:string...")
        .complexity("O(N) for N fields");
    group
        .command("hexists", Exactly(3), exists)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Tells whether a hash has a field.")
        .arguments("key:key field:string")
        .complexity("O(1)");
    group
        .command("hget", Exactly(3), get)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads one field.")
        .arguments("key:key field:string")
        .complexity("O(1)");
    group
        .command("hgetall", Exactly(2), async |cx| list(cx, Listed::Both).await)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output_order"])
        .summary("Lists all fields with their values.")
        .arguments("key:key")
        .complexity("O(N) for N fields");
    group
        .treated(Treatment::COMBINES)
        .command("hincrby", Exactly(4), incr_by)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds an integer to a field.")
        .arguments("key:key field:string increment:integer")
        .complexity("O(1)");
    group
        .treated(Treatment::COMBINES)
        .command("hincrbyfloat", Exactly(4), incr_by_float)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Adds a decimal number to a field.")
        .arguments("key:key field:string increment:double")
        .complexity("O(1)")
        .since("2.6.0");
    group
        .command("hkeys", Exactly(2), async |cx| list(cx, Listed::Fields).await)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output_order"])
        .summary("Lists the names of all fields.")
        .arguments("key:key")
        .complexity("O(N) for N fields");
    group
        .command("hlen", Exactly(2), len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Counts the fields of a hash.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("hmget", AtLeast(3), get_many)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::READ))
        .summary("Reads several fields.")
        .arguments("key:key field:string...")
        .complexity("O(N) for N fields");
    group
        .treated(Treatment::COMBINES)
        .command("hmset", AtLeast(4), set_and_confirm)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("The former name of HSET; it answers OK.")
        .arguments("key:key data{field:string value:string}...")
        .complexity("O(N) for N fields")
        .replaced("4.0.0", "`HSET`");
    group
        .command("hrandfield", AtLeast(2), sample)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Picks fields at random.")
        .arguments("key:key [options{count:integer [withvalues=WITHVALUES]}]")
        .complexity("O(N) for N fields")
        .since("6.2.0");
    group
        .command("hscan", AtLeast(3), scan)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output"])
        .summary("Lists fields in portions, from one call to the next.")
        .arguments(
            "key:key cursor:integer [pattern:pattern=MATCH] [count:integer=COUNT] \
                 [novalues=NOVALUES@7.4.0]",
        )
        .complexity("O(N) for N fields")
        .since("2.8.0");
    group
        .treated(Treatment::COMBINES)
        .putting(|args| args.len().is_multiple_of(2).then_some(1))
        .command("hset", AtLeast(4), set)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Writes fields.")
        .arguments("key:key data{field:string value:string}...")
        .complexity("O(N) for N fields");
    group
        .treated(Treatment::COMBINES)
        .command("hsetnx", Exactly(4), set_if_absent)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Writes a field that is absent.")
        .arguments("key:key field:string value:string")
        .complexity("O(1)");
    group
        .command("hstrlen", Exactly(3), value_len)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Tells the length of a field's value.")
        .arguments("key:key field:string")
        .complexity("O(1)")
        .since("3.2.0");
    group
        .command("hvals", Exactly(2), async |cx| list(cx, Listed::Values).await)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .tips(&["nondeterministic_output_order"])
        .summary("Lists the values of all fields.")
        .arguments("key:key")
        .complexity("O(N) for N fields");
}

/// What a command lists of a hash.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Fields,
    Values,
    Both,
}

async fn set(cx: &mut Context<'_>) -> Outcome {
    if cx.calls() > 1 {
        return update_runs::run(cx, FieldSets::of(cx)).await;
    }
    let added = set_fields(cx).await?;
    cx.reply.count(added);
    Ok(())
}

/// The fields and values of a run of HSET. Each request has equally many.
struct FieldSets<'c> {
    fields: Vec<(&'c [u8], &'c [u8])>,
    per_request: usize,
}

impl<'c> FieldSets<'c> {
    fn of(cx: &Context<'c>) -> Self {
        let width = update_runs::width(cx);
        let mut fields = Vec::with_capacity(cx.args.len() / 2);
        for key in (1..cx.args.len()).step_by(width) {
            let names = (key + 1..key + width).step_by(2);
            fields.extend(names.map(|name| (cx.args.at(name), cx.args.at(name + 1))));
        }
        Self { fields, per_request: width / 2 }
    }
}

impl Updates for FieldSets<'_> {
    fn run_in_place(&self, cx: &mut Context<'_>, index: usize, keys: &[&[u8]]) -> usize {
        let fields = &self.fields[index * self.per_request..];
        cx.db.hash_set_in_place(keys, fields, |added| cx.reply.count(added))
    }

    async fn run_alone(&self, cx: &mut Context<'_>, index: usize, key: &[u8]) -> Outcome {
        let fields = &self.fields[index * self.per_request..][..self.per_request];
        cx.reply.count(cx.db.hash_set(key, fields).await?);
        Ok(())
    }
}

async fn set_and_confirm(cx: &mut Context<'_>) -> Outcome {
    set_fields(cx).await?;
    cx.reply.ok();
    Ok(())
}

/// Returns how many fields are new.
async fn set_fields(cx: &mut Context<'_>) -> Result<usize, Refusal> {
    if cx.args.len() % 2 == 1 {
        return Err(Refusal::wrong_arity(cx.entry.name));
    }
    cx.db.hash_set(cx.args.at(1), &cx.pairs(2)).await
}

async fn set_if_absent(cx: &mut Context<'_>) -> Outcome {
    let is_set = cx.db.hash_set_if_absent(cx.args.at(1), cx.args.at(2), cx.args.at(3)).await?;
    cx.reply.integer(is_set.into());
    Ok(())
}

async fn get(cx: &mut Context<'_>) -> Outcome {
    let fields = cx.rest(2);
    cx.db.hash_get(cx.args.at(1), &fields, &mut |value| cx.reply.bulk_or_null(value)).await
}

async fn get_many(cx: &mut Context<'_>) -> Outcome {
    cx.reply.array(cx.args.len() - 2);
    get(cx).await
}

async fn value_len(cx: &mut Context<'_>) -> Outcome {
    let len = cx.db.hash_value_len(cx.args.at(1), cx.args.at(2)).await?;
    cx.reply.count(len.unwrap_or(0));
    Ok(())
}

async fn exists(cx: &mut Context<'_>) -> Outcome {
    cx.reply.integer(cx.db.hash_contains(cx.args.at(1), cx.args.at(2)).await?.into());
    Ok(())
}

async fn remove(cx: &mut Context<'_>) -> Outcome {
    let removed = cx.db.hash_remove(cx.args.at(1), &cx.rest(2)).await?;
    cx.reply.count(removed);
    Ok(())
}

async fn len(cx: &mut Context<'_>) -> Outcome {
    cx.reply.count(cx.db.hash_len(cx.args.at(1)).await?);
    Ok(())
}

async fn incr_by(cx: &mut Context<'_>) -> Outcome {
    let sum = cx.db.hash_incr_by(cx.args.at(1), cx.args.at(2), cx.args.integer(3)?).await?;
    cx.reply.integer(sum);
    Ok(())
}

async fn incr_by_float(cx: &mut Context<'_>) -> Outcome {
    let delta = Number::parse(cx.args.at(3)).ok_or(Refusal::NOT_A_FLOAT)?;
    if matches!(delta, Number::Float(float) if float.is_infinite()) {
        return Err(Refusal::text("ERR value is NaN or Infinity"));
    }
    cx.reply.bulk(cx.db.hash_incr_by_float(cx.args.at(1), cx.args.at(2), delta).await?.as_bytes());
    Ok(())
}

async fn list(cx: &mut Context<'_>, listed: Listed) -> Outcome {
    let mark = cx.reply.mark();
    let mut count = 0;
    let mut write = |field: &[u8], value: &[u8]| {
        if listed != Listed::Values {
            cx.reply.bulk(field);
        }
        if listed != Listed::Fields {
            cx.reply.bulk(value);
        }
        count += 1;
    };
    let wants_value = |_: &[u8]| listed != Listed::Fields;
    cx.db.hash_scan_some_values(cx.args.at(1), 0, usize::MAX, &wants_value, &mut write).await?;
    cx.reply.insert(mark, |reply| {
        if listed == Listed::Both { reply.map(count) } else { reply.array(count) }
    });
    Ok(())
}

async fn scan(cx: &mut Context<'_>) -> Outcome {
    let mut scan = ElementScan::parse(cx, Type::Hash).await?;
    let cursor = scan.cursor;
    let count = scan.count;
    let matches = scan.matcher();
    let has_values = scan.has_values;
    let wants_value = |field: &[u8]| has_values && matches(field);
    let mut write =
        |field: &[u8], value: &[u8]| scan.write(cx.reply, field, has_values.then_some(value));
    let next =
        cx.db.hash_scan_some_values(cx.args.at(1), cursor, count, &wants_value, &mut write).await?;
    scan.finish(cx.reply, next);
    Ok(())
}

async fn sample(cx: &mut Context<'_>) -> Outcome {
    let (count, has_values) = arguments::sample_count(cx, "withvalues")?;
    let mark = cx.reply.mark();
    let mut found = 0;
    let mut write = |field: &[u8], value: &[u8]| {
        if has_values {
            cx.reply.pair();
        }
        cx.reply.bulk(field);
        if has_values {
            cx.reply.bulk(value);
        }
        found += 1;
        cx.reply.while_it_fits()
    };
    let wanted = count.unwrap_or(-1);
    if has_values {
        cx.db.hash_sample(cx.args.at(1), wanted, &mut write).await?;
    } else {
        cx.db.hash_sample_fields(cx.args.at(1), wanted, &mut |field| write(field, &[])).await?;
    }
    match count {
        Some(_) if has_values => cx.reply.insert(mark, |reply| reply.pairs(found)),
        Some(_) => cx.reply.insert(mark, |reply| reply.array(found)),
        None if found == 0 => cx.reply.null(),
        None => {}
    }
    Ok(())
}
