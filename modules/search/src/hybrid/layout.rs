//! [`Layout`]: the properties of the rows of a hybrid query.

use ferrokit_module::Result;

use super::Hybrid;
use super::fusion::Fused;
use crate::query::Projection;
use crate::refusals::{self, shown};
use crate::schema::Schema;
use crate::value::{Name, Row, Value};

const KEY: &str = "__key";
const SCORE: &str = "__score";
const RESERVED: [(&str, Figure); 4] = [
    (KEY, Figure::Key),
    (SCORE, Figure::Score),
    ("__combined_score", Figure::Score),
    ("vector_distance", Figure::Distance),
];

/// A property that comes from the rankings, and not from the document.
#[derive(Clone, Copy)]
enum Figure {
    Key,
    Score,
    TextScore,
    Similarity,
    Distance,
}

/// It needs no schema, because the server that merges the answers of shards may have none.
#[derive(Default)]
pub(super) struct Layout {
    figures: Vec<(Figure, Name)>,
    /// What LOAD names of the document, each with its name in the row.
    loads: Vec<(String, String)>,
    /// What only the steps name. These must be fields of the index.
    inputs: Vec<String>,
    order: Vec<Name>,
}

impl Layout {
    /// `inputs` are the properties that the steps need.
    pub(super) fn new(hybrid: &Hybrid, inputs: Vec<String>) -> Result<Self> {
        let aliases = aliases_of(hybrid);
        let figure_of = |name: &str| {
            let mut known = aliases.iter().chain(&RESERVED);
            known.find(|(known, _)| *known == name).map(|(_, figure)| *figure)
        };
        let mut layout = Self::default();
        if hybrid.loads.is_empty() && !hybrid.loads_all {
            layout.add_figure(Figure::Key, KEY);
            if hybrid.score_as.is_none() {
                layout.add_figure(Figure::Score, SCORE);
            }
        }
        for (name, figure) in &aliases {
            if !layout.add_figure(*figure, name) {
                return Err(refusals::property_exists(shown(name)));
            }
        }
        if hybrid.loads.len() > Projection::PROPERTIES_MAX {
            return Err(refusals::too_many_properties(Projection::PROPERTIES_MAX));
        }
        for (from, name) in &hybrid.loads {
            match figure_of(from) {
                Some(figure) => _ = layout.add_figure(figure, name),
                None if layout.place(name) => layout.loads.push((from.clone(), name.clone())),
                None => {}
            }
        }
        for name in inputs {
            match figure_of(&name) {
                Some(figure) => _ = layout.add_figure(figure, &name),
                None if layout.place(&name) => layout.inputs.push(name),
                None => {}
            }
        }
        Ok(layout)
    }

    /// Returns `false` if the row has the property already.
    fn place(&mut self, name: &str) -> bool {
        let is_new = !self.order.iter().any(|known| **known == *name.as_bytes());
        self.order.extend(is_new.then(|| name.as_bytes().into()));
        is_new
    }

    fn add_figure(&mut self, figure: Figure, name: &str) -> bool {
        let is_new = self.place(name);
        self.figures.extend(is_new.then(|| (figure, name.as_bytes().into())));
        is_new
    }

    /// What is read of each document.
    pub(super) fn projection(&self, hybrid: &Hybrid, schema: &Schema) -> Result<Projection> {
        if let Some((name, _)) = aliases_of(hybrid).iter().find(|it| schema.field(it.0).is_some()) {
            return Err(refusals::property_exists(shown(name)));
        }
        let dialect = hybrid.query.dialect;
        let mut projection = Projection::new(schema);
        for (from, name) in &self.loads {
            projection.add_operand(schema, from, name, dialect)?;
        }
        if hybrid.loads_all {
            projection.add_all(schema, dialect)?;
        }
        for name in &self.inputs {
            match schema.field(name) {
                Some(_) => projection.add_operand(schema, name, name, dialect)?,
                None if hybrid.loads_all => {}
                None => return Err(refusals::not_in_schema(shown(name))),
            }
        }
        Ok(projection)
    }

    /// A row lacks the score of a query that has not found its document.
    pub(super) fn row_of(&self, fused: Fused<'_>, loaded: Row) -> Row {
        let mut row = Row::default();
        for (figure, name) in &self.figures {
            let value: Option<Value> = match figure {
                Figure::Key => Some(fused.key.into()),
                Figure::Score => Some(fused.score.into()),
                Figure::TextScore => fused.text.map(|it| it.score.into()),
                Figure::Similarity => fused.vector.map(|it| it.score.into()),
                Figure::Distance => fused.vector.map(|it| it.distance.clone()),
            };
            if let Some(value) = value {
                row.push(name.clone(), value);
            }
        }
        row.fill(loaded);
        row.arrange(&self.order);
        row
    }
}

/// The names that YIELD_SCORE_AS has given.
fn aliases_of(hybrid: &Hybrid) -> Vec<(&str, Figure)> {
    let aliases = [
        (&hybrid.text_score_as, Figure::TextScore),
        (&hybrid.similarity.score_as, Figure::Similarity),
        (&hybrid.score_as, Figure::Score),
    ];
    aliases.into_iter().filter_map(|(name, figure)| Some((name.as_deref()?, figure))).collect()
}
