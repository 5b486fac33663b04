//! [`Groups`]: the step GROUPBY.

use std::collections::HashMap;

use ferrokit_module::Result;
use ferrokit_vectors::graph::scramble;

use super::reducer::{Reducer, State};
use crate::codec::{Decoder, Encoder};
use crate::refusals;
use crate::value::{Name, Row, Value};

/// A row whose properties are lists belongs to a group for each combination of their elements.
const GROUPS_PER_ROW_MAX: usize = 4096;

pub(super) struct Groups {
    properties: Vec<Name>,
    reducers: Vec<(Reducer, Name)>,
    places: HashMap<Vec<Value>, usize>,
    /// In the order of their first rows.
    groups: Vec<Group>,
    seed: u64,
}

pub(super) struct Group {
    key: Vec<Value>,
    states: Vec<State>,
}

impl Groups {
    pub(super) fn new(properties: &[String], reducers: &[Reducer], seed: u64) -> Result<Self> {
        reducers.iter().try_for_each(Reducer::check)?;
        Ok(Self {
            properties: properties.iter().map(|name| name.as_bytes().into()).collect(),
            reducers: reducers.iter().map(|it| (it.clone(), it.name.as_bytes().into())).collect(),
            places: HashMap::new(),
            groups: Vec::new(),
            seed,
        })
    }

    pub(super) fn len(&self) -> usize {
        self.groups.len()
    }

    pub(super) fn reads(&self) -> Vec<&[u8]> {
        let of_reducers = self.reducers.iter().flat_map(|(reducer, _)| reducer.properties());
        self.properties.iter().map(|name| &**name).chain(of_reducers.map(str::as_bytes)).collect()
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &Name> {
        self.properties.iter().chain(self.reducers.iter().map(|(_, name)| name))
    }

    /// Returns by about how many bytes the groups have grown.
    pub(super) fn add(&mut self, row: &Row) -> Result<usize> {
        let choices = |name: &Name| row.value(name).elements();
        let combinations = self.properties.iter().map(|name| choices(name).len().max(1));
        let combinations = combinations.fold(1, usize::saturating_mul);
        if combinations > GROUPS_PER_ROW_MAX {
            return Err(refusals::too_many_groups(GROUPS_PER_ROW_MAX));
        }
        let mut bytes = 0;
        for mut combination in 0..combinations {
            let choose = |name| {
                let choices = choices(name);
                let chosen = choices.get(combination % choices.len().max(1));
                combination /= choices.len().max(1);
                chosen.cloned().unwrap_or_default()
            };
            let place = self.place_of(self.properties.iter().map(choose).collect(), &mut bytes);
            for ((reducer, _), state) in self.reducers.iter().zip(&mut self.groups[place].states) {
                self.seed = self.seed.wrapping_add(1);
                bytes += reducer.add(state, row, scramble(self.seed));
            }
        }
        Ok(bytes)
    }

    fn place_of(&mut self, key: Vec<Value>, bytes: &mut usize) -> usize {
        *self.places.entry(key).or_insert_with_key(|key| {
            let states: Vec<_> = self.reducers.iter().map(|(reducer, _)| reducer.start()).collect();
            *bytes += 2 * (size_of::<Group>() + key.iter().map(Value::bytes).sum::<usize>());
            *bytes += size_of_val(&*states);
            self.groups.push(Group { key: key.clone(), states });
            self.groups.len() - 1
        })
    }

    pub(super) fn take(&mut self) -> Vec<Group> {
        self.places = HashMap::new();
        std::mem::take(&mut self.groups)
    }

    /// Adds a group that another shard has encoded, and returns about the bytes that it adds.
    pub(super) fn merge(&mut self, input: &mut Decoder<'_>) -> Result<usize> {
        let mut bytes = 0;
        let place = self.place_of(input.list(Value::decode)?, &mut bytes);
        for ((reducer, _), state) in self.reducers.iter().zip(&mut self.groups[place].states) {
            bytes += reducer.merge(state, input)?;
        }
        Ok(bytes)
    }

    pub(super) fn row_of(&self, group: Group) -> Row {
        let reduced =
            self.reducers.iter().zip(group.states).map(|((it, _), state)| it.finish(state));
        let mut row = Row::default();
        let values = group.key.into_iter().chain(reduced);
        self.names().zip(values).for_each(|(name, value)| row.set(name, value));
        row
    }
}

impl Group {
    pub(super) fn encode(self, out: &mut Encoder) {
        out.list(&self.key, |out, value| value.encode(out));
        self.states.into_iter().for_each(|state| state.encode(out));
    }
}
