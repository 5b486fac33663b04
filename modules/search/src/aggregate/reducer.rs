//! [`Reducer`]: computes a property of a group. The states of two shards can be merged.

use std::collections::BTreeSet;

use ferrokit_module::Result;

use super::collection::{Collected, Collection};
use super::extreme::Extreme;
use super::moments::Moments;
use crate::codec::{Decoder, Encoder};
use crate::order::{SortBy, SortKey};
use crate::refusals::{self, refusal, shown};
use crate::value::{Row, Value};
use crate::words::Words;

const SAMPLE_LEN_MAX: usize = 1000;

/// REDUCE: a function of one property of the rows in a group.
#[derive(Debug, Clone)]
pub struct Reducer {
    /// The function.
    pub reduction: Reduction,
    /// The property that it reads. [`Reduction::Count`] and [`Reduction::Collect`] do not use it.
    pub property: String,
    /// AS: the property that gets the result.
    pub name: String,
}

/// The function of a reducer. Those of numbers skip other values.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum Reduction {
    /// The rows.
    Count,
    /// The different values.
    CountDistinct,
    /// The sum.
    Sum,
    /// The least number, or the least text of a group without numbers.
    Min,
    /// The greatest number, or the greatest text of a group without numbers.
    Max,
    /// The mean.
    Average,
    /// The standard deviation of a sample.
    StandardDeviation,
    /// The least number that this share of them does not exceed.
    Quantile(f64),
    /// A list of the different values.
    ToList,
    /// The value of the first row, in some order or as they come.
    FirstValue(Option<SortBy>),
    /// A list of this many values.
    RandomSample(usize),
    /// A list of rows.
    Collect(Collection),
}

impl Reducer {
    /// A reducer that reads a property.
    pub fn new(reduction: Reduction, property: &str, name: &str) -> Self {
        Self { reduction, property: property.to_owned(), name: name.to_owned() }
    }

    /// Reads what follows REDUCE.
    pub(super) fn parse(words: &mut Words<'_>) -> Result<Self> {
        let function = words.keyword().ok_or_else(|| words.bad("the function is missing"))?;
        let mut arguments = words.counted()?;
        let all = arguments.all(Words::property)?.join(",");
        let generated = format!("__generated_alias{function}{all}").to_lowercase();
        // Some clients give COUNT an argument.
        let property = if function == "COLLECT" || arguments.is_empty() && function == "COUNT" {
            String::new()
        } else {
            arguments.property()?
        };
        let reduction = match &*function {
            "COUNT" => Reduction::Count,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Reduction::CountDistinct,
            "SUM" => Reduction::Sum,
            "MIN" => Reduction::Min,
            "MAX" => Reduction::Max,
            "AVG" => Reduction::Average,
            "STDDEV" => Reduction::StandardDeviation,
            "QUANTILE" => Reduction::Quantile(arguments.float()?),
            "COLLECT" => Reduction::Collect(Collection::parse(&mut arguments)?),
            "TOLIST" => Reduction::ToList,
            "FIRST_VALUE" if arguments.take("BY") => {
                Reduction::FirstValue(Some(SortBy::parse(&mut arguments)?))
            }
            "FIRST_VALUE" => Reduction::FirstValue(None),
            "RANDOM_SAMPLE" => Reduction::RandomSample(arguments.integer()?),
            _ => return Err(refusal!("No such reducer `{}`", shown(function))),
        };
        arguments.end()?;
        Ok(Self {
            reduction,
            property,
            name: if words.take("AS") { words.string()? } else { generated },
        })
    }

    pub(super) fn check(&self) -> Result<()> {
        match self.reduction {
            Reduction::Quantile(share) if !(0.0..=1.0).contains(&share) => {
                Err(refusals::INVALID_QUANTILE)
            }
            Reduction::RandomSample(len) if len > SAMPLE_LEN_MAX => Err(refusals::SAMPLE_TOO_LARGE),
            Reduction::Collect(ref collection) => collection.check(),
            _ => Ok(()),
        }
    }

    /// The properties that it reads.
    pub(super) fn properties(&self) -> Vec<&str> {
        match &self.reduction {
            Reduction::Count => Vec::new(),
            Reduction::FirstValue(Some(by)) => vec![&self.property, &by.property],
            Reduction::Collect(collection) => collection.reads().collect(),
            _ => vec![&self.property],
        }
    }

    pub(super) fn start(&self) -> State {
        match self.reduction {
            Reduction::CountDistinct | Reduction::ToList => State::Distinct(BTreeSet::new()),
            Reduction::Quantile(_) => State::Numbers(Vec::new()),
            Reduction::FirstValue(_) | Reduction::RandomSample(_) => State::First(BTreeSet::new()),
            Reduction::Min => State::Extreme(Extreme::MIN),
            Reduction::Max => State::Extreme(Extreme::MAX),
            Reduction::Collect(ref collection) => State::Collected(collection.start()),
            _ => State::Moments(Moments::NONE),
        }
    }

