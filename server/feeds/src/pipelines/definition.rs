//! [`Definition`]: one pipeline, and its stored form.

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::records::{self, PIPELINE_PREFIX, Records};

const BATCH_ENTRIES: u64 = 500;
const BACKOFF_MS: u64 = 30_000;

/// What a pipeline reads, and where it delivers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Definition {
    pub(crate) name: String,
    /// The database of all its streams.
    pub(crate) database: KeyspaceId,
    /// It runs with the permissions of this user.
    pub(crate) user: Vec<u8>,
    /// A random number that the creation and each rewind draw anew. All shards have the same.
    pub(crate) epoch: u64,
    pub(crate) is_paused: bool,
    pub(crate) source: Vec<u8>,
    pub(crate) destination: Destination,
    /// The body of a Lua function, or a line that names a WebAssembly function.
    pub(crate) function: Option<Vec<u8>>,
    /// Gets the entries that fail for good. Without it, the pipeline stalls at such an entry.
    pub(crate) dead_letters: Option<Target>,
    pub(crate) batch_entries: u64,
    /// How long a batch that is not full waits for more entries.
    pub(crate) linger_ms: u64,
    /// The longest pause between two attempts.
    pub(crate) backoff_ms: u64,
    /// An entry fails for good when a sink has failed so often on it alone. 0 is never.
    pub(crate) attempts: u64,
    /// So many replicas must have an entry before it leaves the server.
    pub(crate) replicas: u64,
    /// It continues after entries were removed unread.
    pub(crate) passes_gaps: bool,
    /// It replaces the changes of its feed by the values of their keys.
    pub(crate) sends_whole_values: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Destination {
    Stream(Target),
    /// By its name in `pipeline-sinks`.
    Sink(String),
}

/// A stream that a pipeline writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) key: Vec<u8>,
    pub(crate) len_max: Option<u64>,
}

/// The value of a [property](Definition::properties).
#[derive(Debug, Clone, Copy)]
pub(crate) enum Property<'d> {
    Text(&'d [u8]),
    Number(u64),
}

impl Definition {
    /// A pipeline of the default user in database 0, without options.
    pub(crate) fn new(name: String, source: Vec<u8>, destination: Destination) -> Self {
        Self {
            name,
            database: KeyspaceId::DEFAULT,
            user: ferrokit_server_core::access::users::DEFAULT_USER.to_vec(),
            epoch: 0,
            is_paused: false,
            source,
            destination,
            function: None,
            dead_letters: None,
            batch_entries: BATCH_ENTRIES,
            linger_ms: 0,
            backoff_ms: BACKOFF_MS,
            attempts: 0,
            replicas: 0,
            passes_gaps: false,
            sends_whole_values: false,
        }
    }

    /// The name of its record, and of the consumer group that is its position.
    pub(crate) fn group(&self) -> Vec<u8> {
        [PIPELINE_PREFIX, self.name.as_bytes()].concat()
    }

    pub(crate) fn stream(&self) -> Option<&Target> {
        match &self.destination {
            Destination::Stream(target) => Some(target),
            Destination::Sink(_) => None,
        }
    }

    pub(crate) fn sink(&self) -> Option<&str> {
        match &self.destination {
            Destination::Stream(_) => None,
            Destination::Sink(name) => Some(name),
        }
    }

    /// All streams that it writes.
    pub(crate) fn targets(&self) -> impl Iterator<Item = &Target> {
        self.stream().into_iter().chain(&self.dead_letters)
    }

