//! Transactions: MULTI, EXEC, DISCARD, WATCH and UNWATCH.
//!
//! Commands are checked when they are queued. EXEC runs them inside one [`Transaction`] over the
//! keys of all commands and the watched keys.

use std::sync::Arc;

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{KeySet, Transaction, WatchList};

use super::client::tracking;
use super::table::{self, CommandInfo, Keys, category, flag};
use super::{Context, Handler, Outcome, Refusal, scripting};
use crate::lazy_free;
use crate::resp::{OwnedCommand, parse_integer};
use crate::session::{Session, special};
use crate::shared::Shared;

const TRANSACTION: CommandInfo = CommandInfo {
    flags: flag::NOSCRIPT | flag::LOADING | flag::STALE | flag::FAST | flag::ALLOW_BUSY,
    categories: category::TRANSACTION,
    group: "transactions",
    ..CommandInfo::DEFAULT
};

pub(super) const ROWS: &[CommandInfo] = &[
    CommandInfo {
        name: "discard",
        since: "2.0.0",
        complexity: "O(N), when N is the number of queued commands",
        summary: "Drops the commands queued since MULTI.",
        handler: Handler::Discard,
        ..TRANSACTION
    },
    CommandInfo {
        name: "exec",
        flags: flag::NOSCRIPT | flag::LOADING | flag::STALE | flag::SKIP_SLOWLOG,
        since: "1.2.0",
        complexity: "Depends on commands in the transaction",
        summary: "Runs the commands queued since MULTI, all in one go.",
        handler: Handler::Exec,
        ..TRANSACTION
    },
    CommandInfo {
        name: "multi",
        since: "1.2.0",
        summary: "Begins a transaction: commands are queued until EXEC.",
        handler: Handler::Multi,
        ..TRANSACTION
    },
    CommandInfo {
        name: "unwatch",
        since: "2.2.0",
        summary: "Gives up watching keys.",
        handler: Handler::Unwatch,
        ..TRANSACTION
    },
    CommandInfo {
        name: "watch",
        arity: -2,
        keys: Keys::all(1, &["RO"]),
        since: "2.2.0",
        complexity: "O(1) for every key.",
        summary: "Has the next EXEC run nothing if one of these keys changes before it.",
        handler: Handler::Watch,
        ..TRANSACTION
    },
];

/// The most bytes of queued requests, since they use the server's memory.
const QUEUE_BYTES_MAX: usize = 1 << 30;
/// The size of a queued request without its arguments.
const QUEUED_BYTES: usize = size_of::<(&CommandInfo, OwnedCommand)>() + 32;

/// The state of a session that watches keys or queues commands.
#[derive(Default)]
pub(crate) struct Transacting {
    watched: WatchList,
    /// Keys were watched before the engine was open, so their changes were not seen.
    has_watched_nothing: bool,
    /// The commands queued since MULTI.
    queue: Option<Queue>,
}

impl Transacting {
    /// The size of the queue.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    /// The size of the watches.
    pub(crate) fn watched_bytes(&self) -> usize {
        self.watched.bytes()
    }
}

