//! [`LastWrite`]: the write for which a client of a store with shared keys can wait.

use ferrokit_engine::KeyspaceId;
use ferrokit_module::{Categories, Flags};
use ferrokit_protocol::Command;
use ferrokit_redis::Store;

use super::context::Context;
use super::entry::{CommandEntry, Treatment, key_indexes};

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
    if !cx.session.routing.is_forwarded {
        let database = cx.session.keyspace;
        let mut indexes = key_indexes(cx.entry, cx.args);
        // A run has the arguments of all its requests, but a command of one key declares only the first.
        if indexes.len() == 1 && cx.calls() > 1 {
            let width = (cx.args.len() - 1) / cx.calls();
            indexes.extend((1..cx.calls()).map(|request| 1 + request * width));
        }
        let last = &mut cx.session.extras.get_or_insert_default().last_write;
        update(last, cx.services.store(), database, cx.entry, cx.args, &indexes);
    }
}

/// Notes the writes of the current command or transaction, which another server is to run.
pub(super) fn note_forwarded(cx: &mut Context<'_>) {
    let store = cx.services.store();
    if !store.has_shared_keys() {
        return;
    }
    let session = &mut *cx.session;
    let mut last = session.extras.as_mut().and_then(|extras| extras.last_write.take());
    let queue = session.queue().filter(|_| cx.entry.treatment.contains(Treatment::RUNS_QUEUE));
    let queued = queue.iter().flat_map(|queue| &queue.requests);
    let queued =
        queued.map(|(number, it)| (cx.services.registry.by_number(*number), it.as_command()));
    for (entry, args) in queued.chain([(cx.entry, cx.args)]) {
        // Only the other server learns whether a script writes.
        let may_script_write = entry.script.is_some() && !entry.flags.contains(Flags::READONLY);
        if entry.flags.contains(Flags::WRITE) || may_script_write {
            update(&mut last, store, session.keyspace, entry, args, &key_indexes(entry, args));
        }
    }
    session.extras.get_or_insert_default().last_write = last;
}

fn update(
    last: &mut Option<LastWrite>,
    store: &Store,
    database: KeyspaceId,
    entry: &CommandEntry,
    args: Command<'_>,
    indexes: &[usize],
) {
    let is_flush = indexes.is_empty() && entry.categories.contains(Categories::KEYSPACE);
    if entry.flags.contains(Flags::ADMIN) || indexes.is_empty() && !is_flush {
        return;
    }
    let shared = indexes.iter().map(|it| args.at(*it)).rfind(|key| store.shares(database, key));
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
