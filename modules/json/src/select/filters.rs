//! Decides whether a filter holds for a value.
//!
//! An operand may have several values, or none. A test holds if it does for any pair of them.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use ferrokit_module::Result;
use ferrokit_module::pace::give_way;
use regex::bytes::Regex;

use super::Selection;
use crate::limits::PATTERNS_MAX;
use crate::path::{Comparison, Filter, Operand, Relation, compile_pattern};
use crate::stored::{self, Recursive, is_self_contained};
use crate::value::packed::{self, tag};
use crate::value::{Kind, Number, ValueRef};

/// Compiling a pattern counts as much as searching so many bytes.
const COMPILE_BYTES: usize = 2048;

impl Selection<'_, '_> {
    pub(super) fn holds<'a>(
        &'a mut self,
        filter: &'a Filter,
        current: &'a Bytes,
    ) -> Recursive<'a, bool> {
        Box::pin(async move {
            self.spend(0).await?;
            match filter {
                Filter::Any(filters) => self.has_any(filters, true, current).await,
                Filter::All(filters) => Ok(!self.has_any(filters, false, current).await?),
                Filter::Not(filter) => Ok(!self.holds(filter, current).await?),
                Filter::Holds(operand) => {
                    let values = self.operand(operand, current).await?;
                    Ok(values.iter().any(|it| operand.query().is_some() || **it != [tag::FALSE]))
                }
                Filter::Relate(left, relation, right) => {
                    Box::pin(self.relates(left, *relation, right, current)).await
                }
                Filter::Compare(left, comparison, right) => {
                    let left = self.operand(left, current).await?;
                    let right = self.operand(right, current).await?;
                    self.compare_any(&left, *comparison, &right).await
                }
                Filter::Matches(subject, pattern) => {
                    let subjects = self.operand(subject, current).await?;
                    self.matches_any(&subjects, pattern).await
                }
                Filter::MatchesOperand(subject, pattern) => {
                    let subjects = self.operand(subject, current).await?;
                    let patterns = self.operand(pattern, current).await?;
                    self.matches_any_pattern(&subjects, &patterns, false).await
                }
            }
        })
    }

    /// Whether one of the filters has this outcome.
    async fn has_any(
        &mut self,
        filters: &[Filter],
        outcome: bool,
        current: &Bytes,
    ) -> Result<bool> {
        for filter in filters {
            if self.holds(filter, current).await? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the stored values of an operand.
    pub(super) async fn operand(
        &mut self,
        operand: &Operand,
        current: &Bytes,
    ) -> Result<Vec<Bytes>> {
        match operand {
            Operand::Literal(value) => Ok(vec![value.clone()]),
            Operand::Relative(query) => self.values_from(current.clone(), query).await,
            Operand::Absolute(number, query) => {
                if !self.absolute_operands.contains_key(number) {
                    let values = self.values_from(self.root.clone(), query).await?;
                    self.absolute_operands.insert(*number, values);
                }
                let values = self.absolute_operands[number].clone();
                self.spend(values.len()).await?;
                Ok(values)
            }
            Operand::Arithmetic(..) | Operand::Call(..) => self.compute(operand, current).await,
        }
    }

    fn compute<'a>(
        &'a mut self,
        operand: &'a Operand,
        current: &'a Bytes,
    ) -> Recursive<'a, Vec<Bytes>> {
        Box::pin(async move {
            self.spend(0).await?;
            match operand {
                Operand::Arithmetic(first, rest) => self.calculate(first, rest, current).await,
                Operand::Call(function, arguments) => {
                    self.call(*function, arguments, current).await
                }
                _ => self.operand(operand, current).await,
            }
        })
    }

    async fn relates(
        &mut self,
        left: &Operand,
        relation: Relation,
        right: &Operand,
        current: &Bytes,
    ) -> Result<bool> {
        if matches!(relation, Relation::Size | Relation::Empty) {
            let Some(wanted) = self.single(right, current).await? else { return Ok(false) };
            return self.has_size(left, relation, &wanted, current).await;
        }
        let Some(members) = self.sequence(right, current).await? else { return Ok(false) };
        let values = match relation {
            Relation::In => Some(self.operand(left, current).await?),
            _ => self.sequence(left, current).await?,
        };
        let Some(values) = values else { return Ok(false) };
        if relation != Relation::SubsetOf {
            let have_any_in_common = self.compare_any(&values, Comparison::Equal, &members).await?;
            return Ok(have_any_in_common != (relation == Relation::NoneOf));
        }
        for value in values {
            if !self.compare_any(&[value], Comparison::Equal, &members).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// `wanted` is the number behind `size`, or the boolean behind `empty`.
    async fn has_size(
        &mut self,
        subject: &Operand,
        relation: Relation,
        wanted: &[u8],
        current: &Bytes,
    ) -> Result<bool> {
        let is_wanted = |size: usize| match relation {
            Relation::Empty => wanted == [if size == 0 { tag::TRUE } else { tag::FALSE }],
            _ => Number::unpack(wanted).is_some_and(|it| it.as_f64() as i64 == size as i64),
        };
        let values = self.operand(subject, current).await?;
        if subject.is_list() {
            return Ok(is_wanted(values.len()));
        }
        for value in &values {
            if self.size(value).await?.is_some_and(is_wanted) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn compare_any(
        &mut self,
        lefts: &[Bytes],
        comparison: Comparison,
        rights: &[Bytes],
    ) -> Result<bool> {
        for left in lefts {
            for right in rights {
                self.spend(0).await?;
                if self
                    .order(left, right, comparison)
                    .await?
                    .is_some_and(|it| admits(comparison, it))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Only numbers and strings have an order. Other values are equal or not comparable.
    async fn order(
        &mut self,
        left: &Bytes,
        right: &Bytes,
        comparison: Comparison,
    ) -> Result<Option<Ordering>> {
        if let Some((left, right)) = Number::unpack(left).zip(Number::unpack(right)) {
            return Ok(left.compare(right));
        }
        let kind = Kind::of(left);
        let is_ordered = kind == Kind::String && comparison != Comparison::Equal;
        if kind != Kind::of(right) || !is_ordered && stored::len(left) != stored::len(right) {
            return Ok(None);
        }
        let left = self.load(left).await?;
        let right = self.load(right).await?;
        if kind == Kind::String {
            return Ok(Some(packed::contents(&left).cmp(packed::contents(&right))));
        }
        let is_same = |left: Number, right| left.compare(right) == Some(Ordering::Equal);
        Ok(ValueRef(&left).means(ValueRef(&right), is_same).then_some(Ordering::Equal))
    }

    async fn matches_any(&mut self, subjects: &[Bytes], pattern: &Regex) -> Result<bool> {
        for subject in subjects.iter().filter(is_string) {
            if pattern.is_match(packed::contents(&self.load(subject).await?)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A pattern that is invalid matches nothing.
    pub(super) async fn matches_any_pattern(
        &mut self,
        subjects: &[Bytes],
        patterns: &[Bytes],
        is_whole: bool,
    ) -> Result<bool> {
        for text in patterns.iter().filter(is_string) {
            let text = self.load(text).await?;
            if let Some(pattern) = self.compiled(text, is_whole).await?
                && self.matches_any(subjects, &pattern).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn compiled(&mut self, text: Bytes, is_whole: bool) -> Result<Option<Arc<Regex>>> {
        let key = (text, is_whole);
        if let Some(pattern) = self.patterns.get(&key) {
            return Ok(pattern.clone());
        }
        self.spend(COMPILE_BYTES).await?;
        // One compilation can take a whole turn.
        give_way().await;
        let text = packed::contents(&key.0);
        let pattern = match is_whole {
            true => compile_pattern(&[br"\A(?:", text, br")\z"].concat()),
            false => compile_pattern(text),
        };
        let pattern = pattern.ok().map(Arc::new);
        if self.patterns.len() == PATTERNS_MAX {
            self.patterns.clear();
        }
        self.patterns.insert(key, pattern.clone());
        Ok(pattern)
    }

    /// Returns the packed form of a stored value.
    pub(super) async fn load(&mut self, value: &Bytes) -> Result<Bytes> {
        let packed = match is_self_contained(value) {
            true => value.clone(),
            false => stored::load(self.reader, value).await?.0.into(),
        };
        self.spend(packed.len()).await?;
        Ok(packed)
    }
}

fn is_string(value: &&Bytes) -> bool {
    Kind::of(value) == Kind::String
}

fn admits(comparison: Comparison, order: Ordering) -> bool {
    match comparison {
        Comparison::Equal => order.is_eq(),
        Comparison::Less => order.is_lt(),
        Comparison::LessOrEqual => order.is_le(),
        Comparison::Greater => order.is_gt(),
        Comparison::GreaterOrEqual => order.is_ge(),
    }
}
