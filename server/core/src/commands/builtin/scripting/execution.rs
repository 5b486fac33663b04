//! Runs a script inside one [`Transaction`], so that it is atomic and isolated.
//!
//! The transaction begins with the declared keys, and locks others as the script uses them. It
//! cannot wait for a key while it holds some. So after a conflict the attempt is discarded, and the
//! script runs again with the keys that it has used. The last attempt locks all keys.

use std::sync::atomic::Ordering;

use ferrokit_lua::{Answer, Call, Entry, Flags as ScriptFlags};
use ferrokit_module::{Flags, Outcome};
use ferrokit_protocol::Protocol;
use ferrokit_redis::{KeySet, Refusal, Transaction};
use ferrokit_work::{Purpose, Reservation, unless_stopped};

use super::attempt::{Attempt, CONFLICT, Locks, NEEDS_ALL_KEYS};
use crate::commands::builtin::transactions;
use crate::commands::context::Context;
use crate::commands::tracked_reads;
use crate::scripts::{Watchdog, wasm};

/// Attempts that lock only some keys.
const PARTIAL_ATTEMPTS: usize = 3;
const REPLY_BYTES_MAX: usize = 1 << 30;

/// The script or function of the current command.
pub(super) struct Program<'p> {
    pub(super) code: Code<'p>,
    pub(super) name: &'p [u8],
    /// `None` for a script without a shebang.
    pub(super) flags: Option<ScriptFlags>,
    /// How many arguments are keys.
    pub(super) keys: usize,
}

#[derive(Clone, Copy)]
pub(super) enum Code<'p> {
    Lua(Entry<'p>),
    /// A module, and the index of its function.
    Wasm(&'p wasm::Module, usize),
}

/// How an attempt has ended.
enum Ending {
    Answered,
    Conflict,
    NeedsAllKeys,
}

pub(super) async fn execute(cx: &mut Context<'_>, program: &Program<'_>) -> Outcome {
    if cx.entry.flags.contains(Flags::READONLY) && program.flags.is_some_and(ScriptFlags::may_write)
    {
        return Err(Refusal::text(
            "ERR Can not execute a script with write flag using *_ro command.",
        ));
    }
    if cx.services.router.is_some() && !program.flags.is_none_or(ScriptFlags::allows_cluster) {
        return Err(Refusal::text("ERR Can not run script on cluster, 'no-cluster' flag is set."));
    }
    if cx.origin.is_in_transaction() {
        return attempt(cx, program, Locks::OfExec, &mut None).await.map(drop);
    }
    let services = cx.services;
    let keyspace = cx.session.keyspace;
    let before = *cx.db.tally();
    let mut undeclared = Vec::<(_, Box<[u8]>)>::new();
    let mut busy = None;
    let mut attempts_left = PARTIAL_ATTEMPTS;
    loop {
        let mut transaction;
        let locks = if attempts_left == 0 {
            transaction =
                unless_stopped(Transaction::begin(services.store(), KeySet::all())).await?;
            Locks::All(&mut transaction)
        } else {
            let declared = cx.args.from(3).take(program.keys).map(|key| (keyspace, key));
            let keys = declared.chain(undeclared.iter().map(|(keyspace, key)| (*keyspace, &**key)));
            transaction =
                unless_stopped(Transaction::begin(services.store(), KeySet::of(keys))).await?;
            Locks::Some { transaction: &mut transaction, undeclared: &mut undeclared }
        };
        match attempt(cx, program, locks, &mut busy).await? {
            Ending::Answered => return transactions::commit(cx, transaction).await,
            Ending::Conflict => attempts_left -= 1,
            Ending::NeedsAllKeys => attempts_left = 0,
        }
        *cx.db.tally() = before;
        cx.session.outbox = None;
        tracked_reads::split_own_reads(cx, transaction.overlay());
    }
}

/// Runs the script once, and writes its reply unless it has to run again.
async fn attempt<'c>(
    cx: &mut Context<'c>,
    program: &Program<'_>,
    locks: Locks<'_, '_>,
    busy: &mut Option<Watchdog<'c>>,
) -> Result<Ending, Refusal> {
    let services = cx.services;
    let pool = &services.scripts.pool;
    let keyspace = cx.session.keyspace;
    let arguments = cx.args.from(3);
    let keys = program.keys;
    let protocol = cx.reply.protocol();
    let mut attempt;
    let answer;
    match program.code {
        Code::Lua(entry) => {
            let mut lease = unless_stopped(pool.lease(cx.session.worker)).await??;
            let call = Call {
                entry,
                name: program.name,
                arguments,
                keys,
                seed: services.host.env.random.next_u64(),
                protocol: match protocol {
                    Protocol::Resp2 => ferrokit_lua::Protocol::Resp2,
                    Protocol::Resp3 => ferrokit_lua::Protocol::Resp3,
                },
                reply_bytes_max: REPLY_BYTES_MAX,
            };
            attempt = Attempt::new(cx, program, locks, busy.take());
            answer = lease.interpreter.run(call, &mut attempt).await;
            lease.give_back();
        }
        Code::Wasm(module, function) => {
            let mut lease = unless_stopped(pool.lease_sandbox(cx.session.worker)).await?;
            let settings = &services.settings;
            let call = wasm::Call { module, function, arguments, keys, protocol, settings };
            attempt = Attempt::new(cx, program, locks, busy.take());
            // Boxed, so that the future of a Lua script does not grow by that of a command.
            answer = Box::pin(lease.sandbox.run(call, &mut attempt)).await;
            lease.give_back();
        }
    }
    let (stop, mut buffers, watchdog) = attempt.finish();
    *busy = watchdog.filter(|_| matches!(stop, Some(CONFLICT | NEEDS_ALL_KEYS)));

    // A SELECT lasts only as long as the script.
    cx.session.keyspace = keyspace;
    cx.session.client.database.store(keyspace.0, Ordering::Relaxed);
    match stop {
        Some(CONFLICT) => return Ok(Ending::Conflict),
        Some(NEEDS_ALL_KEYS) => return Ok(Ending::NeedsAllKeys),
        _ => {}
    }
    buffers.effects.apply(cx.services, cx.session);
    cx.scratch.give_back_script(buffers);
    write_answer(cx, &answer);
    Ok(Ending::Answered)
}

fn write_answer(cx: &mut Context<'_>, answer: &Answer) {
    let mut memory = Reservation::default();
    // After a refusal the reply has no room either, and fails the command.
    _ = memory.cover(Purpose::Scripts, answer.reply.len());
    cx.reply.raw(&answer.reply);
    answer
        .new_errors
        .iter()
        .for_each(|text| cx.stats().count_errors(cx.session.loggable_error(text), 1));
    if answer.has_failed {
        cx.stats().of(cx.entry.number).failed.add(1);
    }
}
