//! [`Histories`]: what keeps the ids of messages apart when copies of a stream go on differently.
//!
//! A *history* has a random tag, and the entries after some id. Each is a consumer named
//! `history:TAG:ID` in the pipeline's group, so it is copied and moved with the stream.

use ferrokit_redis::streams::{ConsumerName, StreamId};
use ferrokit_redis::{Db, Result};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const PREFIX: &str = "history:";
/// The entries of earlier ones get other ids if they are sent again.
const KEPT_MAX: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct History {
    after: StreamId,
    tag: u64,
}

/// Those of one pipeline in one stream, the oldest first.
pub(crate) struct Histories(Vec<History>);

impl Histories {
    /// The group must exist.
    pub(crate) async fn read(db: &mut Db<'_>, key: &[u8], group: &[u8]) -> Result<Self> {
        let consumers = db.stream_consumers(key, group).await?;
        let mut all = Vec::from_iter(consumers.iter().filter_map(|it| History::parse(&it.name)));
        all.sort_unstable();
        Ok(Self(all))
    }

    /// The middle part of the id of an entry's message. Without a history, it only names the stream.
    pub(crate) fn origin_of(&self, key: &[u8], id: StreamId) -> String {
        let tag = self.0.iter().rfind(|history| history.after < id).map_or(0, |it| it.tag);
        format!("{:016x}", xxh3_64_with_seed(key, tag))
    }
}

/// Gives the entries after an id a new history. The view must be within a transaction.
pub(crate) async fn begin(
    db: &mut Db<'_>,
    key: &[u8],
    group: &[u8],
    after: StreamId,
) -> Result<()> {
    // There the id of an entry names its writer, and a late entry may have any id.
    if db.is_shared(key) {
        return Ok(());
    }
    let Histories(all) = Histories::read(db, key, group).await?;
    let (earlier, replaced) = all.split_at(all.partition_point(|history| history.after < after));
    let oldest = &earlier[..earlier.len().saturating_sub(KEPT_MAX - 1)];
    for history in oldest.iter().chain(replaced) {
        let consumer = &history.name();
        db.stream_remove_consumer(key, ConsumerName { group, consumer }).await?;
    }
    let consumer = &History { after, tag: db.store().env().random.next_u64() }.name();
    db.stream_create_consumer(key, ConsumerName { group, consumer }).await.map(drop)
}

impl History {
    fn name(self) -> Vec<u8> {
        format!("{PREFIX}{:016x}:{}", self.tag, self.after).into_bytes()
    }

    fn parse(name: &[u8]) -> Option<Self> {
        let (tag, after) = str::from_utf8(name).ok()?.strip_prefix(PREFIX)?.split_once(':')?;
        let tag = u64::from_str_radix(tag, 16).ok()?;
        Some(Self { after: StreamId::parse(after.as_bytes(), 0)?, tag })
    }
}
