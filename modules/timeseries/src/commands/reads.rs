//! The handlers of the commands that read the series that they name.

use ferrokit_module::replies::unsigned;
use ferrokit_module::{Call, Outcome, Reply, require};

use super::range_request::RangeRequest;
use super::replies::{self, Values, entries, entry};
use super::words::Words;
use crate::errors::request_refusals;
use crate::read::{self, Budget, ChunkInfo, Info, Pacer, join, range_within};

request_refusals! {
    BAD_NUMKEYS = "numkeys must be a positive integer";
}

pub(super) async fn get(call: &mut Call<'_>) -> Outcome {
    let mut words = Words::new(call.args, 2);
    let latest = words.take("LATEST");
    words.end()?;
    let sample = read::get(&mut call.db, call.args.at(1), latest).await?;
    Values::default().sample(call.reply, sample);
    Ok(())
}

pub(super) async fn range(call: &mut Call<'_>, is_reversed: bool) -> Outcome {
    let mut request = RangeRequest::parse(&mut Words::new(call.args, 2), is_reversed, 1)?;
    let mut budget = Budget::new();
    let rows = range_within(&mut call.db, call.args.at(1), request.query(0)?, &mut budget).await?;
    Values::default().rows(call.reply, &rows, false).await;
    Ok(())
}

/// TS.NRANGE and TS.NREVRANGE.
pub(super) async fn joined_range(call: &mut Call<'_>, is_reversed: bool) -> Outcome {
    let mut words = Words::new(call.args, 1);
    let count = words.unsigned(BAD_NUMKEYS)?;
    require(count > 0, BAD_NUMKEYS)?;
    let keys: Vec<_> = (0..count).map(|_| words.word()).collect::<Result<_, _>>()?;
    let mut request = RangeRequest::parse(&mut words, is_reversed, keys.len())?;
    let mut budget = Budget::new();
    let mut series = Vec::new();
    for (index, key) in keys.iter().enumerate() {
        series.push(range_within(&mut call.db, key, request.query(index)?, &mut budget).await?);
    }
    let mut of_joined = Budget::new();
    let rows = join(&series, request.query(0)?, &mut of_joined).await?;
    Values::default().rows(call.reply, &rows, true).await;
    Ok(())
}

pub(super) async fn info(call: &mut Call<'_>) -> Outcome {
    let key = call.args.at(1);
    let mut words = Words::new(call.args, 2);
    let is_debug = words.take("DEBUG");
    words.end()?;
    let info = read::info(&mut call.db, key).await?;
    call.reply.map(if is_debug { 16 } else { 14 });
    write_info(call.reply, &info);
    if is_debug {
        let chunks = read::chunks(&mut call.db, key).await?;
        field(call.reply, "keySelfName").bulk(key);
        field(call.reply, "Chunks").array(chunks.len());
        let mut pacer = Pacer::default();
        for chunk in chunks {
            write_chunk(call.reply, chunk);
            pacer.spend(5).await;
        }
    }
    Ok(())
}

fn field<'r>(reply: &'r mut Reply, name: &str) -> &'r mut Reply {
    reply.status(name);
    reply
}

fn write_info(reply: &mut Reply, info: &Info) {
    let settings = &info.settings;
    unsigned(field(reply, "totalSamples"), info.samples);
    field(reply, "memoryUsage").count(info.bytes);
    unsigned(field(reply, "firstTimestamp"), info.first_timestamp.unwrap_or(0));
    unsigned(field(reply, "lastTimestamp"), info.last_timestamp.unwrap_or(0));
    unsigned(field(reply, "retentionTime"), settings.retention);
    field(reply, "chunkCount").count(info.chunks);
    field(reply, "chunkSize").integer(settings.chunk_size.into());
    field(reply, "chunkType").status(settings.encoding.name());
    field(reply, "duplicatePolicy").status(settings.duplicate_policy.unwrap_or_default().name());
    let labels: Vec<_> = info.labels.iter().map(|(name, value)| (name, Some(value))).collect();
    replies::labels(field(reply, "labels"), &labels);
    field(reply, "sourceKey").bulk_or_null(info.source.as_deref());
    entries(field(reply, "rules"), info.rules.len());
    for rule in &info.rules {
        entry(reply, &rule.destination, 3);
        unsigned(reply, rule.buckets.duration());
        reply.status(&rule.aggregator.name().to_ascii_uppercase());
        unsigned(reply, rule.buckets.alignment());
    }
    unsigned(field(reply, "ignoreMaxTimeDiff"), settings.ignore.max_time_diff);
    field(reply, "ignoreMaxValDiff").score(settings.ignore.max_value_diff);
}

fn write_chunk(reply: &mut Reply, chunk: ChunkInfo) {
    reply.map(5);
    unsigned(field(reply, "startTimestamp"), chunk.start);
    unsigned(field(reply, "endTimestamp"), chunk.end);
    field(reply, "samples").count(chunk.samples);
    field(reply, "size").count(chunk.bytes);
    field(reply, "bytesPerSample").score(chunk.bytes as f64 / chunk.samples.max(1) as f64);
}
