//! AROP, which computes one value from a range of an array.
//!
//! Redis computes with 80-bit floats and prints 17 digits, so that 0.1 and 0.2 make 0.3. Here the
//! numbers that are written with up to 17 decimals are added exactly, and others as 64-bit floats.

use std::ops::ControlFlow;

use ferrokit_module::Arity::AtLeast;
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::arrays::Indexes;
use ferrokit_redis::decimal::Number;
use ferrokit_redis::score::parse_score;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::context::Context;
use ferrokit_server_core::commands::declaring::Commands;

use super::range_at;

/// The decimals of an exact number, and the digits that are printed.
const DIGITS: u32 = 17;
const ONE: i128 = 10_i128.pow(DIGITS);

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("array", Categories::ARRAY);
    group
        .command("arop", AtLeast(5), aggregate)
        .flags(Flags::READONLY)
        .keys(Keys::at(1, Access::READ))
        .summary("Sums, counts or combines the elements in a range.")
        .arguments(
            "key:key start:integer end:integer operation(sum=SUM|min=MIN|max=MAX|and=AND|or=OR|\
             xor=XOR|value:string=MATCH|used=USED)",
        )
        .complexity("O(log N + M) for M elements in the range; O(log N) with USED")
        .since("8.8.0");
}

/// What a command computes.
#[derive(Clone, Copy)]
enum Operation {
    Numbers(fn(Amount, Amount) -> Amount),
    Bits(fn(i64, i64) -> i64),
    Match,
    Used,
}

const OPERATIONS: [(&str, Operation); 8] = [
    ("sum", Operation::Numbers(Amount::plus)),
    ("min", Operation::Numbers(|a, b| if b.is_below(a) { b } else { a })),
    ("max", Operation::Numbers(|a, b| if a.is_below(b) { b } else { a })),
    ("and", Operation::Bits(|a, b| a & b)),
    ("or", Operation::Bits(|a, b| a | b)),
    ("xor", Operation::Bits(|a, b| a ^ b)),
    ("match", Operation::Match),
    ("used", Operation::Used),
];

async fn aggregate(cx: &mut Context<'_>) -> Outcome {
    let Indexes { start, end } = range_at(cx, 2)?;
    let indexes = Indexes { start: start.min(end), end: start.max(end) };
    let named = OPERATIONS.into_iter().find(|(word, _)| cx.args.is(4, word));
    let (_, operation) = named.ok_or(Refusal::text("ERR unknown operation"))?;
    match (operation, cx.args.len()) {
        (Operation::Numbers(combine), 5) => {
            let result = reduce(cx, indexes, Amount::parse, combine).await?;
            cx.reply.bulk_or_null(result.map(Amount::print).as_ref().map(String::as_bytes));
        }
        (Operation::Bits(combine), 5) => {
            let parse = |value: &[u8]| Amount::parse(value)?.truncated();
            match reduce(cx, indexes, parse, combine).await? {
                Some(bits) => cx.reply.integer(bits),
                None => cx.reply.null(),
            }
        }
        (Operation::Match, 6) => {
            let wanted = cx.args.at(5);
            let parse = |value: &[u8]| (value == wanted).then_some(1);
            let count = reduce(cx, indexes, parse, |a, b| a + b).await?;
            cx.reply.count(count.unwrap_or(0));
        }
        (Operation::Used, 5) => {
            let count = cx.db.array_count_in(cx.args.at(1), indexes).await?;
            cx.reply.count(count);
        }
        (Operation::Match, _) => return Err(Refusal::text("ERR MATCH requires a value argument")),
        _ => return Err(Refusal::wrong_arity(cx.entry.name)),
    }
    Ok(())
}

/// Combines the elements that `parse` accepts. `None` if there are none.
async fn reduce<T: Copy + Send>(
    cx: &mut Context<'_>,
    indexes: Indexes,
    parse: impl Fn(&[u8]) -> Option<T> + Sync,
    combine: fn(T, T) -> T,
) -> Result<Option<T>> {
    let mut result = None;
    let mut add = |_, value: &[u8]| {
        result = result.into_iter().chain(parse(value)).reduce(combine);
        ControlFlow::Continue(())
    };
    cx.db.array_scan(cx.args.at(1), indexes, &mut add).await?;
    Ok(result)
}

