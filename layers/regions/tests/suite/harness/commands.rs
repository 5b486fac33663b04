//! Commands and values as text, so that a failed history can be read and run again.
//!
//! Deadlines are milliseconds since [`START`].

use std::fmt::Debug;
use std::str::FromStr;

use ferrokit_engine::UnixMillis;
use ferrokit_json as json;
use ferrokit_redis::decimal::Number;
use ferrokit_redis::dump::Contents;
use ferrokit_redis::hashes::FieldSetOptions;
use ferrokit_redis::types::{AnyContents, KeyType};
use ferrokit_redis::{Condition, Db, End, Expiry, KeySet, Refusal, Result, SetOptions, Type};

use super::START;
use super::sequences::{run_list, run_stream, show_stream};

pub(crate) async fn run(db: &mut Db<'_>, commands: &str) -> Result<()> {
    if !commands.contains("; ") {
        return run_one(db, commands).await;
    }
    let mut scope = db.begin(KeySet::all()).await;
    for command in commands.split("; ") {
        // As EXEC does, it goes on after an error of the client.
        if let Err(failure @ Refusal::Engine(_)) =
            run_one(&mut db.within(&mut scope), command).await
        {
            return Err(failure);
        }
    }
    db.commit(scope).await
}

async fn run_one(db: &mut Db<'_>, command: &str) -> Result<()> {
    let (name, rest) = command.split_once(' ').unwrap();
    let words: Vec<_> = rest.split(' ').map(str::as_bytes).collect();
    let (key, arguments) = words.split_first().unwrap();
    match name.strip_prefix("JSON.") {
        Some(name) => Box::pin(run_json(db, name, key, arguments)).await,
        None => Box::pin(run_plain(db, name, key, arguments)).await,
    }
}

async fn run_plain(db: &mut Db<'_>, name: &str, key: &[u8], arguments: &[&[u8]]) -> Result<()> {
    match (name, arguments) {
        ("DEL", []) => db.delete(&[key]).await.map(drop),
        ("PEXPIREAT", [at]) => db.expire(key, deadline(at), Default::default()).await.map(drop),
        ("PERSIST", []) => db.persist(key).await.map(drop),
        ("RENAME", [to]) => db.rename(key, to, false).await.map(drop),
        ("COPY", [to]) => db.copy(key, (db.keyspace(), to), true).await.map(drop),
        ("SET", [value]) => db.set(key, value, None).await,
        ("SET", [value, b"PXAT", at]) => db.set(key, value, Some(deadline(at))).await,
        ("SET", [value, b"KEEPTTL"]) => {
            let options = SetOptions { expiry: Expiry::Keep, ..SetOptions::default() };
            db.set_with(key, value, &options, |_| {}).await.map(drop)
        }
        ("APPEND", [suffix]) => db.append(key, suffix).await.map(drop),
        ("SETRANGE", [offset, bytes]) => db.set_range(key, parse(offset), bytes).await.map(drop),
        ("INCRBY", [by]) => db.incr_by(key, parse(by)).await.map(drop),
        ("INCRBYFLOAT", [by]) => db.incr_by_float(key, Number::parse(by).unwrap()).await.map(drop),
        ("PFADD", items) => db.pf_add(key, items).await.map(drop),
        _ if name.starts_with(['L', 'R']) => Box::pin(run_list(db, name, key, arguments)).await,
        _ if name.starts_with('X') => Box::pin(run_stream(db, name, key, arguments)).await,
        _ => Box::pin(run_collection(db, name, key, arguments)).await,
    }
}

async fn run_collection(db: &mut Db<'_>, name: &str, key: &[u8], words: &[&[u8]]) -> Result<()> {
    match (name, words) {
        ("HSET", [field, value]) => db.hash_set(key, &[(field, value)]).await.map(drop),
        ("HDEL", fields) => db.hash_remove(key, fields).await.map(drop),
        ("HINCRBY", [field, by]) => db.hash_incr_by(key, field, parse(by)).await.map(drop),
        ("HPEXPIREAT", [field, at]) => {
            db.hash_expire(key, &[field], deadline(at), Default::default()).await.map(drop)
        }
        ("HPERSIST", fields) => db.hash_persist(key, fields).await.map(drop),
        ("HSETEX", [field, value, at]) => {
            let mut options = FieldSetOptions::default();
            options.expiry = Expiry::At(deadline(at));
            db.hash_set_with(key, &[(field, value)], &options).await.map(drop)
        }
        ("SADD", members) => db.set_add(key, members).await.map(drop),
        ("SREM", members) => db.set_remove(key, members).await.map(drop),
        ("ZADD", [score, member]) => {
            db.sorted_set_add(key, &[(member, parse(score))], Default::default()).await.map(drop)
        }
        ("ZINCRBY", [by, member]) => {
            db.sorted_set_incr_by(key, member, parse(by), Default::default()).await.map(drop)
        }
        ("ZREM", members) => db.sorted_set_remove(key, members).await.map(drop),
        ("ZPOPMIN", []) => db.sorted_set_pop(key, End::Front, 1, &mut |_, _| {}).await.map(drop),
        _ => panic!("the harness lacks this form of {name}"),
    }
}

