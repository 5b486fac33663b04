//! [`SlowCommand`]: an entry of `SLOWLOG GET`.

use super::shown_word;
use crate::client::Value;
use crate::escape;

pub(crate) struct SlowCommand {
    pub(crate) unix_secs: u64,
    pub(crate) time_us: u64,
    pub(crate) command: String,
    /// Its name, or else its address.
    pub(crate) client: String,
}

impl SlowCommand {
    pub(crate) fn list(reply: &Value) -> Vec<Self> {
        reply.items().iter().filter_map(Self::parse).collect()
    }

    fn parse(entry: &Value) -> Option<Self> {
        let [_id, began, time, words, client @ ..] = entry.items() else { return None };
        let words: Vec<_> = words.items().iter().map(|word| shown_word(word.bytes())).collect();
        let client = client.iter().take(2).map(Value::bytes).rfind(|it| !it.is_empty());
        Some(Self {
            unix_secs: began.count(),
            time_us: time.count(),
            command: words.join(" "),
            client: escape::text(client.unwrap_or_default()),
        })
    }
}
