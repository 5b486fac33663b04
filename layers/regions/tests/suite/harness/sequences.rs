//! The commands on lists and streams.

use ferrokit_redis::lists::ListSearch;
use ferrokit_redis::streams::{
    AddOptions, GroupPosition, StreamContents, StreamId, Threshold, Trim,
};
use ferrokit_redis::{Db, End, Result};

use super::commands::parse;

pub(super) async fn run_list(
    db: &mut Db<'_>,
    name: &str,
    key: &[u8],
    words: &[&[u8]],
) -> Result<()> {
    let end = if name.starts_with('L') { End::Front } else { End::Back };
    match (name, words) {
        ("LPUSH" | "RPUSH", _) => db.list_push(key, end, words, false).await.map(drop),
        ("LPOP" | "RPOP", [count]) => {
            db.list_pop(key, end, parse(count), &mut |_| {}).await.map(drop)
        }
        ("RPOPLPUSH", [to]) => db.list_move((key, End::Back), (to, End::Front)).await.map(drop),
        ("LSET", [index, value]) => db.list_set(key, parse(index), value).await,
        ("LTRIM", [start, stop]) => db.list_trim(key, parse(start), parse(stop)).await,
        ("LINSERT", [side, pivot, value]) => {
            let side = if *side == b"BEFORE" { End::Front } else { End::Back };
            db.list_insert(key, side, pivot, value).await.map(drop)
        }
        ("LREM", [count, value]) => {
            let count: isize = parse(count);
            let from = if count < 0 { End::Back } else { End::Front };
            db.list_remove(key, value, ListSearch::first(count.unsigned_abs(), from))
                .await
                .map(drop)
        }
        _ => panic!("the harness lacks this form of {name}"),
    }
}

pub(super) async fn run_stream(
    db: &mut Db<'_>,
    name: &str,
    key: &[u8],
    words: &[&[u8]],
) -> Result<()> {
    let id_of = |text: &[u8]| StreamId::parse(text, 0).unwrap();
    match (name, words) {
        ("XADD", [id, value]) => {
            let options =
                AddOptions { id: db.parse_new_id(key, id).unwrap(), ..AddOptions::default() };
            db.stream_add(key, &[(b"field", value)], options).await.map(drop)
        }
        ("XDEL", [id]) => db.stream_remove(key, &[id_of(id)]).await.map(drop),
        ("XTRIM", [len]) => {
            db.stream_trim(key, Trim::Exact(Threshold::MaxLen(parse(len)))).await.map(drop)
        }
        ("XTRIM", [b"~", len, limit]) => {
            let threshold = Threshold::MaxLen(parse(len));
            db.stream_trim(key, Trim::Approximate { threshold, limit: Some(parse(limit)) })
                .await
                .map(drop)
        }
        ("XSETID", [id]) => db.stream_set_id(key, id_of(id), None, None).await,
        ("XACK", [group, id]) => db.stream_acknowledge(key, group, &[id_of(id)]).await.map(drop),
        ("XGROUP", [b"CREATE", group, id]) => {
            let position = GroupPosition { last_id: StreamId::parse(id, 0), entries_read: None };
            db.stream_create_group(key, group, position, true).await
        }
        ("XGROUP", [b"DESTROY", group]) => db.stream_remove_group(key, group).await.map(drop),
        _ => panic!("the harness lacks this form of {name}"),
    }
}

/// The values of the entries, and then the groups. All else may differ between regions.
pub(super) fn show_stream(stream: &StreamContents) -> String {
    let entries = stream.entries.iter().map(|it| format!(" {}", it.fields[0].1.escape_ascii()));
    let groups = stream.groups.iter().map(|it| format!(" #{}", it.name.escape_ascii()));
    format!("stream{}", String::from_iter(entries.chain(groups)))
}
