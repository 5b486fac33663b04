//! [`Order`]: finds the first matches of a search.

use ferrokit_module::{Db, Result};

use super::{PAYLOAD, Search, add_payload};
use crate::index::Attribute;
use crate::order::SortKey;
use crate::pace::{Least, Pace, STEP};
use crate::query::{Matches, Plan, Projection};
use crate::refusals::{self, shown};
use crate::schema::Schema;
use crate::value::{Name, Value};

const VALUES_PER_STEP: usize = 1024;

pub(super) struct Order {
    by: Criterion,
    is_descending: bool,
}

enum Criterion {
    /// The distance of KNN, or else the score.
    Relevance,
    Distance(Name),
    /// The values that the index has of this field.
    Column(usize),
    /// The only property of this projection.
    Loaded(Projection),
    /// How much the payloads resemble this one.
    Hamming(Projection, Vec<u8>),
}

pub(super) struct Ranked {
    pub(super) id: u32,
    pub(super) key: SortKey,
    pub(super) score: Option<f64>,
}

impl Order {
    pub(super) fn new(search: &Search, schema: &Schema, plan: &Plan) -> Result<Self> {
        let mut projection = Projection::new(schema);
        let Some(sort_by) = &search.sort_by else {
            let Some(payload) = &search.hamming else {
                return Ok(Self { by: Criterion::Relevance, is_descending: true });
            };
            add_payload(&mut projection, schema)?;
            return Ok(Self {
                by: Criterion::Hamming(projection, payload.clone()),
                is_descending: true,
            });
        };
        let name = &sort_by.property;
        let distance = plan.distance_names().find(|it| ***it == *name.as_bytes());
        let by = match (distance, schema.field(name)) {
            (Some(distance), _) => Criterion::Distance(distance.clone()),
            (_, Some((number, field))) if Attribute::has_values(field) => Criterion::Column(number),
            (_, Some(_)) => {
                projection.add_typed(schema, name, PAYLOAD)?;
                Criterion::Loaded(projection)
            }
            _ => return Err(refusals::not_in_schema(shown(name))),
        };
        Ok(Self { by, is_descending: sort_by.is_descending })
    }

    /// Returns the number of matches, and the first `count`.
    pub(super) async fn rank(
        &self,
        db: &mut Db<'_>,
        matches: &mut Matches,
        count: usize,
        pace: &mut Pace,
    ) -> Result<(u64, Vec<Ranked>)> {
        let unranked = |id| Ranked { id, key: self.key(Value::Null), score: None };
        let is_by_relevance = matches!(self.by, Criterion::Relevance);
        if let Some(nearest) = matches.nearest.as_ref().filter(|_| is_by_relevance) {
            return Ok((
                nearest.len() as u64,
                nearest.iter().copied().take(count).map(unranked).collect(),
            ));
        }
        if is_by_relevance
            && count > 0
            && let Some(top) = matches.best(count, pace).await?
        {
            let scored =
                top.hits.iter().map(|hit| Ranked { score: Some(hit.score), ..unranked(hit.id) });
            return Ok((top.total, scored.collect()));
        }
        let ids = matches.ids(pace).await?;
        if is_by_relevance || count == 0 {
            return Ok((ids.len(), ids.iter().take(count).map(unranked).collect()));
        }
        let mut first = Least::new(count);
        let mut rest = ids.iter();
        while rest.len() > 0 {
            if let Criterion::Column(field) = self.by {
                {
                    let contents = matches.index.read();
                    for id in rest.by_ref().take(VALUES_PER_STEP) {
                        first.offer((self.key(contents.attributes[field].value(id)), id));
                    }
                }
                pace.after(STEP).await?;
            } else if let Some(id) = rest.next() {
                first.offer((self.key(self.value_of(db, matches, id).await?), id));
                pace.after(1).await?;
            }
        }
        let is_score = matches!(self.by, Criterion::Hamming(..));
        let ranked = |(key, id): (SortKey, u32)| Ranked {
            id,
            score: key.value.as_number().filter(|_| is_score),
            key,
        };
        Ok((ids.len(), first.take(pace).await?.into_iter().map(ranked).collect()))
    }

    fn key(&self, value: Value) -> SortKey {
        SortKey { value, is_descending: self.is_descending }
    }

    async fn value_of(&self, db: &mut Db<'_>, matches: &Matches, id: u32) -> Result<Value> {
        let projection = match &self.by {
            Criterion::Distance(name) => return Ok(matches.distances_of(id).value(name).clone()),
            Criterion::Loaded(projection) | Criterion::Hamming(projection, _) => projection,
            Criterion::Relevance | Criterion::Column(_) => return Ok(Value::Null),
        };
        let Some(key) = matches.key_of(id) else { return Ok(Value::Null) };
        let row = projection.load(db, &key).await?.unwrap_or_default();
        Ok(match &self.by {
            Criterion::Hamming(_, wanted) => {
                resemblance(&row.value(PAYLOAD).as_bytes().unwrap_or_default(), wanted).into()
            }
            _ => row.value(PAYLOAD).clone(),
        })
    }
}

/// Payloads of different lengths have none.
pub(super) fn resemblance(one: &[u8], other: &[u8]) -> f64 {
    if one.len() != other.len() || one.is_empty() {
        return 0.0;
    }
    let bits: u64 =
        one.iter().zip(other).map(|(one, other)| u64::from((one ^ other).count_ones())).sum();
    1.0 / (1.0 + bits as f64)
}