#[derive(Default)]
struct Queue {
    requests: Vec<(&'static CommandInfo, OwnedCommand)>,
    bytes: usize,
    /// The flags of all queued commands.
    flags: u32,
    /// A command was refused, so EXEC runs none.
    is_spoiled: bool,
}

/// Drops the watches and the queue of a session.
pub(crate) fn end(shared: &Arc<Shared>, session: &mut Session) {
    if let Some(mut transacting) = session.transacting.take() {
        let bytes = transacting.queued_bytes() + transacting.watched_bytes();
        let shared = Arc::clone(shared);
        lazy_free::end(bytes, move || {
            let Transacting { watched, .. } = &mut *transacting;
            shared.store.unwatch(watched);
        });
    }
    session.client.show_queued(None);
}

fn queue_of(session: &mut Session) -> Option<&mut Queue> {
    session.transacting.as_mut()?.queue.as_mut()
}

/// Makes the next EXEC fail, after MULTI.
pub(super) fn spoil(session: &mut Session) {
    if let Some(queue) = queue_of(session) {
        queue.is_spoiled = true;
    }
}

/// Ends the transaction of an EXEC that is refused itself. Returns its answer.
pub(super) fn abort(cx: &mut Context<'_>, refusal: Refusal) -> Refusal {
    end(cx.shared, cx.session);
    cx.shared.note_refusal(&refusal);
    let text = refusal.into_text();
    let why = text.strip_prefix("ERR ").unwrap_or(&text);
    Refusal::Text(format!("EXECABORT Transaction discarded because of: {why}").into())
}

/// The flags of the current command. For EXEC they include those of the queued commands.
pub(super) fn flags(cx: &Context<'_>) -> u32 {
    let queue = cx.session.transacting.as_ref().and_then(|it| it.queue.as_ref());
    let of_queue = if cx.info.name == "exec" { queue.map_or(0, |it| it.flags) } else { 0 };
    scripting::flags_of(cx.shared, cx.info, cx.args) | of_queue
}

/// Whether the current command needs memory, for its work or for being queued.
pub(super) fn needs_memory(cx: &Context<'_>) -> bool {
    flags(cx) & flag::DENYOOM != 0 || is_to_be_queued(cx)
}

/// Whether the current command is queued for EXEC.
#[inline]
pub(super) fn is_to_be_queued(cx: &Context<'_>) -> bool {
    let is_queueing = cx.session.transacting.as_ref().is_some_and(|it| it.queue.is_some());
    is_queueing
        && !matches!(cx.info.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset")
}

/// Queues the current command.
pub(super) fn queue(cx: &mut Context<'_>) -> Outcome {
    let Some(queue) = queue_of(cx.session) else { return Ok(()) };
    if cx.info.flags & flag::NO_MULTI != 0 {
        queue.is_spoiled = true;
        return Err(Refusal::text("ERR Command not allowed inside a transaction"));
    }
    let request = cx.args.to_owned();
    queue.bytes += request.bytes() + QUEUED_BYTES;
    if queue.bytes > QUEUE_BYTES_MAX {
        *queue = Queue { is_spoiled: true, ..Queue::default() };
        return Err(Refusal::text("ERR the transaction is too large: its commands are over 1 GiB"));
    }
    queue.requests.push((cx.info, request));
    queue.flags |= scripting::flags_of(cx.shared, cx.info, cx.args);
    let queued = queue.requests.len();
    cx.session.client.show_queued(Some(queued));
    cx.reply.status("QUEUED");
    Ok(())
}

pub(super) fn multi(cx: &mut Context<'_>) -> Outcome {
    let transacting = cx.session.transacting.get_or_insert_default();
    if transacting.queue.is_some() {
        return Err(Refusal::text("ERR MULTI calls can not be nested"));
    }
    transacting.queue = Some(Queue::default());
    cx.session.client.show_queued(Some(0));
    cx.reply.ok();
    Ok(())
}

pub(super) fn discard(cx: &mut Context<'_>) -> Outcome {
    if queue_of(cx.session).is_none() {
        return Err(Refusal::text("ERR DISCARD without MULTI"));
    }
    end(cx.shared, cx.session);
    cx.reply.ok();
    Ok(())
}

pub(super) async fn watch(cx: &mut Context<'_>) -> Outcome {
    let is_loading = cx.shared.is_loading();
    let transacting = cx.session.transacting.get_or_insert_default();
    if transacting.queue.is_some() {
        return Err(Refusal::text("ERR WATCH inside MULTI is not allowed"));
    }
    transacting.has_watched_nothing |= is_loading;
    for key in cx.args.from(1) {
        let watched = &mut transacting.watched;
        cx.shared.store.watch(watched, cx.session.keyspace, key, cx.db.tally()).await?;
    }
    cx.reply.ok();
    Ok(())
}

/// UNWATCH. After MULTI it is queued and has no effect: the watches are checked before it runs.
pub(super) fn unwatch(cx: &mut Context<'_>) -> Outcome {
    if let Some(transacting) = &mut cx.session.transacting {
        cx.shared.store.unwatch(&mut transacting.watched);
        transacting.has_watched_nothing = false;
    }
    cx.reply.ok();
    Ok(())
}

pub(super) async fn exec(cx: &mut Context<'_>) -> Outcome {
    let shared = cx.shared;
    if queue_of(cx.session).is_none() {
        return Err(Refusal::text("ERR EXEC without MULTI"));
    }
    let mut transacting = cx.session.transacting.take().unwrap_or_default();
    let queue = transacting.queue.take().unwrap_or_default();
    cx.session.client.show_queued(None);
    let watched = &mut transacting.watched;
    if queue.is_spoiled {
        shared.store.unwatch(watched);
        return Err(Refusal::text("EXECABORT Transaction discarded because of previous errors."));
    }
    let keys = keys_of(cx, &queue, watched);
    let mut transaction = Transaction::begin(&shared.store, keys).await;
    let is_touched =
        watched.is_touched(shared.now()) || transacting.has_watched_nothing && !shared.is_loading();
    shared.store.unwatch(watched);
    if is_touched {
        cx.reply.null_array();
        return Ok(());
    }
    prepare(shared, &mut transaction);
    cx.reply.array(queue.requests.len());
    cx.session.set_special(special::EXECUTING, true);
    for (info, request) in &queue.requests {
        let keyspace = cx.session.keyspace;
        let mut inner = Context {
            shared,
            db: cx.db.at(keyspace).inside(transaction.overlay()),
            session: &mut *cx.session,
            reply: &mut *cx.reply,
            scratch: &mut *cx.scratch,
            args: request.as_command(),
            info,
        };
        super::run(&mut inner).await;
        // The commit fails in the same way, and that is the reply.
        if inner.db.maintain_transaction().await.is_err() {
            break;
        }
    }
    cx.session.set_special(special::EXECUTING, false);
    commit(cx, transaction).await
}

/// Prepares the transaction of EXEC or of a script: its clock stands still, and all that it changes
/// waits for its commit.
pub(super) fn prepare(shared: &Shared, transaction: &mut Transaction<'_>) {
    transaction.overlay().defer_database_changes();
    transaction.overlay().freeze_time_exactly(shared.now(), shared.unix_micros());
}

/// Commits the transaction of EXEC or of a script, and then sends the messages of its scripts.
pub(super) async fn commit(cx: &mut Context<'_>, mut transaction: Transaction<'_>) -> Outcome {
    let outbox = cx.session.outbox.take();
    let library_change = cx.session.library_change.take();
    if cx.session.special & special::ABANDONED != 0 {
        cx.session.is_closing = true;
        return Err(Refusal::text(
            "ERR the script was cut off, because the server is shutting down",
        ));
    }
    let client = ferrokit_redis::ClientId(cx.session.client.id);
    let own_reads = tracking::split_own_reads(cx, transaction.overlay());
    let outcome = transaction.publish(client, cx.db.tally()).await;
    // The transaction still locks the keys.
    tracking::remember_own_reads(cx, &own_reads);
    if outcome.is_ok() {
        library_change.into_iter().for_each(|change| change.publish(&cx.shared.scripts));
        outbox.into_iter().for_each(|outbox| outbox.send(&cx.shared.pubsub));
    }
    drop(transaction);
    outcome
}

/// The keys that the queued commands may use, and the watched keys.
fn keys_of(cx: &Context<'_>, queue: &Queue, watched: &WatchList) -> KeySet {
    let mut keyspace = cx.session.keyspace;
    let mut keys: Vec<(KeyspaceId, &[u8])> = watched.keys().collect();
    for (info, request) in &queue.requests {
        let args = request.as_command();
        if info.name == "select" {
            let number = args.get(1).and_then(parse_integer).unwrap_or(-1);
            keyspace = cx.shared.store.database(number).unwrap_or(keyspace);
        } else if touches_any_key(info) || scripting::runs_script(info) {
            return KeySet::all();
        } else {
            keys.extend(table::keys(info, args).map(|key| (keyspace, key)));
        }
    }
    KeySet::of(keys)
}

/// Whether the keys that a command uses cannot be told from its arguments.
pub(super) fn touches_any_key(info: &CommandInfo) -> bool {
    let is_of_keyspace = info.all_categories() & category::KEYSPACE != 0;
    let has_no_keys = info.keys.first == 0 && info.keys.specs.is_empty();
    has_no_keys && (is_of_keyspace || info.flags & flag::WRITE != 0)
        || matches!(
            info.name,
            "copy" | "debug" | "move" | "sort" | "sort_ro" | "georadius" | "georadiusbymember"
        )
}
