//! The commands that change pipelines.
//!
//! Each is one transaction over all keys. A pipeline commits within a transaction too, and checks its
//! definition there. So it writes nothing by an old definition once the command is answered.

use std::sync::Arc;

use ferrokit_module::{Outcome, Reach};
use ferrokit_protocol::{Reply, parse_integer};
use ferrokit_redis::feeds::Feed;
use ferrokit_redis::streams::StreamId;
use ferrokit_redis::{Db, KeySet, Refusal, Result};
use ferrokit_server_core::commands::context::Context;

use super::{Gather, NO_SUCH_PIPELINE, on_all_shards};
use crate::pipelines::access::PipelineAccess;
use crate::pipelines::catalog::{self, Catalog, PIPELINES_MAX};
use crate::pipelines::definition::Definition;
use crate::pipelines::options::Words;
use crate::pipelines::transform::Transform;
use crate::pipelines::{Pipelines, histories, mistake, sources, targets};

/// The definitions before a command.
struct Known {
    catalog: Arc<Catalog>,
    feeds: Vec<Feed>,
}

/// What a command does to one pipeline.
struct Change {
    after: Option<Definition>,
    /// The id after which the pipeline continues, if its position changes.
    position: Option<StreamId>,
}

pub(super) async fn create(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Outcome {
    let (words, epoch) = words_and_epoch(cx)?;
    let (definition, start) = Words(&words).new_definition()?;
    let user = cx.session.user_name().to_vec();
    let definition = Definition { database: cx.session.keyspace, user, epoch, ..definition };
    let plan = |cx: &Context<'_>, known: &Known| {
        check_new(cx, pipelines, known, &definition)?;
        if known.catalog.get(cx.args.at(1)).is_some() {
            return Err(mistake("a pipeline with this name exists"));
        }
        if known.catalog.count() >= PIPELINES_MAX {
            return Err(mistake(format!("a server has at most {PIPELINES_MAX} pipelines")));
        }
        Ok(Change { after: Some(definition), position: Some(start) })
    };
    change(cx, pipelines, Some(epoch), plan, reply_ok).await
}

pub(super) async fn alter(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Outcome {
    let plan = |cx: &Context<'_>, known: &Known| {
        let mut definition = named(cx, known)?;
        Words(&Vec::from_iter(cx.args.from(2))).alter(&mut definition)?;
        definition.user = cx.session.user_name().to_vec();
        check_new(cx, pipelines, known, &definition)?;
        Ok(Change { after: Some(definition), position: None })
    };
    change(cx, pipelines, None, plan, reply_ok).await
}

/// PIPELINE.PAUSE and PIPELINE.RESUME.
pub(super) async fn set_paused(
    cx: &mut Context<'_>,
    pipelines: &Arc<Pipelines>,
    is_paused: bool,
) -> Outcome {
    let plan = |cx: &Context<'_>, known: &Known| {
        Ok(Change { after: Some(Definition { is_paused, ..named(cx, known)? }), position: None })
    };
    change(cx, pipelines, None, plan, reply_ok).await
}

pub(super) async fn rewind(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Outcome {
    let (words, epoch) = words_and_epoch(cx)?;
    let [_, id] = words[..] else { return Err(Refusal::wrong_arity(cx.entry.name)) };
    let position = Some(Words(&[id]).position()?);
    let plan = |cx: &Context<'_>, known: &Known| {
        Ok(Change { after: Some(Definition { epoch, ..named(cx, known)? }), position })
    };
    change(cx, pipelines, Some(epoch), plan, reply_sum).await
}

/// A shard that lacks the pipeline does not refuse, so this also cleans up after a creation that has
/// reached only some shards.
pub(super) async fn drop(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Outcome {
    let plan = |cx: &Context<'_>, known: &Known| {
        known.catalog.get(cx.args.at(1)).map_or(Ok(()), |it| check_access(cx, it))?;
        Ok(Change { after: None, position: None })
    };
    change(cx, pipelines, None, plan, reply_ok).await
}

/// The arguments after the command's name, and a new epoch. The server that the client has asked
/// draws it, and the shards get it as a last argument.
fn words_and_epoch<'c>(cx: &Context<'c>) -> Result<(Vec<&'c [u8]>, u64)> {
    let mut words: Vec<&[u8]> = cx.args.from(1).collect();
    if cx.session.routing.reach(cx)? != Reach::Part {
        // It must fit an integer of the protocol.
        return Ok((words, cx.services.host.env.random.next_u64() >> 1));
    }
    let epoch = words.pop().and_then(parse_integer).and_then(|it| u64::try_from(it).ok());
    Ok((words, epoch.ok_or(Refusal::SYNTAX)?))
}

/// The pipeline that the first argument names, if the user may change it.
fn named(cx: &Context<'_>, known: &Known) -> Result<Definition> {
    let definition = known.catalog.get(cx.args.at(1)).ok_or(NO_SUCH_PIPELINE)?;
    check_access(cx, definition)?;
    Ok(Definition::clone(definition))
}

fn check_access(cx: &Context<'_>, definition: &Definition) -> Outcome {
    let permissions = &cx.session.login.user().permissions();
    PipelineAccess { services: cx.services, permissions, definition }.check_running()
}

