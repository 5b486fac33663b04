//! Reads that find their keys by themselves. One server's answer must not pass for the whole one.

use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Command;
use ferrokit_redis::{Db, Refusal};
use ferrokit_server_core::commands::entry::CommandEntry;

use super::Rules;

/// The commands that read the documents of an index. The other ones of search read definitions.
const INDEX_QUERIES: [&str; 6] =
    ["ft.aggregate", "ft.hybrid", "ft.profile", "ft.search", "ft.spellcheck", "ft.tagvals"];

/// How all keys begin that a scan, a count or a query can find. `None` for any other command, and
/// for the query of an index.
pub(super) fn start_of_found<'a>(entry: &CommandEntry, args: Command<'a>) -> Option<&'a [u8]> {
    let pattern = match entry.name {
        "keys" => args.get(1),
        "scan" => {
            let mut options = (2..args.len()).step_by(2);
            options.rfind(|index| args.is(*index, "match")).and_then(|index| args.get(index + 1))
        }
        "dbsize" | "randomkey" => None,
        name if name.starts_with("ft.") => return None,
        _ if entry.flags.contains(Flags::READONLY | Flags::CHECKS_ACCESS) => None,
        _ => return None,
    };
    pattern.unwrap_or_default().split(|byte| b"*?[\\".contains(byte)).next()
}

/// Refuses the query of an index that may cover keys of another server than the tenant's home.
pub(super) fn check_index_query(rules: &Rules, entry: &CommandEntry, db: &Db<'_>) -> Outcome {
    if !may_refuse(rules, entry) {
        return Ok(());
    }
    let leaves_home = |prefix: &[u8]| rules.route_of(prefix).is_some() || rules.is_split(prefix);
    // The prefixes of an upstream's indexes are not known here.
    if rules.route_of(b"").is_some() || db.store().follows_any(db.keyspace(), &leaves_home) {
        return Err(partial(entry));
    }
    Ok(())
}

/// Refuses a new feed that would miss the changes of an upstream.
pub(super) fn check_new_feed(rules: &Rules, entry: &CommandEntry, args: Command<'_>) -> Outcome {
    if entry.name != "cdc.create" || rules.allows_partial_reads {
        return Ok(());
    }
    let indexes = (3..args.len()).filter(|index| args.is(index - 1, "prefix"));
    let mut prefixes = Vec::from_iter(indexes.map(|index| args.at(index)));
    if prefixes.is_empty() {
        prefixes.push(b"");
    }
    if prefixes.iter().any(|prefix| rules.route_of(prefix).is_some() || rules.is_split(prefix)) {
        return Err(partial(entry));
    }
    Ok(())
}

/// Whether [`check_index_query`] can fail.
pub(super) fn may_refuse(rules: &Rules, entry: &CommandEntry) -> bool {
    !rules.allows_partial_reads && INDEX_QUERIES.contains(&entry.name) && rules.is_split(b"")
}

pub(super) fn partial(entry: &CommandEntry) -> Refusal {
    let text = format!(
        "CROSSSERVER The keys that '{}' could find lie on several servers; \
         federation-partial-reads lets one of them answer",
        entry.name
    );
    Refusal::Text(text.into())
}
