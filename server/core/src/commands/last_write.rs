//! [`LastWrite`]: the write for which a client of a store with shared keys can wait.

use ferrokit_engine::KeyspaceId;
use ferrokit_module::{Categories, Flags};

use super::context::Context;
use super::entry::key_indexes;

/// The last write of a shared key since the client's previous wait, or else that of any key.
#[derive(Debug, Clone)]
pub struct LastWrite {
    pub database: KeyspaceId,
    /// `None` if the write stays in this store.
    pub shared_key: Option<Vec<u8>>,
    is_awaited: bool,
}

/// Notes the current command, which is a write.
#[cold]
pub(super) fn note(cx: &mut Context<'_>) {
    // A forwarded connection carries the writes of many clients.
    if cx.session.routing.is_forwarded || cx.entry.flags.contains(Flags::ADMIN) {
        return;
    }
    let database = cx.session.keyspace;
    let store = cx.services.store();
    let indexes = key_indexes(cx.entry, cx.args);
    let shared = indexes.iter().map(|it| cx.args.at(*it)).rfind(|key| store.shares(database, key));
    let is_flush = indexes.is_empty() && cx.entry.categories.contains(Categories::KEYSPACE);
    if indexes.is_empty() && !is_flush {
        return;
    }
    let last = &mut cx.session.extras.get_or_insert_default().last_write;
    let is_pending = last.as_ref().is_some_and(|it| it.shared_key.is_some() && !it.is_awaited);
    if is_flush {
        *last = None;
    } else if shared.is_some() || !is_pending {
        let mut buffer = last.take().and_then(|it| it.shared_key).unwrap_or_default();
        buffer.clear();
        buffer.extend(shared.unwrap_or_default());
        *last =
            Some(LastWrite { database, shared_key: shared.and(Some(buffer)), is_awaited: false });
    }
}

impl Context<'_> {
    /// What a wait that begins now is about. `None` if the client has not written.
    pub fn await_last_write(&mut self) -> Option<LastWrite> {
        let last = self.session.extras.as_mut()?.last_write.as_mut()?;
        last.is_awaited = true;
        Some(last.clone())
    }

    /// The client knows what has become of its last write.
    pub fn forget_last_write(&mut self) {
        self.session.extras.iter_mut().for_each(|extras| extras.last_write = None);
    }
}
