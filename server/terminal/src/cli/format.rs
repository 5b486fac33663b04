//! The two formats in which redis-cli prints a reply.

use crate::client::Value;
use crate::escape;

/// With types, quotes and numbered elements. All is escaped.
pub(super) fn typed(value: &Value) -> String {
    let mut out = String::new();
    push_typed(&mut out, value, 0);
    out.push('\n');
    out
}

/// Bare values, one to a line, for scripts. Nothing is escaped.
pub(super) fn raw(value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    push_raw(&mut out, value);
    out.push(b'\n');
    out
}

/// A text such as that of INFO. Only the breaks between its lines are not escaped.
pub(super) fn lines(text: &[u8]) -> String {
    let lines = text.strip_suffix(b"\n").unwrap_or(text).split(|byte| *byte == b'\n');
    let lines = lines.map(|line| escape::text(line.strip_suffix(b"\r").unwrap_or(line)));
    lines.collect::<Vec<_>>().join("\n")
}

/// The first line continues the current one, and the others begin at `indent`.
fn push_typed(out: &mut String, value: &Value, indent: usize) {
    let scalar = match value {
        Value::Null => "(nil)".to_owned(),
        Value::Boolean(truth) => format!("({truth})"),
        Value::Integer(number) => format!("(integer) {number}"),
        Value::Double(digits) => format!("(double) {}", escape::text(digits)),
        Value::BigNumber(digits) => format!("(big number) {}", escape::text(digits)),
        Value::Status(text) => escape::text(text),
        Value::Error(text) => format!("(error) {}", escape::text(text)),
        Value::Bulk(bytes) => escape::quoted(bytes),
        Value::Verbatim(text) => lines(text),
        Value::Array(items) => return push_entries(out, items, "array", ')', indent),
        Value::Push(items) => return push_entries(out, items, "push", ')', indent),
        Value::Set(items) => return push_entries(out, items, "set", '~', indent),
        Value::Map(items) => return push_entries(out, items, "hash", MAP_MARK, indent),
    };
    out.push_str(&scalar);
}

const MAP_MARK: char = '#';

fn push_entries(out: &mut String, items: &[Value], kind: &str, mark: char, indent: usize) {
    if items.is_empty() {
        out.push_str(&format!("(empty {kind})"));
    }
    let entries = items.chunks(if mark == MAP_MARK { 2 } else { 1 });
    let digits = entries.len().to_string().len();
    let inner = indent + digits + 2;
    for (number, entry) in (1_usize..).zip(entries) {
        if number > 1 {
            break_line(out, indent);
        }
        out.push_str(&format!("{number:>digits$}{mark} "));
        for (index, item) in entry.iter().enumerate() {
            if index > 0 {
                out.push_str(" => ");
                if has_many_lines(item) {
                    break_line(out, inner);
                }
            }
            push_typed(out, item, inner);
        }
    }
}

fn has_many_lines(value: &Value) -> bool {
    match (value, value.items()) {
        (_, []) => false,
        (Value::Map(_), [_, only]) | (_, [only]) => has_many_lines(only),
        _ => true,
    }
}

fn break_line(out: &mut String, indent: usize) {
    out.push('\n');
    out.push_str(&" ".repeat(indent));
}

fn push_raw(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => {}
        Value::Boolean(truth) => out.extend(format!("({truth})").bytes()),
        Value::Integer(number) => ferrokit_protocol::push_integer(out, *number),
        Value::Double(bytes)
        | Value::BigNumber(bytes)
        | Value::Status(bytes)
        | Value::Error(bytes)
        | Value::Bulk(bytes)
        | Value::Verbatim(bytes) => out.extend_from_slice(bytes),
        Value::Array(items) | Value::Set(items) | Value::Push(items) | Value::Map(items) => {
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    let follows_key = matches!(value, Value::Map(_)) && index % 2 == 1;
                    out.push(if follows_key { b' ' } else { b'\n' });
                }
                push_raw(out, item);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::decoded;

    #[test]
    fn elements_are_numbered_and_aligned() {
        let reply = decoded("*10 :1 _ ,2.5 #t +OK -ERR·no $1 \x1b *0 ~1 (7 *2 :1 *2 :2 :3");
        let expected = r#" 1) (integer) 1
 2) (nil)
 3) (double) 2.5
 4) (true)
 5) OK
 6) (error) ERR no
 7) "\x1b"
 8) (empty array)
 9) 1~ (big number) 7
10) 1) (integer) 1
    2) 1) (integer) 2
       2) (integer) 3
"#;
        assert_eq!(typed(&reply), expected);
    }

    #[test]
    fn a_long_value_of_a_map_begins_on_its_own_line() {
        let reply = decoded("%2 +a *1 +b +c *2 +d +e");
        assert_eq!(typed(&reply), "1# a => 1) b\n2# c => \n   1) d\n   2) e\n");
        assert_eq!(raw(&reply), b"a b\nc d\ne\n");
    }

    #[test]
    fn no_type_carries_an_escape_sequence_to_the_terminal() {
        let reply = decoded("*6 +\x1b -\x1b ,\x1b (\x1b $1 \x1b =5 txt:\x1b");
        assert_eq!(typed(&reply).matches(r"\x1b").count(), 6);
        assert_eq!(lines(b"a\rb\r\n\r\nc\r\n"), "a\\rb\n\nc");
    }
}
