//! A command as COMMAND INFO describes it.

use ferrokit_module::{Arity, KeyPlace, Keys};
use ferrokit_protocol::Reply;

use crate::commands::context::Replying;
use crate::commands::entry::CommandEntry;
use crate::commands::registry::Registry;

pub(super) fn write(reply: &mut Reply, registry: &Registry, entry: &CommandEntry) {
    reply.array(10);
    reply.bulk(entry.name.as_bytes());
    reply.integer(match entry.arity {
        Arity::Exactly(count) => number(count),
        Arity::AtLeast(count) => -number(count),
    });
    write_names(reply, entry.flags.names().chain(entry.module.map(|_| "module".to_owned())));
    fixed_range(&entry.keys).into_iter().for_each(|figure| reply.integer(figure));
    write_names(reply, entry.all_categories().names().map(|name| format!("@{name}")));
    reply.set(entry.tips.len());
    entry.tips.iter().for_each(|tip| reply.bulk(tip.as_bytes()));
    reply.set(entry.keys.len());
    entry.keys.iter().for_each(|keys| write_keys(reply, keys));
    let subcommands = registry.subcommands(entry);
    match subcommands.len() {
        0 => reply.set(0),
        count => reply.array(count),
    }
    subcommands.iter().for_each(|subcommand| write(reply, registry, subcommand));
}

pub(super) fn write_names(reply: &mut Reply, names: impl Iterator<Item = String>) {
    let names: Vec<String> = names.collect();
    reply.set(names.len());
    names.iter().for_each(|name| reply.status(name));
}

/// The first key, the last key and the step. Older clients know only this one range, which covers
/// the keys with fixed positions.
fn fixed_range(groups: &[Keys]) -> [i64; 3] {
    let mut range = None;
    for keys in groups {
        let KeyPlace::Range { first, last, step } = keys.place else { break };
        let last = if last < 0 { last as i64 } else { number(first) + last as i64 };
        range.get_or_insert([number(first), last, number(step)])[1] = last;
    }
    range.unwrap_or_default()
}

fn write_keys(reply: &mut Reply, keys: &Keys) {
    reply.map(3 + usize::from(keys.notes.is_some()));
    if let Some(notes) = keys.notes {
        reply.field("notes").bulk(notes.as_bytes());
    }
    reply.bulk(b"flags");
    write_names(reply, keys.access.names());
    reply.bulk(b"begin_search");
    match keys.place {
        KeyPlace::Range { first: index, .. } | KeyPlace::Counted(index) => {
            write_spec(reply, "index", None, &[("index", number(index))]);
        }
        KeyPlace::Behind { keyword, from } | KeyPlace::HalfBehind { keyword, from } => {
            write_spec(reply, "keyword", Some(keyword), &[("startfrom", number(from))]);
        }
        KeyPlace::Unknown => write_spec(reply, "unknown", None, &[]),
    }
    reply.bulk(b"find_keys");
    let range =
        |last, step, limit| ("range", [("lastkey", last), ("keystep", step), ("limit", limit)]);
    let (kind, fields) = match keys.place {
        KeyPlace::Range { last, step, .. } => range(last as i64, number(step), 0),
        KeyPlace::Behind { .. } => range(0, 1, 0),
        KeyPlace::HalfBehind { .. } => range(-1, 1, 2),
        KeyPlace::Counted(_) => {
            ("keynum", [("keynumidx", 0), ("firstkey", 1), ("keystep", number(keys.counted_step))])
        }
        KeyPlace::Unknown => return write_spec(reply, "unknown", None, &[]),
    };
    write_spec(reply, kind, None, &fields);
}

fn write_spec(reply: &mut Reply, kind: &str, keyword: Option<&str>, fields: &[(&str, i64)]) {
    reply.map(2);
    reply.field("type").bulk(kind.as_bytes());
    reply.field("spec").map(fields.len() + usize::from(keyword.is_some()));
    if let Some(keyword) = keyword {
        reply.field("keyword").bulk(keyword.as_bytes());
    }
    for (name, value) in fields {
        reply.field(name).integer(*value);
    }
}

fn number(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
