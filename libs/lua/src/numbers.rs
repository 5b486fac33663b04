//! Numbers as text, in the forms that Redis and C give them.

/// Appends a line of RESP that has a kind and a number.
pub(crate) fn push_header(out: &mut Vec<u8>, kind: u8, number: i64) {
    if let 0..10 = number {
        return out.extend_from_slice(&[kind, b'0' + number as u8, b'\r', b'\n']);
    }
    if let 10..100 = number {
        let [tens, ones] = [number / 10, number % 10].map(|digit| b'0' + digit as u8);
        return out.extend_from_slice(&[kind, tens, ones, b'\r', b'\n']);
    }
    out.push(kind);
    push_line(out, number);
}

fn push_line(out: &mut Vec<u8>, number: i64) {
    if number < 0 {
        out.push(b'-');
    }
    let start = out.len();
    let mut rest = number.unsigned_abs();
    while rest > 0 || out.len() == start {
        out.push(b'0' + (rest % 10) as u8);
        rest /= 10;
    }
    out[start..].reverse();
    out.extend_from_slice(b"\r\n");
}

/// Appends a string of RESP with its length.
pub(crate) fn push_bulk(out: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    push_header(out, kind, bytes.len() as i64);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

/// Appends the [shortest] form of a number as a string of RESP.
pub(crate) fn push_bulk_number(out: &mut Vec<u8>, number: f64) {
    let Some(integer) = as_integer(number) else {
        return push_bulk(out, b'$', shortest(number).as_bytes());
    };
    let digits = integer.unsigned_abs().checked_ilog10().unwrap_or(0) + 1;
    push_header(out, b'$', i64::from(digits) + i64::from(integer < 0));
    push_line(out, integer);
}

/// Returns the number, if Redis writes it as an integer.
fn as_integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    (integer as f64 == number && number.abs() <= (i64::MAX / 2) as f64).then_some(integer)
}

/// Drops the fraction. What does not fit becomes the lowest integer, as in Redis on x86-64.
pub(crate) fn truncate(number: f64) -> i64 {
    if number < i64::MAX as f64 { number as i64 } else { i64::MIN }
}

/// The fewest digits that parse to the same number, with an exponent where Redis has one.
pub(crate) fn shortest(number: f64) -> String {
    if let Some(integer) = as_integer(number) {
        return integer.to_string();
    }
    let scientific = format!("{number:e}");
    let Some((mantissa, exponent)) = split(&scientific) else { return scientific.to_lowercase() };
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count() as i32;
    let decimals = digits - 1 - exponent;
    if (-7..7).contains(&decimals) || exponent.abs() < 4 {
        number.to_string()
    } else {
        format!("{mantissa}e{exponent:+}")
    }
}

/// C's `%g` with 1 to 14 significant digits.
pub(crate) fn general(number: f64, digits: i32) -> String {
    if number.fract() == 0.0 && (1.0..10_f64.powi(digits)).contains(&number.abs()) {
        return (number as i64).to_string();
    }
    if (1e-4..1e14).contains(&number.abs()) {
        // The shortest form is much cheaper than rounding, and is the same if it fits.
        let text = number.to_string();
        if text.len() <= digits as usize {
            return text;
        }
    }
    let scientific = format!("{number:.*e}", digits as usize - 1);
    let Some((mantissa, exponent)) = split(&scientific) else { return scientific.to_lowercase() };
    if (-4..digits).contains(&exponent) {
        trim(&format!("{number:.*}", (digits - 1 - exponent) as usize)).to_owned()
    } else {
        format!("{}e{exponent:+03}", trim(mantissa))
    }
}

/// The mantissa and the exponent. `None` for infinity and NaN.
fn split(scientific: &str) -> Option<(&str, i32)> {
    let (mantissa, exponent) = scientific.split_once('e')?;
    Some((mantissa, exponent.parse().ok()?))
}

fn trim(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_sent_with_its_length() {
        let numbers = [0.0, -0.0, 9.0, 10.0, -100.0, 1e15, 0.5, 1e300];
        let texts = ["0", "0", "9", "10", "-100", "1000000000000000", "0.5", "1e+300"];
        for (number, text) in numbers.into_iter().zip(texts) {
            let mut out = Vec::new();
            push_bulk_number(&mut out, number);
            assert_eq!(out, format!("${}\r\n{text}\r\n", text.len()).into_bytes());
        }
    }
}
