//! Scores: doubles as Redis 7.2 parses and prints them. No parser here returns NaN.

use std::io::{Cursor, Write};

use crate::integer::{parse_integer, push_integer};

/// Whole numbers up to this magnitude are printed with all their digits.
const INTEGER_MAX: f64 = (1_u64 << 62) as f64;

/// A double holds any whole number of so many digits.
const EXACT_DIGITS: usize = 15;

/// How many digits of a score are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Precision {
    /// The fewest that identify it.
    Shortest,
    /// Up to 17, as by C's `%.17g`. ZSCAN of a large sorted set uses it.
    Full,
}

/// Parses a decimal or hexadecimal number, or an infinity. Refuses spaces, and numbers that are too
/// large or too small for a double.
#[inline]
pub fn parse_score(text: &[u8]) -> Option<f64> {
    parse(text).and_then(|(number, is_in_range)| is_in_range.then_some(number))
}

/// Parses an end of a range of scores. Unlike a score, it may be empty, begin with spaces, and be
/// rounded to zero or to an infinity.
pub fn parse_score_bound(text: &[u8]) -> Option<f64> {
    parse(loosened(text)).map(|(number, _)| number)
}

/// Parses a number by which SORT orders.
pub fn parse_sort_weight(text: &[u8]) -> Option<f64> {
    parse_score(loosened(text)).filter(|weight| !weight.is_subnormal())
}

/// Appends a score as replies show it, in less than 32 bytes.
#[inline]
pub fn push_score(out: &mut Vec<u8>, score: f64) {
    let whole = score as i64;
    // Comparing the bits leaves out -0.
    if (whole as f64).to_bits() == score.to_bits() && score.abs() <= INTEGER_MAX {
        push_integer(out, whole);
    } else if !try_push_plain(out, score) {
        push_fraction(out, score, Precision::Shortest);
    }
}

/// Appends a fraction that needs no exponent, as most do. The library is faster than `core`.
fn try_push_plain(out: &mut Vec<u8>, score: f64) -> bool {
    let mut buffer = zmij::Buffer::new();
    let text = buffer.format(score).as_bytes();
    let decimals = text.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let is_fraction = text[..text.len() - decimals].ends_with(b".") && !text.ends_with(b".0");
    let is_plain = is_fraction && (decimals < 7 || (1e-3..1e4).contains(&score.abs()));
    if is_plain {
        out.extend_from_slice(text);
    }
    is_plain
}

impl Precision {
    /// Appends a score.
    pub fn push(self, out: &mut Vec<u8>, score: f64) {
        match self {
            Self::Shortest => push_score(out, score),
            Self::Full => push_fraction(out, score, self),
        }
    }
}

fn push_fraction(out: &mut Vec<u8>, score: f64, precision: Precision) {
    if score.is_sign_negative() {
        out.push(b'-');
    }
    // Every double fits into the buffer, so the write cannot fail.
    let mut buffer = Cursor::new([0_u8; 32]);
    _ = match precision {
        Precision::Shortest => write!(buffer, "{:e}", score.abs()),
        Precision::Full => write!(buffer, "{:.16e}", score.abs()),
    };
    let text = &buffer.get_ref()[..buffer.position() as usize];
    let Some(e) = text.iter().position(|byte| *byte == b'e') else {
        return out.extend_from_slice(text);
    };
    let exponent = parse_integer(&text[e + 1..]).unwrap_or(0);
    let start = out.len();
    let last = text[..e].iter().rposition(|byte| matches!(byte, b'1'..=b'9')).unwrap_or(0);
    out.extend(text[..=last].iter().filter(|byte| **byte != b'.'));
    let decimals = (out.len() - start) as i64 - 1 - exponent;
    let is_plain = match precision {
        Precision::Shortest => (-7..7).contains(&decimals) || exponent.abs() < 4,
        Precision::Full => (-4..17).contains(&exponent),
    };
    place_point(out, start, if is_plain { exponent } else { 0 });
    if !is_plain {
        out.extend_from_slice(if exponent < 0 { b"e-" } else { b"e+" });
        if precision == Precision::Full && exponent.abs() < 10 {
            out.push(b'0');
        }
        push_integer(out, exponent.abs());
    }
}

/// Adds zeros and a point to the digits from `start` on. The first has the unit `10^exponent`.
fn place_point(out: &mut Vec<u8>, start: usize, exponent: i64) {
    (exponent..0).for_each(|_| out.insert(start, b'0'));
    let point = start + 1 + exponent.max(0) as usize;
    if point < out.len() {
        out.insert(point, b'.');
    } else {
        out.resize(point, b'0');
    }
}

