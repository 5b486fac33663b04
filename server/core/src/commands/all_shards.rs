//! Runs a built-in command with [`Flags::ALL_SHARDS`](ferrokit_module::Flags::ALL_SHARDS).

use ferrokit_module::{Outcome, Reach};
use ferrokit_protocol::Reply;
use ferrokit_redis::{Result, Store};

use super::context::Context;
use crate::system::BoxFuture;

/// Makes the reply from the answers of the shards.
pub type Gather = fn(Vec<Vec<u8>>, &mut Reply) -> Outcome;

/// Gets the `answer` of each shard, or of this server outside a cluster. The other shards get the
/// `further` arguments after the client's.
pub async fn on_all_shards(
    cx: &mut Context<'_>,
    further: &[Vec<u8>],
    answer: impl AsyncFnOnce(&mut Context<'_>) -> Result<Vec<u8>>,
    gather: Gather,
) -> Outcome {
    let reach = cx.session.routing.reach(cx)?;
    if reach == Reach::Scattered {
        let gather: ferrokit_module::Gather =
            Box::new(move |answers, reply| Box::pin(async move { gather(answers, reply) }));
        cx.with_router(|router, cx| router.scatter(cx, gather, further));
        return Ok(());
    }
    // A lag and the position `$` must cover the changes that are still on their way to a feed.
    if !cx.origin.is_in_transaction() && cx.services.takes_write_of(None) {
        catch_up(cx.services.store()).await;
    }
    let answer = answer(cx).await?;
    if reach != Reach::Part {
        return gather(vec![answer], cx.reply);
    }
    cx.session.routing.begin_answer(cx.reply);
    cx.reply.bulk(&answer);
    Ok(())
}

fn catch_up(store: &Store) -> BoxFuture<'_, ()> {
    Box::pin(async {
        // The job of the feeds reports a failure.
        _ = store.follow_slots().await;
        _ = store.relay_changes().await;
    })
}
