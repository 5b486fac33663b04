//! The grammar of expressions, by precedence climbing.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use ferrokit_module::{Refusal, Result};

use super::Operator::{And, Compare, Compute, Or};
use super::{Node, Operator, functions};
use crate::refusals::{self, shown};
use crate::syntax::{Parameters, value_of};
use crate::value::Value;
use crate::words::parse_number;

/// For the recursion of the parser.
const DEPTH_MAX: usize = 64;
/// For the height of the tree, which a chain such as `a + b + c` adds to without recursion.
const HEIGHT_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 64 << 10;
const EXACT_DIGITS: usize = f64::DIGITS as usize;
const POWER: u8 = 6;

/// Each with its precedence. A sign comes before any other that begins it.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 1, Or),
    ("&&", 2, And),
    ("==", 3, Compare(|order| order == Some(Equal))),
    ("!=", 3, Compare(|order| order != Some(Equal))),
    ("<=", 3, Compare(|order| order.is_some_and(Ordering::is_le))),
    (">=", 3, Compare(|order| order.is_some_and(Ordering::is_ge))),
    ("<", 3, Compare(|order| order == Some(Less))),
    (">", 3, Compare(|order| order == Some(Greater))),
    ("+", 4, Compute(|left, right| left + right)),
    ("-", 4, Compute(|left, right| left - right)),
    ("*", 5, Compute(|left, right| left * right)),
    ("/", 5, Compute(|left, right| left / right)),
    ("%", 5, Compute(|left, right| left % right)),
    ("^", POWER, Compute(f64::powf)),
];

pub(super) fn parse(text: &str, parameters: &Parameters) -> Result<Node> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(refusals::long_expression(TEXT_BYTES_MAX));
    }
    let mut parser =
        Parser { rest: text, len: text.len(), parameters, parameter_work: 0, depth: 0 };
    let root = parser.expression(0)?;
    if parser.rest.trim().is_empty() { Ok(root) } else { Err(parser.error()) }
}

struct Parser<'e> {
    rest: &'e str,
    len: usize,
    parameters: &'e Parameters,
    parameter_work: usize,
    depth: usize,
}

/// The value of a parameter. A decimal number counts as one, as it would in the expression. Digits
/// that a number would not keep, such as those of `007` or of a long id, stay a text.
fn constant_of(value: &[u8]) -> Value {
    let digits = value.strip_prefix(b"-").unwrap_or(value);
    let is_decimal = digits.iter().all(|byte| byte.is_ascii_digit() || *byte == b'.');
    let is_padded = matches!(digits, [b'0', b'0'..=b'9', ..]);
    let is_number = is_decimal && !is_padded && digits.len() <= EXACT_DIGITS;
    parse_number(value).filter(|_| is_number).map_or_else(|| value.into(), Value::Number)
}

fn height(node: &Node) -> usize {
    1 + node.children().iter().map(height).max().unwrap_or(0)
}

impl<'e> Parser<'e> {
    /// Reads operands that are joined by operators above a precedence.
    fn expression(&mut self, above: u8) -> Result<Node> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(refusals::DEEP_EXPRESSION);
        }
        let mut left = self.operand()?;
        let mut left_height = height(&left);
        while let Some((_, precedence, operator)) =
            OPERATORS.iter().find(|(sign, precedence, _)| *precedence > above && self.take(sign))
        {
            // A power binds from the right.
            let right = self.expression(precedence - u8::from(*precedence == POWER))?;
            left_height = 1 + left_height.max(height(&right));
            if left_height > HEIGHT_MAX {
                return Err(refusals::DEEP_EXPRESSION);
            }
            left = Node::Binary(*operator, [left, right].into());
        }
        self.depth -= 1;
        Ok(left)
    }

    fn operand(&mut self) -> Result<Node> {
        if self.take("!") {
            Ok(Node::Not(self.expression(POWER)?.into()))
        } else if self.take("-") {
            let operands = [Node::Constant(0.0.into()), self.expression(POWER)?];
            Ok(Node::Binary(Compute(|left, right| left - right), operands.into()))
        } else if self.take("+") {
            self.expression(POWER)
        } else if self.take("(") {
            let inner = self.expression(0)?;
            if self.take(")") { Ok(inner) } else { Err(self.error()) }
        } else if self.take("@") {
            Ok(Node::Property(self.name()?.to_owned()))
        } else if self.take("$") {
            let name = self.name()?;
            let value = value_of(self.parameters, name.as_bytes(), &mut self.parameter_work)?;
            Ok(Node::Constant(constant_of(value)))
        } else if self.rest.starts_with(['"', '\'']) {
            self.string()
        } else if self.rest.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
            self.number()
        } else {
            self.call()
        }
    }

    fn call(&mut self) -> Result<Node> {
        let name = self.name()?.to_ascii_lowercase();
        if !self.take("(") {
            return match &*name {
                "null" => Ok(Node::Constant(Value::Null)),
                "inf" => Ok(Node::Constant(f64::INFINITY.into())),
                _ => Err(refusals::unknown_symbol(shown(name))),
            };
        }
        let mut arguments = Vec::new();
        while !self.take(")") {
            if !arguments.is_empty() && !self.take(",") {
                return Err(self.error());
            }
            arguments.push(self.expression(0)?);
        }
        let wrong_count = || refusals::wrong_function_arity(&name);
        if name == "case" {
            return arguments.try_into().map(Node::Case).map_err(|_| wrong_count());
        }
        let function = functions::named(&name);
        let function = function.ok_or_else(|| refusals::unknown_function(shown(&name)))?;
        if !function.arguments.contains(&arguments.len()) {
            return Err(wrong_count());
        }
        Ok(Node::Call(function, arguments))
    }

    fn string(&mut self) -> Result<Node> {
        let mut characters = self.rest.chars();
        let quote = characters.next();
        let mut text = String::new();
        loop {
            match characters.next() {
                None => return Err(self.error()),
                closing if closing == quote => break,
                Some('\\') => text.extend(characters.next()),
                Some(character) => text.push(character),
            }
        }
        self.rest = characters.as_str();
        Ok(Node::Constant(text.into()))
    }

    fn number(&mut self) -> Result<Node> {
        let mut previous = ' ';
        let digits = self.take_while(|next| {
            let follows_exponent = matches!(std::mem::replace(&mut previous, next), 'e' | 'E');
            matches!(next, '0'..='9' | '.' | 'e' | 'E') || follows_exponent && "+-".contains(next)
        });
        let number = parse_number(digits.as_bytes()).ok_or_else(|| self.error())?;
        Ok(Node::Constant(number.into()))
    }

    fn name(&mut self) -> Result<&'e str> {
        match self.take_while(|next| next.is_alphanumeric() || next == '_') {
            "" => Err(self.error()),
            name => Ok(name),
        }
    }

    fn take_while(&mut self, mut belongs: impl FnMut(char) -> bool) -> &'e str {
        let len = self.rest.find(|next| !belongs(next)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    fn take(&mut self, sign: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(sign).inspect(|rest| self.rest = rest).is_some()
    }

    fn error(&self) -> Refusal {
        refusals::expression_syntax(self.len - self.rest.len(), shown(self.rest))
    }
}
