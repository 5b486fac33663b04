//! Runs a script inside one [`Transaction`], so that it is atomic and isolated.
//!
//! The transaction begins with the declared keys, and locks others as the script uses them. It
//! cannot wait for a key while it holds some. So after a conflict the attempt is discarded, and the
//! script runs again with the keys that it has used. The last attempt locks all keys.

use std::sync::atomic::Ordering;

use ferrokit_lua::{Answer, Call, Entry, Flags};
use ferrokit_redis::{KeySet, Transaction};

use super::attempt::{Attempt, CONFLICT, Locks, NEEDS_ALL_KEYS};
use crate::commands::client::tracking;
use crate::commands::table::flag;
use crate::commands::{Context, Outcome, Refusal, transactions};
use crate::resp::Protocol;
use crate::scripts::SHUTDOWN;
use crate::session::special;

/// Attempts that lock only some keys.
const PARTIAL_ATTEMPTS: usize = 3;
const REPLY_BYTES_MAX: usize = 1 << 30;

/// The script or function of the current command.
pub(super) struct Program<'p> {
    pub(super) entry: Entry<'p>,
    pub(super) name: &'p [u8],
    /// `None` for a script without a shebang.
    pub(super) flags: Option<Flags>,
    /// How many arguments are keys.
    pub(super) keys: usize,
}

/// How an attempt has ended.
enum Ending {
    Answered,
    Conflict,
    NeedsAllKeys,
}

pub(super) async fn execute(cx: &mut Context<'_>, program: &Program<'_>) -> Outcome {
    if cx.info.flags & flag::READONLY != 0 && program.flags.is_some_and(Flags::may_write) {
        return Err(Refusal::text(
            "ERR Can not execute a script with write flag using *_ro command.",
        ));
    }
    if cx.session.special & special::EXECUTING != 0 {
        return attempt(cx, program, Locks::OfExec).await.map(drop);
    }
    let (shared, keyspace, before) = (cx.shared, cx.session.keyspace, *cx.db.tally());
    let (mut undeclared, mut attempts_left) = (Vec::<(_, Box<[u8]>)>::new(), PARTIAL_ATTEMPTS);
    loop {
        let mut transaction;
        let locks = if attempts_left == 0 {
            transaction = Transaction::begin(&shared.store, KeySet::all()).await;
            Locks::All(&mut transaction)
        } else {
            let declared = cx.args.from(3).take(program.keys).map(|key| (keyspace, key));
            let keys = declared.chain(undeclared.iter().map(|(keyspace, key)| (*keyspace, &**key)));
            transaction = Transaction::begin(&shared.store, KeySet::of(keys)).await;
            Locks::Some { transaction: &mut transaction, undeclared: &mut undeclared }
        };
        match attempt(cx, program, locks).await? {
            Ending::Answered => return transactions::commit(cx, transaction).await,
            Ending::Conflict => attempts_left -= 1,
            Ending::NeedsAllKeys => attempts_left = 0,
        }
        *cx.db.tally() = before;
        cx.session.outbox = None;
        tracking::split_own_reads(cx, transaction.overlay());
    }
}

/// Runs the script once, and writes its reply unless it has to run again.
async fn attempt(
    cx: &mut Context<'_>,
    program: &Program<'_>,
    locks: Locks<'_, '_>,
) -> Result<Ending, Refusal> {
    let shared = cx.shared;
    let mut lease = shared.scripts.pool.lease(cx.session.worker).await?;
    let call = Call {
        entry: program.entry,
        name: program.name,
        arguments: cx.args.from(3),
        keys: program.keys,
        seed: shared.host.env.random.next_u64(),
        protocol: match cx.reply.protocol() {
            Protocol::Resp2 => ferrokit_lua::Protocol::Resp2,
            Protocol::Resp3 => ferrokit_lua::Protocol::Resp3,
        },
        reply_bytes_max: REPLY_BYTES_MAX,
    };
    let (keyspace, is_in_exec) = (cx.session.keyspace, matches!(locks, Locks::OfExec));
    cx.session.set_special(special::EXECUTING | special::SCRIPTING, true);
    let mut attempt = Attempt::new(cx, program, locks);
    let answer = lease.interpreter.run(call, &mut attempt).await;
    lease.give_back();
    let (stop, mut effects) = attempt.finish();
    cx.session.set_special(special::SCRIPTING, false);
    cx.session.set_special(special::EXECUTING, is_in_exec);
    // A SELECT lasts only as long as the script.
    cx.session.keyspace = keyspace;
    cx.session.client.database.store(keyspace.0, Ordering::Relaxed);
    match stop {
        Some(CONFLICT) => return Ok(Ending::Conflict),
        Some(NEEDS_ALL_KEYS) => return Ok(Ending::NeedsAllKeys),
        Some(SHUTDOWN) => cx.session.set_special(special::ABANDONED, true),
        _ => {}
    }
    effects.apply(cx);
    write_answer(cx, &answer);
    Ok(Ending::Answered)
}

fn write_answer(cx: &mut Context<'_>, answer: &Answer) {
    cx.reply.raw(&answer.reply);
    answer.new_errors.iter().for_each(|text| cx.stats().count_errors(text, 1));
    if answer.has_failed
        && let Some(stats) = cx.stats().by_command.get(cx.info.index())
    {
        stats.failed.add(1);
    }
}
