//! Runs the handler of a module's command. As in Redis, all that it does is atomic.

use ferrokit_module::{Call, Flags, Handler, Outcome};
use ferrokit_redis::{KeySet, Refusal};

use super::context::Context;

/// Runs the handler in a transaction over the declared keys, unless it needs none.
pub(super) async fn run(cx: &mut Context<'_>, handler: &dyn Handler) -> Outcome {
    let mark = cx.reply.mark();
    let Some(keys) = keys_to_lock(cx) else {
        let db = cx.db.at(cx.session.keyspace);
        handler.start(&mut Call::new(cx.args, db, cx.reply)).await?;
        return check_reply(cx, mark);
    };
    let mut scope = cx.db.begin(keys).await;
    handler.start(&mut Call::new(cx.args, cx.db.within(&mut scope), cx.reply)).await?;
    check_reply(cx, mark)?;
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

/// A handler that writes no reply would make its client wait for ever.
fn check_reply(cx: &Context<'_>, mark: usize) -> Outcome {
    if cx.reply.mark() > mark || cx.reply.has_overflowed() {
        return Ok(());
    }
    Err(Refusal::Text(format!("ERR the handler of '{}' wrote no reply", cx.entry.name).into()))
}
