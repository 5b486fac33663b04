//! The types of fields, and their Cypher literals. No field reaches a query in another way.

const LIST_DEPTH_MAX: usize = 16;
/// A float holds every integer up to this.
const EXACT_MAX: u64 = 1 << 53;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    Boolean,
    Integer,
    Float,
    Text,
    List,
}

impl Type {
    pub(super) fn named(name: &str) -> Option<Self> {
        match name.to_uppercase().as_str() {
            "BOOL" | "BOOLEAN" => Some(Self::Boolean),
            "INT" | "INTEGER" | "LONG" => Some(Self::Integer),
            "FLOAT" | "DOUBLE" => Some(Self::Float),
            "STRING" => Some(Self::Text),
            "ARRAY" => Some(Self::List),
            _ => None,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::Integer => "INTEGER",
            Self::Float => "FLOAT",
            Self::Text => "STRING",
            Self::List => "ARRAY",
        }
    }

    /// `None` if the field is not of this type.
    pub(super) fn literal(self, field: &str) -> Option<String> {
        match self {
            _ if field.is_empty() => Some("null".into()),
            Self::Boolean => is_boolean(field).then(|| field.to_lowercase()),
            Self::Integer => field.parse::<i64>().ok().map(|it| it.to_string()),
            Self::Float => finite(field).map(|it| format!("{it:?}")),
            Self::Text => Some(string(field)),
            Self::List => {
                let mut rest = field.trim();
                take_list(&mut rest, 0).filter(|_| rest.is_empty())
            }
        }
    }
}

/// Finds the type that fits all fields of a column.
#[derive(Default)]
pub(super) struct Guess {
    has_text: bool,
    has_boolean: bool,
    has_integer: bool,
    has_large_integer: bool,
    has_float: bool,
    has_unclear_point: bool,
}

impl Guess {
    pub(super) fn observe(&mut self, field: &str, separator: u8) {
        if field.is_empty() || self.has_text {
            return;
        }
        // Postal codes and phone numbers would lose their leading zero or plus.
        let is_code = matches!(field.as_bytes(), [b'+', ..] | [b'0', b'0'..=b'9', ..]);
        if is_code {
            self.has_text = true;
        } else if let Ok(number) = field.parse::<i64>() {
            self.has_integer = true;
            self.has_large_integer |= number.unsigned_abs() > EXACT_MAX;
        } else if is_boolean(field) {
            self.has_boolean = true;
        } else if finite(field).is_none()
            || !field.trim_start_matches('-').contains(['.', '-', '+'])
        {
            // Such as the code 12E3, or more digits than an integer holds.
            self.has_text = true;
        } else if separator == b';' && may_be_thousands(field) {
            self.has_unclear_point = true;
        } else {
            self.has_float = true;
        }
    }

    pub(super) fn outcome(&self) -> Type {
        match self {
            Self { has_text: true, .. }
            | Self { has_unclear_point: true, has_float: false, .. } => Type::Text,
            Self { has_boolean: true, has_integer: false, has_float: false, .. } => Type::Boolean,
            Self { has_boolean: false, has_integer: true, has_float: false, .. } => Type::Integer,
            Self { has_boolean: false, has_large_integer: false, has_float: true, .. } => {
                Type::Float
            }
            _ => Type::Text,
        }
    }
}

/// A label, a type of edges or the name of a property.
pub(super) fn name(text: &str) -> String {
    format!("`{}`", text.replace('`', "``"))
}

fn string(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

fn is_boolean(field: &str) -> bool {
    field.eq_ignore_ascii_case("true") || field.eq_ignore_ascii_case("false")
}

fn finite(field: &str) -> Option<f64> {
    field.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Where spreadsheets separate by semicolons, 1.234 is usually more than a thousand.
fn may_be_thousands(field: &str) -> bool {
    let digits = field.trim_start_matches('-').as_bytes();
    digits.len() <= 7 && matches!(digits, [b'1'..=b'9', .., b'.', _, _, _])
}

/// Takes a list such as `[1, 'two', [three]]` from the front of the text.
fn take_list(rest: &mut &str, depth: usize) -> Option<String> {
    *rest = rest.strip_prefix('[').filter(|_| depth < LIST_DEPTH_MAX)?.trim_start();
    let mut items = Vec::new();
    while !rest.starts_with(']') {
        if !items.is_empty() {
            *rest = rest.strip_prefix(',')?.trim_start();
        }
        items.push(match rest.chars().next()? {
            '[' => take_list(rest, depth + 1)?,
            '"' | '\'' => take_string(rest)?,
            _ => take_bare(rest)?,
        });
        *rest = rest.trim_start();
    }
    *rest = rest.strip_prefix(']')?;
    Some(format!("[{}]", items.join(",")))
}

fn take_string(rest: &mut &str) -> Option<String> {
    let mut letters = rest.chars();
    let quote = letters.next()?;
    let mut text = String::new();
    loop {
        match letters.next()? {
            '\\' => text.push(letters.next().filter(|it| "\\'\"".contains(*it))?),
            letter if letter == quote => break,
            letter => text.push(letter),
        }
    }
    *rest = letters.as_str();
    Some(string(&text))
}

fn take_bare(rest: &mut &str) -> Option<String> {
    let end = rest.find([',', ']']).filter(|end| *end > 0)?;
    let item = rest[..end].trim_end();
    *rest = &rest[end..];
    let mut guess = Guess::default();
    guess.observe(item, b',');
    guess.outcome().literal(item)
}