#[derive(Debug, Clone, Copy)]
enum Amount {
    /// In units of 10^-17.
    Exact(i128),
    Float(f64),
}

impl Amount {
    fn parse(text: &[u8]) -> Option<Self> {
        let float = parse_score(text)?;
        let decimals = text.split(|byte| *byte == b'.').nth(1).unwrap_or_default();
        let is_plain =
            decimals.len() <= DIGITS as usize && !text.iter().any(u8::is_ascii_alphabetic);
        Some(match Number::parse(text) {
            // Only a float keeps the sign of a zero.
            Some(Number::Fixed(exact)) if is_plain && exact != 0 => Self::Exact(exact),
            _ => Self::Float(float),
        })
    }

    fn as_float(self) -> f64 {
        match self {
            Self::Exact(exact) => (exact / ONE) as f64 + (exact % ONE) as f64 / ONE as f64,
            Self::Float(float) => float,
        }
    }

    fn plus(self, other: Self) -> Self {
        match (self, other) {
            (Self::Exact(a), Self::Exact(b)) if a.checked_add(b).is_some() => Self::Exact(a + b),
            (Self::Float(0.0), exact @ Self::Exact(_))
            | (exact @ Self::Exact(_), Self::Float(0.0)) => exact,
            _ => Self::Float(self.as_float() + other.as_float()),
        }
    }

    fn is_below(self, other: Self) -> bool {
        match (self, other) {
            (Self::Exact(a), Self::Exact(b)) => a < b,
            _ => self.as_float() < other.as_float(),
        }
    }

    /// `None` beyond 64 bits.
    fn truncated(self) -> Option<i64> {
        let whole = match self {
            Self::Exact(exact) => exact / ONE,
            Self::Float(float) => float as i128,
        };
        whole.try_into().ok()
    }

    /// Like C's `%.17g`, but a float has only the digits that identify it.
    fn print(self) -> String {
        let (scientific, shift) = match self {
            Self::Exact(0) => return "0".to_owned(),
            Self::Exact(exact) => (format!("{exact:.16e}"), DIGITS.cast_signed()),
            Self::Float(float) => (format!("{float:e}"), 0),
        };
        let Some((mantissa, exponent)) = scientific.split_once('e') else {
            return scientific.to_ascii_lowercase();
        };
        let exponent = exponent.parse::<i32>().unwrap_or(0) - shift;
        let sign = if mantissa.starts_with('-') { "-" } else { "" };
        let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
        let (zeros, whole_len, suffix) = match exponent {
            -4..0 => (exponent.unsigned_abs() as usize, 1, String::new()),
            0..17 => (0, exponent as usize + 1, String::new()),
            _ => (0, 1, format!("e{exponent:+03}")),
        };
        let digits = format!("{}{digits:0<whole_len$}", "0".repeat(zeros));
        let (whole, fraction) = digits.split_at(whole_len);
        match fraction.trim_end_matches('0') {
            "" => format!("{sign}{whole}{suffix}"),
            fraction => format!("{sign}{whole}.{fraction}{suffix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_printed_as_redis_prints_them() {
        for (numbers, sum) in [
            ("0.1 0 0.2", "0.3"),
            ("1e16 2", "10000000000000002"),
            ("9007199254740993 x", "9007199254740993"),
            ("9223372036854775807", "9.2233720368547758e+18"),
            ("-0", "-0"),
            ("1 -1", "0"),
            ("0.00001", "1e-05"),
            ("-0.00025", "-0.00025"),
            ("0x10 100", "116"),
            ("1e21", "1e+21"),
            ("inf -inf", "nan"),
        ] {
            let amounts = numbers.split(' ').filter_map(|text| Amount::parse(text.as_bytes()));
            assert_eq!(amounts.reduce(Amount::plus).unwrap().print(), sum, "{numbers}");
        }
    }
}
