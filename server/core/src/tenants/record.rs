//! [`Record`]: an entry of the stored catalog. Each value is a JSON object.
//!
//! | key | fields |
//! |---|---|
//! | `next` | `partition`: where the search for a free one begins |
//! | `removal:PARTITION` | `name`, `dropped_ms`, `is_cleared`, `erases` |
//! | `tenant:NAME` | `partition`, each quota, `parameters`; `users` if it has any |
//! | `usage:NAME` | each counter |

use ferrokit_engine::{Error, ErrorKind, PartitionId, Result, UnixMillis};
use serde_json::{Map, Value, json};

use super::definition::{Definition, Quota};
use super::usage::{COUNTERS, Counts};

/// What remains of a dropped tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Removal {
    pub name: String,
    pub dropped_at: UnixMillis,
    /// Its partition is empty.
    pub is_cleared: bool,
    /// Its data must also leave the files of each server.
    pub erases: bool,
}

/// `None` stands for the deletion of an entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Record {
    Next(u32),
    Removal(PartitionId, Option<Removal>),
    Tenant(String, Option<(PartitionId, Definition)>),
    Usage(String, Option<Counts>),
}

impl Record {
    /// The key and the value.
    pub(crate) fn encode(&self) -> (Vec<u8>, Option<Vec<u8>>) {
        let (key, value) = match self {
            Self::Next(number) => ("next".to_owned(), Some(json!({ "partition": number }))),
            Self::Removal(partition, removal) => {
                (format!("removal:{}", partition.number()), removal.as_ref().map(encode_removal))
            }
            Self::Tenant(name, it) => (format!("tenant:{name}"), it.as_ref().map(encode_tenant)),
            Self::Usage(name, counts) => (format!("usage:{name}"), counts.map(encode_counts)),
        };
        (key.into_bytes(), value.map(|value| value.to_string().into_bytes()))
    }

    pub(crate) fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self> {
        Self::try_decode(key, value).ok_or_else(|| {
            let key = key.escape_ascii();
            let why = format!("the record '{key}' is damaged, or a newer version has written it");
            Error::new(ErrorKind::Corruption, "tenants", why)
        })
    }

    fn try_decode(key: &[u8], value: Option<&[u8]>) -> Option<Self> {
        let key = str::from_utf8(key).ok()?;
        Some(match key.split_once(':').unwrap_or((key, "")) {
            ("next", "") => Self::Next(read(value, partition_of)?.map_or(0, PartitionId::number)),
            ("removal", number) => {
                Self::Removal(PartitionId::new(number.parse().ok()?)?, read(value, removal_of)?)
            }
            ("tenant", name) => Self::Tenant(name.to_owned(), read(value, tenant_of)?),
            ("usage", name) => Self::Usage(name.to_owned(), read(value, counts_of)?),
            _ => return None,
        })
    }
}

impl Definition {
    /// The form in which another shard gets it.
    pub fn encode(&self, partition: PartitionId) -> Vec<u8> {
        encode_tenant(&(partition, self.clone())).to_string().into_bytes()
    }

    pub fn decode(bytes: &[u8]) -> Option<Self> {
        read(Some(bytes), tenant_of)?.map(|(_, definition)| definition)
    }
}

/// `None` for a value that cannot be read; `Some(None)` for an absent one.
fn read<T>(value: Option<&[u8]>, convert: fn(&Value) -> Option<T>) -> Option<Option<T>> {
    let Some(text) = value else { return Some(None) };
    convert(&serde_json::from_slice(text).ok()?).map(Some)
}

fn partition_of(fields: &Value) -> Option<PartitionId> {
    PartitionId::new(fields["partition"].as_u64()?.try_into().ok()?)
}

fn encode_removal(removal: &Removal) -> Value {
    let Removal { name, dropped_at, is_cleared, erases } = removal;
    json!({ "name": name, "dropped_ms": dropped_at.0, "is_cleared": is_cleared, "erases": erases })
}

fn removal_of(fields: &Value) -> Option<Removal> {
    Some(Removal {
        name: fields["name"].as_str()?.to_owned(),
        dropped_at: UnixMillis(fields["dropped_ms"].as_u64()?),
        is_cleared: fields["is_cleared"].as_bool()?,
        erases: fields["erases"].as_bool()?,
    })
}

fn encode_tenant((partition, definition): &(PartitionId, Definition)) -> Value {
    let mut fields =
        json!({ "partition": partition.number(), "parameters": definition.parameters });
    for quota in Quota::ALL {
        fields[quota.name()] = definition.limit(quota).into();
    }
    for (name, rules) in &definition.users {
        fields["users"][latin1(name)] = rules.iter().map(|rule| latin1(rule)).collect();
    }
    fields
}

fn tenant_of(fields: &Value) -> Option<(PartitionId, Definition)> {
    let mut definition = Definition::default();
    for quota in Quota::ALL {
        definition.limits[quota as usize] = fields[quota.name()].as_u64()?;
    }
    for (name, value) in fields["parameters"].as_object()? {
        definition.parameters.insert(name.clone(), value.as_str()?.to_owned());
    }
    for (name, rules) in fields["users"].as_object().into_iter().flatten() {
        let rules = rules.as_array()?.iter().map(|rule| bytes_of(rule.as_str()?));
        definition.users.insert(bytes_of(name)?, rules.collect::<Option<_>>()?);
    }
    Some((partition_of(fields)?, definition))
}

/// Names and rules need not be UTF-8.
fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn bytes_of(latin1: &str) -> Option<Vec<u8>> {
    latin1.chars().map(|it| u8::try_from(it).ok()).collect()
}

fn encode_counts(counts: Counts) -> Value {
    let names = COUNTERS.into_iter().map(|(name, _)| name.to_owned());
    Map::from_iter(names.zip(counts.map(Value::from))).into()
}

fn counts_of(fields: &Value) -> Option<Counts> {
    fields.is_object().then(|| COUNTERS.map(|(name, _)| fields[name].as_u64().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores have these entries, so they must stay readable.
    #[test]
    fn the_stored_forms_are_read_and_written() {
        let first = include_str!("../../tests/fixtures/tenant-records-1.txt");
        let with_users = include_str!("../../tests/fixtures/tenant-records-2.txt");
        for line in first.lines().chain(with_users.lines()) {
            let (key, value) = line.split_once(' ').unwrap();
            let written = Record::decode(key.as_bytes(), Some(value.as_bytes())).unwrap().encode();
            assert_eq!(written.0, key.as_bytes());
            let fields: Value = serde_json::from_slice(&written.1.unwrap()).unwrap();
            assert_eq!(fields, value.parse::<Value>().unwrap());
            assert!(Record::decode(key.as_bytes(), Some(b"[]")).is_err());
        }
    }
}