async fn run_json(db: &mut Db<'_>, name: &str, key: &[u8], arguments: &[&[u8]]) -> Result<()> {
    let path = &json::Path::parse(arguments[0])?;
    let values = arguments[1..].iter().map(json::Value::parse).collect::<Result<Vec<_>>>()?;
    match (name, values.first().map(json::Value::view)) {
        ("SET", _) => json::set(db, key, path, &values[0], Condition::Always).await.map(drop),
        ("MERGE", _) => json::merge(db, key, path, &values[0]).await.map(drop),
        ("DEL", _) => json::delete(db, key, path).await.map(drop),
        ("CLEAR", _) => json::clear(db, key, path).await.map(drop),
        ("ARRAPPEND", _) => json::append_elements(db, key, path, &values).await.map(drop),
        ("ARRPOP", _) => json::pop(db, key, path, -1).await.map(drop),
        ("STRAPPEND", Some(json::View::String(suffix))) => {
            json::append_text(db, key, path, suffix).await.map(drop)
        }
        ("NUMINCRBY", Some(json::View::Number(by))) => {
            json::calculate(db, key, path, json::Arithmetic::Add, by).await.map(drop)
        }
        _ => panic!("the harness lacks this form of JSON.{name}"),
    }
}

pub(crate) async fn show(db: &mut Db<'_>, key: &[u8]) -> Result<String> {
    let value = match db.peek_any_contents(key).await? {
        _ if db.type_of(key).await? == Some(KeyType::Builtin(Type::Hash)) => {
            show_hash(db, key).await?
        }
        None => "nil".to_owned(),
        Some(AnyContents::Builtin(Contents::String(string))) if string.starts_with(b"HYLL") => {
            // APPEND can damage it.
            db.pf_count(&[key])
                .await
                .map_or_else(|_| format!("{string:?}"), |count| format!("about {count}"))
        }
        Some(AnyContents::Builtin(contents)) => show_contents(&contents),
        Some(_) => {
            let text = json::get(db, key, &[json::Path::root()], json::Layout::default()).await?;
            let mut matches: serde_json::Value = serde_json::from_slice(&text.unwrap()).unwrap();
            matches.sort_all_objects();
            format!("json {}", matches[0])
        }
    };
    Ok(match db.expire_time(key).await?.flatten() {
        Some(at) => format!("{value} @{}", at.0 - START.0),
        None => value,
    })
}

/// The deadline of a field follows a `~`.
async fn show_hash(db: &mut Db<'_>, key: &[u8]) -> Result<String> {
    let mut fields = Vec::new();
    let mut keep = |name: &[u8], value: &[u8]| fields.push((name.to_vec(), value.to_vec()));
    db.hash_scan(key, 0, usize::MAX, &mut keep).await?;
    let mut shown = Vec::new();
    for (name, value) in fields {
        let deadline = db.hash_expire_times(key, &[&name]).await?[0].flatten();
        let deadline = deadline.map_or(String::new(), |at| format!("~{}", at.0 - START.0));
        shown.push(format!("{}={}{deadline}", name.escape_ascii(), value.escape_ascii()));
    }
    shown.sort();
    Ok(format!("hash {}", shown.join(" ")))
}

fn show_contents(contents: &Contents) -> String {
    let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
    let sorted = |kind: &str, mut elements: Vec<String>| {
        elements.sort();
        format!("{kind} {}", elements.join(" "))
    };
    match contents {
        Contents::String(string) => text(string),
        Contents::List(items) => {
            format!("list {}", Vec::from_iter(items.iter().map(text)).join(" "))
        }
        Contents::Set(members) => sorted("set", members.iter().map(text).collect()),
        Contents::Hash(_) => unreachable!("it lacks the deadlines of the fields"),
        Contents::SortedSet(members, scores) => {
            let members = members.iter().zip(scores);
            sorted("zset", members.map(|(name, it)| format!("{}={it}", text(name))).collect())
        }
        Contents::Stream(stream) => show_stream(stream),
    }
}

pub(super) fn parse<T: FromStr<Err: Debug>>(word: &[u8]) -> T {
    str::from_utf8(word).unwrap().parse().unwrap()
}

fn deadline(word: &[u8]) -> UnixMillis {
    UnixMillis(START.0 + parse::<u64>(word))
}