fn check_new(
    cx: &Context<'_>,
    pipelines: &Arc<Pipelines>,
    known: &Known,
    definition: &Definition,
) -> Outcome {
    check_access(cx, definition)?;
    let settings = &cx.services.settings;
    if let Some(sink) = definition.sink()
        && pipelines.sink(sink).is_none()
    {
        return Err(mistake(format!("pipeline-sinks declares no sink '{sink}'")));
    }
    if let Some(function) = &definition.function {
        Transform::new(function, settings, &cx.services.scripts)?;
    }
    pipelines.check_local(cx.services, definition)?;
    sources::check_whole(cx.services, &known.feeds, definition)?;
    for key in sources::keys(&known.feeds, definition) {
        sources::check_order(cx.services, definition, &key)?;
    }
    known.catalog.check_targets(&known.feeds, definition)
}

/// Plans and makes a change on all shards. A shard answers with the number of entries after a new
/// position, or with nothing if it has changed nothing.
async fn change(
    cx: &mut Context<'_>,
    pipelines: &Arc<Pipelines>,
    epoch: Option<u64>,
    plan: impl FnOnce(&Context<'_>, &Known) -> Result<Change>,
    gather: Gather,
) -> Outcome {
    let further = Vec::from_iter(epoch.map(|epoch| epoch.to_string().into_bytes()));
    let answer = async |cx: &mut Context<'_>| {
        let mut scope = cx.db.begin_logged(KeySet::all()).await;
        let catalog = pipelines.catalog(&mut cx.db.within(&mut scope)).await?;
        let known = Known { catalog, feeds: cx.services.store().feeds().await? };
        let change = plan(cx, &known)?;
        let Some(steps) = Steps::of(cx, &known, &change) else { return Ok(Vec::new()) };
        let mut inside = cx.db.within(&mut scope);
        let lag = steps.take(&mut inside.at(steps.definition.database)).await?;
        cx.db.commit(scope).await?;
        if change.after.is_none() {
            pipelines.retain_statuses(|name| name != steps.definition.name);
        } else if pipelines.is_partitioned(steps.definition) {
            // It fails within a transaction. The supervisor then catches up on it.
            _ = sources::repeat_renamed(&mut cx.db, &known.feeds, steps.definition).await;
        }
        Ok(lag.to_string().into_bytes())
    };
    on_all_shards(cx, &further, answer, gather).await
}

/// This shard's part of a change.
struct Steps<'c> {
    change: &'c Change,
    definition: &'c Definition,
    sources: Vec<Vec<u8>>,
    /// The streams that the pipeline writes no more.
    former_targets: Vec<&'c [u8]>,
    /// The pipeline leads to a sink, and has not done so before.
    gains_sink: bool,
}

impl<'c> Steps<'c> {
    fn of(cx: &Context<'_>, known: &'c Known, change: &'c Change) -> Option<Self> {
        let before = known.catalog.get(cx.args.at(1)).map(Arc::as_ref);
        let definition = change.after.as_ref().or(before)?;
        let mut sources = sources::keys(&known.feeds, definition);
        sources.retain(|key| cx.session.routing.owns(key));
        let kept = || change.after.iter().flat_map(Definition::targets);
        let former = before
            .into_iter()
            .flat_map(Definition::targets)
            .map(|it| it.key.as_slice())
            .filter(|key| !kept().any(|it| it.key == *key) && cx.session.routing.owns(key));
        let gains_sink = change.after.as_ref().and_then(Definition::sink).is_some()
            && before.and_then(Definition::sink).is_none();
        Some(Self { change, definition, sources, former_targets: former.collect(), gains_sink })
    }

    /// Returns how many entries follow a new position.
    async fn take(&self, db: &mut Db<'_>) -> Result<usize> {
        let group = &self.definition.group();
        // A source of another type is refused before the first write, which EXEC would keep.
        let mut backlogs = Vec::new();
        if let Some(position) = self.change.position {
            for key in &self.sources {
                backlogs.push(db.stream_backlog_after(key, position).await?);
            }
        }
        catalog::set(db, group, self.change.after.as_ref()).await?;
        if self.change.after.is_none() {
            for key in &self.sources {
                if sources::has_group(db, key, group).await? {
                    db.stream_remove_group(key, group).await?;
                }
            }
        }
        for (key, backlog) in self.sources.iter().zip(&backlogs) {
            sources::set_position(db, key, group, sources::start_of(backlog)).await?;
        }
        for key in self.sources.iter().filter(|_| self.gains_sink) {
            if sources::has_group(db, key, group).await? {
                histories::begin(db, key, group, StreamId::MIN).await?;
            }
        }
        for key in &self.former_targets {
            targets::remove_receipts(db, self.definition, key).await?;
        }
        Ok(backlogs.iter().map(|backlog| backlog.len).sum())
    }
}

fn reply_ok(answers: Vec<Vec<u8>>, reply: &mut Reply) -> Outcome {
    if answers.iter().all(Vec::is_empty) {
        return Err(NO_SUCH_PIPELINE);
    }
    reply.ok();
    Ok(())
}

fn reply_sum(answers: Vec<Vec<u8>>, reply: &mut Reply) -> Outcome {
    reply.integer(answers.iter().filter_map(|answer| parse_integer(answer)).sum());
    Ok(())
}
