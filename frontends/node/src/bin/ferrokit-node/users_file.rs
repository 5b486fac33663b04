//! The file of users: TOML, with a table for each user. Errors never show a token.

use std::ops::Range;

use ferrokit_node::{Prefix, User};
use toml_edit::{Document, Item, Value};

use crate::cli::escape::unescape;

/// Where the text is wrong, and why.
struct Mistake(Option<Range<usize>>, String);

/// Returns at least one user.
pub(crate) fn parse(text: &[u8]) -> Result<Vec<User>, String> {
    let text = str::from_utf8(text).map_err(|_| "it is not UTF-8, as TOML must be")?;
    users(text).map_err(|Mistake(span, why)| match span {
        Some(span) => {
            let line = 1 + text.bytes().take(span.start).filter(|byte| *byte == b'\n').count();
            format!("line {line}: {why}")
        }
        None => why,
    })
}

fn users(text: &str) -> Result<Vec<User>, Mistake> {
    let document = Document::parse(text)
        .map_err(|error| Mistake(error.span(), error.message().replace('\n', "; ")))?;
    if document.is_empty() {
        let why = "it has no user; to admit nobody, leave one without tokens";
        return Err(Mistake(None, why.into()));
    }
    document.iter().map(|(name, item)| user(text, name, item)).collect()
}

fn user(text: &str, name: &str, item: &Item) -> Result<User, Mistake> {
    let no_table = || Mistake(item.span(), "begin each user with [NAME]".into());
    let mut user = User::default();
    user.name = name.to_owned();
    for (key, item) in item.as_table_like().ok_or_else(no_table)?.iter() {
        let set = set(text, &mut user, key, item);
        set.map_err(|why| Mistake(item.span(), format!("the user {name}: {why}")))?;
    }
    Ok(user)
}

fn set(text: &str, user: &mut User, key: &str, item: &Item) -> Result<(), &'static str> {
    match key {
        _ if item.is_table_like() => return Err("write [NAME], in quotes if the name has a dot"),
        "tokens" => user.tokens = list(item, token)?,
        "common-names" | "common_names" => user.common_names.extend(list(item, string)?),
        "read" => user.read = list(item, |value| prefix(text, value))?,
        "write" => user.write = list(item, |value| prefix(text, value))?,
        "admin" => user.admin = item.as_bool().ok_or("admin is true or false, without quotes")?,
        _ => return Err("the keys are tokens, common-names, read, write and admin"),
    }
    Ok(())
}

/// A single value counts as a list of one.
fn list<T>(
    item: &Item,
    element: impl Fn(&Value) -> Result<T, &'static str>,
) -> Result<Vec<T>, &'static str> {
    match item.as_value().ok_or("write a list of strings")? {
        Value::Array(values) => values.iter().map(element).collect(),
        value => Ok(vec![element(value)?]),
    }
}

fn string(value: &Value) -> Result<String, &'static str> {
    value.as_str().map(str::to_owned).ok_or("write a list of strings")
}

fn token(value: &Value) -> Result<String, &'static str> {
    let token = string(value)?;
    if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("a token is printable ASCII without spaces");
    }
    Ok(token)
}

fn prefix(text: &str, value: &Value) -> Result<Prefix, &'static str> {
    // In double quotes, TOML itself reads \xff, as a character of two bytes.
    let source = value.span().and_then(|span| text.get(span)).unwrap_or_default();
    if source.starts_with('"') && source.replace(r"\\", "").contains(r"\x") {
        return Err(r"put a prefix with \xNN in single quotes");
    }
    let path = string(value)?;
    if path.ends_with('*') {
        return Err(r"a prefix is no pattern: leave out the *, or write \x2a for that byte");
    }
    let path = unescape(path.into_bytes()).ok_or(r"write \xNN for a byte, \\ for a backslash")?;
    let in_user = path.strip_prefix(b"/user/").map(Prefix::user);
    let in_system = path.strip_prefix(b"/system/").map(Prefix::system);
    in_user.or(in_system).ok_or("a prefix begins with /user/ or /system/")
}
