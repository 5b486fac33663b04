//! [`Documents`]: makes rows of the matches of a query, one at a time.

use ferrokit_module::{Db, Result};

use super::Aggregation;
use crate::index::Attribute;
use crate::pace::Pace;
use crate::query::{Matches, Plan, Projection, Scores};
use crate::refusals::{self, shown};
use crate::schema::{Field, FieldKind, Schema, Source};
use crate::value::{Name, Row};

const KEY: &str = "__key";
const SCORE: &str = "__score";

/// Where the properties of a row come from.
pub(super) struct Loading {
    key_names: Vec<Name>,
    score_name: Option<Name>,
    projection: Projection,
    /// Fields whose values the index has.
    columns: Vec<(usize, Name)>,
    /// Whether a field of JSON gives all its values, as it does from dialect 3 on.
    has_arrays: bool,
    /// Scores and distances that LOAD gives a further name.
    copies: Vec<(Name, Name)>,
    /// The properties whose order is known.
    order: Vec<Name>,
}

impl Loading {
    /// `inputs` are the properties that the steps need.
    pub(super) fn new(
        aggregation: &Aggregation,
        inputs: &[String],
        schema: &Schema,
        plan: &Plan,
    ) -> Result<Self> {
        let dialect = aggregation.query.dialect;
        let has_arrays = dialect >= 3 && schema.definition.source == Source::Json;
        let is_loaded = aggregation.loads_all || aggregation.loads.iter().any(|it| it.1 == SCORE);
        let reads_score =
            inputs.iter().any(|it| it == SCORE) && !is_loaded && schema.field(SCORE).is_none();
        let mut loading = Self {
            key_names: Vec::new(),
            score_name: (aggregation.adds_scores || reads_score).then(|| SCORE.as_bytes().into()),
            projection: Projection::new(schema),
            columns: Vec::new(),
            has_arrays,
            copies: Vec::new(),
            order: plan.distance_names().cloned().collect(),
        };
        loading.order.extend(loading.score_name.clone());
        let computed = loading.order.clone();
        for (from, name) in &aggregation.loads {
            if !loading.place(name) {
                continue;
            }
            match &**from {
                KEY => loading.key_names.push(name.as_bytes().into()),
                _ if computed.iter().any(|it| **it == *from.as_bytes()) => {
                    loading.copies.push((from.as_bytes().into(), name.as_bytes().into()));
                }
                _ if has_arrays && !inputs.contains(name) => {
                    loading.projection.add_shown(schema, from, name, dialect)?
                }
                _ => loading.projection.add_operand(schema, from, name, dialect)?,
            }
        }
        if aggregation.loads_all {
            loading.projection.add_all(schema, dialect)?;
        }
        inputs.iter().try_for_each(|name| loading.add_input(name, schema, aggregation))?;
        Ok(loading)
    }

    /// Returns `false` if the row has the property already.
    fn place(&mut self, name: &str) -> bool {
        let is_new = !self.order.iter().any(|known| **known == *name.as_bytes());
        self.order.extend(is_new.then(|| name.as_bytes().into()));
        is_new
    }

    fn add_input(&mut self, name: &str, schema: &Schema, aggregation: &Aggregation) -> Result<()> {
        if !self.place(name) {
            return Ok(());
        }
        let loads_all = aggregation.loads_all;
        // Of a text or a tag, the index keeps only the first value.
        let is_in_index = |field: &Field| {
            Attribute::has_values(field) && (!self.has_arrays || field.kind == FieldKind::Numeric)
        };
        match schema.field(name) {
            _ if name == KEY => self.key_names.push(name.as_bytes().into()),
            Some((number, field)) if is_in_index(field) && !loads_all => {
                self.columns.push((number, name.as_bytes().into()));
            }
            Some(_) => {
                self.projection.add_operand(schema, name, name, aggregation.query.dialect)?
            }
            None if loads_all => {}
            None => return Err(refusals::not_in_schema(shown(name))),
        }
        Ok(())
    }
}

pub(super) struct Documents {
    matches: Matches,
    ids: Box<dyn Iterator<Item = u32> + Send + Sync>,
    scores: Option<Scores>,
    pub(super) total: u64,
    pub(super) bytes: usize,
}

impl Documents {
    pub(super) async fn new(
        mut matches: Matches,
        loading: &Loading,
        pace: &mut Pace,
    ) -> Result<Self> {
        let ids = matches.ids(pace).await?;
        let scores = match loading.score_name {
            Some(_) => Some(matches.scores(&ids, pace).await?),
            None => None,
        };
        let bytes =
            matches.shrink() + ids.serialized_size() + scores.as_ref().map_or(0, Scores::bytes);
        let total = ids.len();
        let ids: Box<dyn Iterator<Item = u32> + Send + Sync> = match matches.nearest.take() {
            Some(nearest) => Box::new(nearest.into_iter()),
            None => Box::new(std::sync::Arc::unwrap_or_clone(ids).into_iter()),
        };
        Ok(Self { matches, ids, scores, total, bytes })
    }

    /// `None` after the last. A document that has gone is skipped.
    pub(super) async fn next(
        &mut self,
        db: &mut Db<'_>,
        loading: &Loading,
        pace: &mut Pace,
    ) -> Result<Option<Row>> {
        loop {
            pace.after(1).await?;
            let Some(id) = self.ids.next() else { return Ok(None) };
            let Some((key, mut row)) = self.read_index(id, loading) else { continue };
            let Some(loaded) = loading.projection.load(db, &key).await? else { continue };
            row.fill(loaded);
            row.arrange(&loading.order);
            return Ok(Some(row));
        }
    }

    fn read_index(&self, id: u32, loading: &Loading) -> Option<(Vec<u8>, Row)> {
        let mut row = self.matches.distances_of(id);
        if let Some((name, scores)) = loading.score_name.as_ref().zip(self.scores.as_ref()) {
            row.set(name, scores.of(id).into());
        }
        for (from, name) in &loading.copies {
            if let Some(value) = row.get(from).cloned() {
                row.set(name, value);
            }
        }
        let contents = self.matches.index.read();
        let key = contents.key_of(id)?;
        loading.key_names.iter().for_each(|name| row.set(name, key.into()));
        for (field, name) in &loading.columns {
            let attribute = &contents.attributes[*field];
            let value =
                if loading.has_arrays { attribute.numbers(id) } else { attribute.value(id) };
            if !value.is_null() {
                row.set(name, value);
            }
        }
        Some((if loading.projection.is_empty() { Vec::new() } else { key.to_vec() }, row))
    }
}
