//! [`DenialLog`]: the requests that were denied lately, for ACL LOG.

use std::collections::VecDeque;
use std::sync::Mutex;

use crate::system::lock;

/// A denial is counted with an equal one among the newest entries, unless that is too old.
const GROUPED_ENTRIES: usize = 10;
const GROUPED_MILLIS: u64 = 60_000;
/// A client chooses the names of keys and users, so only their beginning is kept.
const NAME_BYTES_MAX: usize = 1024;

/// What was lacking. If several selectors deny a request, the greatest reason is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    Command,
    Key,
    Password,
    Channel,
    Database,
}

impl Reason {
    pub const ALL: [Self; 5] =
        [Self::Command, Self::Key, Self::Password, Self::Channel, Self::Database];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Key => "key",
            Self::Password => "auth",
            Self::Channel => "channel",
            Self::Database => "database",
        }
    }
}

/// Where the request came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setting {
    Client,
    Transaction,
    Script,
}

impl Setting {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Client => "toplevel",
            Self::Transaction => "multi",
            Self::Script => "lua",
        }
    }
}

/// A denied request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Denial {
    pub reason: Reason,
    pub(crate) setting: Setting,
    /// The command, key or channel.
    pub(crate) object: Box<[u8]>,
    pub user: Box<[u8]>,
}

impl Denial {
    pub fn new(reason: Reason, setting: Setting, object: &[u8], user: &[u8]) -> Self {
        let kept = |name: &[u8]| name.get(..NAME_BYTES_MAX).unwrap_or(name).into();
        Self { reason, setting, object: kept(object), user: kept(user) }
    }
}

/// Equal denials.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub denial: Denial,
    pub id: u64,
    pub count: u64,
    /// The line of CLIENT LIST for the client of the last one.
    pub client: String,
    pub(crate) first_unix_millis: u64,
    pub(crate) last_unix_millis: u64,
}

#[derive(Default)]
pub(crate) struct DenialLog(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    newest_first: VecDeque<Entry>,
    next_id: u64,
}

impl DenialLog {
    /// Adds a denial, and keeps at most `len_max` entries.
    pub(crate) fn add(&self, denial: Denial, client: String, unix_millis: u64, len_max: usize) {
        let Entries { newest_first, next_id } = &mut *lock(&self.0);
        let is_equal = |entry: &Entry| {
            entry.denial == denial && entry.last_unix_millis.abs_diff(unix_millis) <= GROUPED_MILLIS
        };
        let index = newest_first.iter().take(GROUPED_ENTRIES).position(is_equal);
        let entry = match index.and_then(|index| newest_first.remove(index)) {
            Some(equal) => {
                Entry { count: equal.count + 1, client, last_unix_millis: unix_millis, ..equal }
            }
            None => Entry {
                denial,
                id: *next_id,
                count: 1,
                client,
                first_unix_millis: unix_millis,
                last_unix_millis: unix_millis,
            },
        };
        *next_id = (*next_id).max(entry.id + 1);
        newest_first.push_front(entry);
        newest_first.truncate(len_max);
    }

    pub(crate) fn newest(&self, count: usize) -> Vec<Entry> {
        lock(&self.0).newest_first.iter().take(count).cloned().collect()
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).newest_first.clear();
    }
}
