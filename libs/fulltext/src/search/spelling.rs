//! Finds the indexed words that resemble a word.

use std::collections::BTreeMap;

use super::expand::expand;
use super::lists::{LOOKUP, WeightedList};
use super::scoring::count_live;
use crate::error::Result;
use crate::key::{self, FieldId, Kind};
use crate::query::{Fuzzy, Pattern};
use crate::snapshot::Snapshot;
use crate::task::{Pacer, Task};

impl Snapshot {
    /// The first `limit` words in byte order that match, each with the number of documents that
    /// have it in one of the fields. That number is an estimate for a frequent word.
    ///
    /// The fields must be in ascending order.
    pub fn similar_words<'a>(
        &'a self,
        fuzzy: &Fuzzy,
        fields: &'a [FieldId],
        limit: usize,
    ) -> Task<'a, Result<BTreeMap<String, u64>>> {
        let pattern = Pattern::Fuzzy(fuzzy.clone());
        Task::new(async move {
            let parts = &self.0.parts;
            let mut pacer = Pacer::default();
            let mut counts = BTreeMap::new();
            for (word, places) in expand(parts, fields, &pattern, limit, &mut pacer).await? {
                let places = Vec::from_iter(places);
                let mut documents = 0.0;
                for places in places.chunk_by(|left, right| left.0 == right.0) {
                    let part = &parts[places[0].0];
                    let mut lists = Vec::new();
                    for &(_, field) in places {
                        let list = part.list(&key::new(Kind::Word, &word, field))?;
                        lists.extend(list.map(|list| WeightedList { list, weight: 1.0 }));
                        pacer.spend(LOOKUP).await;
                    }
                    documents += count_live(part, &lists, &mut pacer).await?;
                }
                counts.insert(word, documents.round() as u64);
            }
            Ok(counts)
        })
    }
}
