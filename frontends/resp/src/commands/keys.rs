//! Keys of any type: DEL, EXISTS, TYPE, RENAME, COPY and others.

use ferrokit_engine::KeyspaceId;

use super::key_specs::{KeySpec, READ, TAKEN, WRITTEN};
use super::table::{CommandInfo, Keys, category, flag};
use super::{Context, Handler, Outcome, Refusal};

const KEYS: CommandInfo =
    CommandInfo { group: "generic", categories: category::KEYSPACE, ..CommandInfo::DEFAULT };

pub(super) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "del",
        arity: -2,
        flags: flag::WRITE,
        keys: Keys::all(1, &["RM", "delete"]),
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
        complexity: "O(N) where N is the number of keys that will be removed.",
        summary: "Removes keys.",
        handler: Handler::Del,
        ..KEYS
    },
    CommandInfo {
        name: "exists",
        arity: -2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::all(1, &["RO"]),
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
        complexity: "O(N) where N is the number of keys to check.",
        summary: "Counts how many of the given keys are there.",
        handler: Handler::Exists,
        ..KEYS
    },
    CommandInfo {
        name: "type",
        arity: 2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::one(&["RO"]),
        summary: "Tells what kind of value a key holds.",
        handler: Handler::Type,
        ..KEYS
    },
    CommandInfo {
        name: "unlink",
        arity: -2,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::all(1, &["RM", "delete"]),
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
        since: "4.0.0",
        complexity: "O(N) where N is the number of keys that will be removed.",
        summary: "Removes keys and frees their memory in the background.",
        handler: Handler::Del,
        ..KEYS
    },
    CommandInfo {
        name: "copy",
        arity: -3,
        flags: flag::WRITE | flag::DENYOOM,
        keys: Keys::several(&[KeySpec::at(1, READ), KeySpec::at(2, WRITTEN)]),
        since: "6.2.0",
        complexity: "O(N) worst case for collections, where N is the number of nested items. O(1) \
                     for string values.",
        summary: "Stores the value of one key under another as well.",
        handler: Handler::Copy,
        ..KEYS
    },
    CommandInfo {
        name: "move",
        arity: 3,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::one(&["RW", "access", "update"]),
        summary: "Takes a key out of this database and puts it into another.",
        handler: Handler::Move,
        ..KEYS
    },
    CommandInfo {
        name: "rename",
        arity: 3,
        flags: flag::WRITE,
        keys: Keys::several(&[KeySpec::at(1, TAKEN), KeySpec::at(2, WRITTEN)]),
        summary: "Gives a key another name, replacing a key that had it.",
        handler: Handler::Rename,
        ..KEYS
    },
    CommandInfo {
        name: "renamenx",
        arity: 3,
        flags: flag::WRITE | flag::FAST,
        keys: Keys::several(&[KeySpec::at(1, TAKEN), KeySpec::at(2, &["OW", "insert"])]),
        summary: "Gives a key another name, unless a key has it already.",
        handler: Handler::RenameNx,
        ..KEYS
    },
    CommandInfo {
        name: "touch",
        arity: -2,
        flags: flag::READONLY | flag::FAST,
        keys: Keys::all(1, &["RO"]),
        tips: &["request_policy:multi_shard", "response_policy:agg_sum"],
        since: "3.2.1",
        complexity: "O(N) where N is the number of keys that will be touched.",
        summary: "Marks keys as used just now and counts those that are there.",
        handler: Handler::Touch,
        ..KEYS
    },
];

/// DEL and UNLINK, which answer how many keys were removed.
pub(super) async fn del(cx: &mut Context<'_>) -> Outcome {
    let keys: Vec<&[u8]> = cx.args.from(1).collect();
    let deleted = cx.db.delete(&keys).await?;
    cx.reply.count(deleted);
    Ok(())
}

/// EXISTS. A key that is given twice counts twice.
pub(super) async fn exists(cx: &mut Context<'_>) -> Outcome {
    count_existing(cx, false).await
}

pub(super) async fn touch(cx: &mut Context<'_>) -> Outcome {
    count_existing(cx, true).await
}

async fn count_existing(cx: &mut Context<'_>, touches: bool) -> Outcome {
    let mut keys = cx.scratch.take_keys();
    keys.extend(cx.args.from(1));
    let found = cx.db.exist(&keys, touches).await;
    cx.scratch.give_back_keys(keys);
    cx.reply.count(found?);
    Ok(())
}

pub(super) async fn key_type(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let info = cx.db.key_info(key).await?;
    cx.db.looked_up(key, info.is_some());
    let kind = info.map(|info| info.kind.map_or("unknown", ferrokit_redis::Type::name));
    cx.reply.status(kind.unwrap_or("none"));
    Ok(())
}

pub(super) async fn rename(cx: &mut Context<'_>) -> Outcome {
    cx.db.rename(cx.args.at(1), cx.args.at(2), false).await?;
    cx.reply.ok();
    Ok(())
}

pub(super) async fn rename_nx(cx: &mut Context<'_>) -> Outcome {
    let is_renamed = cx.db.rename(cx.args.at(1), cx.args.at(2), true).await?;
    cx.reply.integer(i64::from(is_renamed));
    Ok(())
}

const SAME_OBJECT: Refusal = Refusal::text("ERR source and destination objects are the same");

pub(super) async fn copy(cx: &mut Context<'_>) -> Outcome {
    let (from, to) = (cx.args.at(1), cx.args.at(2));
    let (mut keyspace, mut replaces) = (cx.session.keyspace, false);
    let mut index = 3;
    while let Some(option) = cx.args.get(index) {
        if option.eq_ignore_ascii_case(b"replace") {
            replaces = true;
        } else if option.eq_ignore_ascii_case(b"db") && index + 1 < cx.args.len() {
            index += 1;
            keyspace = database(cx, index)?;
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

pub(super) async fn move_key(cx: &mut Context<'_>) -> Outcome {
    let keyspace = database(cx, 2)?;
    if keyspace == cx.session.keyspace {
        return Err(SAME_OBJECT);
    }
    let is_moved = cx.db.move_to(cx.args.at(1), keyspace).await?;
    cx.reply.integer(i64::from(is_moved));
    Ok(())
}

fn database(cx: &Context<'_>, argument: usize) -> Result<KeyspaceId, Refusal> {
    cx.shared.store.database(i64::from(cx.short_integer(argument)?))
}
