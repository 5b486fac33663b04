//! [`TimeSeries`]: the type of values, with what COPY, RENAME and RESTORE do.

use ferrokit_module::changes::Steps;
use ferrokit_module::types::{
    DumpError, LinkedValue, PayloadReader, StepWriter, TypeName, ValueReader, ValueType,
    ValueWriter,
};
use ferrokit_module::{Result, pace, require};

use super::import::{self, import};
use super::links::Links;
use super::state::State;
use super::tree::visit_chunks;
use super::{labels_of, steps};
use crate::chunk::{Chunk, Coder};
use crate::errors::DAMAGED;

/// RESTORE decodes so many chunks between two pauses.
const CHECKED_AT_ONCE: usize = 16;

/// The type of a time series.
#[derive(Debug, Clone, Copy)]
pub struct TimeSeries;

impl ValueType for TimeSeries {
    const NAME: TypeName = TypeName::new("TSDB-TYPE");
    /// The index depends only on the labels.
    const IS_STATE_FOLLOWED: bool = false;
    /// Far above the versions of RedisTimeSeries, whose payloads have another form.
    const PAYLOAD_VERSION: u16 = 1000;
    const OLDEST_PAYLOAD_VERSION: u16 = import::OLDEST_VERSION;

    /// Keeps the links, because RDB files are loaded this way. They hold only under the old names.
    async fn restore(
        &self,
        payload: &mut PayloadReader<'_>,
        value: &mut ValueWriter<'_>,
    ) -> Result<()> {
        if payload.version() < Self::PAYLOAD_VERSION {
            return import(payload, value).await;
        }
        value.restore_parts(payload).await?;
        check(value).await.map_err(|refusal| match refusal {
            ferrokit_module::Refusal::Text(_) => DumpError::Format.into(),
            of_engine => of_engine,
        })
    }

    /// A copy takes part in no rule.
    async fn copy(&self, copy: &mut ValueWriter<'_>) -> Result<()> {
        let state = State { links: Links::default(), ..State::of(copy)? };
        copy.set_state(&state.encode());
        Ok(())
    }

    fn linked_keys(&self, state: &[u8]) -> Vec<Vec<u8>> {
        let Links { source, rules } = State::parse(state).map(|it| it.links).unwrap_or_default();
        let destinations = rules.into_iter().map(|rule| rule.destination);
        source.into_iter().chain(destinations).map(|link| link.key).collect()
    }

    /// A rule ends if the new key does not fit into the links.
    fn relink(&self, state: &[u8], from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        let mut state = State::parse(state)?;
        let is_renamed = state.links.rename(from, to);
        let fits = state.links.encode().len() <= Links::BYTES_MAX;
        (is_renamed && fits).then(|| state.encode())
    }

    async fn list_steps(
        &self,
        value: &mut ValueReader<'_>,
        out: &mut StepWriter<'_>,
    ) -> Result<()> {
        steps::list(value, out).await
    }

    fn describe_link(&self, from: LinkedValue<'_>, to: LinkedValue<'_>, out: &mut Steps) {
        let links_of = |state| State::parse(state).map(|it| it.links).unwrap_or_default();
        let Some(source) = links_of(to.state).source else { return };
        for rule in links_of(from.state).rules {
            if source.answers(&rule.destination, from.key) && rule.destination.key == to.key {
                steps::create_rule(out, &rule);
            }
        }
    }
}

/// Checks all that the commands rely on.
async fn check(value: &mut ValueWriter<'_>) -> Result<()> {
    let state = State::parse(value.state()).ok_or(DAMAGED)?;
    let labels = labels_of(value).await?;
    require(labels.are_valid() && value.table_len() == usize::from(!labels.is_empty()), DAMAGED)?;
    require(value.deque_len() == 0 && state.links.encode().len() <= Links::BYTES_MAX, DAMAGED)?;
    let sealed_end = check_tree(value, &state).await?;

    let open = &state.open;
    let coder = open.as_chunk().decode(state.header.settings.encoding, &mut Vec::new())?;
    let start = (!open.is_empty()).then_some(coder.start);
    require(coder == open.coder && (start > sealed_end || coder == Coder::default()), DAMAGED)?;
    require(coder.is_followed_by_zeros(&open.buffer), DAMAGED)?;
    let end = start.map(|_| coder.end).or(sealed_end);
    require(end.is_none() || state.header.newest.map(|it| it.timestamp) > end, DAMAGED)
}

/// Returns the last timestamp in the tree.
async fn check_tree(value: &mut ValueWriter<'_>, state: &State) -> Result<Option<u64>> {
    let header = &state.header;
    let mut end = None;
    let mut oldest_end = u64::MAX;
    let mut count = 0;
    let mut samples = Vec::new();
    let mut check_chunk = |chunk: Chunk<'_>| {
        samples.clear();
        chunk.decode(header.settings.encoding, &mut samples)?;
        count += u64::from(chunk.count);
        oldest_end = oldest_end.min(chunk.end);
        require(end.replace(chunk.end) < Some(chunk.start), DAMAGED)
    };
    for first in (0..value.tree_len()).step_by(CHECKED_AT_ONCE) {
        visit_chunks(value, first..first + CHECKED_AT_ONCE, &mut check_chunk).await?;
        pace::give_way().await;
    }
    require(count == header.sealed_samples && oldest_end == header.oldest_end, DAMAGED)?;
    Ok(end)
}