    /// What PIPELINE.INFO shows, and what is stored. So these names must not change.
    pub(crate) fn properties(&self) -> Vec<(&'static str, Property<'_>)> {
        use Property::{Number, Text};
        let dead_letters = self.dead_letters.as_ref();
        let all = [
            ("name", Some(Text(self.name.as_bytes()))),
            ("database", Some(Number(self.database.0.into()))),
            ("user", Some(Text(&self.user))),
            ("epoch", Some(Number(self.epoch))),
            ("paused", Some(Number(self.is_paused.into()))),
            ("source", Some(Text(&self.source))),
            ("stream", self.stream().map(|it| Text(&it.key))),
            ("stream-maxlen", self.stream().and_then(|it| it.len_max).map(Number)),
            ("sink", self.sink().map(|it| Text(it.as_bytes()))),
            ("function", self.function.as_deref().map(Text)),
            ("deadletter", dead_letters.map(|it| Text(&it.key))),
            ("deadletter-maxlen", dead_letters.and_then(|it| it.len_max).map(Number)),
            ("batch", Some(Number(self.batch_entries))),
            ("linger", Some(Number(self.linger_ms))),
            ("backoff", Some(Number(self.backoff_ms))),
            ("attempts", Some(Number(self.attempts))),
            ("replicas", Some(Number(self.replicas))),
            ("ongap", Some(Text(if self.passes_gaps { b"continue" } else { b"stop" }))),
            ("whole", self.sends_whole_values.then_some(Text(b"yes"))),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let stored = self.properties().into_iter().map(|(name, value)| match value {
            Property::Text(text) => (name.into(), text.to_vec()),
            Property::Number(number) => (name.into(), number.to_string().into()),
        });
        records::encode(&stored.collect())
    }

    /// `None` for bytes that are damaged, or have a property that this version would ignore.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let stored = records::decode(bytes).ok()?;
        let text = |name: &str| stored.get(name.as_bytes()).cloned();
        let number = |name| number_in(&stored, name);
        let target = |name, len_max| Some(Target { key: text(name)?, len_max: number(len_max) });
        let destination = match target("stream", "stream-maxlen") {
            Some(target) => Destination::Stream(target),
            None => Destination::Sink(String::from_utf8(text("sink")?).ok()?),
        };
        let definition = Self {
            name: super::options::name(&text("name")?).ok()?,
            database: KeyspaceId(number("database")?.try_into().ok()?),
            user: text("user")?,
            epoch: number("epoch")?,
            is_paused: number("paused")? == 1,
            source: text("source")?,
            destination,
            function: text("function"),
            dead_letters: target("deadletter", "deadletter-maxlen"),
            batch_entries: number("batch")?,
            linger_ms: number("linger")?,
            backoff_ms: number("backoff")?,
            attempts: number("attempts")?,
            replicas: number("replicas")?,
            passes_gaps: text("ongap")? == b"continue",
            sends_whole_values: text("whole").is_some(),
        };
        (definition.encode() == bytes && definition.has_sound_limits()).then_some(definition)
    }
}

/// The decimal number with this name.
pub(crate) fn number_in(records: &Records, name: &str) -> Option<u64> {
    str::from_utf8(records.get(name.as_bytes())?).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As the first version has stored it.
    const FIXTURE: &[u8] = b"\0\
        \x08\0\0\0attempts\x01\0\0\x003\x07\0\0\0backoff\x05\0\0\x0030000\x05\0\0\0batch\x03\0\0\x00500\
        \x08\0\0\0database\x01\0\0\x002\x0a\0\0\0deadletter\x02\0\0\0d\xff\
        \x11\0\0\0deadletter-maxlen\x01\0\0\x009\x05\0\0\0epoch\x01\0\0\x007\
        \x08\0\0\0function\x0b\0\0\0return true\x06\0\0\0linger\x01\0\0\x000\x04\0\0\0name\x01\0\0\0p\
        \x05\0\0\0ongap\x04\0\0\0stop\x06\0\0\0paused\x01\0\0\x001\x08\0\0\0replicas\x01\0\0\x000\
        \x04\0\0\0sink\x04\0\0\0hook\x06\0\0\0source\x02\0\0\0in\x04\0\0\0user\x07\0\0\0default";

    #[test]
    fn a_stored_definition_is_read_whole_or_not_at_all() {
        let expected = Definition {
            database: KeyspaceId(2),
            epoch: 7,
            is_paused: true,
            function: Some(b"return true".to_vec()),
            dead_letters: Some(Target { key: b"d\xff".to_vec(), len_max: Some(9) }),
            attempts: 3,
            ..Definition::new("p".into(), b"in".to_vec(), Destination::Sink("hook".into()))
        };
        assert_eq!(Definition::decode(FIXTURE), Some(expected.clone()));
        assert!((0..FIXTURE.len()).all(|len| Definition::decode(&FIXTURE[..len]).is_none()));
        assert_eq!(Definition::decode(&[FIXTURE, b"\x01\0\0\0z\0\0\0\0"].concat()), None);
        assert_eq!(Definition::decode(&Definition { batch_entries: 0, ..expected }.encode()), None);
    }
}
