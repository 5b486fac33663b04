//! Transactions: MULTI, EXEC, DISCARD, WATCH and UNWATCH.
//!
//! Commands are checked when they are queued. EXEC runs them inside one [`Transaction`] over the
//! keys of all commands and the watched keys.

use std::sync::atomic::Ordering;

use ferrokit_engine::KeyspaceId;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys, Outcome};
use ferrokit_redis::{KeySet, Refusal, Transaction, WatchList, pace};
use ferrokit_work as work;

use crate::commands::context::{Context, Origin};
use crate::commands::declaring::Commands;
use crate::commands::entry::Treatment;
use crate::commands::seams::CROSS_SLOT;
use crate::commands::services::Services;
use crate::commands::transacting::Queue;
use crate::commands::{invocation, tracked_reads};

/// A short transaction never pauses, because it would keep the other writers of its keys waiting.
const COMMANDS_PER_PAUSE: usize = 64;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("transactions", Categories::TRANSACTION).since("1.2.0");
    group
        .treated(Treatment::NOT_QUEUED)
        .immediate("discard", Exactly(1), discard)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::FAST | Flags::ALLOW_BUSY)
        .summary("Drops the commands queued since MULTI.")
        .complexity("O(N), when N is the number of queued commands")
        .since("2.0.0");
    group
        .treated(Treatment::NOT_QUEUED | Treatment::RUNS_QUEUE)
        .command("exec", Exactly(1), exec)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::SKIP_SLOWLOG)
        .summary("Runs the commands queued since MULTI, all in one go.")
        .complexity("Depends on commands in the transaction");
    group
        .treated(Treatment::NOT_QUEUED)
        .immediate("multi", Exactly(1), multi)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::FAST | Flags::ALLOW_BUSY)
        .summary("Begins a transaction: commands are queued until EXEC.")
        .complexity("O(1)");
    group
        .immediate("unwatch", Exactly(1), unwatch)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::FAST | Flags::ALLOW_BUSY)
        .summary("Gives up watching keys.")
        .complexity("O(1)")
        .since("2.2.0");
    group
        .treated(Treatment::NOT_QUEUED)
        .command("watch", AtLeast(2), watch)
        .flags(Flags::NOSCRIPT | Flags::LOADING | Flags::STALE | Flags::FAST | Flags::ALLOW_BUSY)
        .keys(Keys::rest(1, Access::RO))
        .summary("Has the next EXEC run nothing if one of these keys changes before it.")
        .arguments("key:key...")
        .complexity("O(1) for every key.")
        .since("2.2.0");
}

fn multi(cx: &mut Context<'_>) -> Outcome {
    let transacting = cx.session.transacting.get_or_insert_default();
    if transacting.queue.is_some() {
        return Err(Refusal::text("ERR MULTI calls can not be nested"));
    }
    transacting.queue = Some(Queue::default());
    cx.session.client.show_queued(Some(0));
    cx.reply.ok();
    Ok(())
}

fn discard(cx: &mut Context<'_>) -> Outcome {
    if cx.session.queue().is_none() {
        return Err(Refusal::text("ERR DISCARD without MULTI"));
    }
    cx.session.end_transaction(cx.services);
    cx.reply.ok();
    Ok(())
}

async fn watch(cx: &mut Context<'_>) -> Outcome {
    let is_loading = cx.services.persistence.is_loading();
    let transacting = cx.session.transacting.get_or_insert_default();
    if transacting.queue.is_some() {
        return Err(Refusal::text("ERR WATCH inside MULTI is not allowed"));
    }
    transacting.has_watched_nothing |= is_loading;
    for key in cx.args.from(1) {
        let watched = &mut transacting.watched;
        cx.services.store().watch(watched, cx.session.keyspace, key, cx.db.tally()).await?;
    }
    cx.reply.ok();
    Ok(())
}

/// UNWATCH. After MULTI it is queued and has no effect: the watches are checked before it runs.
fn unwatch(cx: &mut Context<'_>) -> Outcome {
    cx.session.unwatch_elsewhere();
    if let Some(transacting) = &mut cx.session.transacting {
        cx.services.store().unwatch(&mut transacting.watched);
        transacting.has_watched_nothing = false;
    }
    cx.reply.ok();
    Ok(())
}

