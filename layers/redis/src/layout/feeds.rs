//! [`Feed`]: the definition of a feed. One entry of [`METADATA`](super::keyspaces::METADATA) has all.
//!
//! ```text
//! entry = format (1) count feed* [shard]
//! feed  = id database since max_len flags [max_bytes max_age_ms] name stream count prefix* count closed*
//! ```
//!
//! Numbers are LEB128, and strings begin with their length. A [`Shard`] follows in a cluster.
//! The format is 1 if a feed has more limits than its length, and otherwise 0. A limit of 0 is none.

use std::time::Duration;

use ferrokit_engine::KeyspaceId;
use ferrokit_primitives::leb128;
use ferrokit_protocol::refusal::Result;

use super::handover::Shard;
use super::journal::{check_format, damaged};

pub(crate) const FEEDS_KEY: &[u8] = b"feeds";
/// An empty entry beside it. While it exists, the feeds lack some writes.
pub(crate) const FEEDS_BYPASSED_KEY: &[u8] = b"feeds-bypassed";
const FORMAT: u8 = 0;
const FORMAT_WITH_LIMITS: u8 = 1;
const REFUSES: u64 = 1;
const HAS_OLD_VALUES: u64 = 2;
const LACKS_PART: u64 = 4;
const HAS_LIMITS: u64 = 8;
const DROPS_ACKNOWLEDGED: u64 = 16;
const REPEATS_RENAMED: u64 = 32;

/// What a feed does when it has [`max_len`](FeedOptions::max_len) entries, or
/// [`max_bytes`](FeedOptions::max_bytes).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum WhenFull {
    /// It drops its oldest entries. A consumer that has missed some sees a gap in the field `seq`.
    #[default]
    Drop,
    /// It drops only entries that all groups have acknowledged. While the others are so many, the
    /// writes of its keys are refused.
    Refuse,
}

/// What a feed captures, and how much of it stays.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedOptions {
    /// It captures the keys that begin with one of these. Without any, it captures all.
    pub prefixes: Vec<Vec<u8>>,
    /// The most entries. The default is a million.
    pub max_len: usize,
    /// The most bytes of its entries. Without it, the feed has its share of the store's
    /// [budget](crate::Store::set_feed_bytes_default).
    pub max_bytes: Option<usize>,
    /// What happens at these two limits.
    pub when_full: WhenFull,
    /// It drops entries that are older. One that refuses writes drops only acknowledged ones.
    pub max_age: Option<Duration>,
    /// Whether it drops an entry as soon as all groups have acknowledged it.
    pub drops_acknowledged: bool,
    /// Whether entries also have the old strings and elements.
    pub has_old_values: bool,
    /// Whether a rename shows the whole value, for consumers that each follow only some keys.
    pub repeats_renamed: bool,
}

impl Default for FeedOptions {
    fn default() -> Self {
        Self {
            prefixes: Vec::new(),
            max_len: 1_000_000,
            max_bytes: None,
            when_full: WhenFull::Drop,
            max_age: None,
            drops_acknowledged: false,
            has_old_values: false,
            repeats_renamed: false,
        }
    }
}

impl FeedOptions {
    /// Whether it has more limits than its length.
    fn has_limits(&self) -> bool {
        self.max_bytes.is_some() || self.max_age.is_some() || self.drops_acknowledged
    }

    /// It is rounded up.
    pub(crate) fn max_age_ms(&self) -> Option<u64> {
        self.max_age.map(|age| age.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX))
    }
}

/// A stream that gets the changes of some keys of its database.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Feed {
    /// Its database.
    pub database: KeyspaceId,
    /// Its name within the database.
    pub name: Vec<u8>,
    /// The key of its stream. In a cluster it is that of the shard's open [part](Self::streams).
    pub stream: Vec<u8>,
    /// What it captures and keeps.
    pub options: FeedOptions,
    pub(crate) id: u64,
    /// The number of the first record that it takes.
    pub(crate) since: u64,
    /// A shard without slots has no stream.
    pub(crate) has_part: bool,
    /// The parts that moves have brought, the oldest first. They get no more entries.
    pub(crate) closed: Vec<Vec<u8>>,
}

/// The stored entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Definitions {
    pub(crate) feeds: Vec<Feed>,
    pub(crate) shard: Option<Shard>,
}

impl Feed {
    /// Whether a key is among those that it captures, unless the key is the stream of a feed.
    #[inline]
    pub fn covers(&self, database: KeyspaceId, key: &[u8]) -> bool {
        let prefixes = &self.options.prefixes;
        database == self.database
            && (prefixes.is_empty() || prefixes.iter().any(|prefix| key.starts_with(prefix)))
    }