    /// Returns by about how many bytes the state has grown. `random` differs for each row.
    pub(super) fn add(&self, state: &mut State, row: &Row, random: u64) -> usize {
        let value = row.value(&self.property);
        let numbers = value.elements().iter().filter_map(Value::as_number);
        match (state, &self.reduction) {
            (State::Moments(moments), Reduction::Count) => moments.count += 1.0,
            (State::Moments(moments), _) => numbers.for_each(|it| moments.merge(Moments::of(it))),
            (State::Extreme(extreme), _) => {
                return value.elements().iter().map(|it| extreme.add(it)).sum();
            }
            (State::Collected(collected), Reduction::Collect(collection)) => {
                return collection.add(collected, row);
            }
            (State::Collected(_), _) => {}
            (State::Numbers(all), _) => {
                return numbers.map(|it| all.push(it)).count() * size_of::<f64>();
            }
            (State::Distinct(known), _) => {
                let new = value
                    .elements()
                    .iter()
                    .filter(|it| !known.contains(it) && known.insert((*it).clone()));
                return new.map(Value::bytes).sum();
            }
            (State::First(first), Reduction::FirstValue(None)) if !first.is_empty() => {}
            (State::First(_), Reduction::RandomSample(_)) if value.is_null() => {}
            (State::First(first), reduction) => {
                let key = match reduction {
                    Reduction::FirstValue(by) => by.as_ref().map(|by| by.key_of(row)),
                    _ => Some(SortKey::ascending((random as f64).into())),
                };
                return self.offer(
                    first,
                    key.unwrap_or(SortKey::ascending(Value::Null)),
                    value.clone(),
                );
            }
        }
        0
    }

    fn offer(&self, first: &mut BTreeSet<(SortKey, Value)>, key: SortKey, value: Value) -> usize {
        let len_max = if let Reduction::RandomSample(len) = self.reduction { len } else { 1 };
        let bytes = key.value.bytes() + value.bytes();
        first.insert((key, value));
        if first.len() <= len_max {
            return bytes;
        }
        first.pop_last();
        0
    }

    /// Adds a state that [`State::encode`] has written, and returns about its bytes.
    pub(super) fn merge(&self, state: &mut State, input: &mut Decoder<'_>) -> Result<usize> {
        let before = input.0.len();
        match state {
            State::Moments(moments) => {
                moments.merge(Moments::decode(input)?);
                return Ok(0);
            }
            State::Extreme(extreme) => extreme.merge(input)?,
            State::Collected(collected) => {
                if let Reduction::Collect(collection) = &self.reduction {
                    return collection.merge(collected, input);
                }
            }
            State::Numbers(all) => all.append(&mut input.list(Decoder::float)?),
            State::Distinct(known) => known.extend(input.list::<_, Vec<_>>(Value::decode)?),
            State::First(first) => input.list(|input| {
                let key = SortKey::decode(input)?;
                self.offer(first, key, Value::decode(input)?);
                Ok(())
            })?,
        }
        Ok(before - input.0.len())
    }

    pub(super) fn finish(&self, state: State) -> Value {
        match (state, &self.reduction) {
            (State::Moments(moments), reduction) => moments.result(reduction).into(),
            (State::Numbers(numbers), Reduction::Quantile(share)) => {
                quantile(numbers, *share).into()
            }
            (State::Extreme(extreme), _) => extreme.finish(),
            (State::Collected(collected), Reduction::Collect(collection)) => {
                collection.finish(collected)
            }
            (State::Numbers(_) | State::Collected(_), _) => Value::Null,
            (State::Distinct(known), Reduction::ToList) => Value::List(known.into_iter().collect()),
            (State::Distinct(known), _) => (known.len() as f64).into(),
            (State::First(mut first), Reduction::FirstValue(_)) => {
                first.pop_first().map(|it| it.1).unwrap_or_default()
            }
            (State::First(sample), _) => Value::List(
                sample.iter().flat_map(|(_, value)| value.elements().first()).cloned().collect(),
            ),
        }
    }
}

fn quantile(mut numbers: Vec<f64>, share: f64) -> f64 {
    let Some(last) = numbers.len().checked_sub(1) else { return f64::NAN };
    let rank = ((share * numbers.len() as f64).ceil() as usize).saturating_sub(1).min(last);
    *numbers.select_nth_unstable_by(rank, f64::total_cmp).1
}

/// What a reducer remembers of one group.
pub(super) enum State {
    Moments(Moments),
    Extreme(Extreme),
    Collected(Collected),
    Numbers(Vec<f64>),
    Distinct(BTreeSet<Value>),
    /// The values with the least keys. For a sample, the keys are random.
    First(BTreeSet<(SortKey, Value)>),
}

impl State {
    pub(super) fn encode(self, out: &mut Encoder) {
        match self {
            Self::Moments(moments) => moments.encode(out),
            Self::Extreme(extreme) => extreme.encode(out),
            Self::Collected(collected) => collected.encode(out),
            Self::Numbers(numbers) => out.list(numbers, Encoder::float),
            Self::Distinct(known) => out.list(known, |out, value| value.encode(out)),
            Self::First(first) => out.list(first, |out, (key, value)| {
                key.encode(out);
                value.encode(out);
            }),
        }
    }
}
