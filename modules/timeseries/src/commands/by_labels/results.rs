//! [`Results`]: collects the series of a query, from this server or from all shards, and replies.

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_module::replies::strings;
use ferrokit_module::work::Holding;
use ferrokit_module::{Reply, Result};
use ferrokit_primitives::sort;

use super::found::Found;
use super::request::{Form, Request, Shown};
use crate::aggregate::Aggregator;
use crate::commands::replies::{self, Values, entries, entry, is_resp3};
use crate::labels::Labels;
use crate::read::{Budget, Group, Pacer, Query, Rows};

/// The form of the request decides which of the collections is used.
pub(super) struct Results<'r> {
    request: &'r Request,
    words: BTreeSet<Vec<u8>>,
    series: BTreeMap<Vec<u8>, (Labels, Rows)>,
    groups: BTreeMap<Vec<u8>, Group>,
}

impl<'r> Results<'r> {
    pub(super) fn new(request: &'r Request) -> Self {
        Self { request, words: BTreeSet::new(), series: BTreeMap::new(), groups: BTreeMap::new() }
    }

    /// Takes a series for whose rows the budget has paid.
    pub(super) async fn add(&mut self, found: Found, budget: &mut Budget) -> Result<()> {
        let Found { key, labels, rows } = found;
        match &self.request.form {
            Form::Keys => {
                budget.of_names.add(Holding::bytes_of_copy(key.len()))?;
                self.words.insert(key);
            }
            Form::LabelNames => self.words.extend(labels.iter().map(|(name, _)| name.to_vec())),
            Form::LabelValues(name) => self.words.extend(labels.get(name).map(<[u8]>::to_vec)),
            Form::Ranges { excludes_empty: true, .. } if rows.is_empty() => {}
            Form::Newest { .. } | Form::Ranges { .. } => {
                let bytes = key.len() + labels.stored().len() + size_of::<(Labels, Rows)>();
                budget.of_names.add(Holding::bytes_of_copy(bytes))?;
                self.series.insert(key, (labels, rows));
            }
            Form::Groups { label, .. } => match labels.get(label) {
                Some(value) => {
                    let group = self.groups.entry(value.to_vec()).or_default();
                    group.keys.push(key);
                    group.add(rows, budget).await?;
                }
                None => budget.refund(rows.len()),
            },
        }
        Ok(())
    }

    pub(super) async fn reply(self, reply: &mut Reply) {
        match &self.request.form {
            Form::Keys | Form::LabelNames | Form::LabelValues(_) => self.reply_words(reply).await,
            Form::Newest { .. } => self.reply_series(reply, None).await,
            Form::Ranges { query, .. } => self.reply_series(reply, Some(query)).await,
            Form::Groups { query, label, reducer } => {
                self.reply_groups(reply, query, label, *reducer).await;
            }
        }
    }

    async fn reply_words(self, reply: &mut Reply) {
        let mut pacer = Pacer::default();
        reply.set(self.words.len());
        for word in self.words {
            reply.bulk(&word);
            pacer.spend(1).await;
        }
    }

    /// Without a query, each series shows its newest sample.
    async fn reply_series(self, reply: &mut Reply, query: Option<&Query>) {
        let mut values = Values::default();
        let mut pacer = Pacer::default();
        let described = query.filter(|_| is_resp3(reply));
        entries(reply, self.series.len());
        for (key, (labels, rows)) in self.series {
            if reply.has_overflowed() {
                return;
            }
            entry(reply, &key, 2 + usize::from(described.is_some()));
            let shown = self.request.shown.of(&Vec::from_iter(labels.iter()));
            replies::labels(reply, &shown);
            if let Some(query) = described {
                let aggregators = query.aggregation.iter().flat_map(|it| &it.aggregators);
                describe(reply, "aggregators", &Vec::from_iter(aggregators.map(|it| it.name())));
            }
            match query {
                Some(_) => values.rows(reply, &rows, false).await,
                None => values.sample(reply, rows.samples().next()),
            }
            pacer.spend(4 + shown.len()).await;
        }
    }

    async fn reply_groups(
        self,
        reply: &mut Reply,
        query: &Query,
        label: &[u8],
        reducer: Aggregator,
    ) {
        let mut values = Values::default();
        let mut pacer = Pacer::default();
        entries(reply, self.groups.len());
        for (value, mut group) in self.groups {
            sort::ascending(&mut group.keys);
            let name = [label, b"=", &value].concat();
            if is_resp3(reply) {
                entry(reply, &name, 4);
                replies::labels(reply, &self.request.shown.of(&[(label, &value)]));
                describe(reply, "reducers", &[reducer.name()]);
                describe(reply, "sources", &group.keys);
            } else {
                entry(reply, &name, 2);
                let sources = group.keys.join(&b',');
                let labels: [(&[u8], &[u8]); 3] = [
                    (label, &value),
                    (b"__reducer__", reducer.name().as_bytes()),
                    (b"__source__", &sources),
                ];
                replies::labels(reply, &self.request.shown.of(&labels));
            }
            values.rows(reply, &group.reduce(reducer, query).await, false).await;
            pacer.spend(4 + group.keys.len()).await;
        }
    }
}

impl Shown {
    /// A selected label that a series lacks has no value.
    fn of<'a>(&'a self, labels: &[(&'a [u8], &'a [u8])]) -> Vec<(&'a [u8], Option<&'a [u8]>)> {
        let value_of = |name: &[u8]| labels.iter().find(|it| it.0 == name).map(|it| it.1);
        match self {
            Self::None => Vec::new(),
            Self::All => labels.iter().map(|(name, value)| (*name, Some(*value))).collect(),
            Self::Selected(names) => names.iter().map(|it| (&it[..], value_of(it))).collect(),
        }
    }
}

/// A map of one name to a list.
fn describe(reply: &mut Reply, name: &str, list: &[impl AsRef<[u8]>]) {
    reply.map(1);
    reply.bulk(name.as_bytes());
    strings(reply, list);
}
