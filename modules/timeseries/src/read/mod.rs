//! The operations that read series.

mod combine;
mod info;
mod query;
mod rows;

use std::borrow::Cow;

use ferrokit_module::{Db, Result};

pub(crate) use self::combine::{Group, Pacer, join};
pub use self::info::{ChunkInfo, Info, RuleInfo, chunks, info};
pub(crate) use self::query::Budget;
pub use self::query::{Aggregation, BucketTimestamp, Query, Rows, VALUES_MAX};
use crate::filter::Filter;
use crate::labels::Labels;
use crate::sample::Sample;
use crate::stored::{
    Series, State, TimeSeries, labels_of, open_if_series, peek_state, rule_of_source,
};

/// TS.GET: the newest sample. With `latest`, the destination of a rule shows its open bucket.
///
/// # Errors
/// The key is absent; `WRONG_TYPE`; the engine's errors.
pub async fn get(db: &mut Db<'_>, key: &[u8], latest: bool) -> Result<Option<Sample>> {
    let preview = preview(db, key, latest).await?;
    let state = State::of(&db.read_value::<TimeSeries>(key).await?)?;
    Ok(if_newer(preview, &state).or(state.header.newest))
}

/// TS.RANGE and TS.REVRANGE: the rows of a series, as of one moment.
///
/// # Errors
/// The key is absent; the result has more than [`VALUES_MAX`] values; `WRONG_TYPE`; the engine's
/// errors.
pub async fn range(db: &mut Db<'_>, key: &[u8], query: &Query) -> Result<Rows> {
    let mut query = Cow::Borrowed(query);
    if query.timestamps.as_ref().is_some_and(|timestamps| !timestamps.is_sorted()) {
        query.to_mut().timestamps.iter_mut().for_each(|timestamps| timestamps.sort_unstable());
    }
    range_within(db, key, &query, &mut Budget::new()).await
}

/// Like [`range`]. The timestamps of the query must be ascending.
pub(crate) async fn range_within(
    db: &mut Db<'_>,
    key: &[u8],
    query: &Query,
    budget: &mut Budget,
) -> Result<Rows> {
    let store = db.store();
    let preview = preview(db, key, query.latest).await?;
    let value = &mut db.read_value::<TimeSeries>(key).await?;
    let state = &State::of(value)?;
    let preview = if_newer(preview, state);
    rows::rows_of(&mut Series { store, value, state, preview }, query, budget).await
}

/// What a query by labels wants of each series.
#[derive(Clone, Copy)]
pub(crate) enum Wanted<'a> {
    Labels,
    Newest { latest: bool },
    Rows(&'a Query),
}

/// The labels and the wanted rows of a key, if it holds a series that passes a filter.
pub(crate) async fn read_if_matching(
    db: &mut Db<'_>,
    key: &[u8],
    filter: &Filter,
    wanted: Wanted<'_>,
    budget: &mut Budget,
) -> Result<Option<(Labels, Rows)>> {
    let store = db.store();
    let latest = match wanted {
        Wanted::Labels => false,
        Wanted::Newest { latest } => latest,
        Wanted::Rows(query) => query.latest,
    };
    let preview = preview(db, key, latest).await?;
    // A search for keys is no use of their data.
    let mut db = match wanted {
        Wanted::Labels => db.at(db.keyspace()).unnoticed(),
        _ => db.at(db.keyspace()),
    };
    let Some(mut value) = open_if_series(&mut db, key).await? else { return Ok(None) };
    let value = &mut value;
    let labels = labels_of(value).await?;
    if !filter.matches(&labels) {
        return Ok(None);
    }
    let state = &State::of(value)?;
    let preview = if_newer(preview, state);
    let mut rows = Rows::new(1);
    match (wanted, preview.or(state.header.newest)) {
        (Wanted::Rows(query), _) => {
            rows =
                rows::rows_of(&mut Series { store, value, state, preview }, query, budget).await?;
        }
        (Wanted::Newest { .. }, Some(newest)) => rows.push(newest.timestamp, [newest.value]),
        _ => {}
    }
    Ok(Some((labels, rows)))
}

/// The sample that the open bucket of its source would give a destination, if that `is_wanted`.
async fn preview(db: &mut Db<'_>, key: &[u8], is_wanted: bool) -> Result<Option<Sample>> {
    if !is_wanted {
        return Ok(None);
    }
    let source = peek_state(db, key).await?.and_then(|state| state.links.source);
    let rule = rule_of_source(db, key, source.as_ref()).await?;
    Ok(rule.and_then(|(rule, header)| rule.preview(header.newest?)))
}

/// The bucket may have closed since its preview was made.
fn if_newer(preview: Option<Sample>, state: &State) -> Option<Sample> {
    let newest = state.header.newest.map(|it| it.timestamp);
    preview.filter(|preview| Some(preview.timestamp) > newest)
}
