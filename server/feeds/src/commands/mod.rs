//! PIPELINE.CREATE and its relatives.
//!
//! In a cluster every shard keeps all definitions, so a command runs on all shards. Each touches only
//! the streams that it owns.

mod append;
mod manage;
mod reports;

use std::sync::Arc;

use ferrokit_module::Arity::{AtLeast, Exactly};
use ferrokit_module::{Access, Categories, Flags, Keys};
use ferrokit_redis::Refusal;
use ferrokit_server_core::commands::all_shards::{Gather, on_all_shards};
use ferrokit_server_core::commands::declaring::Commands;

use crate::pipelines::Pipelines;

const NO_SUCH_PIPELINE: Refusal = Refusal::text("ERR no such pipeline");
const SINCE: &str = "0.2.0";

/// The options of both PIPELINE.CREATE and PIPELINE.ALTER.
macro_rules! with_options {
    ($first:literal) => {
        concat!(
            $first,
            " [code:string=FUNCTION] [dead-letters{key:string=DEADLETTER [length:integer=MAXLEN]}] \
             [entries:integer=BATCH] [linger-ms:integer=LINGER] [backoff-ms:integer=BACKOFF] \
             [attempts:integer=ATTEMPTS] [replicas:integer=REPLICAS] \
             [policy=ONGAP(stop=STOP|continue=CONTINUE)] \
             [whole=WHOLE(yes=YES|no=NO)]"
        )
    };
}

pub(crate) fn declare(commands: &mut Commands, pipelines: &Arc<Pipelines>) {
    let common = Flags::NOSCRIPT | Flags::UNDECLARED_KEYS | Flags::ALL_SHARDS;
    let mut group = commands.group("pipeline", Categories::DANGEROUS).since(SINCE);
    group
        .command_with("pipeline.create", AtLeast(7), pipelines, manage::create)
        .flags(common | Flags::WRITE | Flags::DENYOOM)
        .summary("Creates a pipeline, which delivers the entries of a stream to a destination.")
        .arguments(with_options!(
            "name:string source:string=FROM \
             destination=TO(stream{key:string=STREAM [length:integer=MAXLEN]}|sink:string=SINK) \
             [id:string=START] [paused=PAUSED]"
        ))
        .complexity("O(N) for N bytes of all definitions");
    group
        .command_with("pipeline.alter", AtLeast(3), pipelines, manage::alter)
        .flags(common | Flags::WRITE | Flags::DENYOOM)
        .summary("Changes the destination or the options of a pipeline, which keeps its position.")
        .arguments(with_options!(
            "name:string \
             [destination=TO(stream{key:string=STREAM [length:integer=MAXLEN]}|sink:string=SINK)] \
             [nofunction=NOFUNCTION] [nodeadletter=NODEADLETTER]"
        ))
        .complexity("O(N) for N bytes of all definitions");
    group
        .command_with("pipeline.pause", Exactly(2), pipelines, async |cx, pipelines| {
            manage::set_paused(cx, pipelines, true).await
        })
        .flags(common | Flags::WRITE)
        .summary("Stops the deliveries of a pipeline, which keeps its position.")
        .arguments("name:string")
        .complexity("O(N) for N bytes of all definitions");
    group
        .command_with("pipeline.resume", Exactly(2), pipelines, async |cx, pipelines| {
            manage::set_paused(cx, pipelines, false).await
        })
        .flags(common | Flags::WRITE)
        .summary("Lets a paused pipeline continue.")
        .arguments("name:string")
        .complexity("O(N) for N bytes of all definitions");
    group
        .command_with("pipeline.rewind", AtLeast(3), pipelines, manage::rewind)
        .flags(common | Flags::WRITE)
        .summary("Makes a pipeline continue after an ID of its source, and counts what follows.")
        .arguments("name:string id:string")
        .complexity("O(N) for N bytes of all definitions");
    group
        .command_with("pipeline.drop", Exactly(2), pipelines, manage::drop)
        .flags(common | Flags::WRITE)
        .summary("Removes a pipeline and its position. Its streams stay.")
        .arguments("name:string")
        .complexity("O(N) for N bytes of all definitions");
    let mut group = commands.group("pipeline", Categories::empty()).since(SINCE);
    group
        .command_with("pipeline.list", Exactly(1), pipelines, reports::list)
        .flags(common | Flags::READONLY)
        .summary("Names the pipelines whose sources the user may read.")
        .complexity("O(N) for N pipelines");
    group
        .command_with("pipeline.info", Exactly(2), pipelines, reports::info)
        .flags(common | Flags::READONLY)
        .tips(&["nondeterministic_output"])
        .summary("Describes a pipeline: its definition, state, position and counters.")
        .arguments("name:string")
        .complexity("O(log N) for N entries of the source");
    group
        .command_with("pipeline.append", AtLeast(9), pipelines, append::append)
        .flags(Flags::WRITE | Flags::DENYOOM | Flags::NOSCRIPT | Flags::NO_MULTI)
        .keys(Keys::at(1, Access::CHANGED))
        .summary("Adds the entries of a pipeline once. Only the servers of a cluster send it.")
        .arguments(
            "key:key name:string epoch:integer origin:string \
             entry{id:string count:integer data{field:string value:string}...}...",
        )
        .complexity("O(N) for N entries");
}
