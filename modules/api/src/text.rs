//! Numbers and patterns in the notation of Redis. A *score* is a floating-point number.

use std::fmt::Write;

pub use ferrokit_protocol::integer::{parse_integer, push_integer};
pub use ferrokit_protocol::score::{parse_score, push_score};
pub use ferrokit_redis::glob::matches as matches_glob;

/// Appends a number with up to so many significant digits, at least 1, as C's `%.*g` does.
pub fn push_float(out: &mut String, number: f64, digits: usize) {
    if !number.is_finite() {
        return push_fixed(out, number);
    }
    let start = out.len();
    if (1e-4..1e15).contains(&number.abs()) {
        // Most numbers are short, and their shortest form is much faster to find.
        _ = write!(out, "{number}");
        if out.len() - start <= digits {
            return;
        }
        out.truncate(start);
    }
    let scientific = format!("{number:.*e}", digits - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: i32 = exponent.parse().unwrap_or_default();
    if (-4..digits as i32).contains(&exponent) {
        _ = write!(out, "{number:.*}", (digits as i32 - 1 - exponent) as usize);
        out.truncate(start + without_zeros(&out[start..]).len());
    } else {
        _ = write!(out, "{}e{exponent:+03}", without_zeros(mantissa));
    }
}

/// Appends a number with six decimals, as C's `%f` does.
pub fn push_fixed(out: &mut String, number: f64) {
    match number.is_nan() {
        true => out.push_str(if number.is_sign_negative() { "-nan" } else { "nan" }),
        false => _ = write!(out, "{number:.6}"),
    }
}

fn without_zeros(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

#[cfg(test)]
mod tests {
    #[test]
    fn numbers_look_as_in_c() {
        let cases = [
            (0.1 + 0.2, "0.3"),
            (-0.0, "-0"),
            (100.0, "100"),
            (1e-4, "0.0001"),
            (-1.5e-5, "-1.5e-05"),
            (-1e14, "-100000000000000"),
            (999_999_999_999_999.9, "1e+15"),
            (2.0 / 3.0, "0.666666666666667"),
            (f64::MAX, "1.79769313486232e+308"),
            (f64::NEG_INFINITY, "-inf"),
        ];
        for (number, expected) in cases {
            let mut text = String::new();
            super::push_float(&mut text, number, 15);
            assert_eq!(text, expected);
        }
    }
}
