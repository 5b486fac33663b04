//! Databases, each of which is a keyspace of the engine: SELECT, SWAPDB, FLUSHDB and others.

use ferrokit_engine::KeyspaceId;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_protocol::parse_integer;
use ferrokit_redis::{Db, Refusal};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;

/// A database is counted if its keys take at most this much memory: about 4,000 short ones.
const COUNTED_BYTES_MAX: usize = 128 << 10;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("1.0.0");
    group
        .command("dbsize", Exactly(1), db_size)
        .flags(Flags::READONLY | Flags::FAST)
        .categories(Categories::KEYSPACE)
        .tips(&["request_policy:all_shards", "response_policy:agg_sum"])
        .summary("Counts the keys of the selected database.")
        .complexity("O(1)");
    group
        .command("flushall", AtLeast(1), flush_all)
        .flags(Flags::WRITE)
        .categories(Categories::KEYSPACE | Categories::DANGEROUS)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Empties all databases.")
        .arguments("[flush-type(async=ASYNC@4.0.0|sync=SYNC@6.2.0)]")
        .complexity("O(1)")
        .changed("4.0.0", "`ASYNC` frees memory in the background.")
        .changed("6.2.0", "`SYNC` frees memory before it answers.");
    group
        .command("flushdb", AtLeast(1), flush_db)
        .flags(Flags::WRITE)
        .categories(Categories::KEYSPACE | Categories::DANGEROUS)
        .tips(&["request_policy:all_shards", "response_policy:all_succeeded"])
        .summary("Empties the selected database.")
        .arguments("[flush-type(async=ASYNC@4.0.0|sync=SYNC@6.2.0)]")
        .complexity("O(1)")
        .changed("4.0.0", "`ASYNC` frees memory in the background.")
        .changed("6.2.0", "`SYNC` frees memory before it answers.");
    group
        .treated(Treatment::SELECTS_DATABASE | Treatment::REPEATABLE)
        .immediate("select", Exactly(2), select)
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .group("connection")
        .categories(Categories::CONNECTION)
        .summary("Switches this connection to another database.")
        .arguments("index:integer")
        .complexity("O(1)");
    group
        .command("swapdb", Exactly(3), swap_db)
        .flags(Flags::WRITE | Flags::FAST)
        .categories(Categories::KEYSPACE | Categories::DANGEROUS)
        .summary("Exchanges the contents of two databases.")
        .arguments("index1:integer index2:integer")
        .complexity("O(1)")
        .since("4.0.0");
}

fn select(cx: &mut Context<'_>) -> Outcome {
    let index = cx.args.short_integer(1)?;
    if index != 0 {
        cx.services.refuse_if_routed("SELECT")?;
    }
    let id = database(cx, index)?;
    cx.session.keyspace = id;
    cx.session.client.database.store(id.0, std::sync::atomic::Ordering::Relaxed);
    cx.reply.ok();
    Ok(())
}

fn database(cx: &Context<'_>, index: i32) -> Result<KeyspaceId, Refusal> {
    cx.services.store().database(i64::from(index))
}

async fn swap_db(cx: &mut Context<'_>) -> Outcome {
    cx.services.refuse_if_routed("SWAPDB")?;
    let parse = |index: usize, refusal: &'static str| {
        parse_integer(cx.args.at(index))
            .and_then(|number| i32::try_from(number).ok())
            .ok_or(Refusal::text(refusal))
    };
    let first = parse(1, "ERR invalid first DB index")?;
    let second = parse(2, "ERR invalid second DB index")?;
    let first = database(cx, first)?;
    let second = database(cx, second)?;
    cx.db.swap(first, second).await?;
    cx.reply.ok();
    Ok(())
}

/// Accepts ASYNC and SYNC, which make no difference: an engine empties a keyspace in constant time.
fn check_flush_option(cx: &Context<'_>) -> Result<(), Refusal> {
    let has_option = cx.args.is(1, "async") || cx.args.is(1, "sync");
    if cx.args.len() == 1 + usize::from(has_option) { Ok(()) } else { Err(Refusal::SYNTAX) }
}

/// A transaction needs a flush in one step, which shared keys refuse.
fn flushes_key_by_key(cx: &Context<'_>, databases: &[KeyspaceId]) -> bool {
    let store = cx.db.store();
    !cx.origin.is_in_transaction() && databases.iter().any(|database| store.shares_any(*database))
}

async fn flush_db(cx: &mut Context<'_>) -> Outcome {
    check_flush_option(cx)?;
    let database = cx.db.keyspace();
    match flushes_key_by_key(cx, &[database]) {
        true => cx.db.flush_key_by_key(&[database]).await?,
        false => cx.db.flush().await?,
    }
    cx.reply.ok();
    Ok(())
}

async fn flush_all(cx: &mut Context<'_>) -> Outcome {
    check_flush_option(cx)?;
    let all = Vec::from_iter((0..cx.db.store().databases()).map(KeyspaceId));
    match flushes_key_by_key(cx, &all) {
        true => cx.db.flush_key_by_key(&all).await?,
        false => cx.db.flush_all().await?,
    }
    cx.reply.ok();
    Ok(())
}

async fn db_size(cx: &mut Context<'_>) -> Outcome {
    let keys = count_keys(&mut cx.db).await?;
    cx.reply.integer(i64::try_from(keys).unwrap_or(i64::MAX));
    Ok(())
}

/// The number of keys. If an ordered engine only estimates it, a small database is counted here,
/// which costs the writes nothing. A hashed engine would have to visit all databases for that.
pub(super) async fn count_keys(db: &mut Db<'_>) -> Result<u64, Refusal> {
    let len = db.len().await?;
    if len.exact || len.entries == 0 || db.store().engine().as_ordered().is_none() {
        return Ok(len.entries);
    }
    let keys = db.keys(b"*", COUNTED_BYTES_MAX).await?;
    Ok(keys.map_or(len.entries, |keys| keys.len() as u64))
}
