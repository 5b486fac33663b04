//! XADD, XLEN, XRANGE, XREVRANGE, XDEL, XTRIM and XSETID.

use ferrokit_redis::streams::{AddOptions, EntryRef, NewId, Threshold, Trim, check_max_deleted_id};
use ferrokit_redis::{End, Refusal, Result};
use smallvec::SmallVec;

use super::arguments::{
    self, INVALID_ID, Ids, is_option, range_end, range_start, unlimited_if_zero,
};
use crate::commands::{Context, Outcome};

pub(super) async fn add(cx: &mut Context<'_>) -> Outcome {
    let (args, mut next) = (cx.args, 2);
    let (mut options, mut trimming) = (AddOptions::default(), Trimming::default());
    loop {
        next = trimming.parse(cx, next)?;
        if !cx.is(next, "nomkstream") {
            break;
        }
        (options.only_if_present, next) = (true, next + 1);
    }
    if let Some(id) = args.get(next) {
        options.id = NewId::parse(id).ok_or(INVALID_ID)?;
    }
    options.trim = trimming.finish()?;
    let strings = next + 1..args.len();
    if strings.len() % 2 == 1 {
        return Err(Refusal::wrong_arity(cx.info.name));
    }
    let fields: SmallVec<[_; 8]> =
        strings.step_by(2).map(|index| (args.at(index), args.at(index + 1))).collect();
    match cx.db.stream_add(args.at(1), &fields, options).await? {
        Some(id) => cx.reply.stream_id(id),
        None => cx.reply.null(),
    }
    Ok(())
}

pub(super) async fn len(cx: &mut Context<'_>) -> Outcome {
    let len = cx.db.stream_len(cx.args.at(1)).await?;
    cx.reply.count(len);
    Ok(())
}

pub(super) async fn range(cx: &mut Context<'_>, from: End) -> Outcome {
    let (start, end) = if from == End::Front { (2, 3) } else { (3, 2) };
    let ids = range_start(cx.args.at(start))?..=range_end(cx.args.at(end))?;
    let (mut count, mark) = (usize::MAX, cx.reply.mark());
    for index in (4..cx.args.len()).step_by(2) {
        if !is_option(cx, index, "count") {
            return Err(Refusal::SYNTAX);
        }
        count = arguments::count(cx, index + 1)?.unwrap_or(0);
    }
    let mut write = |entry: EntryRef<'_>| cx.reply.stream_entry(entry);
    let visited = cx.db.stream_range(cx.args.at(1), ids, from, count, &mut write).await?;
    match visited {
        Some(_) if count == 0 => cx.reply.null_array(),
        _ => cx.reply.insert(mark, |reply| reply.array(visited.unwrap_or(0))),
    }
    Ok(())
}

pub(super) async fn remove(cx: &mut Context<'_>) -> Outcome {
    let key = cx.args.at(1);
    let removed = match cx.args.from(2).map(arguments::id).collect::<Result<Ids>>() {
        Ok(ids) => cx.db.stream_remove(key, &ids).await?,
        Err(refusal) => match cx.db.stream_has_group(key, b"").await? {
            Some(_) => return Err(refusal),
            None => 0,
        },
    };
    cx.reply.count(removed);
    Ok(())
}

pub(super) async fn trim(cx: &mut Context<'_>) -> Outcome {
    let mut trimming = Trimming::default();
    if trimming.parse(cx, 2)? < cx.args.len() {
        return Err(Refusal::SYNTAX);
    }
    if trimming.threshold.is_none() {
        // For `LIMIT 0` alone, Redis misses the strategy and not the `~`.
        trimming.limit = trimming.limit.filter(|limit| *limit > 0);
    }
    let trim = trimming
        .finish()?
        .ok_or_else(|| syntax("XTRIM must be called with a trimming strategy"))?;
    let removed = cx.db.stream_trim(cx.args.at(1), trim).await?;
    cx.reply.count(removed);
    Ok(())
}

pub(super) async fn set_id(cx: &mut Context<'_>) -> Outcome {
    let last_id = arguments::id(cx.args.at(2))?;
    let (mut entries_added, mut max_deleted_id) = (None, None);
    for index in (3..cx.args.len()).step_by(2) {
        if is_option(cx, index, "entriesadded") {
            let added = u64::try_from(cx.integer(index + 1)?);
            entries_added =
                Some(added.map_err(|_| Refusal::text("ERR entries_added must be positive"))?);
        } else if is_option(cx, index, "maxdeletedid") {
            let id = arguments::id(cx.args.at(index + 1))?;
            check_max_deleted_id(last_id, id)?;
            max_deleted_id = Some(id);
        } else {
            return Err(Refusal::SYNTAX);
        }
    }
    cx.db.stream_set_id(cx.args.at(1), last_id, entries_added, max_deleted_id).await?;
    cx.reply.ok();
    Ok(())
}

/// The options that XADD and XTRIM share.
#[derive(Default)]
struct Trimming {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<usize>,
}

impl Trimming {
    /// Takes options from argument `next` on, and returns the index of the first other argument.
    fn parse(&mut self, cx: &Context<'_>, mut next: usize) -> Result<usize> {
        loop {
            let is_by_len = is_option(cx, next, "maxlen");
            if is_by_len || is_option(cx, next, "minid") {
                if self.threshold.is_some() {
                    return Err(syntax(
                        "MAXLEN and MINID options at the same time are not compatible",
                    ));
                }
                self.is_approximate = is_option(cx, next + 1, "~");
                next += usize::from(self.is_approximate || is_option(cx, next + 1, "="));
                self.threshold = Some(if is_by_len {
                    Threshold::MaxLen(not_negative(cx, next + 1, "MAXLEN")?)
                } else {
                    Threshold::MinId(arguments::id(cx.args.at(next + 1))?)
                });
            } else if is_option(cx, next, "limit") {
                self.limit = Some(not_negative(cx, next + 1, "LIMIT")?);
            } else {
                return Ok(next);
            }
            next += 2;
        }
    }

    fn finish(self) -> Result<Option<Trim>> {
        match (self.threshold, self.limit) {
            (Some(threshold), limit) if self.is_approximate => {
                Ok(Some(Trim::Approximate { threshold, limit: limit.map(unlimited_if_zero) }))
            }
            (threshold, None) => Ok(threshold.map(Trim::Exact)),
            (None, Some(1..)) => {
                Err(syntax("LIMIT cannot be used without specifying a trimming strategy"))
            }
            _ => Err(syntax("LIMIT cannot be used without the special ~ option")),
        }
    }
}

fn not_negative(cx: &Context<'_>, index: usize, option: &str) -> Result<usize> {
    let refusal = || Refusal::Text(format!("ERR The {option} argument must be >= 0.").into());
    arguments::count(cx, index)?.ok_or_else(refusal)
}

fn syntax(why: &str) -> Refusal {
    Refusal::Text(format!("ERR syntax error, {why}").into())
}
