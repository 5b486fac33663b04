//! [`Info`]: the fields of a reply of `INFO`.

use std::collections::BTreeMap;

use super::{lines, property};

#[derive(Clone)]
pub(crate) struct Info(BTreeMap<String, String>);

impl Info {
    pub(crate) fn parse(text: &[u8]) -> Self {
        let field = |line: String| line.split_once(':').map(|(a, b)| (a.to_owned(), b.to_owned()));
        Self(lines(text).filter_map(field).collect())
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn count(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    pub(crate) fn is(&self, name: &str, value: &str) -> bool {
        self.text(name) == Some(value)
    }

    /// The fields whose names begin with the prefix, without it.
    pub(crate) fn family<'i>(
        &'i self,
        prefix: &'i str,
    ) -> impl Iterator<Item = (&'i str, &'i str)> {
        let later = self.0.range(prefix.to_owned()..);
        later.map_while(move |(name, value)| Some((name.strip_prefix(prefix)?, value.as_str())))
    }

    /// The values of the fields such as `db0` and `db1`.
    pub(super) fn numbered<'i>(&'i self, prefix: &'i str) -> impl Iterator<Item = (u32, &'i str)> {
        self.family(prefix).filter_map(|(number, value)| Some((number.parse().ok()?, value)))
    }

    /// Sums a figure of the keyspace, such as `keys`, over one database or over all.
    pub(crate) fn keyspace(&self, figure: &str, database: Option<u32>) -> u64 {
        let chosen = self.numbered("db").filter(|(it, _)| database.is_none_or(|one| one == *it));
        let counts = chosen.filter_map(|(_, list)| property(list, ',', figure).parse().ok());
        counts.fold(0, u64::saturating_add)
    }

    /// The memory that requests have reserved. A tenant is told only its own.
    pub(crate) fn request_bytes(&self) -> Option<u64> {
        self.count("mem_requests").or_else(|| self.count("mem_own_requests"))
    }

    /// Such as `ferrokit 0.2.0`. The other servers also report a version of Redis.
    pub(crate) fn product(&self) -> Option<String> {
        [("ferrokit", "ferrokit_version"), ("Valkey", "valkey_version"), ("Redis", "redis_version")]
            .into_iter()
            .find_map(|(product, field)| Some(format!("{product} {}", self.text(field)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_escaped_and_summed() {
        let info = Info::parse(
            b"# Server\r\nredis_version:8\x1b[2J\r\ndb0:keys=3,expires=1\r\ndb12:keys=4\r\ndbx:keys=9",
        );
        assert_eq!(info.product().unwrap(), r"Redis 8\x1b[2J");
        assert_eq!((info.keyspace("keys", None), info.keyspace("keys", Some(12))), (7, 4));
    }
}
