//! Reads the payloads of RedisTimeSeries. `docs/design.md` has their layout, and says how it is known.

mod chunks;
mod rules;

use ferrokit_module::types::{DumpError, PayloadItem, PayloadReader, ValueWriter};
use ferrokit_module::{Result, require};
use ferrokit_primitives::pace::Pacer;

use self::chunks::ForeignChunk;
use self::rules::ForeignRule;
use super::LABELS;
use super::links::{Link, Links};
use super::state::State;
use crate::errors::{FOREIGN_CHAIN, LONG_LABELS, LONG_RULES};
use crate::labels::Labels;
use crate::options::{DuplicatePolicy, Encoding, Ignore, Settings};
use crate::sample::{Sample, TIMESTAMP_MAX};

/// That of RedisTimeSeries 1.8.
pub(super) const OLDEST_VERSION: u16 = 6;
const FIRST_VERSION_WITH_IGNORE: u16 = 8;

/// More labels than this cannot fit into their limit of bytes.
const LABELS_MAX: u64 = 1 << 13;
/// The figures of a rule and the header of a chunk have fewer numbers together.
const NUMBERS_MAX: usize = 64;
const SAMPLES_PER_TURN: usize = 1024;

/// A number of a payload.
#[derive(Clone, Copy)]
enum Number {
    Integer(u64),
    Double(f64),
}

/// All that precedes the rules.
struct Head {
    settings: Settings,
    newest: Sample,
    samples: u64,
    source: Option<Link>,
    labels: Labels,
}

/// Fills an empty value. The samples must agree with the count and the end of each chunk.
pub(super) async fn import(
    payload: &mut PayloadReader<'_>,
    value: &mut ValueWriter<'_>,
) -> Result<()> {
    let head = Head::take(payload)?;
    let (mut rules, chunks, mut numbers) = take_rules(payload, &head)?;
    require(head.source.is_none() || rules.is_empty(), FOREIGN_CHAIN)?;
    let mut state = State::new(head.settings);
    let mut count = 0;
    let mut pacer = Pacer::<SAMPLES_PER_TURN>::default();
    for _ in 0..chunks {
        let bytes = payload.bytes()?;
        let mut chunk = ForeignChunk::new(head.settings.encoding, &numbers, &bytes)?;
        while let Some(sample) = chunk.take_sample()? {
            let newest = state.header.newest.map(|it| it.timestamp);
            check(Some(sample.timestamp) > newest && sample.timestamp <= TIMESTAMP_MAX)?;
            state.append(value, sample).await?;
            rules.iter_mut().for_each(|rule| rule.observe(sample));
            count += 1;
            pacer.spend(1 + rules.len()).await;
        }
        numbers = take_numbers(payload)?;
        pacer.spend(1).await;
    }
    let newest = state.header.newest;
    // RedisTimeSeries 1.12 can lose a sample when it inserts a late one, and goes on counting it.
    check(numbers.is_empty() && count <= head.samples)?;
    check(newest.is_none_or(|it| it.timestamp <= head.newest.timestamp))?;

    let rules = rules.into_iter().map(|rule| rule.finish(newest)).collect();
    state.links = Links { source: head.source, rules };
    require(state.links.encode().len() <= Links::BYTES_MAX, LONG_RULES)?;
    value.set_state(&state.encode());
    if !head.labels.is_empty() {
        value.table_put(LABELS, head.labels.stored()).await?;
    }
    Ok(())
}

impl Head {
    fn take(payload: &mut PayloadReader<'_>) -> Result<Self> {
        let key = payload.bytes()?;
        let retention = payload.unsigned()?;
        let chunk_size = payload.unsigned()?.try_into().map_err(|_| DumpError::Format)?;
        let is_compressed = payload.unsigned()? & 1 == 0;
        let encoding = if is_compressed { Encoding::Compressed } else { Encoding::Uncompressed };
        let newest = Sample::new(payload.unsigned()?, payload.double()?);
        let samples = payload.unsigned()?;
        let duplicate_policy = policy(payload.unsigned()?)?;
        let source = match payload.unsigned()? {
            0 => None,
            _ => Some(Link { id: rules::id_for(&key), key: payload.bytes()? }),
        };
        let mut ignore = Ignore::default();
        if payload.version() >= FIRST_VERSION_WITH_IGNORE {
            ignore.max_time_diff = payload.unsigned()?;
            ignore.max_value_diff = payload.double()?;
        }
        let settings = Settings { retention, encoding, chunk_size, duplicate_policy, ignore };
        settings.check()?;
        Ok(Self { settings, newest, samples, source, labels: take_labels(payload)? })
    }
}

fn policy(number: u64) -> Result<Option<DuplicatePolicy>> {
    Ok(Some(match number {
        0 => return Ok(None),
        1 => DuplicatePolicy::Block,
        2 => DuplicatePolicy::Last,
        3 => DuplicatePolicy::First,
        4 => DuplicatePolicy::Min,
        5 => DuplicatePolicy::Max,
        6 => DuplicatePolicy::Sum,
        _ => return Err(DumpError::Format.into()),
    }))
}

fn take_labels(payload: &mut PayloadReader<'_>) -> Result<Labels> {
    let count = payload.unsigned()?;
    require(count <= LABELS_MAX, LONG_LABELS)?;
    let mut pairs = Vec::new();
    for _ in 0..count {
        pairs.push((payload.bytes()?, payload.bytes()?));
    }
    Labels::of_redis(pairs.iter().map(|(name, value)| (&name[..], &value[..])))
}

/// Returns the rules, the number of chunks, and the header of the first chunk.
///
/// How many figures a rule has depends on its aggregator and on the version. So they are taken up to
/// the next string, and what belongs to the first chunk is cut off their end.
fn take_rules(
    payload: &mut PayloadReader<'_>,
    head: &Head,
) -> Result<(Vec<ForeignRule>, u64, Vec<Number>)> {
    let count = payload.unsigned()?;
    require(count <= Links::RULES_MAX as u64, LONG_RULES)?;
    let mut rules: Vec<ForeignRule> = Vec::new();
    let mut numbers = take_numbers(payload)?;
    for _ in 0..count {
        give_figures(&mut rules, numbers)?;
        rules.push(ForeignRule::take(payload, head.newest.timestamp)?);
        numbers = take_numbers(payload)?;
    }
    let header_len = match payload.peek()? {
        Some(_) => ForeignChunk::header_len(head.settings.encoding),
        None => 0,
    };
    let header = numbers.split_off(numbers.len().saturating_sub(header_len));
    let Some(Number::Integer(chunks)) = numbers.pop() else {
        return Err(DumpError::Format.into());
    };
    give_figures(&mut rules, numbers)?;
    Ok((rules, chunks, header))
}

/// Gives the last rule the numbers that follow it.
fn give_figures(rules: &mut [ForeignRule], numbers: Vec<Number>) -> Result<()> {
    let Some(rule) = rules.last_mut() else { return check(numbers.is_empty()) };
    rule.figures = numbers;
    Ok(())
}

/// Takes all numbers up to the next string, or to the end.
fn take_numbers(payload: &mut PayloadReader<'_>) -> Result<Vec<Number>> {
    let mut numbers = Vec::new();
    loop {
        check(numbers.len() <= NUMBERS_MAX)?;
        numbers.push(match payload.peek()? {
            Some(PayloadItem::Integer) => Number::Integer(payload.unsigned()?),
            Some(PayloadItem::Double) => Number::Double(payload.double()?),
            _ => return Ok(numbers),
        });
    }
}

fn check(holds: bool) -> Result<()> {
    if holds { Ok(()) } else { Err(DumpError::Format.into()) }
}
