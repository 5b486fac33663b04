//! The handlers of the commands that read.

use ferrokit_module::replies::strings;
use ferrokit_module::work::Holding;
use ferrokit_module::{Call, Outcome, Protocol, Refusal, Reply, unless_wrong_type};
use smallvec::SmallVec;

use super::formats::{Format, is_format_option};
use super::{at_most, last_path, replies};
use crate::api::{self, NO_DOCUMENT, no_such_path};
use crate::pacer::Pacer;
use crate::value::print_paced;
use crate::{Kind, Layout, Outcomes, Path, Value};

const LAYOUT_WITHOUT_TEXT: Refusal =
    Refusal::text("ERR INDENT, NEWLINE and SPACE apply only to FORMAT STRING");

/// `JSON.GET key [INDENT text] [NEWLINE text] [SPACE text] [FORMAT format] [path ...]`, in any order.
pub(super) async fn get(call: &mut Call<'_>) -> Outcome {
    let mut layout = Layout::default();
    let mut format = Format::Text;
    let mut paths = SmallVec::<[Path; 1]>::new();
    let mut args = call.args.from(2).peekable();
    while let Some(arg) = args.next() {
        if arg.eq_ignore_ascii_case(b"INDENT") {
            layout.indent = args.next().ok_or(Refusal::SYNTAX)?;
        } else if arg.eq_ignore_ascii_case(b"NEWLINE") {
            layout.newline = args.next().ok_or(Refusal::SYNTAX)?;
        } else if arg.eq_ignore_ascii_case(b"SPACE") {
            layout.space = args.next().ok_or(Refusal::SYNTAX)?;
        } else if is_format_option(arg, args.peek().copied()) {
            format = Format::parse(call, args.next().ok_or(Refusal::SYNTAX)?, "STRING")?;
        } else if !arg.eq_ignore_ascii_case(b"NOESCAPE") {
            // NOESCAPE asks for what is always so: characters beyond ASCII stay as they are.
            paths.push(Path::parse(arg)?);
            call.db.store().pause().await;
        }
    }
    if paths.is_empty() {
        paths.push(Path::parse(".")?);
    }
    if format != Format::Text {
        return if layout.is_compact() {
            Box::pin(get_expanded(call, &paths, format)).await
        } else {
            Err(LAYOUT_WITHOUT_TEXT)
        };
    }
    let text = api::get(&mut call.db, call.args.at(1), &paths, layout).await?;
    let _memory = Holding::of(text.as_ref().map_or(0, Vec::capacity))?;
    call.reply.bulk_or_null(text.as_deref());
    Ok(())
}

/// Each path gets an array of its values, even a legacy path.
async fn get_expanded(call: &mut Call<'_>, paths: &[Path], format: Format) -> Outcome {
    let Some(selected) = api::select(&mut call.db, call.args.at(1), paths).await? else {
        call.reply.null();
        return Ok(());
    };
    let mut pacer = Pacer::default();
    call.reply.array(selected.len());
    for values in selected {
        call.reply.array(values.len());
        for value in values {
            format.write(call.reply, value.borrowed(), &mut pacer).await?;
        }
    }
    Ok(())
}

/// `JSON.MGET key [key ...] path`. A key of another type, or without the legacy path, gives null.
pub(super) async fn get_many(call: &mut Call<'_>) -> Outcome {
    let keys = call.args.len() - 2;
    let path = Path::parse(call.args.at(keys + 1))?;
    call.reply.array(keys);
    for key in call.args.from(1).take(keys) {
        let text = unless_wrong_type(text_of(call, key, &path).await)?.flatten();
        call.reply.bulk_or_null(text.as_deref());
        call.db.store().pause().await;
    }
    Ok(())
}

async fn text_of(call: &mut Call<'_>, key: &[u8], path: &Path) -> Result<Option<Vec<u8>>, Refusal> {
    if !path.is_legacy() {
        return api::get(&mut call.db, key, std::slice::from_ref(path), Layout::default()).await;
    }
    let selected = api::select(&mut call.db, key, &[path]).await?;
    match selected.into_iter().flatten().flatten().next() {
        Some(first) => print_paced(&first.0, Layout::default()).await.map(Some),
        None => Ok(None),
    }
}

