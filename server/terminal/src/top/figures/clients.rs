//! [`Clients`]: the reply of `CLIENT LIST`.

use std::cmp::Reverse;

use super::{lines, property};

const LISTED_MAX: usize = 1000;

pub(crate) struct Clients {
    pub(crate) count: usize,
    /// Those with the most memory, and among equals the most recently active.
    pub(crate) listed: Vec<Client>,
}

pub(crate) struct Client {
    pub(crate) id: String,
    pub(crate) address: String,
    pub(crate) name: String,
    pub(crate) user: String,
    pub(crate) database: String,
    pub(crate) flags: String,
    pub(crate) command: String,
    pub(crate) age_secs: u64,
    pub(crate) idle_secs: u64,
    pub(crate) memory_bytes: u64,
}

impl Clients {
    pub(crate) fn parse(text: &[u8]) -> Self {
        let mut listed: Vec<_> = lines(text).map(|line| Client::parse(&line)).collect();
        let count = listed.len();
        listed.sort_by_key(|it| (Reverse(it.memory_bytes), it.idle_secs));
        listed.truncate(LISTED_MAX);
        Self { count, listed }
    }
}

impl Client {
    fn parse(line: &str) -> Self {
        let text = |name| property(line, ' ', name).to_owned();
        let count = |name| property(line, ' ', name).parse().unwrap_or(0);
        Self {
            id: text("id"),
            address: text("addr"),
            name: text("name"),
            user: text("user"),
            database: text("db"),
            flags: text("flags"),
            command: text("cmd").replace('|', " "),
            age_secs: count("age"),
            idle_secs: count("idle"),
            memory_bytes: count("tot-mem"),
        }
    }
}
