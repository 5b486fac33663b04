//! Saves and the end of the server: SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE and SHUTDOWN.

use std::time::Duration;

use ferrokit_engine::ErrorKind;
use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Categories, Flags, Outcome};
use ferrokit_redis::Refusal;

use crate::clients::client::Ending;
use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::tenancy::Scope;
use crate::configuration::settings::shutdown_flags::ShutdownFlags;
use crate::persistence::saves::Purpose;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("server", Categories::empty()).since("1.0.0");
    group
        .scoped(Scope::Server)
        .immediate("bgrewriteaof", Exactly(1), bg_rewrite_aof)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING)
        .summary("Compacts the log in the background.")
        .complexity("O(1)");
    group
        .scoped(Scope::Server)
        .immediate("bgsave", AtLeast(1), bg_save)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING)
        .summary("Saves the data in the background.")
        .arguments("[operation(schedule=SCHEDULE@3.2.2|cancel=CANCEL)]")
        .complexity("O(1)")
        .changed("3.2.2", "`SCHEDULE` puts the save off while another job runs.");
    group
        .scoped(Scope::Tenant)
        .immediate("lastsave", Exactly(1), last_save)
        .flags(Flags::LOADING | Flags::STALE | Flags::FAST)
        .categories(Categories::ADMIN | Categories::DANGEROUS)
        .tips(&["nondeterministic_output"])
        .summary("Tells when data was last saved, in Unix seconds.")
        .complexity("O(1)");
    group
        .scoped(Scope::Server)
        .command("save", Exactly(1), save)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_ASYNC_LOADING | Flags::NO_MULTI)
        .summary("Saves the data and answers when that is done.")
        .complexity("O(N) where N is the total number of keys in all databases");
    group
        .scoped(Scope::Server)
        .command("shutdown", AtLeast(1), shutdown)
        .flags(
            Flags::ADMIN
                | Flags::NOSCRIPT
                | Flags::LOADING
                | Flags::STALE
                | Flags::NO_MULTI
                | Flags::ALLOW_BUSY,
        )
        .summary("Stops the server, saving the data first unless told otherwise.")
        .arguments(
            "[save-selector(nosave=NOSAVE|save=SAVE)] [now=NOW@7.0.0] [force=FORCE@7.0.0] \
                 [abort=ABORT@7.0.0] [safe=SAFE] [failover=FAILOVER]",
        )
        .complexity("O(1), or that of SAVE.")
        .changed("7.0.0", "`NOW`, `FORCE` and `ABORT` say how to stop, or not to.");
}

const SAVING: Refusal = Refusal::text("ERR Background save already in progress");
const NO_SPACE: Refusal =
    Refusal::text("MISCONF There is no space left for the checkpoint. The server's log says more.");
const REWRITING: &str = "ERR Background append only file rewriting already in progress";

