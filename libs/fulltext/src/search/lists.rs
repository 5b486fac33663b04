//! The lists of each term in each part.

use super::expand::expand;
use crate::error::{Error, Result};
use crate::key::{self, FieldId, Kind};
use crate::part::List;
use crate::query::{Form, Term};
use crate::snapshot::State;
use crate::task::Pacer;

/// The most lists that a query may read in one part. An open one takes about 2 KiB.
const MAX_LISTS: usize = 16_384;
/// The work of a look into a dictionary.
pub(super) const LOOKUP: usize = 30;

pub(super) struct WeightedList<'a> {
    pub(super) list: List<'a>,
    /// That of its field.
    pub(super) weight: f64,
}

pub(super) struct Lists<'a> {
    state: &'a State,
    /// By term, then by part. The lists of each are in the order of their keys.
    lists: Vec<Vec<WeightedList<'a>>>,
    /// The number of lists in each part.
    counts: Vec<usize>,
}

impl<'a> Lists<'a> {
    pub(super) async fn find(
        state: &'a State,
        terms: &[Term],
        max_expansions: usize,
        pacer: &mut Pacer,
    ) -> Result<Self> {
        let parts = state.parts.len();
        let mut found = Self { state, lists: Vec::new(), counts: vec![0; parts] };
        found.lists.resize_with(terms.len() * parts, Vec::new);
        for (index, term) in terms.iter().enumerate() {
            match &term.form {
                Form::Keys(keys) => {
                    for (key, field) in keys {
                        (0..parts).try_for_each(|part| found.add(index, part, key, *field))?;
                        pacer.spend(LOOKUP * parts).await;
                    }
                }
                Form::Pattern(pattern) => {
                    let words =
                        expand(&state.parts, &term.fields, pattern, max_expansions, pacer).await?;
                    for (word, places) in words {
                        for (part, field) in places {
                            found.add(index, part, &key::new(Kind::Word, &word, field), field)?;
                            pacer.spend(LOOKUP).await;
                        }
                    }
                }
            }
        }
        Ok(found)
    }

    pub(super) fn of(&self, term: usize, part: usize) -> &[WeightedList<'a>] {
        &self.lists[term * self.counts.len() + part]
    }

    fn add(&mut self, term: usize, part: usize, key: &[u8], field: FieldId) -> Result<()> {
        let Some(list) = self.state.parts[part].list(key)? else { return Ok(()) };
        self.counts[part] += 1;
        if self.counts[part] > MAX_LISTS {
            return Err(Error::TooComplex);
        }
        let weight = f64::from(self.state.schema.fields()[usize::from(field)].weight);
        self.lists[term * self.counts.len() + part].push(WeightedList { list, weight });
        Ok(())
    }
}
