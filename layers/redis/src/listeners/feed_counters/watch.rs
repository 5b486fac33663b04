//! [`Watch`]: whether a snapshot can go on with a value that it lists in parts.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_primitives::lock;

use crate::layout::changes::{Change, Item, Op};

/// The changes of a table that have the same effect on a part of it.
const BY_NAME: [&str; 10] = [
    "hset",
    "hdel",
    "hpexpireat",
    "hpersist",
    "sadd",
    "srem",
    "zadd",
    "zrem",
    "pexpireat",
    "persist",
];

#[derive(Default)]
pub(crate) struct Watch {
    is_on: AtomicBool,
    watched: Mutex<Option<Watched>>,
}

struct Watched {
    key: Box<[u8]>,
    /// A listed element of a table. While it stays, the copy of a consumer is never empty. An empty
    /// one would be removed, and the consumer would skip the later parts.
    witness: Option<Vec<u8>>,
}

impl Watch {
    /// Without a witness, any change of the key ends the watch. The caller holds the key.
    pub(crate) fn begin(&self, key: &[u8], witness: Option<Vec<u8>>) {
        *lock(&self.watched) = Some(Watched { key: key.into(), witness });
        self.is_on.store(true, Ordering::SeqCst);
    }

    pub(crate) fn end(&self) {
        self.is_on.store(false, Ordering::SeqCst);
    }

    /// Whether the parts so far, and the changes since, have left a sound beginning of the value.
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::SeqCst)
    }

    /// Gets each change that the feed takes from a writer.
    #[inline]
    pub(crate) fn note(&self, change: &Change<'_>) {
        if self.is_on() && lock(&self.watched).as_ref().is_some_and(|it| it.is_spoiled_by(change)) {
            self.end();
        }
    }
}

impl Watched {
    fn is_spoiled_by(&self, change: &Change<'_>) -> bool {
        if change.op.has_key() && change.key != &*self.key {
            return false;
        }
        let Some(witness) = &self.witness else { return true };
        let endangers = |item| matches!(item, Item::Removed(it) | Item::Field(it) if it == witness);
        change.op != Op::Update
            || !BY_NAME.contains(&change.command)
            || change.items().any(endangers)
    }
}