async fn save(cx: &mut Context<'_>) -> Outcome {
    let outcome = cx.services.persistence.begin_save(Purpose::Save).map_err(|_| SAVING)?;
    // The sender is dropped only if no thread could be started.
    match outcome.await.map_err(|_| Refusal::text("ERR no thread for a checkpoint"))? {
        Ok(()) => cx.reply.ok(),
        // The checkpoint's device is full. The data may be on another device.
        Err(error) if error.kind() == ErrorKind::OutOfSpace => return Err(NO_SPACE),
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// `BGSAVE [SCHEDULE|CANCEL]`.
fn bg_save(cx: &mut Context<'_>) -> Outcome {
    let schedules = match cx.args.len() {
        1 => false,
        2 if cx.args.is(1, "schedule") => true,
        2 if cx.args.is(1, "cancel") => return cancel_save(cx),
        _ => return Err(Refusal::SYNTAX),
    };
    check_capability(cx)?;
    match cx.services.persistence.begin_save(Purpose::Save) {
        Ok(_) => cx.reply.status("Background saving started"),
        Err(Purpose::Save | Purpose::Sync) => return Err(SAVING),
        Err(Purpose::Rewrite) if schedules => {
            cx.services.persistence.saves().schedule();
            cx.reply.status("Background saving scheduled");
        }
        Err(Purpose::Rewrite) => {
            return Err(Refusal::text(
                "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE \
                 SCHEDULE in order to schedule a BGSAVE whenever possible.",
            ));
        }
    }
    Ok(())
}

/// An engine cannot stop a checkpoint, so only a save that has not begun is cancelled.
fn cancel_save(cx: &mut Context<'_>) -> Outcome {
    let saves = cx.services.persistence.saves();
    if saves.unschedule() {
        cx.reply.status("Scheduled background saving cancelled");
        return Ok(());
    }
    Err(Refusal::text(match saves.running() {
        Some(Purpose::Save | Purpose::Sync) => "ERR A save that has begun cannot be cancelled",
        Some(Purpose::Rewrite) | None => {
            "ERR Background saving is currently not in progress or scheduled"
        }
    }))
}

/// Makes the engine move its log to its tables, so that the log becomes short.
fn bg_rewrite_aof(cx: &mut Context<'_>) -> Outcome {
    check_capability(cx)?;
    match cx.services.persistence.begin_save(Purpose::Rewrite) {
        Ok(_) => cx.reply.status("Background append only file rewriting started"),
        Err(Purpose::Rewrite) => return Err(Refusal::text(REWRITING)),
        Err(Purpose::Save | Purpose::Sync) => return Err(SAVING),
    }
    Ok(())
}

fn check_capability(cx: &Context<'_>) -> Outcome {
    if cx.services.persistence.engine().as_checkpoint().is_some() {
        return Ok(());
    }
    let engine = cx.services.persistence.engine().capabilities().engine;
    Err(Refusal::Text(format!("ERR the engine {engine} takes no checkpoints").into()))
}

fn last_save(cx: &mut Context<'_>) -> Outcome {
    cx.reply.integer(i64::try_from(cx.services.persistence.saves().last_at()).unwrap_or(i64::MAX));
    Ok(())
}

/// SHUTDOWN: ends the server in order, without a reply.
/// Closing the engine makes the log durable. A checkpoint is taken if the client asks for one, or
/// by default if `save` is configured.
async fn shutdown(cx: &mut Context<'_>) -> Outcome {
    let mut flags = ShutdownFlags::default();
    for option in cx.args.from(1) {
        if option.eq_ignore_ascii_case(b"abort") && cx.args.len() == 2 {
            return abort(cx);
        }
        flags |= ShutdownFlags::named(option).ok_or(Refusal::SYNTAX)?;
    }
    if flags.is_contradictory() {
        return Err(Refusal::SYNTAX);
    }
    if flags.contains(ShutdownFlags::FAILOVER) && cx.services.router.is_none() {
        return Err(Refusal::text("ERR SHUTDOWN FAILOVER is only supported in cluster mode."));
    }
    if !flags.contains(ShutdownFlags::NOSAVE)
        && let Some(kind) = cx.services.scripts.running.busy()
    {
        return Err(kind.busy());
    }
    tracing::info!(client = %cx.session.client.peer, "a client asks the server to stop");
    // A succession waits for all passes.
    cx.session.routing.end();
    let may_end = cx.services.prepare_shutdown(flags).await;
    cx.session.begin_routing(cx.services);
    if !may_end {
        return Err(Refusal::text("ERR Errors trying to SHUTDOWN. Check logs."));
    }
    cx.services.instance.request_shutdown();
    wait_for_stop(cx).await;
    cx.session.is_closing = true;
    Ok(())
}

/// Keeps the connection until its worker has stopped listening, because the client takes its end
/// for that of the server. The wait is short: a program that embeds the server may ignore the
/// request.
async fn wait_for_stop(cx: &Context<'_>) {
    const STEP: Duration = Duration::from_millis(2);
    const STEPS_MAX: usize = 100;
    for _ in 0..STEPS_MAX {
        let is_stopping = !matches!(cx.session.client.ending(), Ending::Open);
        tokio::time::sleep(STEP).await;
        if is_stopping {
            return;
        }
    }
}

fn abort(cx: &mut Context<'_>) -> Outcome {
    if !cx.services.persistence.abort_shutdown() {
        return Err(Refusal::text("ERR No shutdown in progress."));
    }
    cx.reply.ok();
    Ok(())
}
