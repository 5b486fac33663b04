//! The parser of paths.
//!
//! ```text
//! path     = "$" segment* | "." | [name | "*"] segment* | sum
//! segment  = ("." | "..") (name | "*") | ["." | ".."] "[" selector ("," selector)* "]"
//! selector = string | "*" | integer | [integer] ":" [integer] [":" [integer]] | "?" filter
//! ```

use bytes::Bytes;
use ferrokit_module::{Refusal, Result, shown};

use super::{Operand, Path, Query, Segment, Selector, Step};
use crate::limits::PATH_BYTES_MAX;
use crate::refusals::{self, PATH_TOO_LONG};
use crate::value::{Fault, Scanner};

#[derive(Default)]
pub(super) struct PathParser<'t> {
    pub(super) scanner: Scanner<'t>,
    /// The filters, parentheses and negations around the position.
    pub(super) depth: usize,
    pub(super) is_in_filter: bool,
    is_legacy: bool,
    pub(super) patterns: usize,
    pub(super) methods: usize,
    pub(super) absolute_operands: usize,
}

pub(super) fn parse(text: &[u8]) -> Result<Path> {
    if text.len() > PATH_BYTES_MAX {
        return Err(PATH_TOO_LONG);
    }
    // A legacy name may begin with a dollar sign.
    let is_legacy = !matches!(text, [b'$'] | [b'$', b'.' | b'[' | b'~', ..]);
    let mut parser = PathParser::new(text, is_legacy);
    let text = str::from_utf8(text).map_err(|_| parser.refusal("expected UTF-8"))?;
    if matches!(text.as_bytes(), [b'-' | b'+', b'$', b'.' | b'[', ..]) {
        return parse_expression(text);
    }
    let query = parser.query();
    match query {
        Ok(query) if parser.scanner.peek().is_none() => {
            Ok(Path { text: text.into(), is_legacy, query, projection: None })
        }
        _ if text.contains('$') && !text.starts_with(['.', '[']) => parse_expression(text),
        _ => query.and(Err(parser.refusal("expected `.` or `[`"))),
    }
}

/// Parses a path that is not just a way to values, or has parentheses around it.
fn parse_expression(text: &str) -> Result<Path> {
    let mut parser = PathParser::new(text.as_bytes(), false);
    let operand = parser.operand()?;
    if parser.scanner.peek().is_some() {
        return Err(parser.refusal("expected `.`, `[` or an operator"));
    }
    let (query, projection) = match operand {
        Operand::Absolute(_, query) => (query, None),
        computed => (Query::default(), Some(Box::new(computed))),
    };
    Ok(Path { text: text.into(), is_legacy: false, query, projection })
}

impl Query {
    fn push(&mut self, descends: bool, selector: Selector) {
        match selector {
            Selector::Child(step) if !descends && self.segments.is_empty() => self.steps.push(step),
            selector => self.segments.push(Segment { descends, selectors: vec![selector] }),
        }
    }
}

impl<'t> PathParser<'t> {
    fn new(text: &'t [u8], is_legacy: bool) -> Self {
        Self { scanner: Scanner::new(text), is_legacy, ..Self::default() }
    }

    /// Reads a path from its start, as far as it only selects.
    fn query(&mut self) -> Result<Query> {
        let mut query = Query::default();
        if !self.is_legacy || self.scanner.text == b"." {
            self.scanner.position = 1;
        } else if !matches!(self.scanner.peek(), Some(b'.' | b'[')) {
            query.push(false, self.shorthand()?);
        }
        self.segments(&mut query)?;
        Ok(query)
    }

    pub(super) fn segments(&mut self, query: &mut Query) -> Result<()> {
        loop {
            if self.scanner.peek() == Some(b'.') && self.is_at_call(1) {
                return Ok(());
            }
            let descends = self.scanner.take(b"..");
            let has_dot = descends || self.scanner.take(b".");
            if self.scanner.take(b"[") {
                self.brackets(descends, query)?;
            } else if has_dot {
                query.push(descends, self.shorthand()?);
            } else {
                return Ok(());
            }
        }
    }

    /// Reads what follows a dot.
    fn shorthand(&mut self) -> Result<Selector> {
        let is_nested = self.depth > 0;
        let name = self.scanner.take_while(|byte| match byte {
            ..=b' ' | b'.' | b'[' | b']' | b'(' | b')' => false,
            b'=' | b'!' | b'<' | b'>' | b'&' | b'|' | b',' => !is_nested,
            _ => true,
        });
        match name {
            b"" => Err(self.refusal("expected a name")),
            b"*" => Ok(Selector::Wildcard),
            _ => Ok(Selector::Child(Step::Name(Bytes::copy_from_slice(name)))),
        }
    }

    fn brackets(&mut self, descends: bool, query: &mut Query) -> Result<()> {
        let first = self.selector()?;
        if self.take_token(b"]") {
            query.push(descends, first);
            return Ok(());
        }
        let mut selectors = vec![first];
        while self.take_token(b",") {
            selectors.push(self.selector()?);
        }
        if !self.take_token(b"]") {
            return Err(self.refusal("expected `,` or `]`"));
        }
        query.segments.push(Segment { descends, selectors });
        Ok(())
    }

    fn selector(&mut self) -> Result<Selector> {
        if self.take_token(b"*") {
            return Ok(Selector::Wildcard);
        }
        if self.take_token(b"?") {
            let was_in_filter = std::mem::replace(&mut self.is_in_filter, true);
            let filter = self.nested(Self::filter);
            self.is_in_filter = was_in_filter;
            return filter.map(Selector::Filter);
        }
        if let Some(name) = self.string()? {
            return Ok(Selector::Child(Step::Name(name.into())));
        }
        let start = self.integer()?;
        if !self.take_token(b":") {
            let index = start.ok_or_else(|| self.refusal("expected a selector"))?;
            return Ok(Selector::Child(Step::Index(index)));
        }
        let end = self.integer()?;
        let step = if self.take_token(b":") { self.integer()? } else { None };
        Ok(Selector::Slice { start, end, step: step.unwrap_or(1) })
    }

    /// Reads a string in single or double quotes, if one comes next.
    pub(super) fn string(&mut self) -> Result<Option<Vec<u8>>> {
        let Some(quote @ (b'"' | b'\'')) = self.scanner.peek() else { return Ok(None) };
        let string = self.scanner.string(quote).map_err(|fault| self.refusal(fault))?;
        Ok(Some(string.into_owned()))
    }

    /// Reads an integer, if one comes next. One beyond 64 bits lies outside of any array anyway.
    fn integer(&mut self) -> Result<Option<i64>> {
        let is_negative = self.take_token(b"-");
        let digits = self.scanner.take_while(|byte| byte.is_ascii_digit());
        if digits.is_empty() {
            return if is_negative { Err(self.refusal("expected a digit")) } else { Ok(None) };
        }
        let append =
            |high: i64, low: &u8| high.saturating_mul(10).saturating_add((low - b'0').into());
        let magnitude = digits.iter().fold(0, append);
        Ok(Some(if is_negative { -magnitude } else { magnitude }))
    }

    /// Passes white space, and then these bytes if they come next.
    pub(super) fn take_token(&mut self, token: &[u8]) -> bool {
        self.scanner.skip_spaces();
        self.scanner.take(token)
    }

    #[cold]
    pub(super) fn refusal(&self, fault: Fault) -> Refusal {
        let position = self.scanner.position + 1;
        let path = shown(self.scanner.text);
        refusals::path_syntax(position, path, fault)
    }
}
