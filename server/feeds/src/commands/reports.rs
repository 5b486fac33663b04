//! PIPELINE.LIST and PIPELINE.INFO. The answer of a shard is a set of named values, in the stored
//! form of records.

use std::sync::Arc;

use ferrokit_module::Outcome;
use ferrokit_protocol::Reply;
use ferrokit_redis::records::{self, Records};
use ferrokit_redis::streams::BatchLimits;
use ferrokit_redis::{RefusalKind, Result};
use ferrokit_server_core::commands::context::{Context, Replying};

use super::{NO_SUCH_PIPELINE, on_all_shards};
use crate::cdc::reports::{decode_all, encode_names, write_names};
use crate::pipelines::access::PipelineAccess;
use crate::pipelines::definition::{Definition, Property, number_in};
use crate::pipelines::status::COUNTERS;
use crate::pipelines::{Pipelines, mistake, sources};

const DEFINITION: &str = "definition";
const ERROR: &str = "error";
const IS_HELD: &str = "held";
const LAG: &str = "lag";
/// The key of a source follows.
const POSITION: &[u8] = b"position:";
const DISAGREEMENT: &[u8] = b"the shards have different definitions: a command has missed one";

pub(super) async fn list(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Outcome {
    let answer = async |cx: &mut Context<'_>| {
        let catalog = pipelines.catalog(&mut cx.db).await?;
        let visible = catalog.all().filter(|definition| check_access(cx, definition).is_ok());
        Ok(encode_names(visible.map(|definition| definition.name.as_bytes())))
    };
    on_all_shards(cx, &[], answer, |answers, reply| write_names(&answers, reply)).await
}

pub(super) async fn info(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Outcome {
    let answer = async |cx: &mut Context<'_>| report(cx, pipelines).await;
    on_all_shards(cx, &[], answer, |answers, reply| write_info(&decode_all(&answers)?, reply)).await
}

fn check_access(cx: &Context<'_>, definition: &Definition) -> Outcome {
    let permissions = &cx.session.login.user().permissions();
    PipelineAccess { services: cx.services, permissions, definition }.check_reading()
}

/// It is empty if this shard lacks the pipeline.
async fn report(cx: &mut Context<'_>, pipelines: &Arc<Pipelines>) -> Result<Vec<u8>> {
    let services = cx.services;
    let catalog = pipelines.catalog(&mut cx.db).await?;
    let Some(definition) = catalog.get(cx.args.at(1)) else { return Ok(Vec::new()) };
    check_access(cx, definition)?;
    let mut report = Records::from([(DEFINITION.into(), definition.encode())]);
    let mut lag = 0;
    let mut is_held = false;
    for key in sources::keys(&services.store().feeds().await?, definition) {
        if !cx.session.routing.owns(&key) {
            continue;
        }
        is_held |= !sources::may_deliver(services, definition, &key);
        let mut db = cx.db.at(definition.database).unnoticed();
        match db.stream_backlog(&key, &definition.group(), BatchLimits::default()).await {
            Ok(Some(backlog)) => {
                lag += backlog.len as u64;
                report.insert([POSITION, &key].concat(), backlog.position.to_string().into());
            }
            Err(refusal) if refusal.kind() != RefusalKind::WrongType => return Err(refusal),
            // The error of the pipeline tells of it.
            Ok(None) | Err(_) => {}
        }
    }
    let status = pipelines.status(&definition.name);
    let counters = COUNTERS.iter().map(|(name, _, value)| (*name, value(&status)));
    for (name, number) in counters.chain([(LAG, lag), (IS_HELD, is_held.into())]) {
        report.insert(name.into(), number.to_string().into());
    }
    report.extend(status.error().map(|error| (ERROR.into(), error.into())));
    Ok(records::encode(&report))
}

fn write_info(reports: &[Records], reply: &mut Reply) -> Outcome {
    let all = |name: &'static str| reports.iter().map(move |it| it.get(name.as_bytes()));
    let sum = |name| reports.iter().filter_map(|it| number_in(it, name)).sum::<u64>();
    let stored = all(DEFINITION).flatten().next().ok_or(NO_SUCH_PIPELINE)?;
    let definition = Definition::decode(stored);
    let definition = definition.ok_or_else(|| mistake("a shard has a newer version"))?;
    let disagreement = all(DEFINITION).any(|it| it != Some(stored)).then_some(DISAGREEMENT);
    let error = disagreement.or(all(ERROR).flatten().next().map(Vec::as_slice));
    let state = match error {
        _ if definition.is_paused => "paused",
        Some(_) => "stalled",
        None if sum(IS_HELD) > 0 => "held",
        None => "running",
    };
    let mut properties = definition.properties();
    properties.push(("state", Property::Text(state.as_bytes())));
    properties.extend(error.map(|error| (ERROR, Property::Text(error))));
    let figures = [LAG].into_iter().chain(COUNTERS.map(|(name, ..)| name));
    properties.extend(figures.map(|name| (name, Property::Number(sum(name)))));
    reply.map(properties.len() + 1);
    for (name, value) in properties {
        reply.bulk(name.as_bytes());
        match value {
            Property::Text(text) => reply.bulk(text),
            Property::Number(number) => reply.unsigned(number),
        }
    }
    let named = reports.iter().flatten();
    let positions: Vec<_> =
        named.filter_map(|(name, id)| Some((name.strip_prefix(POSITION)?, id))).collect();
    reply.field("positions").map(positions.len());
    for (key, id) in positions {
        reply.bulk(key);
        reply.bulk(id);
    }
    Ok(())
}