    /// The keys of its streams in this store. Outside a cluster that is one. A shard has the closed
    /// parts that lie in its slots, and then its open part.
    pub fn streams(&self) -> impl Iterator<Item = &[u8]> {
        self.closed.iter().chain(self.has_part.then_some(&self.stream)).map(Vec::as_slice)
    }

    #[inline]
    pub(crate) fn has_stream(&self, key: &[u8]) -> bool {
        self.stream == key && self.has_part || self.closed.iter().any(|part| part == key)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let options = &self.options;
        let FeedOptions { prefixes, max_len, when_full, has_old_values, .. } = options;
        let flags = (u64::from(*when_full == WhenFull::Refuse) * REFUSES)
            | (u64::from(*has_old_values) * HAS_OLD_VALUES)
            | (u64::from(!self.has_part) * LACKS_PART)
            | (u64::from(options.has_limits()) * HAS_LIMITS)
            | (u64::from(options.drops_acknowledged) * DROPS_ACKNOWLEDGED)
            | (u64::from(options.repeats_renamed) * REPEATS_RENAMED);
        for number in [self.id, self.database.0.into(), self.since, *max_len as u64, flags] {
            leb128::push(out, number);
        }
        if options.has_limits() {
            leb128::push(out, options.max_bytes.unwrap_or(0) as u64);
            leb128::push(out, options.max_age_ms().unwrap_or(0));
        }
        leb128::push_bytes(out, &self.name);
        leb128::push_bytes(out, &self.stream);
        push_list(out, prefixes);
        push_list(out, &self.closed);
    }

    pub(super) fn take(rest: &mut &[u8]) -> Option<Self> {
        let id = leb128::take(rest)?;
        let database = KeyspaceId(leb128::take(rest)?.try_into().ok()?);
        let since = leb128::take(rest)?;
        let max_len = leb128::take(rest)?.try_into().ok()?;
        let flags = leb128::take(rest)?;
        let mut take_limit = || match flags & HAS_LIMITS {
            0 => Some(None),
            _ => leb128::take(rest).map(|limit| (limit != 0).then_some(limit)),
        };
        let max_bytes = take_limit()?.map(usize::try_from).transpose().ok()?;
        let max_age = take_limit()?.map(Duration::from_millis);
        let name = leb128::take_bytes(rest)?.to_vec();
        let stream = leb128::take_bytes(rest)?.to_vec();
        let prefixes = take_list(rest)?;
        let closed = take_list(rest)?;
        let when_full = if flags & REFUSES == 0 { WhenFull::Drop } else { WhenFull::Refuse };
        let has_old_values = flags & HAS_OLD_VALUES != 0;
        let has_part = flags & LACKS_PART == 0;
        let options = FeedOptions {
            prefixes,
            max_len,
            max_bytes,
            when_full,
            max_age,
            drops_acknowledged: flags & DROPS_ACKNOWLEDGED != 0,
            has_old_values,
            repeats_renamed: flags & REPEATS_RENAMED != 0,
        };
        Some(Self { database, name, stream, options, id, since, has_part, closed })
    }
}

impl Definitions {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let has_limits = self.feeds.iter().any(|feed| feed.options.has_limits());
        let mut entry = vec![if has_limits { FORMAT_WITH_LIMITS } else { FORMAT }];
        leb128::push(&mut entry, self.feeds.len() as u64);
        self.feeds.iter().for_each(|feed| feed.encode(&mut entry));
        self.shard.iter().for_each(|shard| shard.encode(&mut entry));
        entry
    }

    pub(crate) fn decode(entry: &[u8]) -> Result<Self> {
        let (format, mut rest) = entry.split_first().ok_or_else(damaged)?;
        if *format != FORMAT_WITH_LIMITS {
            check_format(*format)?;
        }
        Self::take(&mut rest).ok_or_else(damaged)
    }

    fn take(rest: &mut &[u8]) -> Option<Self> {
        let feeds = (0..leb128::take(rest)?).map(|_| Feed::take(rest)).collect::<Option<_>>()?;
        let shard = if rest.is_empty() { None } else { Some(Shard::take(rest)?) };
        Some(Self { feeds, shard })
    }
}

pub(super) fn push_list(out: &mut Vec<u8>, strings: &[Vec<u8>]) {
    leb128::push(out, strings.len() as u64);
    strings.iter().for_each(|string| leb128::push_bytes(out, string));
}

pub(super) fn take_list(rest: &mut &[u8]) -> Option<Vec<Vec<u8>>> {
    (0..leb128::take(rest)?).map(|_| leb128::take_bytes(rest).map(Vec::from)).collect()
}
