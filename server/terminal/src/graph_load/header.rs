//! [`Header`]: what the columns of a file mean.

use std::collections::HashSet;

use super::literal::{Guess, Type};
use super::source::Kind;

pub(super) struct Header {
    titles: Vec<String>,
    /// The ID of a node, or the two ends of an edge.
    pub(super) ids: Vec<IdColumn>,
    pub(super) properties: Vec<Property>,
}

pub(super) struct IdColumn {
    pub(super) column: usize,
    pub(super) namespace: Option<String>,
}

pub(super) struct Property {
    column: usize,
    pub(super) name: String,
    declared: Option<Type>,
    guess: Guess,
}

/// A title such as `name:SUFFIX(namespace)`.
struct Title<'t> {
    name: &'t str,
    suffix: String,
    namespace: Option<&'t str>,
}

impl Header {
    pub(super) fn parse(titles: Vec<String>, kind: Kind, id_type: Type) -> Result<Self, String> {
        if titles.iter().take(2).any(|title| title.parse::<i64>().is_ok()) {
            return Err("the first row must name the columns, but it holds a number".into());
        }
        let parsed: Vec<_> = titles.iter().map(|title| Title::parse(title)).collect();
        let ids = id_columns(&parsed, kind)?;
        let mut properties = Vec::new();
        let mut names = HashSet::new();
        for (column, Title { name, suffix, .. }) in parsed.into_iter().enumerate() {
            let is_id = ids.iter().any(|id| id.column == column);
            let declared = match (suffix.as_str(), Type::named(&suffix)) {
                ("IGNORE", _) => continue,
                _ if is_id && kind == Kind::Edges => continue,
                ("", _) if name.is_empty() || (is_id && name.starts_with('_')) => continue,
                ("", _) => None,
                ("ID", _) if is_id && name.is_empty() => continue,
                ("ID", _) if is_id => Some(id_type),
                (_, Some(declared)) if !name.is_empty() => Some(declared),
                _ => {
                    let title = &titles[column];
                    return Err(format!(
                        "the title '{title}' is not supported here; for a property of this name, write '{title}:STRING'"
                    ));
                }
            };
            if !names.insert(name) {
                return Err(format!("two columns are named '{name}'"));
            }
            properties.push(Property {
                column,
                name: name.into(),
                declared,
                guess: Guess::default(),
            });
        }
        Ok(Self { titles, ids, properties })
    }

    /// After this check, the row has a field for each ID and property.
    pub(super) fn check_shape(&self, row: &[String]) -> Result<(), String> {
        let width =
            |fields: &[String]| fields.iter().rposition(|it| !it.is_empty()).map_or(0, |at| at + 1);
        let expected = width(&self.titles);
        if row.len() < expected || width(row) > expected {
            return Err(format!(
                "the row has {} fields, but the header, which must be the first row, names {expected}",
                row.len()
            ));
        }
        match self.titles.iter().zip(row).position(|(title, it)| title.is_empty() && !it.is_empty())
        {
            Some(at) => Err(format!("column {} has no title; name it, or write :IGNORE", at + 1)),
            None => Ok(()),
        }
    }

    /// How the columns are read, for the user to check.
    pub(super) fn describe(&self) -> String {
        let ids: Vec<_> = self.ids.iter().map(|id| self.titles[id.column].as_str()).collect();
        let properties =
            self.properties.iter().map(|it| format!(", {}:{}", it.name, it.value_type().name()));
        format!("by {}{}", ids.join(" -> "), properties.collect::<String>())
    }
}

impl Property {
    /// Checks a field against the declared type, or learns from it.
    pub(super) fn observe(&mut self, row: &[String], separator: u8) -> Result<(), String> {
        if self.declared.is_some() {
            return self.literal(row).map(drop);
        }
        self.guess.observe(&row[self.column], separator);
        Ok(())
    }

    pub(super) fn literal(&self, row: &[String]) -> Result<String, String> {
        let field = &row[self.column];
        let expected = self.value_type();
        expected.literal(field).ok_or_else(|| {
            format!("'{field:.60}' in the column '{}' is no {}", self.name, expected.name())
        })
    }

    fn value_type(&self) -> Type {
        self.declared.unwrap_or_else(|| self.guess.outcome())
    }
}

impl<'t> Title<'t> {
    fn parse(title: &'t str) -> Self {
        let (name, rest) = title.rsplit_once(':').unwrap_or((title, ""));
        let parts = rest.strip_suffix(')').and_then(|it| it.split_once('('));
        let suffix = parts.map_or(rest, |(suffix, _)| suffix).trim().to_uppercase();
        Self { name: name.trim(), suffix, namespace: parts.map(|(_, namespace)| namespace) }
    }
}

/// The columns with the suffixes of IDs, or else those with the usual names, or else the first.
fn id_columns(titles: &[Title<'_>], kind: Kind) -> Result<Vec<IdColumn>, String> {
    let suffixes = kind.id_suffixes();
    let usable = || titles.iter().enumerate().filter(|(_, it)| it.suffix != "IGNORE");
    let with_suffix = |suffix: &&str| usable().find(|(_, it)| it.suffix == *suffix);
    let with_name = |name: &&str| usable().find(|(_, it)| it.name.eq_ignore_ascii_case(name));
    let mut found: Vec<_> = suffixes.iter().filter_map(with_suffix).collect();
    if found.is_empty() {
        let named = kind.usual_id_names().iter().find_map(|it| it.iter().map(with_name).collect());
        let first = usable().filter(|(_, it)| !it.name.is_empty()).take(suffixes.len());
        found = named.unwrap_or_else(|| first.collect());
    }
    if found.len() < suffixes.len() {
        return Err(format!("the header needs :{}", suffixes.join(" and :")));
    }
    let ids = found
        .into_iter()
        .map(|(column, title)| IdColumn { column, namespace: title.namespace.map(String::from) });
    Ok(ids.collect())
}
