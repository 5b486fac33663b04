//! The commands that describe feeds. The answer of a shard is a set of [`Records`].

use std::collections::BTreeSet;

use ferrokit_module::Outcome;
use ferrokit_protocol::{Reply, parse_integer};
use ferrokit_redis::Result;
use ferrokit_redis::feeds::WhenFull;
use ferrokit_redis::records::{self, Records};
use ferrokit_server_core::access::selector::{KeyUse, Selector};
use ferrokit_server_core::commands::all_shards::on_all_shards;
use ferrokit_server_core::commands::context::{Context, Replying};
use ferrokit_server_core::commands::permission;

use super::{check_presence, named};

const NAME: &[u8] = b"name";
const ON_FULL: &[u8] = b"onfull";
/// The names of these records go on with an index.
const PREFIX: &[u8] = b"prefix:";

/// Makes one figure of those of two shards.
type Combine = fn(u64, u64) -> u64;

const FIGURES: [(&str, Combine); 15] = [
    ("maxlen", u64::max),
    ("before", u64::max),
    ("length", u64::saturating_add),
    ("entries-added", u64::saturating_add),
    ("lag", u64::saturating_add),
    ("lag-ms", u64::max),
    ("snapshot-running", u64::max),
    ("snapshot-keys", u64::saturating_add),
    ("dropped-entries", u64::saturating_add),
    ("refused-writes", u64::saturating_add),
    ("maxbytes", u64::max),
    ("maxage", u64::max),
    ("drops-acked", u64::max),
    ("bytes", u64::saturating_add),
    ("lag-bytes", u64::saturating_add),
];

pub(super) async fn list(cx: &mut Context<'_>) -> Outcome {
    let answer = async |cx: &mut Context<'_>| {
        let mut feeds = cx.db.store().feeds().await?;
        feeds.retain(|feed| {
            let may_read = |selector: &Selector| selector.allows_key(&feed.name, KeyUse::READ);
            feed.database == cx.db.keyspace()
                && permission::may_also(cx.session, cx.entry, cx.args, may_read)
        });
        Ok(encode_names(feeds.iter().map(|feed| feed.name.as_slice())))
    };
    on_all_shards(cx, &[], answer, |answers, reply| write_names(&answers, reply)).await
}

pub(super) async fn parts(cx: &mut Context<'_>) -> Outcome {
    let answer = async |cx: &mut Context<'_>| {
        Ok(named(cx).await?.map(|feed| encode_names(feed.streams())).unwrap_or_default())
    };
    on_all_shards(cx, &[], answer, |answers, reply| {
        check_presence(&answers)?;
        write_names(&answers, reply)
    })
    .await
}

pub(super) async fn info(cx: &mut Context<'_>) -> Outcome {
    on_all_shards(cx, &[], report, |answers, reply| {
        check_presence(&answers)?;
        write_info(&decode_all(&answers)?, reply);
        Ok(())
    })
    .await
}

pub(crate) fn encode_names<'n>(names: impl Iterator<Item = &'n [u8]>) -> Vec<u8> {
    records::encode(&names.map(|name| (name.to_vec(), Vec::new())).collect())
}

pub(crate) fn decode_all(answers: &[Vec<u8>]) -> Result<Vec<Records>> {
    answers.iter().map(|answer| records::decode(answer)).collect()
}

pub(crate) fn write_names(answers: &[Vec<u8>], reply: &mut Reply) -> Outcome {
    let names: BTreeSet<_> =
        decode_all(answers)?.into_iter().flat_map(Records::into_keys).collect();
    reply.bulks(names.iter());
    Ok(())
}

/// It is empty if this shard lacks the feed.
async fn report(cx: &mut Context<'_>) -> Result<Vec<u8>> {
    let Some(feed) = named(cx).await? else { return Ok(Vec::new()) };
    let status = cx.db.store().feed_status(&feed).await?;
    let options = feed.options;
    let numbers: [u64; FIGURES.len()] = [
        options.max_len as u64,
        options.has_old_values.into(),
        status.len as u64,
        status.entries_added,
        status.lag as u64,
        status.lag_ms,
        status.is_listing.into(),
        status.listed_keys,
        status.dropped_entries,
        status.refused_writes,
        status.max_bytes.unwrap_or(0) as u64,
        options.max_age.map_or(0, |age| age.as_millis() as u64),
        options.drops_acknowledged.into(),
        status.bytes,
        status.lag_bytes,
    ];
    let on_full = if options.when_full == WhenFull::Refuse { "refuse" } else { "drop" };
    let mut report = Records::from([(NAME.into(), feed.name), (ON_FULL.into(), on_full.into())]);
    for ((name, _), number) in FIGURES.into_iter().zip(numbers) {
        report.insert(name.into(), number.to_string().into());
    }
    for (index, prefix) in (0_u32..).zip(options.prefixes) {
        report.insert([PREFIX, &index.to_be_bytes()].concat(), prefix);
    }
    Ok(records::encode(&report))
}

fn write_info(reports: &[Records], reply: &mut Reply) {
    let first = || reports.iter().take(1).flatten();
    let text_of = |name| first().find(|it| it.0 == name).map_or(&[][..], |it| it.1);
    let prefixes: Vec<_> = first().filter(|(name, _)| name.starts_with(PREFIX)).collect();
    reply.map(3 + FIGURES.len());
    reply.bulk(NAME);
    reply.bulk(text_of(NAME));
    reply.field("prefixes").bulks(prefixes.iter().map(|(_, prefix)| prefix));
    reply.bulk(ON_FULL);
    reply.bulk(text_of(ON_FULL));
    for (name, combine) in FIGURES {
        let numbers = reports.iter().filter_map(|it| parse_integer(it.get(name.as_bytes())?));
        reply.field(name).unsigned(numbers.map(i64::unsigned_abs).fold(0, combine));
    }
}
