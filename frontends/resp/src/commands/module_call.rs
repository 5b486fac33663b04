//! Runs the handler of a module's command. As in Redis, all that it does is atomic.
//!
//! A mistake in a handler must not damage data or confuse a client. So the command fails if its
//! handler does what its declaration does not say.

use ferrokit_module::{Call, Flags, Handler, Outcome};
use ferrokit_protocol::is_one_reply;
use ferrokit_redis::{KeySet, Refusal};

use super::context::Context;
use super::entry::CommandEntry;

/// Runs the handler in a transaction over the declared keys, unless it needs none.
pub(super) async fn run(cx: &mut Context<'_>, handler: &dyn Handler) -> Outcome {
    let Some(keys) = keys_to_lock(cx) else {
        let db = cx.db.at(cx.session.keyspace);
        return run_checked(cx.entry, handler, Call::new(cx.args, db, cx.reply)).await;
    };
    let mut scope = cx.db.begin(keys).await;
    run_checked(cx.entry, handler, Call::new(cx.args, cx.db.within(&mut scope), cx.reply)).await?;
    cx.db.commit(scope).await
}

fn keys_to_lock(cx: &Context<'_>) -> Option<KeySet> {
    let entry = cx.entry;
    if cx.origin.is_in_transaction() || entry.flags.contains(Flags::LOCKS_ITSELF) {
        None
    } else if entry.may_use_any_key() {
        Some(KeySet::all())
    } else {
        entry.has_keys().then(|| cx.db.key_set(entry.keys_of(cx.args)))
    }
}

async fn run_checked(entry: &CommandEntry, handler: &dyn Handler, mut call: Call<'_>) -> Outcome {
    let mark = call.reply.mark();
    let changes = call.db.tally().changes;
    call.db.check_locks_at_commit();
    let outcome = handler.start(&mut call).await;
    if call.db.tally().changes > changes && !entry.flags.contains(Flags::WRITE) {
        let mistake = mistake(entry, "wrote without Flags::WRITE");
        call.db.spoil_transaction(&mistake);
        return Err(mistake);
    }
    outcome?;
    if !call.reply.has_overflowed() && !is_one_reply(call.reply.since(mark)) {
        return Err(mistake(entry, "did not write exactly one reply"));
    }
    Ok(())
}

#[cold]
fn mistake(entry: &CommandEntry, what: &str) -> Refusal {
    Refusal::Text(format!("ERR the handler of '{}' {what}", entry.name).into())
}
