//! COMPACT: frees the space of dead data now.

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Categories, Flags, Outcome, Wait};
use ferrokit_redis::{Refusal, Store};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;
use crate::commands::suspension::suspend;

pub(super) fn declare(commands: &mut Commands) {
    commands
        .group("server", Categories::empty())
        .since("8.8.0")
        .command("compact", Exactly(1), compact)
        .flags(Flags::ADMIN | Flags::NOSCRIPT | Flags::NO_MULTI | Flags::STALE)
        .summary(
            "Frees the disk space of removed and replaced data, and answers when that is done.",
        )
        .complexity("O(N) where N is the size of the store");
}

/// The client waits as a blocked one, so the work stops when it leaves or is unblocked.
async fn compact(cx: &mut Context<'_>) -> Outcome {
    let resumed = cx.scratch.resumption.take().and_then(|it| it.state.downcast::<Outcome>().ok());
    if let Some(outcome) = resumed {
        return outcome.map(|()| cx.reply.ok());
    }
    let store = cx.services.persistence.shared_store();
    let work = async move { Box::new(compact_store(&store).await) as _ };
    suspend(cx, Wait::Work(Box::pin(work)));
    Ok(())
}

async fn compact_store(store: &Store) -> Outcome {
    let engine = store.own_engine();
    let Some(compaction) = engine.as_compaction() else {
        let name = engine.capabilities().engine;
        return Err(Refusal::Text(format!("ERR the engine {name} has no files to compact").into()));
    };
    store.wait_for_removals().await;
    Ok(compaction.compact_all().await?)
}
