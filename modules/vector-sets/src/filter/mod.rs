//! [`Filter`]: a condition on the attributes of elements.

mod scanner;
mod value;

use std::borrow::Cow;

use ferrokit_module::{Refusal, Result, shown};

use self::scanner::Scanner;
use self::value::{Operator, Value};
use crate::refusals;

/// The deepest nesting of parentheses, negations and powers.
const MAX_DEPTH: usize = 64;
/// The most operators. It bounds the depth of a chain such as `1 + 1 + 1`.
const MAX_OPERATORS: usize = 512;

/// Longer spellings come before their prefixes.
const OPERATORS: [(&[u8], Operator); 17] = [
    (b"or", Operator::Or),
    (b"||", Operator::Or),
    (b"and", Operator::And),
    (b"&&", Operator::And),
    (b"==", Operator::Equal),
    (b"!=", Operator::Unequal),
    (b"<=", Operator::LessOrEqual),
    (b"<", Operator::Less),
    (b">=", Operator::GreaterOrEqual),
    (b">", Operator::Greater),
    (b"in", Operator::In),
    (b"+", Operator::Add),
    (b"-", Operator::Subtract),
    (b"**", Operator::Power),
    (b"*", Operator::Multiply),
    (b"/", Operator::Divide),
    (b"%", Operator::Remainder),
];

/// An expression such as `.year >= 1980 and .genre in ["drama", "comedy"]`.
#[derive(Clone, Debug)]
pub struct Filter {
    expression: Expression,
    text_len: usize,
}

#[derive(Clone, Debug)]
enum Expression {
    Literal(Value<'static>),
    Member(Box<[u8]>),
    Not(Box<Expression>),
    Operation(Operator, Box<[Expression; 2]>),
}

impl Filter {
    /// Parses an expression.
    ///
    /// # Errors
    /// Its syntax is wrong, or it has more than 64 levels or 512 operators.
    pub fn parse(text: impl AsRef<[u8]>) -> Result<Self> {
        let text = text.as_ref();
        let mut parser = Parser { scanner: Scanner(text), operators: 0 };
        let expression = parser.expression(0, 0)?;
        if parser.scanner.peek().is_some() {
            return Err(syntax_error(parser.scanner.0));
        }
        Ok(Self { expression, text_len: text.len() })
    }

    /// Whether attributes pass. They do not if they are empty, or lack any member that the
    /// expression names.
    pub fn accepts(&self, attributes: &[u8]) -> bool {
        !attributes.is_empty() && self.expression.value(attributes).is_some_and(|it| it.is_true())
    }

    /// What it costs, as a multiple of a short filter.
    pub(crate) fn weight(&self) -> usize {
        1 + self.text_len / 128
    }
}

impl Expression {
    fn value<'a>(&'a self, attributes: &'a [u8]) -> Option<Cow<'a, Value<'a>>> {
        Some(Cow::Owned(match self {
            Self::Literal(value) => return Some(Cow::Borrowed(value)),
            Self::Member(name) => Scanner(attributes).member(name)?,
            Self::Not(operand) => (!operand.value(attributes)?.is_true()).into(),
            Self::Operation(operator, operands) => {
                operator.apply(&*operands[0].value(attributes)?, &*operands[1].value(attributes)?)
            }
        }))
    }
}

struct Parser<'t> {
    scanner: Scanner<'t>,
    operators: usize,
}

impl Parser<'_> {
    /// Operands with operators of at least this precedence between them.
    fn expression(&mut self, precedence: u8, depth: usize) -> Result<Expression> {
        let mut left = self.operand(depth)?;
        while let Some(operator) = self.operator(precedence) {
            self.operators += 1;
            if self.operators > MAX_OPERATORS {
                return Err(refusals::LONG_FILTER);
            }
            // Only a power groups from the right.
            let right = match operator {
                Operator::Power => self.expression(operator.precedence(), depth + 1)?,
                _ => self.expression(operator.precedence() + 1, depth)?,
            };
            left = Expression::Operation(operator, Box::new([left, right]));
        }
        Ok(left)
    }

    fn operator(&mut self, precedence: u8) -> Option<Operator> {
        self.scanner.peek()?;
        let &(text, operator) = OPERATORS.iter().find(|it| self.scanner.0.starts_with(it.0))?;
        (operator.precedence() >= precedence && self.scanner.take(text)).then_some(operator)
    }

    fn operand(&mut self, depth: usize) -> Result<Expression> {
        if depth > MAX_DEPTH {
            return Err(refusals::DEEP_FILTER);
        }
        self.scanner.peek();
        let start = self.scanner.0;
        let operand = if self.scanner.take(b"!") || self.scanner.take(b"not") {
            Some(Expression::Not(Box::new(self.operand(depth + 1)?)))
        } else if self.scanner.take(b"(") {
            let inner = self.expression(0, depth + 1)?;
            self.scanner.take(b")").then_some(inner)
        } else if self.scanner.take(b".") {
            let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
            let name = self.scanner.take_while(is_name);
            (!name.is_empty()).then(|| Expression::Member(name.into()))
        } else {
            self.scanner.literal(false).map(|value| Expression::Literal(into_owned(value)))
        };
        operand.ok_or_else(|| syntax_error(start))
    }
}