async fn exec(cx: &mut Context<'_>) -> Outcome {
    let services = cx.services;
    if cx.session.queue().is_none() {
        return Err(Refusal::text("ERR EXEC without MULTI"));
    }
    if let Some(slot) = cx.session.routing.slot_watched_elsewhere() {
        cx.session.end_transaction(services);
        if cx.session.routing.slot.get().is_some_and(|own| own != slot) {
            return Err(CROSS_SLOT);
        }
        // This server cannot tell whether the watched keys have changed.
        cx.reply.null_array();
        return Ok(());
    }
    let mut transacting = cx.session.transacting.take().unwrap_or_default();
    let queue = transacting.queue.take().unwrap_or_default();
    cx.session.client.show_queued(None);
    let watched = &mut transacting.watched;
    if queue.is_spoiled {
        services.store().unwatch(watched);
        return Err(Refusal::text("EXECABORT Transaction discarded because of previous errors."));
    }
    let locked = work::unless_stopped(lock_keys(cx, &queue, watched)).await;
    let mut transaction = locked.inspect_err(|_| services.store().unwatch(watched))?;
    let is_touched = watched.is_touched(services.store().now())
        || watched.keys().any(|(_, key)| !cx.session.routing.serves_key(cx.session, key))
        || transacting.has_watched_nothing && !services.persistence.is_loading();
    services.store().unwatch(watched);
    if is_touched {
        cx.reply.null_array();
        return Ok(());
    }
    prepare(services, &mut transaction);
    let database = cx.session.keyspace;
    cx.reply.array(queue.requests.len());
    for (count, (number, request)) in (1..).zip(&queue.requests) {
        let keyspace = cx.session.keyspace;
        let mut inner = Context {
            services,
            db: cx.db.at(keyspace).inside(transaction.overlay()),
            session: &mut *cx.session,
            reply: &mut *cx.reply,
            scratch: &mut *cx.scratch,
            args: request.as_command(),
            entry: services.registry.by_number(*number),
            origin: Origin::Exec,
            held: None,
        };
        invocation::admit_and_invoke(&mut inner).await;
        // The commit fails in the same way, and that is the reply.
        if inner.db.maintain_transaction().await.is_err() || work::check().is_err() {
            break;
        }
        if count % COMMANDS_PER_PAUSE == 0 {
            pace::note_work(COMMANDS_PER_PAUSE);
            services.store().pause().await;
        }
    }
    commit(cx, transaction).await.inspect_err(|_| {
        // The client may send the transaction again.
        cx.session.keyspace = database;
        cx.session.client.database.store(database.0, Ordering::Relaxed);
    })
}

async fn lock_keys<'c>(
    cx: &mut Context<'c>,
    queue: &Queue,
    watched: &WatchList,
) -> Transaction<'c> {
    let store = cx.services.store();
    let transaction = Transaction::begin(store, keys_of(cx, queue, watched)).await;
    if !renames_linked_value(cx, queue).await {
        return transaction;
    }
    drop(transaction);
    Transaction::begin(store, KeySet::all()).await
}

/// Prepares the transaction of EXEC or of a script: its clock stands still, and all that it changes
/// waits for its commit.
pub(super) fn prepare(services: &Services, transaction: &mut Transaction<'_>) {
    transaction.overlay().defer_database_changes();
    transaction.overlay().freeze_time(services.store().now());
}

/// Commits the transaction of EXEC or of a script, and then sends its messages.
pub(super) async fn commit(cx: &mut Context<'_>, mut transaction: Transaction<'_>) -> Outcome {
    let outbox = cx.session.outbox.take();
    let library_change = cx.session.library_change.take();
    work::check()?;
    let client = ferrokit_redis::ClientId(cx.session.client.id);
    let own_reads = tracked_reads::split_own_reads(cx, transaction.overlay());
    let outcome = transaction.publish(client, cx.db.tally()).await;
    // The transaction still locks the keys.
    tracked_reads::remember_own_reads(cx, &own_reads);
    if outcome.is_ok() {
        if let Some(change) = library_change {
            cx.services.note_libraries(&change.libraries);
            change.publish(&cx.services.scripts);
        }
        outbox.into_iter().for_each(|outbox| outbox.send(&cx.services.clients.pubsub));
    }
    drop(transaction);
    outcome
}

/// Whether a queued command renames a value that others name. Its key must be locked, so that it
/// gets no link afterwards.
async fn renames_linked_value(cx: &mut Context<'_>, queue: &Queue) -> bool {
    let mut keyspace = cx.session.keyspace;
    for (number, request) in &queue.requests {
        let args = request.as_command();
        let treatment = cx.services.registry.by_number(*number).treatment;
        if treatment.contains(Treatment::SELECTS_DATABASE) {
            let selected = args.integer(1).and_then(|it| cx.services.store().database(it));
            keyspace = selected.unwrap_or(keyspace);
        } else if treatment.contains(Treatment::RENAMES) {
            // If the key cannot be read, the command fails by itself.
            let linked = Box::pin(cx.db.at(keyspace).linked_keys(args.at(1))).await;
            if linked.is_ok_and(|keys| !keys.is_empty()) {
                return true;
            }
        }
    }
    false
}

/// The keys that the queued commands may use, and the watched keys.
fn keys_of(cx: &Context<'_>, queue: &Queue, watched: &WatchList) -> KeySet {
    let mut keyspace = cx.session.keyspace;
    let mut keys: Vec<(KeyspaceId, &[u8])> = watched.keys().collect();
    for (number, request) in &queue.requests {
        let args = request.as_command();
        let entry = cx.services.registry.by_number(*number);
        if entry.treatment.contains(Treatment::SELECTS_DATABASE) {
            let selected = args.integer(1).and_then(|it| cx.services.store().database(it));
            keyspace = selected.unwrap_or(keyspace);
        } else if entry.may_use_any_key() || entry.script.is_some() {
            return KeySet::all();
        } else {
            keys.extend(entry.keys_of(args).map(|key| (keyspace, key)));
        }
    }
    KeySet::of(keys)
}
