//! The handlers of the commands that write.

use ferrokit_module::replies::unsigned;
use ferrokit_module::work::Holding;
use ferrokit_module::{Access, Call, Frontend, Outcome, Refusal, Result, require};

use super::settings::{options, policy};
use super::words::{Words, aggregator};
use crate::aggregate::Buckets;
use crate::errors;
use crate::options::Options;
use crate::write::{self, Change, Write};

const CROSS_SLOT: Refusal = Refusal::text("CROSSSLOT Keys in request don't hash to the same slot");
const FORBIDDEN: Refusal =
    Refusal::text("NOPERM No permissions to access the destination of a compaction rule");

pub(super) async fn create(call: &mut Call<'_>) -> Outcome {
    let options = options(&mut Words::of_write(call), |_| Ok(false))?;
    write::create(&mut call.db, call.args.at(1), &options).await?;
    call.reply.ok();
    Ok(())
}

pub(super) async fn alter(call: &mut Call<'_>) -> Outcome {
    let mut options = options(&mut Words::of_write(call), |_| Ok(false))?;
    if call.frontend.is_replaying() {
        // Redis has ignored it.
        options.encoding = None;
    }
    write::alter(&mut call.db, call.args.at(1), &options).await?;
    call.reply.ok();
    Ok(())
}

/// The arguments of a command that changes one series.
pub(super) struct Request {
    change: Change,
    if_absent: Option<Options>,
}

#[inline]
pub(super) fn add(mut words: Words<'_>) -> Result<Request> {
    let timestamp = words.timestamp()?;
    let value = words.value()?;
    let mut on_duplicate = None;
    let options = options(&mut words, |words| {
        let is_next = words.take("ON_DUPLICATE");
        if is_next {
            on_duplicate = Some(policy(words)?);
        }
        Ok(is_next)
    })?;
    Ok(Request { change: Change::Add { timestamp, value, on_duplicate }, if_absent: Some(options) })
}

pub(super) fn increment(mut words: Words<'_>, is_decrement: bool) -> Result<Request> {
    let amount = words.value()?;
    let mut timestamp = None;
    let options = options(&mut words, |words| {
        let is_next = words.take("TIMESTAMP");
        if is_next {
            timestamp = words.timestamp()?;
        }
        Ok(is_next)
    })?;
    let change = match is_decrement {
        true => Change::Decrement { timestamp, subtrahend: amount },
        false => Change::Increment { timestamp, addend: amount },
    };
    Ok(Request { change, if_absent: Some(options) })
}

pub(super) fn delete(mut words: Words<'_>) -> Result<Request> {
    let change = Change::Delete { from: words.start_of_range()?, to: words.end_of_range()? };
    Ok(Request { change, if_absent: None })
}

/// The handler of a command that changes one series.
pub(super) fn changing(
    parse: impl Fn(Words<'_>) -> Result<Request> + Send + Sync + 'static,
) -> impl AsyncFn(&mut Call<'_>) -> Outcome + Send + Sync + 'static {
    async move |call| {
        let Request { change, if_absent } = &parse(Words::of_write(call))?;
        let frontend = call.frontend;
        let admit = |source: &[u8], destination: &[u8]| admit(frontend, source, destination);
        let write = Write { key: call.args.at(1), change: *change, if_absent: if_absent.as_ref() };
        let result = write::apply(&mut call.db, write, &admit).await?;
        unsigned(call.reply, result);
        Ok(())
    }
}

pub(super) async fn add_many(call: &mut Call<'_>) -> Outcome {
    if call.args.len() % 3 != 1 {
        return Err(Refusal::wrong_arity("ts.madd"));
    }
    let parse = |index| {
        let mut words = Words::new(call.args, index + 1);
        let change = Change::Add {
            timestamp: words.timestamp()?,
            value: words.value()?,
            on_duplicate: None,
        };
        Ok(Write { key: call.args.at(index), change, if_absent: None })
    };
    let bytes_per_sample = 3 * size_of::<Result<Write<'_>>>() + size_of::<Result<u64>>();
    let _memory = Holding::of(call.args.len() / 3 * bytes_per_sample)?;
    let parsed: Vec<Result<Write<'_>>> = (1..call.args.len()).step_by(3).map(parse).collect();
    let writes: Vec<_> = parsed.iter().flatten().copied().collect();
    let frontend = call.frontend;
    let admit = |source: &[u8], destination: &[u8]| admit(frontend, source, destination);
    let mut results = write::apply_all(&mut call.db, &writes, &admit).await?.into_iter();
    call.reply.array(parsed.len());
    for result in parsed.into_iter().filter_map(|it| it.err().map(Err).or_else(|| results.next())) {
        match result {
            Ok(timestamp) => unsigned(call.reply, timestamp),
            Err(refusal) => call.reply.error(&refusal.into_text()),
        }
    }
    Ok(())
}

/// A rule across slots can only come from a server without a cluster. It ends, because its
/// destination may move to another shard at any time.
fn admit(frontend: &dyn Frontend, source: &[u8], destination: &[u8]) -> Result<bool> {
    require(frontend.may_use(destination, Access::CHANGED), FORBIDDEN)?;
    Ok(!frontend.separates(source, destination))
}

pub(super) async fn create_rule(call: &mut Call<'_>) -> Outcome {
    let source = call.args.at(1);
    let destination = call.args.at(2);
    let mut words = Words::new(call.args, 3);
    if !words.take("AGGREGATION") {
        return Err(words.unknown());
    }
    let aggregator = aggregator(words.word()?)?;
    let duration = words.unsigned(errors::BAD_DURATION)?;
    let alignment =
        if words.peek().is_some() { words.unsigned(errors::BAD_TIMESTAMP)? } else { 0 };
    words.end()?;
    require(!call.frontend.separates(source, destination), CROSS_SLOT)?;
    let buckets = Buckets::new(duration, alignment)?;
    write::create_rule(&mut call.db, source, destination, aggregator, buckets).await?;
    call.reply.ok();
    Ok(())
}

pub(super) async fn delete_rule(call: &mut Call<'_>) -> Outcome {
    write::delete_rule(&mut call.db, call.args.at(1), call.args.at(2)).await?;
    call.reply.ok();
    Ok(())
}
