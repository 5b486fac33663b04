//! [`Operation`]: an entry of `OPERATION LIST`.

use crate::client::Value;
use crate::escape;

const LISTED_MAX: usize = 1000;

pub(crate) struct Operation {
    /// That of its client, which `OPERATION KILL` takes.
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) user: String,
    pub(crate) tenant: String,
    /// With its arguments.
    pub(crate) command: String,
    pub(crate) time_ms: u64,
    pub(crate) memory_bytes: u64,
}

impl Operation {
    /// In the server's order, which has the oldest first.
    pub(crate) fn list(reply: &Value) -> Vec<Self> {
        reply.items().iter().take(LISTED_MAX).map(Self::parse).collect()
    }

    fn parse(entry: &Value) -> Self {
        let text = |name| escape::text(entry.field(name).bytes());
        let name = text("command").replace('|', " ");
        let command = format!("{name} {}", text("arguments"));
        Self {
            id: entry.field("id").count(),
            address: text("addr"),
            user: text("user"),
            tenant: text("tenant"),
            command: command.trim_end().to_owned(),
            time_ms: entry.field("milliseconds").count(),
            memory_bytes: entry.field("memory").count(),
        }
    }
}
