//! PIPELINE.APPEND: how a pipeline writes a stream in another slot than its source's.

use std::sync::Arc;

use ferrokit_module::Outcome;
use ferrokit_protocol::parse_integer;
use ferrokit_redis::Refusal;
use ferrokit_redis::streams::{StreamEntry, StreamId};
use ferrokit_server_core::commands::context::Context;

use crate::pipelines::{Pipelines, mistake, targets};

/// It keeps a request from before a rewind or a drop from taking effect after it.
const OUTDATED: Refusal =
    Refusal::text("TRYAGAIN the destination's shard has another definition of the pipeline");

/// `PIPELINE.APPEND key name epoch origin id count field value ... [id count field value ...] ...`
pub(super) async fn append(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Outcome {
    if !cx.session.routing.is_forwarded {
        return Err(mistake("only the servers of a cluster send this command"));
    }
    let args = cx.args;
    let key = args.at(1);
    let epoch = args.integer(3)?.cast_unsigned();
    let entries = parse_entries(args.from(5)).ok_or(Refusal::SYNTAX)?;
    let mut scope = cx.db.begin_logged(cx.db.key_set([key])).await;
    let db = &mut cx.db.within(&mut scope);
    let catalog = pipelines.catalog(db).await?;
    let definition = catalog.get(args.at(2)).filter(|it| it.epoch == epoch).ok_or(OUTDATED)?;
    let target = definition.targets().find(|target| target.key == key).ok_or(OUTDATED)?;
    targets::append_once(db, (definition, target), args.at(4), &entries).await?;
    cx.db.commit(scope).await?;
    cx.reply.ok();
    Ok(())
}

fn parse_entries<'a>(mut words: impl Iterator<Item = &'a [u8]>) -> Option<Vec<StreamEntry>> {
    let mut entries: Vec<StreamEntry> = Vec::new();
    while let Some(id) = words.next() {
        let previous = entries.last().map_or(StreamId::MIN, |entry| entry.id);
        let id = StreamId::parse(id, 0).filter(|id| *id > previous)?;
        let count = parse_integer(words.next()?).filter(|count| *count > 0)?;
        let mut fields = Vec::new();
        for _ in 0..count {
            fields.push((words.next()?.to_vec(), words.next()?.to_vec()));
        }
        entries.push(StreamEntry { id, fields });
    }
    Some(entries)
}
