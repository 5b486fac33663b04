//! Evaluates the functions and the arithmetic of a path.
//!
//! What cannot be evaluated, such as the sum of a string, has no value. That is never an error.

use bytes::Bytes;
use ferrokit_module::Result;

use super::{Node, Selection, numbers};
use crate::limits::{DOCUMENT_BYTES_MAX, MATCHES_MAX};
use crate::path::{Function, Operand, Operator, Step, resolve_index};
use crate::refusals::{TOO_LARGE, TOO_MANY_MATCHES};
use crate::stored::{self, objects};
use crate::value::packed::{self, Pairs, tag};
use crate::value::{Kind, Number, as_text};

impl Selection<'_, '_> {
    pub(super) async fn calculate(
        &mut self,
        first: &Operand,
        rest: &[(Operator, Operand)],
        current: &Bytes,
    ) -> Result<Vec<Bytes>> {
        let mut result = self.number(first, current).await?;
        for (operator, operand) in rest {
            let Some(left) = result else { break };
            let right = self.number(operand, current).await?;
            result = right.and_then(|right| numbers::calculate(left, *operator, right));
        }
        Ok(Vec::from_iter(result.map(of_number)))
    }

    pub(super) async fn call(
        &mut self,
        function: Function,
        arguments: &[Operand],
        current: &Bytes,
    ) -> Result<Vec<Bytes>> {
        let value = match (function, arguments) {
            (Function::Keys, [objects]) => return self.keys(objects, current).await,
            (Function::Append, [array, added @ ..]) if !added.is_empty() => {
                return Ok(self.append(array, added, current).await?.unwrap_or_default());
            }
            (Function::Concat, [_, ..]) => self.concat(arguments, current).await?,
            (Function::Match | Function::Search, [subject, pattern]) => {
                let subjects = self.operand(subject, current).await?;
                let patterns = self.operand(pattern, current).await?;
                let is_whole = function == Function::Match;
                let is_match = self.matches_any_pattern(&subjects, &patterns, is_whole).await?;
                Some(Bytes::from_static(if is_match { &[tag::TRUE] } else { &[tag::FALSE] }))
            }
            (Function::Index, [array, index]) => match self.number(index, current).await? {
                Some(index) => self.element(array, index.as_f64() as i64, current).await?,
                None => None,
            },
            (Function::First, [array]) => self.element(array, 0, current).await?,
            (Function::Last, [array]) => self.element(array, -1, current).await?,
            (Function::Value, [nodes]) => self.single(nodes, current).await?,
            (_, [argument]) => self.measure(function, argument, current).await?.map(of_number),
            _ => None,
        };
        Ok(Vec::from_iter(value))
    }

    /// The functions that make a number of one argument.
    async fn measure(
        &mut self,
        function: Function,
        argument: &Operand,
        current: &Bytes,
    ) -> Result<Option<Number>> {
        let integer = |count: usize| Number::Integer(count as i64);
        Ok(match function {
            Function::Count => Some(integer(self.operand(argument, current).await?.len())),
            Function::Length => match &self.operand(argument, current).await?[..] {
                values if argument.is_list() => Some(integer(values.len())),
                [value] => self.size(value).await?.map(integer),
                _ => None,
            },
            Function::Min
            | Function::Max
            | Function::Sum
            | Function::Average
            | Function::Deviation => {
                let elements = self.sequence(argument, current).await?.unwrap_or_default();
                let all: Option<Vec<_>> = elements.iter().map(|it| Number::unpack(it)).collect();
                all.and_then(|all| numbers::aggregate(function, &all))
            }
            _ => self.number(argument, current).await?.and_then(|it| numbers::map(function, it)),
        })
    }

    /// The characters of a string, the elements of an array or the members of an object.
    pub(super) async fn size(&mut self, value: &Bytes) -> Result<Option<usize>> {
        Ok(match Kind::of(value) {
            Kind::String => {
                Some(as_text(packed::contents(&self.load(value).await?)).chars().count())
            }
            Kind::Array | Kind::Object => Some(stored::len(value)),
            _ => None,
        })
    }

