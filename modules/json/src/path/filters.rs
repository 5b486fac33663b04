//! The parser of filters.
//!
//! ```text
//! filter  = all ("||" all)*
//! all     = test ("&&" test)*
//! test    = "!" test | "(" filter ")" | sum [(symbol | word) sum]
//! symbol  = "==" | "!=" | "<" | "<=" | ">" | ">=" | "=~"
//! word    = "in" | "nin" | "subsetof" | "anyof" | "noneof" | "size" | "sizeof" | "empty"
//! ```

use ferrokit_module::Result;
use regex::bytes::{Regex, RegexBuilder};

use super::parser::PathParser;
use super::{Comparison, Filter, Operand, Relation};
use crate::limits::{FILTER_DEPTH_MAX, PATH_BYTES_MAX, PATTERN_BYTES_MAX, PATTERNS_MAX};
use crate::refusals::{self, FILTER_TOO_DEEP, TOO_MANY_PATTERNS};
use crate::value::as_text;
use crate::value::packed::{self, tag};

/// An operator stands before those that it begins with.
const COMPARISONS: [(&[u8], Comparison); 5] = [
    (b"==", Comparison::Equal),
    (b"<=", Comparison::LessOrEqual),
    (b">=", Comparison::GreaterOrEqual),
    (b"<", Comparison::Less),
    (b">", Comparison::Greater),
];

const RELATIONS: [(&[u8], Relation); 7] = [
    (b"in", Relation::In),
    (b"subsetof", Relation::SubsetOf),
    (b"anyof", Relation::AnyOf),
    (b"noneof", Relation::NoneOf),
    (b"sizeof", Relation::Size),
    (b"size", Relation::Size),
    (b"empty", Relation::Empty),
];

impl PathParser<'_> {
    /// Parses one level deeper. All recursion passes here.
    pub(super) fn nested<T>(&mut self, parse: fn(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err(FILTER_TOO_DEEP);
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    pub(super) fn filter(&mut self) -> Result<Filter> {
        self.joined(b"||", Filter::Any, |parser| parser.joined(b"&&", Filter::All, Self::test))
    }

    fn joined(
        &mut self,
        operator: &[u8],
        join: fn(Vec<Filter>) -> Filter,
        parse: fn(&mut Self) -> Result<Filter>,
    ) -> Result<Filter> {
        let mut filters = vec![parse(self)?];
        while self.take_token(operator) {
            filters.push(parse(self)?);
        }
        Ok(if filters.len() == 1 { filters.remove(0) } else { join(filters) })
    }

    fn test(&mut self) -> Result<Filter> {
        if self.take_token(b"!") {
            return Ok(Filter::Not(Box::new(self.nested(Self::test)?)));
        }
        let left = if self.take_token(b"(") {
            let filter = self.nested(Self::filter)?;
            self.close()?;
            // Only what follows tells `(@.a + 1) * 2 == 4` from `(@.a) && @.b`.
            let Filter::Holds(operand) = filter else { return Ok(filter) };
            self.operand_from(operand)?
        } else {
            self.operand()?
        };
        if self.take_token(b"nin") {
            let is_in = Filter::Relate(left, Relation::In, self.operand()?);
            return Ok(Filter::Not(Box::new(is_in)));
        }
        if let Some((_, relation)) = RELATIONS.into_iter().find(|(word, _)| self.take_token(word)) {
            return Ok(Filter::Relate(left, relation, self.operand()?));
        }
        if self.take_token(b"=~") {
            return self.pattern_test(left);
        }
        if self.take_token(b"!=") {
            let equal = Filter::Compare(left, Comparison::Equal, self.operand()?);
            return Ok(Filter::Not(Box::new(equal)));
        }
        match COMPARISONS.into_iter().find(|(operator, _)| self.take_token(operator)) {
            Some((_, comparison)) => Ok(Filter::Compare(left, comparison, self.operand()?)),
            None if matches!(left, Operand::Literal(_)) => {
                Err(self.refusal("expected a comparison"))
            }
            None => Ok(Filter::Holds(left)),
        }
    }

    fn pattern_test(&mut self, subject: Operand) -> Result<Filter> {
        self.patterns += 1;
        if self.patterns > PATTERNS_MAX {
            return Err(TOO_MANY_PATTERNS);
        }
        match self.operand()? {
            Operand::Literal(pattern) if packed::tag_of(&pattern) == tag::STRING => {
                Ok(Filter::Matches(subject, compile_pattern(packed::contents(&pattern))?))
            }
            pattern => Ok(Filter::MatchesOperand(subject, pattern)),
        }
    }
}

/// Compiles a regular expression. It matches in linear time.
pub(crate) fn compile_pattern(pattern: &[u8]) -> Result<Regex> {
    if pattern.len() > PATH_BYTES_MAX {
        return Err(refusals::invalid_pattern("it is too long"));
    }
    let mut builder = RegexBuilder::new(as_text(pattern));
    builder.size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX);
    builder.build().map_err(|error| {
        // The lines before the last one repeat the pattern.
        let error = error.to_string();
        let why = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        refusals::invalid_pattern(why)
    })
}
