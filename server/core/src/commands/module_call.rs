//! Runs the handler of a module's command. As in Redis, all that it does is atomic.
//!
//! A mistake in a handler must not damage data or confuse a client. So the command fails if its
//! handler does what its declaration does not say.

use ferrokit_module::{Call, Flags, Gather, Handler, Outcome, Reach, Wait};
use ferrokit_protocol::is_one_reply;
use ferrokit_redis::{KeySet, Refusal};

use super::context::Context;
use super::entry::CommandEntry;
use super::module_frontend::ModuleFrontend;
use super::session::Modes;
use super::suspension;

/// What remains to be done when a handler has returned.
enum Sequel {
    None,
    Scatter(Gather, Vec<Vec<u8>>),
    Wait(Box<Wait>),
}

/// Runs the handler in a transaction over the declared keys, unless it needs none.
pub(super) async fn run(cx: &mut Context<'_>, handler: &dyn Handler) -> Outcome {
    let reach = cx.session.routing.reach(cx)?;
    let keys = keys_to_lock(cx).filter(|_| reach != Reach::Scattered);
    let Context { services, entry, args, .. } = *cx;
    let frontend = ModuleFrontend { services, session: cx.session, entry, args };
    let mark = cx.reply.mark();
    if reach == Reach::Part {
        cx.session.routing.begin_answer(cx.reply);
    }
    let resumption = cx.scratch.resumption.take();
    let may_wait = !cx.origin.is_in_transaction()
        && !cx.session.modes.contains(Modes::APPLIES)
        && resumption.as_ref().is_none_or(|it| it.may_wait);
    let resumed = resumption.map(|it| it.state);
    let sequel = match keys {
        None => {
            let call = Call::new(args, cx.db.reborrow(), cx.reply);
            let call = call.served_by(&frontend, reach).waiting(may_wait, resumed);
            run_checked(entry, handler, call).await?
        }
        // Boxed, because each call would otherwise copy a future with room for a transaction.
        Some(keys) => {
            Box::pin(async {
                let mut scope = cx.db.begin(keys).await;
                let call = Call::new(args, cx.db.within(&mut scope), cx.reply);
                let call = call.served_by(&frontend, reach).waiting(may_wait, resumed);
                let sequel = run_checked(entry, handler, call).await?;
                cx.db.commit(scope).await.map(|()| sequel)
            })
            .await?
        }
    };
    match sequel {
        Sequel::None => {}
        Sequel::Scatter(gather, further) => {
            cx.with_router(|router, cx| router.scatter(cx, gather, &further))
        }
        Sequel::Wait(wait) => {
            // The answer of a shard begins anew in the next run.
            cx.reply.rewind(mark);
            suspension::suspend(cx, *wait);
        }
    }
    Ok(())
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

async fn run_checked(
    entry: &CommandEntry,
    handler: &dyn Handler,
    mut call: Call<'_>,
) -> Result<Sequel, Refusal> {
    let mark = call.reply.mark();
    let may_wait = call.may_wait;
    let changes = call.db.tally().changes;
    call.db.check_locks_at_commit();
    let outcome = handler.start(&mut call).await;
    if call.db.tally().changes > changes && !entry.flags.contains(Flags::WRITE) {
        let mistake = mistake(entry, "wrote without Flags::WRITE");
        call.db.spoil_transaction(&mistake);
        return Err(mistake);
    }
    outcome?;
    if let Some(wait) = call.wait.take() {
        let what = if !may_wait {
            "waited where it may not"
        } else if call.db.tally().changes > changes || call.reply.mark() != mark {
            "waited after it had written data or a reply"
        } else if matches!(*wait, Wait::Keys { .. }) && !entry.flags.contains(Flags::BLOCKING) {
            "waited for keys without Flags::BLOCKING"
        } else {
            return Ok(Sequel::Wait(wait));
        };
        return Err(mistake(entry, what));
    }
    match (call.reach, call.gather.take()) {
        (Reach::Scattered, Some(gather)) if call.reply.mark() == mark => {
            return Ok(Sequel::Scatter(gather, call.further_arguments));
        }
        (_, Some(_)) => return Err(mistake(entry, "scattered a request that it answers")),
        (_, None) => {}
    }
    if !call.reply.has_overflowed() && !is_one_reply(call.reply.since(mark)) {
        return Err(mistake(entry, "did not write exactly one reply"));
    }
    Ok(Sequel::None)
}

#[cold]
fn mistake(entry: &CommandEntry, what: &str) -> Refusal {
    Refusal::Text(format!("ERR the handler of '{}' {what}", entry.name).into())
}