    /// The value of an operand that has exactly one.
    pub(super) async fn single(
        &mut self,
        operand: &Operand,
        current: &Bytes,
    ) -> Result<Option<Bytes>> {
        let mut values = self.operand(operand, current).await?;
        Ok(values.pop().filter(|_| values.is_empty()))
    }

    async fn number(&mut self, operand: &Operand, current: &Bytes) -> Result<Option<Number>> {
        Ok(self.single(operand, current).await?.and_then(|value| Number::unpack(&value)))
    }

    /// The elements of the one array that an operand selects. An operand that can have several
    /// values otherwise stands for these.
    pub(super) async fn sequence(
        &mut self,
        operand: &Operand,
        current: &Bytes,
    ) -> Result<Option<Vec<Bytes>>> {
        let values = self.operand(operand, current).await?;
        let Some(array) = only_array(operand, &values) else {
            return Ok(operand.is_plural().then_some(values));
        };
        let mut elements = Vec::new();
        self.children(&Node { value: array.clone(), trail: None }, |_| true, &mut elements).await?;
        Ok(Some(elements.into_iter().map(|node| node.value).collect()))
    }

    /// One element of the [`sequence`](Self::sequence). It reads no other part of a long array.
    async fn element(
        &mut self,
        operand: &Operand,
        index: i64,
        current: &Bytes,
    ) -> Result<Option<Bytes>> {
        let values = self.operand(operand, current).await?;
        let Some(array) = only_array(operand, &values) else {
            let index = resolve_index(index, values.len()).filter(|_| operand.is_plural());
            return Ok(index.map(|index| values[index].clone()));
        };
        let array = Node { value: array.clone(), trail: None };
        Ok(self.child(&array, &Step::Index(index)).await?.map(|node| node.value))
    }

    async fn keys(&mut self, operand: &Operand, current: &Bytes) -> Result<Vec<Bytes>> {
        let mut keys = Vec::new();
        for value in self.operand(operand, current).await? {
            if Kind::of(&value) != Kind::Object {
                continue;
            }
            for (name, _) in Pairs(&objects::members(self.reader, &value).await?) {
                if keys.len() == MATCHES_MAX {
                    return Err(TOO_MANY_MATCHES);
                }
                keys.push(packed::assemble(tag::STRING, &[name]).into());
                self.spend(name.len()).await?;
            }
            self.spend(value.len()).await?;
        }
        Ok(keys)
    }

    async fn append(
        &mut self,
        array: &Operand,
        added: &[Operand],
        current: &Bytes,
    ) -> Result<Option<Vec<Bytes>>> {
        let Some(mut elements) = self.sequence(array, current).await? else { return Ok(None) };
        for operand in added {
            let values = self.operand(operand, current).await?;
            match &values[..] {
                [] => return Ok(None),
                [value] if !operand.is_list() => elements.push(value.clone()),
                _ => elements.push(self.join(tag::ARRAY, &values, |value| value).await?),
            }
        }
        Ok(Some(elements))
    }

    async fn concat(&mut self, arguments: &[Operand], current: &Bytes) -> Result<Option<Bytes>> {
        let mut strings = Vec::new();
        for argument in arguments {
            match self.single(argument, current).await? {
                Some(string) if Kind::of(&string) == Kind::String => strings.push(string),
                _ => return Ok(None),
            }
        }
        self.join(tag::STRING, &strings, packed::contents).await.map(Some)
    }

    /// Makes one packed value of a part of each stored value.
    async fn join(&mut self, tag: u8, values: &[Bytes], part: fn(&[u8]) -> &[u8]) -> Result<Bytes> {
        let mut contents = Vec::new();
        for value in values {
            contents.extend_from_slice(part(&self.load(value).await?));
            if contents.len() > DOCUMENT_BYTES_MAX {
                return Err(TOO_LARGE);
            }
        }
        Ok(packed::assemble(tag, &[&contents]).into())
    }
}

fn only_array<'v>(operand: &Operand, values: &'v [Bytes]) -> Option<&'v Bytes> {
    let [value] = values else { return None };
    (Kind::of(value) == Kind::Array && !operand.is_list()).then_some(value)
}

fn of_number(number: Number) -> Bytes {
    number.packed().into()
}