/// Returns the part of a text that C's `strtod` would convert.
fn loosened(text: &[u8]) -> &[u8] {
    match text.split(|byte| *byte == 0).next() {
        None | Some([]) => b"0",
        Some(text) => text.trim_ascii_start(),
    }
}

/// Returns the nearest double, and whether the number is within the range of doubles.
fn parse(text: &[u8]) -> Option<(f64, bool)> {
    if let Some(whole) = parse_integer(text) {
        return Some((whole as f64, true));
    }
    if (1..=EXACT_DIGITS).contains(&text.len()) && text.iter().all(u8::is_ascii_digit) {
        let padded = text.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0'));
        return Some((padded as f64, true));
    }
    let text = std::str::from_utf8(text).ok()?;
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if let Some(digits) = unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X")) {
        let (number, is_in_range) = parse_hexadecimal(digits)?;
        return Some((if text.starts_with('-') { -number } else { number }, is_in_range));
    }
    let number = text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
    let mut mantissa = text.bytes().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let is_extreme = number == 0.0 || number.is_infinite();
    Some((number, !(is_extreme && mantissa.any(|byte| matches!(byte, b'1'..=b'9')))))
}

fn parse_hexadecimal(text: &str) -> Option<(f64, bool)> {
    let (digits, exponent) = text.split_once(['p', 'P']).unwrap_or((text, "0"));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let mut exponent = i64::from(exponent.parse::<i32>().ok()?) - 4 * fraction.len() as i64;
    let mut mantissa = 0_u64;
    for digit in whole.chars().chain(fraction.chars()) {
        let digit = u64::from(digit.to_digit(16)?);
        if mantissa < 1 << 60 {
            mantissa = mantissa * 16 + digit;
        } else {
            // Further digits only decide which way a tie is rounded.
            mantissa |= digit.min(1);
            exponent += 4;
        }
    }
    // Two factors, because the whole power may be out of range although the product is not.
    let exponent = exponent.clamp(-2000, 2000) as i32;
    let number = mantissa as f64 * 2_f64.powi(exponent / 2) * 2_f64.powi(exponent - exponent / 2);
    Some((number, mantissa == 0 || number != 0.0 && number.is_finite()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printed(score: f64, precision: Precision) -> String {
        let mut out = Vec::new();
        precision.push(&mut out, score);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn scores_are_printed_in_the_notations_of_redis() {
        for (shortest, full) in [
            ("0", "0"),
            ("-0", "-0"),
            ("-inf", "-inf"),
            ("1200", "1200"),
            ("-12.5", "-12.5"),
            ("0.1", "0.10000000000000001"),
            ("0.00001", "1.0000000000000001e-05"),
            ("1.5e-7", "1.4999999999999999e-07"),
            ("1.23456781234567e+7", "12345678.1234567"),
            ("100000000000000000", "1e+17"),
            ("5e+18", "5e+18"),
        ] {
            let score = parse_score(shortest.as_bytes()).unwrap();
            assert_eq!(printed(score, Precision::Shortest), shortest);
            assert_eq!(printed(score, Precision::Full), full);
        }
    }

    #[test]
    fn bounds_are_parsed_less_strictly_than_scores() {
        let both = |text: &str| (parse_score(text.as_bytes()), parse_score_bound(text.as_bytes()));
        for (text, number) in [("+.5", 0.5), ("-0x1.8p1", -3.0), ("0e999", 0.0)] {
            assert_eq!(both(text), (Some(number), Some(number)), "{text}");
        }
        for (text, number) in [("", 0.0), (" 1", 1.0), ("1e999", f64::INFINITY), ("1e-999", 0.0)] {
            assert_eq!(both(text), (None, Some(number)), "{text}");
        }
        for text in ["nan", " ", "1 ", "0x", "1e", "--1"] {
            assert_eq!(both(text), (None, None), "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn plain_fractions_are_printed_as_all_others(digits: i64, dropped in 0..19_u32, scale in -25..5) {
            let score: f64 = format!("{}e{scale}", digits / 10_i64.pow(dropped)).parse().unwrap();
            let mut quick = Vec::new();
            if try_push_plain(&mut quick, score) {
                let mut slow = Vec::new();
                push_fraction(&mut slow, score, Precision::Shortest);
                // Two last digits can be equally near.
                assert_eq!(quick[..quick.len() - 1], slow[..slow.len() - 1]);
                assert_eq!(parse_score(&quick), Some(score));
            }
        }

        #[test]
        fn a_printed_score_is_read_back_exactly(bits: u64) {
            let score = f64::from_bits(bits);
            for precision in [Precision::Shortest, Precision::Full] {
                let read = parse_score(printed(score, precision).as_bytes());
                assert_eq!(read.map(f64::to_bits), (!score.is_nan()).then_some(bits));
            }
        }
    }
}
