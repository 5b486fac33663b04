//! Keys of a whole database: KEYS, RANDOMKEY.

use ferrokit_module::Arity::Exactly;
use ferrokit_module::{Categories, Flags, Outcome, replies};

use crate::commands::context::Context;
use crate::commands::declaring::Commands;

/// RANDOMKEY draws again so many times while it finds keys of other shards.
const DRAWS_MAX: usize = 100;

pub(super) fn declare(commands: &mut Commands) {
    let mut group = commands.group("generic", Categories::KEYSPACE).since("1.0.0");
    group
        .command("keys", Exactly(2), keys)
        .flags(Flags::READONLY)
        .categories(Categories::DANGEROUS)
        .tips(&["request_policy:all_shards", "nondeterministic_output_order"])
        .summary("Lists the keys that match a pattern, all at once.")
        .arguments("pattern:pattern")
        .complexity(
            "O(N) with N being the number of keys in the database, under the assumption \
                 that the key names in the database and the given pattern have limited length.",
        );
    group
        .command("randomkey", Exactly(1), random_key)
        .flags(Flags::READONLY)
        .tips(&["request_policy:all_shards", "response_policy:special", "nondeterministic_output"])
        .summary("Picks a key by chance.")
        .complexity("O(1)");
}

async fn keys(cx: &mut Context<'_>) -> Outcome {
    let bytes_max = cx.services.limits.output_hard_bytes;
    let Some(mut keys) = cx.db.keys(cx.args.at(1), bytes_max).await? else {
        cx.reply.overflow();
        return Ok(());
    };
    let is_hidden = cx.session.routing.hidden_keys();
    keys.retain(|key| !is_hidden(key));
    cx.reply.array(keys.len());
    replies::each(cx.reply, keys, |key| key.len(), |reply, key| reply.bulk(key)).await;
    Ok(())
}

async fn random_key(cx: &mut Context<'_>) -> Outcome {
    let is_hidden = cx.session.routing.hidden_keys();
    let mut key = cx.db.random_key().await?;
    for _ in 0..DRAWS_MAX {
        if !key.as_deref().is_some_and(&is_hidden) {
            break;
        }
        key = cx.db.random_key().await?;
    }
    cx.reply.bulk_or_null(key.as_deref().filter(|key| !is_hidden(key)));
    Ok(())
}