fn into_owned(value: Value<'_>) -> Value<'static> {
    match value {
        Value::Null => Value::Null,
        Value::Number(number) => Value::Number(number),
        Value::Text(text) => Value::Text(text.into_owned().into()),
        Value::List(elements) => Value::List(elements.into_iter().map(into_owned).collect()),
    }
}

fn syntax_error(rest: &[u8]) -> Refusal {
    refusals::filter_syntax(shown(rest))
}

/// For fuzzing: parses what is before the first zero byte, and tries it on what is behind.
pub fn fuzz_filter(input: &[u8]) {
    let mut parts = input.splitn(2, |&byte| byte == 0);
    let text = parts.next().unwrap_or_default();
    let attributes = parts.next().unwrap_or_default();
    for text in [text, b".a in .b"] {
        if let Ok(filter) = Filter::parse(text) {
            filter.accepts(attributes);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ATTRIBUTES: &[u8] = br#"{"o": {"n": [1, "}"]}, "n": 5, "s": "abc", "t": true, "z": null,
        "l": [1, "x", [7], 2.5], "digits": "12", "e": "", "a-b": 1, "u": "\u00e9\ud83d\ude00\""}"#;

    fn accepts(text: &str) -> bool {
        Filter::parse(text).unwrap_or_else(|error| panic!("{text}: {error}")).accepts(ATTRIBUTES)
    }

    #[test]
    fn expressions_that_hold() {
        let texts = r#".n == 5; .n == "5"; .digits + 1 == 13; .s; .t == true; .z == null; .z != 1
            2.5 in .l; "1" in .l; "b" in .s; .n in [-1, 5,]; not (.n == 4); !0 + 1 == 2; .n -1 == 4
            .a-b == 1; -2 ** 2 == 4; 2 ** 3 ** 2 == 512; 7.5 % 2 == 1.5; 1e-2 == 0.01; 8 / 2 / 2 == 2
            1 + 2 * 3 == 7; 1 + 1 in [2]; 1 or 0 and 0; 1 && 1 || 0; .u == 'é😀"'; .n <= 5; 1 < 2 == 1"#;
        for text in texts.split([';', '\n']) {
            assert!(accepts(text), "{text}");
        }
    }

    #[test]
    fn expressions_that_do_not_hold() {
        let texts = r#"0; .e; .z; .z == 0; .o or 1; 1 or .missing; not .missing; .digits == "12.0"
            7 in .l; "d" in .s; .n in []; .n in 5; not .n == 4; .n-1 == 4; .s > "abb"; .n > 5"#;
        for text in texts.split([';', '\n']) {
            assert!(!accepts(text), "{text}");
        }
        assert!(!Filter::parse("1").unwrap().accepts(b""));
    }

    #[test]
    fn bad_and_excessive_expressions_are_refused() {
        for text in r#";.n = 5;(1;1);1 1;1 +;foo;"abc;.;();[[1]];[1 2];-.n;.o.n"#.split(';') {
            let error = Filter::parse(text).unwrap_err().to_string();
            assert!(error.starts_with("ERR syntax error in FILTER expression near:"), "{text}");
        }
        for part in ["(", "!", "2 ** ", "1 + "] {
            let error = Filter::parse(part.repeat(100_000) + "1").unwrap_err().to_string();
            assert!(error.contains("has more than"), "{part}");
        }
        assert!(accepts(&("1 + ".repeat(MAX_OPERATORS) + "1")));
        let deep = format!(r#"{{"a": {}{}, "b": 1}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert!(Filter::parse(".b").unwrap().accepts(deep.as_bytes()));
    }

    proptest! {
        #[test]
        fn no_text_panics(parts in prop::collection::vec(prop::sample::select(PARTS), 0..24)) {
            fuzz_filter(parts.concat().as_bytes());
            fuzz_filter(format!("\0{{\"a\":{}", parts.concat()).as_bytes());
        }
    }

    const PARTS: &[&str] = &[
        ".a", "(", ")", "[", "]", "{", "}", ",", ":", "\"", "'", "\\", "\\u", "d83d", "1", "-",
        "e", " in ", "**", "!", "null", "\"b\"", "\0", "é",
    ];
}
