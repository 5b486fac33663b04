//! What the fuzz targets call. No input may make these panic.

use std::sync::Arc;

use crate::catalog::Record;
use crate::expression::Expression;
use crate::query::{self, Plan, Query};
use crate::schema::Schema;
use crate::settings::Limits;
use crate::{Definition, Field, Metric, Row, Source, Value, VectorOptions};

/// Parses, plans and explains a query in each dialect.
pub fn query(text: &[u8]) {
    let vector = Field::vector("v", VectorOptions::hnsw(1, Metric::L2));
    let fields = [Field::text("a"), Field::tag("t"), Field::numeric("n"), Field::geo("g"), vector];
    let Ok(schema) = Schema::new(Definition::new(Source::Hash, "", fields)) else { return };
    let record = Record {
        name: String::new(),
        id: 0,
        schema: Arc::new(schema),
        synonyms: Default::default(),
    };
    for dialect in [1, 2] {
        let mut query = Query::new(text).parameter("p", "1.25");
        query.dialect = dialect;
        let Ok(tree) = query.tree() else { continue };
        if let Ok(plan) = Plan::new(&record, &query, &tree, Limits::default()) {
            query::explain(&tree, &plan, &record.schema);
        }
    }
}

/// Parses and evaluates an expression.
pub fn expression(text: &[u8]) {
    let mut row = Row::default();
    row.push(b"n"[..].into(), (-1.5).into());
    row.push(b"s"[..].into(), "é, 12 %s".into());
    row.push(b"l"[..].into(), Value::List(vec![1.0.into(), Value::Null]));
    if let Ok(expression) = Expression::parse(&String::from_utf8_lossy(text)) {
        _ = expression.evaluate(&row);
    }
}
