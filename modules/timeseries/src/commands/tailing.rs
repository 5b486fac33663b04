//! TS.READ: reads the samples from a timestamp on, and can wait for them.

use std::time::Duration;

use ferrokit_module::{Call, Outcome, Result, require};

use super::range_request::count;
use super::replies::Values;
use super::words::Words;
use crate::errors::request_refusals;
use crate::read::{self, Budget, Query, Rows};

request_refusals! {
    BAD_TIMEOUT = "the timeout of BLOCK must be a nonnegative integer";
    COUNTS_CONFLICT = "the min_count of BLOCK cannot be greater than MAX_COUNT";
    CANNOT_BLOCK = "TS.READ cannot BLOCK inside a transaction or a script";
}

struct Request {
    start: Start,
    block: Option<Block>,
    count_max: Option<usize>,
}

#[derive(Clone, Copy)]
enum Start {
    At(u64),
    /// `+`.
    Newest,
    /// `$`.
    AfterNewest,
}

#[derive(Clone, Copy)]
struct Block {
    /// 0 is no limit.
    timeout_millis: u64,
    count_min: usize,
}

/// What a waiting request remembers.
struct Progress {
    /// `+` and `$` are resolved only once.
    from: u64,
    has_seen_key: bool,
}

pub(super) async fn read(call: &mut Call<'_>) -> Outcome {
    let request = Request::parse(&mut Words::new(call.args, 2))?;
    let key = call.args.at(1);
    let resumed = call.take_resumed::<Progress>();
    require(request.block.is_none() || call.may_wait || resumed.is_some(), CANNOT_BLOCK)?;
    let exists = call.db.type_of(key).await?.is_some();
    let is_removed = !exists && resumed.as_ref().is_some_and(|it| it.has_seen_key);
    let from = match resumed {
        Some(progress) => progress.from,
        None => request.start.resolve(call, exists).await?,
    };
    if let Some(block) = request.block.filter(|_| call.may_wait && !is_removed)
        && rows(call, exists, from, Some(block.count_min), &mut Budget::new()).await?.len()
            < block.count_min
    {
        let timeout = Some(Duration::from_millis(block.timeout_millis)).filter(|it| !it.is_zero());
        call.wait_for_keys(timeout, Progress { from, has_seen_key: exists });
        return Ok(());
    }
    let mut budget = Budget::new();
    let rows = rows(call, exists, from, request.count_max, &mut budget).await?;
    Values::default().rows(call.reply, &rows, false).await;
    Ok(())
}

async fn rows(
    call: &mut Call<'_>,
    exists: bool,
    from: u64,
    count: Option<usize>,
    budget: &mut Budget,
) -> Result<Rows> {
    if !exists {
        return Ok(Rows::new(1));
    }
    let query = Query { from, count, ..Query::default() };
    read::range_within(&mut call.db, call.args.at(1), &query, budget).await
}

impl Request {
    fn parse(words: &mut Words<'_>) -> Result<Self> {
        let start = if words.take("+") {
            Start::Newest
        } else if words.take("$") {
            Start::AfterNewest
        } else {
            Start::At(words.start_of_range()?)
        };
        let mut block = None;
        let mut count_max = None;
        while words.peek().is_some() {
            if words.take("MAX_COUNT") {
                count_max = Some(count(words)?);
            } else if words.take("BLOCK") {
                let timeout_millis = words.unsigned(BAD_TIMEOUT)?;
                block = Some(Block { timeout_millis, count_min: count(words)? });
            } else {
                return Err(words.unknown());
            }
        }
        let counts = block.zip(count_max);
        require(counts.is_none_or(|(block, max)| block.count_min <= max), COUNTS_CONFLICT)?;
        Ok(Self { start, block, count_max })
    }
}

impl Start {
    async fn resolve(self, call: &mut Call<'_>, exists: bool) -> Result<u64> {
        let distance = match self {
            Self::At(timestamp) => return Ok(timestamp),
            _ if !exists => return Ok(0),
            Self::Newest => 0,
            Self::AfterNewest => 1,
        };
        let newest = read::get(&mut call.db, call.args.at(1), false).await?;
        Ok(newest.map_or(0, |newest| newest.timestamp + distance))
    }
}
