//! HyperLogLogs, which count distinct elements: PFADD, PFCOUNT, PFMERGE, PFDEBUG and PFSELFTEST.

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::Refusal;
use ferrokit_redis::hyperloglog::{self, Encoding};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("hyperloglog", Categories::HYPERLOGLOG).since("2.8.9");
    group
        .command("pfadd", AtLeast(2), pf_add)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::FAST)
        .keys(Keys::at(1, Access::RW | Access::INSERT))
        .summary("Counts elements in a HyperLogLog, which is created where there is none.")
        .arguments("key:key [element:string...]")
        .complexity("O(1) to add every element.");
    group
        .command("pfcount", AtLeast(2), pf_count)
        .flags(Flags::READONLY | Flags::MAY_REPLICATE)
        .keys(
            Keys::rest(1, Access::RW | Access::ACCESS)
                .notes("Writes, too: the estimate is kept in the value"),
        )
        .summary("Estimates how many different elements one or more HyperLogLogs have counted.")
        .arguments("key:key...")
        .complexity(
            "O(1) with a very small average constant time when called with a single key. \
                 O(N) with N being the number of keys, and much bigger constant times, when \
                 called with multiple keys.",
        );
    group
        .command("pfdebug", Exactly(3), pf_debug)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::ADMIN)
        .keys(Keys::at(2, Access::RW | Access::ACCESS))
        .summary("Shows how a HyperLogLog is stored; for tests.")
        .arguments("subcommand:string key:key")
        .complexity("N/A")
        .internal();
    group
        .command("pfmerge", AtLeast(2), pf_merge)
        .flags(Flags::WRITE | Flags::DENYOOM)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::INSERT))
        .keys(Keys::rest(2, Access::READ))
        .summary("Unites HyperLogLogs in one key.")
        .arguments("destkey:key [sourcekey:key#1...]")
        .complexity("O(N) to merge N HyperLogLogs, but with high constant times.");
    group
        .immediate("pfselftest", Exactly(1), pf_self_test)
        .flags(Flags::ADMIN)
        .summary("Checks the HyperLogLog implementation; for tests.")
        .complexity("N/A")
        .internal();
}

async fn pf_add(cx: &mut Context<'_>) -> Outcome {
    let elements: Vec<&[u8]> = cx.args.from(2).collect();
    let is_changed = cx.db.pf_add(cx.args.at(1), &elements).await?;
    cx.reply.integer(i64::from(is_changed));
    Ok(())
}

async fn pf_count(cx: &mut Context<'_>) -> Outcome {
    let keys: Vec<&[u8]> = cx.args.from(1).collect();
    let cardinality = cx.db.pf_count(&keys).await?;
    cx.reply.integer(i64::try_from(cardinality).unwrap_or(i64::MAX));
    Ok(())
}

async fn pf_merge(cx: &mut Context<'_>) -> Outcome {
    let sources: Vec<&[u8]> = cx.args.from(2).collect();
    cx.db.pf_merge(cx.args.at(1), &sources).await?;
    cx.reply.ok();
    Ok(())
}

async fn pf_debug(cx: &mut Context<'_>) -> Outcome {
    let no_such_key = Refusal::text("ERR The specified key does not exist");
    let name = cx.args.at(1);
    let key = cx.args.at(2);
    let encoding = cx.db.pf_look(key, |view| Ok(view.encoding())).await?.ok_or(no_such_key)?;
    let is = |known: &[u8]| name.eq_ignore_ascii_case(known);
    if is(b"getreg") {
        cx.db.pf_make_dense(key).await?;
        let registers = cx.db.pf_look(key, |view| Ok(view.registers()?)).await?.unwrap_or_default();
        cx.reply.array(registers.len());
        registers.into_iter().for_each(|number| cx.reply.integer(i64::from(number)));
    } else if is(b"decode") {
        let runs = cx.db.pf_look(key, |view| Ok(view.decode()?)).await?.unwrap_or_default();
        cx.reply.bulk(runs.as_bytes());
    } else if is(b"encoding") {
        cx.reply.status(encoding.name());
    } else if is(b"todense") {
        let was_sparse = cx.db.pf_make_dense(key).await?.unwrap_or(encoding == Encoding::Sparse);
        cx.reply.integer(i64::from(was_sparse));
    } else {
        let name = String::from_utf8_lossy(name).into_owned();
        return Err(Refusal::Text(format!("ERR Unknown PFDEBUG subcommand '{name}'").into()));
    }
    Ok(())
}

fn pf_self_test(cx: &mut Context<'_>) -> Outcome {
    hyperloglog::self_test().map_err(|text| Refusal::Text(text.into()))?;
    cx.reply.ok();
    Ok(())
}
