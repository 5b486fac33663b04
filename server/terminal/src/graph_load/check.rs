//! The first pass over the files. It finds their mistakes, their types, and the IDs of all nodes.

use std::collections::{BTreeMap, HashMap};

use indicatif::ProgressBar;

use super::encoding::Encoding;
use super::header::{Header, IdColumn};
use super::job::Job;
use super::source::{Kind, Source};
use crate::error::Error;

pub(super) struct Checked<'j> {
    pub(super) tables: Vec<Table<'j>>,
    pub(super) nodes: Nodes,
}

pub(super) struct Table<'j> {
    pub(super) source: &'j Source,
    pub(super) header: Header,
    pub(super) rows: usize,
    encoding: Encoding,
}

/// Numbers the nodes in the order of the files.
#[derive(Default)]
pub(super) struct Nodes {
    namespaces: BTreeMap<String, HashMap<Box<str>, usize>>,
    count: usize,
}

pub(super) fn check<'j>(job: &'j Job, bar: &ProgressBar) -> Result<Checked<'j>, Error> {
    let mut nodes = Nodes::default();
    let mut tables = Vec::new();
    for source in &job.sources {
        let (titles, mut reader) = source.open(job.dialect)?;
        let header = Header::parse(titles, source.kind, job.id_type)
            .map_err(|it| source.error(reader.line, it))?;
        let mut table = Table { source, header, rows: 0, encoding: reader.encoding };
        let bytes_before = bar.position();
        while let Some(row) = source.row(&mut reader)? {
            table
                .observe(&row, reader.separator, &mut nodes)
                .map_err(|it| source.error(reader.line, it))?;
            bar.set_position(bytes_before + reader.bytes_read);
        }
        table.encoding = reader.encoding;
        tables.push(table);
    }
    Ok(Checked { tables, nodes })
}

impl Table<'_> {
    pub(super) fn describe(&self) -> String {
        let Source { kind, label, path, .. } = self.source;
        let is_latin1 = matches!(self.encoding, Encoding::Latin1 { .. });
        let remark = if is_latin1 { " (read as Latin-1)" } else { "" };
        let rows = kind.counted(self.rows);
        format!("{}{remark}: {rows} :{label} {}", path.display(), self.header.describe())
    }

    fn observe(&mut self, row: &[String], separator: u8, nodes: &mut Nodes) -> Result<(), String> {
        self.header.check_shape(row)?;
        for id in &self.header.ids {
            match self.source.kind {
                Kind::Nodes => nodes
                    .add(id.namespace.as_ref().unwrap_or(&self.source.label), &row[id.column])?,
                Kind::Edges => drop(nodes.find(id, row)?),
            }
        }
        self.rows += 1;
        self.header.properties.iter_mut().try_for_each(|it| it.observe(row, separator))
    }
}

impl Nodes {
    /// The number of the node at one end of an edge.
    pub(super) fn find(&self, end: &IdColumn, row: &[String]) -> Result<usize, String> {
        let id = row[end.column].as_str();
        if let Some(name) = &end.namespace {
            let found = self.namespaces.get(name).and_then(|ids| ids.get(id));
            return found
                .copied()
                .ok_or_else(|| format!("no node of {name} has the ID '{id:.60}'"));
        }
        let mut found = self.namespaces.iter().filter_map(|(name, ids)| Some((name, ids.get(id)?)));
        let (name, number) =
            found.next().ok_or_else(|| format!("no node has the ID '{id:.60}'"))?;
        match found.next() {
            None => Ok(*number),
            Some((other, _)) => Err(format!(
                "both {name} and {other} have the ID '{id:.60}'; choose by titles such as :START_ID({name}) and :END_ID({other})"
            )),
        }
    }

    fn add(&mut self, namespace: &str, id: &str) -> Result<(), String> {
        if id.is_empty() {
            return Err("the node has no ID".into());
        }
        let ids = self.namespaces.entry(namespace.into()).or_default();
        if ids.insert(id.into(), self.count).is_some() {
            return Err(format!("an earlier node of {namespace} has the ID '{id:.60}' too"));
        }
        self.count += 1;
        Ok(())
    }
}
