//! The second pass over the files. It sends their rows in batches, each as a query's parameter.

use indicatif::ProgressBar;

use super::check::{Checked, Nodes, Table};
use super::job::Job;
use super::literal;
use super::source::Kind;
use crate::client::Value;
use crate::error::Error;

/// A batch is sent when it has reached this size, however few rows it has.
const BATCH_BYTES: usize = 1 << 20;
const CHANGED: &str = "the file has changed since it was checked";

type Query<'q> = &'q mut dyn FnMut(&str) -> Result<Value, Error>;

pub(super) struct Loader<'l> {
    job: &'l Job,
    query: Query<'l>,
    /// The server's ID for each node of [`Nodes`]. Edges find their ends by it, without an index.
    server_ids: Vec<u64>,
    edges: usize,
}

#[derive(Default)]
struct Batch {
    rows: Vec<String>,
    bytes: usize,
    first_line: u64,
}

impl<'l> Loader<'l> {
    pub(super) fn new(job: &'l Job, query: Query<'l>) -> Self {
        Self { job, query, server_ids: Vec::new(), edges: 0 }
    }

    pub(super) fn load(&mut self, checked: &Checked<'_>, bar: &ProgressBar) -> Result<(), Error> {
        checked.tables.iter().try_for_each(|table| self.load_table(table, &checked.nodes, bar))
    }

    /// What the server has confirmed.
    pub(super) fn loaded(&self) -> String {
        let nodes = Kind::Nodes.counted(self.server_ids.len());
        format!("{nodes} and {}", Kind::Edges.counted(self.edges))
    }

    fn load_table(
        &mut self,
        table: &Table<'_>,
        nodes: &Nodes,
        bar: &ProgressBar,
    ) -> Result<(), Error> {
        let source = table.source;
        let (_, mut reader) = source.open(self.job.dialect)?;
        let bytes_before = bar.position();
        let mut batch = Batch::default();
        for rows_left in (0..table.rows).rev() {
            let row = source.row(&mut reader)?.ok_or_else(|| source.error(reader.line, CHANGED))?;
            let list = self
                .list_of(&row, table, nodes)
                .ok_or_else(|| source.error(reader.line, CHANGED))?;
            if batch.rows.is_empty() {
                batch.first_line = reader.line;
            }
            batch.bytes += list.len();
            batch.rows.push(list);
            if rows_left == 0
                || batch.rows.len() == self.job.batch_rows
                || batch.bytes >= BATCH_BYTES
            {
                self.send(table, &batch.rows).map_err(|error| {
                    source.error(
                        batch.first_line,
                        format!("in the rows up to line {}: {error}", reader.line),
                    )
                })?;
                batch = Batch::default();
                bar.set_position(bytes_before + reader.bytes_read);
            }
        }
        source.row(&mut reader)?.map_or(Ok(()), |_| Err(source.error(reader.line, CHANGED)))
    }

    /// A row as a Cypher list: the ends of an edge, then the properties.
    fn list_of(&self, row: &[String], table: &Table<'_>, nodes: &Nodes) -> Option<String> {
        table.header.check_shape(row).ok()?;
        let mut items = Vec::new();
        if table.source.kind == Kind::Edges {
            for end in &table.header.ids {
                items.push(self.server_ids.get(nodes.find(end, row).ok()?)?.to_string());
            }
        }
        for property in &table.header.properties {
            items.push(property.literal(row).ok()?);
        }
        Some(format!("[{}]", items.join(",")))
    }

    fn send(&mut self, table: &Table<'_>, rows: &[String]) -> Result<(), Error> {
        let text =
            format!("CYPHER rows=[{}] UNWIND $rows AS row {}", rows.join(","), clauses(table));
        let reply = (self.query)(&text)?;
        let returned = reply.items().get(1).map_or(&[][..], Value::items);
        let mut numbers = returned.iter().flat_map(Value::items).map(Value::count);
        let created = match table.source.kind {
            Kind::Nodes => {
                self.server_ids.extend(numbers);
                returned.len()
            }
            Kind::Edges => {
                let count = rows.len().min(numbers.next().unwrap_or(0) as usize);
                self.edges += count;
                count
            }
        };
        if created != rows.len() {
            return Err(Error::Data(format!(
                "the server has created {created} of {}; another client may have deleted nodes",
                rows.len()
            )));
        }
        Ok(())
    }
}

/// What a query does with each `row`.
fn clauses(Table { source, header, .. }: &Table<'_>) -> String {
    let properties = |first: usize| {
        let names = header.properties.iter().map(|property| literal::name(&property.name));
        Vec::from_iter(names.zip(first..).map(|(name, at)| format!("{name}: row[{at}]"))).join(", ")
    };
    match source.kind {
        Kind::Nodes => {
            let labels = Vec::from_iter(source.label.split(':').map(literal::name)).join(":");
            format!("CREATE (n:{labels} {{{}}}) RETURN id(n)", properties(0))
        }
        Kind::Edges => format!(
            "WITH row, row[0] AS x, row[1] AS y MATCH (a) WHERE id(a) = x MATCH (b) WHERE id(b) = y \
             CREATE (a)-[:{} {{{}}}]->(b) RETURN count(*)",
            literal::name(&source.label),
            properties(2)
        ),
    }
}
