//! The parser of operands: paths, values, arithmetic and functions.
//!
//! ```text
//! sum     = product (("+" | "-") product)*
//! product = signed (("*" | "/" | "%") signed)*
//! signed  = ("+" | "-") signed | primary ("." name arguments)* ["~"]
//! primary = ("@" | "$") segment* | "(" sum ")" | name arguments | string | json
//! arguments = "(" [sum ("," sum)*] ")"
//! ```

use ferrokit_module::Result;

use super::parser::PathParser;
use super::{Function, Operand, Operator, Query};
use crate::limits::METHODS_MAX;
use crate::refusals::TOO_MANY_METHODS;
use crate::value::Parser;
use crate::value::packed::{self, tag};

const SUMS: &[(&[u8], Operator)] = &[(b"+", Operator::Add), (b"-", Operator::Subtract)];
const PRODUCTS: &[(&[u8], Operator)] =
    &[(b"*", Operator::Multiply), (b"/", Operator::Divide), (b"%", Operator::Remainder)];

const FUNCTIONS: [(&str, Function); 19] = [
    ("abs", Function::Abs),
    ("append", Function::Append),
    ("avg", Function::Average),
    ("ceiling", Function::Ceiling),
    ("concat", Function::Concat),
    ("count", Function::Count),
    ("first", Function::First),
    ("floor", Function::Floor),
    ("index", Function::Index),
    ("keys", Function::Keys),
    ("last", Function::Last),
    ("length", Function::Length),
    ("match", Function::Match),
    ("max", Function::Max),
    ("min", Function::Min),
    ("search", Function::Search),
    ("stddev", Function::Deviation),
    ("sum", Function::Sum),
    ("value", Function::Value),
];

impl PathParser<'_> {
    pub(super) fn operand(&mut self) -> Result<Operand> {
        let first = self.signed()?;
        self.sum_from(first)
    }

    /// Reads the rest of an operand that has begun with parentheses.
    pub(super) fn operand_from(&mut self, primary: Operand) -> Result<Operand> {
        let first = self.methods(primary)?;
        self.sum_from(first)
    }

    /// Whether a name and an opening parenthesis come next.
    pub(super) fn is_at_call(&self, distance: usize) -> bool {
        let rest = self.scanner.rest().get(distance..).unwrap_or_default();
        let len = rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        len > 0 && rest.get(len) == Some(&b'(')
    }

    fn sum_from(&mut self, first: Operand) -> Result<Operand> {
        let product = self.chain(first, PRODUCTS, Self::signed)?;
        self.chain(product, SUMS, |parser| {
            let first = parser.signed()?;
            parser.chain(first, PRODUCTS, Self::signed)
        })
    }

    /// Reads operators of one precedence. They form a list, so that a long sum is not deep.
    fn chain(
        &mut self,
        first: Operand,
        operators: &[(&[u8], Operator)],
        parse: fn(&mut Self) -> Result<Operand>,
    ) -> Result<Operand> {
        let mut rest = Vec::new();
        while let Some((_, operator)) = operators.iter().find(|(sign, _)| self.take_token(sign)) {
            rest.push((*operator, parse(self)?));
        }
        Ok(if rest.is_empty() { first } else { Operand::Arithmetic(Box::new(first), rest) })
    }

    fn signed(&mut self) -> Result<Operand> {
        self.scanner.skip_spaces();
        let function = match self.scanner.rest() {
            [b'-', b'0'..=b'9', ..] => None,
            [b'-', ..] => Some(Function::Minus),
            [b'+', ..] => Some(Function::Plus),
            _ => None,
        };
        let Some(function) = function else {
            let primary = self.primary()?;
            return self.methods(primary);
        };
        self.scanner.position += 1;
        Ok(Operand::Call(function, vec![self.nested(Self::signed)?]))
    }

    fn methods(&mut self, mut receiver: Operand) -> Result<Operand> {
        while self.scanner.peek() == Some(b'.') && self.is_at_call(1) {
            self.methods += 1;
            if self.methods > METHODS_MAX {
                return Err(TOO_MANY_METHODS);
            }
            self.scanner.position += 1;
            receiver = self.call(vec![receiver])?;
        }
        if receiver.query().is_some() && self.scanner.take(b"~") {
            return Ok(Operand::Call(Function::Keys, vec![receiver]));
        }
        Ok(receiver)
    }

    fn primary(&mut self) -> Result<Operand> {
        let mut query = Query::default();
        if self.is_in_filter && self.scanner.take(b"@") {
            self.segments(&mut query)?;
            return Ok(Operand::Relative(query));
        }
        if self.scanner.take(b"$") {
            self.segments(&mut query)?;
            self.absolute_operands += 1;
            return Ok(Operand::Absolute(self.absolute_operands, query));
        }
        if self.scanner.take(b"(") {
            let operand = self.nested(Self::operand)?;
            return self.close().map(|()| operand);
        }
        if self.is_at_call(0) {
            return self.call(Vec::new());
        }
        if let Some(string) = self.string()? {
            return Ok(Operand::Literal(packed::assemble(tag::STRING, &[&string]).into()));
        }
        let mut parser = Parser::new(self.scanner.rest(), None);
        parser.advance(usize::MAX).map_err(|_| self.refusal("expected a path or a value"))?;
        let (value, len) = parser.finish_prefix();
        self.scanner.position += len;
        Ok(Operand::literal(&value))
    }

    /// Reads the name of a function, and the arguments that follow these.
    fn call(&mut self, mut arguments: Vec<Operand>) -> Result<Operand> {
        let name = self.scanner.take_while(|byte| byte.is_ascii_alphabetic());
        let known = FUNCTIONS.iter().find(|(it, _)| it.as_bytes() == name);
        let (_, function) = known.ok_or_else(|| self.refusal("unknown function"))?;
        self.scanner.take(b"(");
        if !self.take_token(b")") {
            arguments.push(self.nested(Self::operand)?);
            while self.take_token(b",") {
                arguments.push(self.nested(Self::operand)?);
            }
            self.close()?;
        }
        Ok(Operand::Call(*function, arguments))
    }

    pub(super) fn close(&mut self) -> Result<()> {
        if self.take_token(b")") { Ok(()) } else { Err(self.refusal("expected `)`")) }
    }
}
