//! Keys of any type: DEL, EXISTS, TYPE, RENAME, COPY and others.

use ferrokit_engine::KeyspaceId;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::Refusal;

use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("generic", Categories::KEYSPACE).since("1.0.0");
    group
        .command("del", AtLeast(2), del)
        .flags(Flags::WRITE)
        .keys(Keys::rest(1, Access::RM | Access::DELETE))
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .summary("Removes keys.")
        .arguments("key:key...")
        .complexity("O(N) where N is the number of keys that will be removed.");
    group
        .command("exists", AtLeast(2), async |cx| count_existing(cx, Look::Peek).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::rest(1, Access::RO))
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .summary("Counts how many of the given keys are there.")
        .arguments("key:key...")
        .complexity("O(N) where N is the number of keys to check.")
        .changed("3.0.3", "Takes several keys.");
    group
        .command("type", Exactly(2), key_type)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::at(1, Access::RO))
        .summary("Tells what kind of value a key holds.")
        .arguments("key:key")
        .complexity("O(1)");
    group
        .command("unlink", AtLeast(2), del)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::rest(1, Access::RM | Access::DELETE))
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .summary("Removes keys and frees their memory in the background.")
        .arguments("key:key...")
        .complexity("O(N) where N is the number of keys that will be removed.")
        .since("4.0.0");
    group
        .command("copy", AtLeast(3), copy)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::UNDECLARED_KEYS)
        .keys(Keys::at(1, Access::READ))
        .keys(Keys::at(2, Access::WRITTEN))
        .summary("Stores the value of one key under another as well.")
        .arguments("source:key destination:key#1 [destination-db:integer=DB] [replace=REPLACE]")
        .complexity(
            "O(N) worst case for collections, where N is the number of nested items. O(1) \
                 for string values.",
        )
        .since("6.2.0");
    group
        .command("move", Exactly(3), move_key)
        .flags(Flags::WRITE | Flags::FAST | Flags::UNDECLARED_KEYS)
        .keys(Keys::at(1, Access::RW | Access::ACCESS | Access::UPDATE))
        .summary("Takes a key out of this database and puts it into another.")
        .arguments("key:key db:integer")
        .complexity("O(1)");
    group
        .treated(Treatment::RENAMES)
        .command("rename", Exactly(3), rename)
        .flags(Flags::WRITE)
        .keys(Keys::at(1, Access::TAKEN))
        .keys(Keys::at(2, Access::WRITTEN))
        .summary("Gives a key another name, replacing a key that had it.")
        .arguments("key:key newkey:key#1")
        .complexity("O(1)");
    group
        .treated(Treatment::RENAMES)
        .command("renamenx", Exactly(3), rename_nx)
        .flags(Flags::WRITE | Flags::FAST)
        .keys(Keys::at(1, Access::TAKEN))
        .keys(Keys::at(2, Access::OW | Access::INSERT))
        .summary("Gives a key another name, unless a key has it already.")
        .arguments("key:key newkey:key#1")
        .complexity("O(1)")
        .changed("3.2.0", "Both names may be the same.");
    group
        .command("touch", AtLeast(2), async |cx| count_existing(cx, Look::Touch).await)
        .flags(Flags::READONLY | Flags::FAST)
        .keys(Keys::rest(1, Access::RO))
        .tips(&["request_policy:multi_shard", "response_policy:agg_sum"])
        .summary("Marks keys as used just now and counts those that are there.")
        .arguments("key:key...")
        .complexity("O(N) where N is the number of keys that will be touched.")
        .since("3.2.1");
}

/// DEL and UNLINK, which answer how many keys were removed.
async fn del(cx: &mut Context<'_>) -> Outcome {
    let keys: Vec<&[u8]> = cx.args.from(1).collect();
    let deleted = cx.db.delete(&keys).await?;
    cx.reply.count(deleted);
    Ok(())
}

/// Whether a look at a key counts as its use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Look {
    Peek,
    Touch,
}

/// A key that is given twice counts twice.
async fn count_existing(cx: &mut Context<'_>, look: Look) -> Outcome {
    let mut keys = cx.scratch.take_keys();
    keys.extend(cx.args.from(1));
    let found = cx.db.exist(&keys, look == Look::Touch).await;
    cx.scratch.give_back_keys(keys);
    cx.reply.count(found?);
    Ok(())
}

async fn key_type(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let kind = cx.db.type_of(key).await?;
    cx.db.looked_up(key, kind.is_some());
    cx.reply.status(kind.as_ref().map_or("none", |kind| kind.name()));
    Ok(())
}

async fn rename(cx: &mut Context<'_>) -> Outcome {
    cx.db.rename(cx.args.at(1), cx.args.at(2), false).await?;
    cx.reply.ok();
    Ok(())
}

async fn rename_nx(cx: &mut Context<'_>) -> Outcome {
    let is_renamed = cx.db.rename(cx.args.at(1), cx.args.at(2), true).await?;
    cx.reply.integer(i64::from(is_renamed));
    Ok(())
}

const SAME_OBJECT: Refusal = Refusal::text("ERR source and destination objects are the same");

async fn copy(cx: &mut Context<'_>) -> Outcome {
    let from = cx.args.at(1);
    let to = cx.args.at(2);
    let mut keyspace = cx.session.keyspace;
    let mut replaces = false;
    let mut index = 3;
    while let Some(option) = cx.args.get(index) {
        if option.eq_ignore_ascii_case(b"replace") {
            replaces = true;
        } else if option.eq_ignore_ascii_case(b"db") && index + 1 < cx.args.len() {
            index += 1;
            keyspace = database(cx, index)?;
            if keyspace != KeyspaceId::DEFAULT {
                cx.services.refuse_if_routed("Copying to another database")?;
            }
        } else {
            return Err(Refusal::SYNTAX);
        }
        index += 1;
    }
    if keyspace == cx.session.keyspace && from == to {
        return Err(SAME_OBJECT);
    }
    let is_copied = cx.db.copy(from, (keyspace, to), replaces).await?;
    cx.reply.integer(i64::from(is_copied));
    Ok(())
}

async fn move_key(cx: &mut Context<'_>) -> Outcome {
    cx.services.refuse_if_routed("MOVE")?;
    let keyspace = database(cx, 2)?;
    if keyspace == cx.session.keyspace {
        return Err(SAME_OBJECT);
    }
    let is_moved = cx.db.move_to(cx.args.at(1), keyspace).await?;
    cx.reply.integer(i64::from(is_moved));
    Ok(())
}

fn database(cx: &Context<'_>, argument: usize) -> Result<KeyspaceId, Refusal> {
    cx.services.store().database(i64::from(cx.args.short_integer(argument)?))
}
