//! What a flush or a swap does for the record of changes. The streams of feeds stay in their
//! databases, because they have to tell of it.
//!
//! The follower of a tap knows no feeds. It would lose their streams, and need them whole again. So
//! it gives each a random name in another database, and takes it back afterwards.

use ferrokit_engine::{Entry, KeyspaceId};
use ferrokit_protocol::refusal::{Refusal, Result};

use crate::db::Db;
use crate::layout::changes::{Item, Op, SET_ASIDE, Subject, TAKE_BACK};
use crate::layout::type_name::KeyType;
use crate::layout::value::Type;
use crate::write_path::Overlay;

/// The streams of the feeds in some databases.
#[derive(Default)]
pub(super) struct KeptFeeds(Vec<KeptStream>);

struct KeptStream {
    database: KeyspaceId,
    key: Vec<u8>,
    head: Vec<u8>,
    /// Its name while it is set aside. `None` if no follower has it as it is now.
    alias: Option<String>,
}

impl KeptStream {
    /// Only the tap gets a change of a feed's key.
    fn tell_tap(&self, overlay: &mut Overlay, command: &str, aside: KeyspaceId) {
        let Some(alias) = &self.alias else { return };
        let aside = aside.0.to_string();
        let arguments = [alias, &aside].map(|it| Item::Argument(it.as_bytes()));
        let subject = Subject::new(Op::Update, self.database, &self.key);
        subject.push(&mut overlay.described.changes, command, &arguments);
    }

    fn put_back(&self, overlay: &mut Overlay, aside: KeyspaceId) {
        overlay.put(self.database, &self.key, &self.head, None);
        if self.alias.is_some() {
            self.tell_tap(overlay, TAKE_BACK, aside);
            overlay.note_described(self.database, &self.key, Some(KeyType::Builtin(Type::Stream)));
        }
    }
}

impl KeptFeeds {
    /// The transaction of `db` holds all keys.
    pub(super) async fn of(db: &mut Db<'_>, databases: &[KeyspaceId]) -> Result<Self> {
        let mut kept = Vec::new();
        if db.store.is_recording() {
            let readers = db.store.readers();
            let can_set_aside = readers.tap.is_some() && db.store.databases() > 1;
            let feeds = readers.feeds.iter().map(|it| &it.feed);
            let feeds = feeds.filter(|feed| databases.contains(&feed.database));
            let streams =
                feeds.flat_map(|feed| feed.streams().map(move |key| (feed.database, key)));
            for (database, key) in Vec::from_iter(streams) {
                let is_described =
                    db.overlay.as_deref().is_some_and(|it| it.may_describe(database, key));
                let mut alias = (can_set_aside && is_described)
                    .then(|| format!("feed-aside-{:016x}", db.store.env().random.next_u64()));
                let mut keep = |head: Entry<'_>| {
                    let head = head.value.to_vec();
                    kept.push(KeptStream {
                        database,
                        key: key.to_vec(),
                        head,
                        alias: alias.take(),
                    });
                };
                db.at(database).peek_entry(key, &mut keep).await?;
            }
        }
        Ok(Self(kept))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Follows the deferred flush of these databases.
    pub(super) fn after_flush(&self, db: &mut Db<'_>, databases: &[KeyspaceId]) {
        let Some(overlay) = db.overlay.as_deref_mut().filter(|_| db.store.is_recording()) else {
            return;
        };
        for &database in databases {
            let aside = KeyspaceId(u32::from(database == KeyspaceId::DEFAULT));
            let streams = self.0.iter().filter(|it| it.database == database);
            streams.clone().for_each(|stream| stream.tell_tap(overlay, SET_ASIDE, aside));
            let subject = Subject::new(Op::Truncate, database, &[]);
            subject.push(&mut overlay.described.changes, "flushdb", &[]);
            streams.for_each(|stream| stream.put_back(overlay, aside));
        }
    }

    /// Refuses a swap that would put a key in the place of a feed.
    pub(super) async fn check_swap(&self, db: &mut Db<'_>, [a, b]: [KeyspaceId; 2]) -> Result<()> {
        for KeptStream { database, key, .. } in &self.0 {
            let other = if *database == a { b } else { a };
            if !db.store.is_feed(other, key) && db.at(other).has(key).await? {
                let key = key.escape_ascii();
                let text = format!(
                    "ERR a feed stays in its database, and the other one has its key '{key}'"
                );
                return Err(Refusal::Text(text.into()));
            }
        }
        Ok(())
    }

    /// Follows the deferred swap of two databases.
    pub(super) fn after_swap(&self, db: &mut Db<'_>, [a, b]: [KeyspaceId; 2]) {
        let is_recorded = db.store.is_recording() && a != b;
        let Some(overlay) = db.overlay.as_deref_mut().filter(|_| is_recorded) else { return };
        let other_of = |stream: &KeptStream| if stream.database == a { b } else { a };
        // The swap itself takes them to the other database.
        self.0.iter().for_each(|stream| stream.tell_tap(overlay, SET_ASIDE, stream.database));
        let numbers = [a, b].map(|it| it.0.to_string());
        let arguments = numbers.each_ref().map(|it| Item::Argument(it.as_bytes()));
        Subject::new(Op::Swap, a, &[]).push(&mut overlay.described.changes, "swapdb", &arguments);
        Subject::new(Op::Swap, b, &[]).push(&mut overlay.described.changes, "", &[]);
        self.0.iter().for_each(|stream| overlay.delete(other_of(stream), &stream.key));
        self.0.iter().for_each(|stream| stream.put_back(overlay, other_of(stream)));
    }
}