/// `JSON.TYPE key [path]`. RESP3 has one more array around the reply.
pub(super) async fn kinds(call: &mut Call<'_>) -> Outcome {
    let path = last_path(call.args, 2)?;
    let kinds = api::kinds(&mut call.db, call.args.at(1), &path).await?;
    if call.reply.protocol() == Protocol::Resp3 {
        call.reply.array(1);
    }
    match kinds {
        Some(kinds) if !path.is_legacy() => {
            call.reply.array(kinds.len());
            kinds.iter().for_each(|kind| call.reply.bulk(kind.name().as_bytes()));
        }
        kinds => {
            let first = kinds.and_then(|kinds| kinds.first().copied());
            call.reply.bulk_or_null(first.map(|kind| kind.name().as_bytes()));
        }
    }
    Ok(())
}

/// `JSON.STRLEN key [path]`, and the same for ARRLEN and OBJLEN.
pub(super) async fn lengths(call: &mut Call<'_>, kind: Kind) -> Outcome {
    let path = last_path(call.args, 2)?;
    let lengths = api::lengths(&mut call.db, call.args.at(1), &path, kind).await?;
    reply_or_null(call.reply, &path, kind, lengths, Reply::count)
}

/// `JSON.OBJKEYS key [path]`.
pub(super) async fn names(call: &mut Call<'_>) -> Outcome {
    let path = last_path(call.args, 2)?;
    let names = api::names(&mut call.db, call.args.at(1), &path).await?;
    reply_or_null(call.reply, &path, Kind::Object, names, |reply, it| strings(reply, &it))
}

/// A legacy path gives null for an absent key. The commands on objects also do for an absent value.
fn reply_or_null<T>(
    reply: &mut Reply,
    path: &Path,
    kind: Kind,
    outcomes: Option<Outcomes<T>>,
    write: impl Fn(&mut Reply, T),
) -> Outcome {
    let is_absent = outcomes.as_ref().is_none_or(|it| it.is_empty() && kind == Kind::Object);
    if is_absent && path.is_legacy() {
        reply.null();
        return Ok(());
    }
    replies::of_read(reply, path, kind, outcomes.ok_or(NO_DOCUMENT)?, write)
}

/// `JSON.ARRINDEX key path value [start [stop]]`. A stop of 0 is the end.
pub(super) async fn index_of(call: &mut Call<'_>) -> Outcome {
    let args = call.args;
    at_most(args, 6)?;
    let path = Path::parse(args.at(2))?;
    let sought = Value::parse_paced(args.at(3), None).await?;
    let start = if args.len() > 4 { args.integer(4)? } else { 0 };
    let stop = if args.len() > 5 { args.integer(5)? } else { 0 };
    let end = (stop != 0).then_some(stop);
    let indexes = api::index_of(&mut call.db, args.at(1), &path, &sought, start, end).await?;
    let indexes = indexes.ok_or_else(|| no_such_path(&path, ""))?;
    replies::of_read(call.reply, &path, Kind::Array, indexes, |reply, index| match index {
        Some(index) => reply.count(index),
        None => reply.integer(-1),
    })
}

/// `JSON.DEBUG MEMORY key [path]`.
pub(super) async fn sizes(call: &mut Call<'_>) -> Outcome {
    let path = last_path(call.args, 3)?;
    match api::sizes(&mut call.db, call.args.at(2), &path).await? {
        None if path.is_legacy() => call.reply.count(0),
        Some(sizes) if path.is_legacy() => {
            call.reply.count(*sizes.first().ok_or_else(|| no_such_path(&path, ""))?);
        }
        sizes => {
            replies::each(call.reply, sizes.into_iter().flatten().map(Ok).collect(), Reply::count)
        }
    }
    Ok(())
}

/// `JSON.DEBUG HELP`.
pub(super) async fn help(call: &mut Call<'_>) -> Outcome {
    call.reply.array(2);
    call.reply.bulk(b"MEMORY <key> [path] - reports memory usage");
    call.reply.bulk(b"HELP                - this message");
    Ok(())
}

/// `JSON.RESP key [path]`.
pub(super) async fn as_resp(call: &mut Call<'_>) -> Outcome {
    let path = last_path(call.args, 2)?;
    let selected = api::select(&mut call.db, call.args.at(1), &[&path]).await?;
    let Some(values) = selected.and_then(|mut selected| selected.pop()) else {
        call.reply.null();
        return Ok(());
    };
    let mut pacer = Pacer::default();
    if path.is_legacy() {
        let first = values.first().ok_or_else(|| no_such_path(&path, ""))?;
        return Format::Bracketed.write(call.reply, first.borrowed(), &mut pacer).await;
    }
    call.reply.array(values.len());
    for value in &values {
        Format::Bracketed.write(call.reply, value.borrowed(), &mut pacer).await?;
    }
    Ok(())
}
