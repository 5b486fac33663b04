//! What stands in for values and modules of Redis and Valkey that this server lacks.
//!
//! A start takes these with a warning, and CONFIG SET refuses them. None concerns access.

/// A parameter, a word of its value, and the nearest one here.
const WORDS: &[(&str, &str, &str)] = &[
    ("log-format", "legacy", "text"),
    ("log-format", "logfmt", "text"),
    ("maxmemory-policy", "allkeys-lrm", "allkeys-lru"),
    ("maxmemory-policy", "volatile-lrm", "volatile-lru"),
    ("supervised", "upstart", "no"),
    ("syslog-enabled", "yes", "no"),
];

/// The modules that come with Redis 8, and how the names of their parameters begin. They only add
/// commands and types. Any other module might restrict access.
const MODULES: &[(&str, &[&str])] = &[
    ("rejson.so", &[]),
    ("redisearch.so", &["search-"]),
    ("redistimeseries.so", &["ts-"]),
    ("redisbloom.so", &["bf-", "cf-"]),
];

/// The word that stands in for this one, or the same.
pub(super) fn word(parameter: &str, word: &[u8]) -> Vec<u8> {
    let mut rows = WORDS.iter().filter(|(name, ..)| *name == parameter);
    let row = rows.find(|(_, theirs, _)| word.eq_ignore_ascii_case(theirs.as_bytes()));
    row.map_or(word, |(.., ours)| ours.as_bytes()).to_vec()
}

/// The prefixes of a module's parameters, if the module at this path comes with Redis.
pub(super) fn module_prefixes(path: &[u8]) -> Option<&'static [&'static str]> {
    let file = path.rsplit(|byte| *byte == b'/').next()?;
    MODULES.iter().find(|(name, _)| name.as_bytes() == file).map(|(_, prefixes)| *prefixes)
}
