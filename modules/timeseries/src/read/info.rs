//! The figures of a series and of its chunks.

use ferrokit_module::{Db, End, Result};

use crate::aggregate::{Aggregator, Buckets};
use crate::chunk::Chunk;
use crate::labels::Labels;
use crate::options::Settings;
use crate::stored::{
    Selection, Series, State, TimeSeries, drop_stale_links, labels_of, starts_up_to, visit_chunks,
};

/// What TS.INFO shows.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Info {
    /// The samples that have not expired.
    pub samples: u64,
    /// The bytes in the engine.
    pub bytes: usize,
    /// The timestamp of the earliest sample.
    pub first_timestamp: Option<u64>,
    /// The timestamp of the newest sample.
    pub last_timestamp: Option<u64>,
    /// The chunks, with the open one.
    pub chunks: usize,
    /// The settings.
    pub settings: Settings,
    /// The labels.
    pub labels: Labels,
    /// The source of the rule that fills this series.
    pub source: Option<Vec<u8>>,
    /// The rules of which this series is the source.
    pub rules: Vec<RuleInfo>,
}

/// A rule, as its source shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleInfo {
    /// The key that gets a sample for each bucket.
    pub destination: Vec<u8>,
    /// What makes that sample.
    pub aggregator: Aggregator,
    /// The buckets.
    pub buckets: Buckets,
}

/// What TS.INFO DEBUG shows of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChunkInfo {
    /// The first timestamp.
    pub start: u64,
    /// The last timestamp.
    pub end: u64,
    /// The samples, with any that have expired.
    pub samples: usize,
    /// The bytes of their codes.
    pub bytes: usize,
}

impl ChunkInfo {
    fn of(chunk: Chunk<'_>) -> Self {
        let Chunk { start, end, count, codes } = chunk;
        Self { start, end, samples: count.into(), bytes: codes.len() }
    }
}

/// TS.INFO: the figures, the settings and the rules of a series.
///
/// # Errors
/// The key is absent; `WRONG_TYPE`; the engine's errors.
pub async fn info(db: &mut Db<'_>, key: &[u8]) -> Result<Info> {
    let store = db.store();
    let mut value = db.read_value::<TimeSeries>(key).await?;
    let state = State::of(&value)?;
    let header = state.header;
    let mut series = Series { store, value: &mut value, state: &state, preview: None };
    let first = series.outermost(0..=u64::MAX, Selection::default(), End::Front).await?;
    let unsealed = u64::from(state.open.coder.count) + u64::from(header.newest.is_some());
    let expired = count_expired(&mut series).await?;
    let mut info = Info {
        samples: (header.sealed_samples + unsealed).saturating_sub(expired),
        bytes: value.stored_bytes(),
        first_timestamp: first.map(|it| it.timestamp),
        last_timestamp: header.newest.map(|it| it.timestamp),
        chunks: value.tree_len() + 1,
        settings: header.settings,
        labels: labels_of(&mut value).await?,
        source: None,
        rules: Vec::new(),
    };
    drop(value);
    let mut links = state.links;
    drop_stale_links(db, key, &mut links).await?;
    info.source = links.source.map(|source| source.key);
    info.rules.extend(links.rules.into_iter().map(|rule| RuleInfo {
        destination: rule.destination.key,
        aggregator: rule.aggregator,
        buckets: rule.buckets,
    }));
    Ok(info)
}

/// Chunks are freed whole, so the earliest ones may have samples that have expired.
async fn count_expired(series: &mut Series<'_, '_>) -> Result<u64> {
    let header = &series.state.header;
    if header.cutoff() == 0 {
        return Ok(0);
    }
    let mut samples = series.state.open_samples()?;
    let mut decode = |it: Chunk<'_>| it.decode(header.settings.encoding, &mut samples).map(drop);
    let sealed = starts_up_to(series.value, header.cutoff()).await?;
    visit_chunks(series.value, 0..sealed, &mut decode).await?;
    Ok(samples.iter().filter(|sample| sample.timestamp < header.cutoff()).count() as u64)
}

/// TS.INFO DEBUG: the chunks of a series. The last one is open, and counts the newest sample.
///
/// # Errors
/// The key is absent; `WRONG_TYPE`; the engine's errors.
pub async fn chunks(db: &mut Db<'_>, key: &[u8]) -> Result<Vec<ChunkInfo>> {
    let mut value = db.read_value::<TimeSeries>(key).await?;
    let state = State::of(&value)?;
    let mut chunks = Vec::new();
    let mut note = |chunk: Chunk<'_>| {
        chunks.push(ChunkInfo::of(chunk));
        Ok(())
    };
    visit_chunks(&mut value, 0..usize::MAX, &mut note).await?;
    let mut open = ChunkInfo::of(state.open.as_chunk());
    if let Some(newest) = state.header.newest {
        open.start = if open.samples == 0 { newest.timestamp } else { open.start };
        open.end = newest.timestamp;
        open.samples += 1;
        open.bytes += size_of_val(&newest);
    }
    chunks.push(open);
    Ok(chunks)
}
