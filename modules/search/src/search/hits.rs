//! [`Hits`]: the result of a search, and how those of several shards are merged.

use ferrokit_module::Result;

use super::Prepared;
use crate::codec::{Decoder, Encoder};
use crate::order::SortKey;
use crate::pace::{Least, Pace};
use crate::value::{Row, Value};

/// One page of the matches of a search.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Hits {
    /// The matches of all pages.
    pub total: u64,
    /// The page.
    pub hits: Vec<Hit>,
    /// Whether a timeout has cut the result short. By default a timeout is an error.
    pub has_timed_out: bool,
}

/// One match.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Hit {
    /// Its key.
    pub key: Vec<u8>,
    /// Its score, if the search has asked for scores.
    pub score: f64,
    /// What was loaded of it.
    pub properties: Row,
    /// Its payload, if the search has asked for payloads.
    pub payload: Value,
    /// Its value in the property of SORTBY.
    pub sort_key: Value,
    /// Its distance, if the query has KNN.
    pub distance: Value,
}

impl Prepared {
    pub(crate) async fn merge(&self, parts: Vec<Hits>, pace: &mut Pace) -> Result<Hits> {
        let search = &self.search;
        let has_timed_out = parts.iter().any(|part| part.has_timed_out);
        let mut total = parts.iter().map(|part| part.total).fold(0, u64::saturating_add);
        let mut hits: Vec<Hit> = parts.into_iter().flat_map(|part| part.hits).collect();
        pace.lift();
        if let Some(nearest) = &self.tree.nearest {
            hits = first(hits, nearest.count, |hit| SortKey::ascending(hit.distance.clone()), pace)
                .await?;
            total = hits.len() as u64;
        }
        let key_of = |hit: &Hit| match &search.sort_by {
            Some(by) => SortKey { value: hit.sort_key.clone(), is_descending: by.is_descending },
            None if self.tree.nearest.is_some() && search.hamming.is_none() => {
                SortKey::ascending(hit.distance.clone())
            }
            None => SortKey::ascending((-hit.score).into()),
        };
        hits = first(hits, search.offset + search.count, key_of, pace).await?;
        hits.drain(..search.offset.min(hits.len()));
        Ok(Hits { total, hits, has_timed_out })
    }
}

/// Equal hits keep their order.
async fn first(
    mut hits: Vec<Hit>,
    count: usize,
    key_of: impl Fn(&Hit) -> SortKey,
    pace: &mut Pace,
) -> Result<Vec<Hit>> {
    let mut first = Least::new(count);
    for (place, hit) in hits.iter().enumerate() {
        first.offer((key_of(hit), place));
        pace.after(1).await?;
    }
    Ok(first.take(pace).await?.iter().map(|(_, place)| std::mem::take(&mut hits[*place])).collect())
}

impl Hits {
    pub(crate) fn encode(&self, out: &mut Encoder) {
        out.integer(self.total);
        out.flag(self.has_timed_out);
        out.list(&self.hits, |out, hit| {
            out.bytes(&hit.key);
            out.float(hit.score);
            hit.properties.encode(out);
            [&hit.payload, &hit.sort_key, &hit.distance].iter().for_each(|value| value.encode(out));
        });
    }

    pub(crate) fn decode(input: &mut Decoder<'_>) -> Result<Self> {
        let hit = |input: &mut Decoder<'_>| {
            Ok(Hit {
                key: input.vec()?,
                score: input.float()?,
                properties: Row::decode(input)?,
                payload: Value::decode(input)?,
                sort_key: Value::decode(input)?,
                distance: Value::decode(input)?,
            })
        };
        Ok(Self { total: input.integer()?, has_timed_out: input.flag()?, hits: input.list(hit)? })
    }
}
