//! Sends a module's request to every shard.
//!
//! Each shard names the slots that its answer is about. While slots move, the answers may cover a
//! slot twice or not at all. Then a read is repeated, and a write goes to the new owners as well.

use std::collections::BTreeMap;

use ferrokit_protocol::Reply;
use ferrokit_redis::{Refusal, Result};
use ferrokit_server_core::commands::seams::DOWN;
use ferrokit_slots::{SlotSet, View};
use tokio::time::{Instant, sleep};

use super::errand::{EmptyShards, Errand, Merge, Part, Target, take_header, take_string};
use super::{Failure, Forwarder, Origin, RETRY_PAUSE};
use crate::parameters::ClusterSettings;
use crate::state::refusals::TRY_AGAIN;

const DAMAGED: Refusal = Refusal::text("ERR a shard has sent an answer of an unknown form");

struct Answer {
    slots: SlotSet,
    bytes: Vec<u8>,
}

/// Begins the reply of a shard. The answer of the module must follow.
pub(crate) fn begin_answer(view: &View, reply: &mut Reply) {
    let bounds = view.shard().map(|shard| shard.slots().bounds()).unwrap_or_default();
    reply.array(2);
    reply.bulk(&bounds.iter().flat_map(|bound| bound.to_le_bytes()).collect::<Vec<u8>>());
}

impl Forwarder {
    /// The answers of all shards that have slots, to the one part of an errand.
    pub(super) async fn scatter(
        &mut self,
        origin: &Origin<'_>,
        errand: &Errand,
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let deadline = Instant::now() + origin.patience();
        let mut answers: BTreeMap<u64, Answer> = BTreeMap::new();
        loop {
            let view = origin.gate.view();
            let all = view.map.shards.values();
            let needs_empty = errand.empty_shards == EmptyShards::Needed;
            let owners = all.filter(|shard| !shard.slots().is_empty() || needs_empty);
            let assigned = owners.clone().map(|shard| shard.slots().len()).sum();
            let has_written = errand.writes && !answers.is_empty();
            if !view.is_covered && origin.settings.cluster().require_full_coverage.get() {
                return Err(if has_written { unfinished(&DOWN) } else { DOWN }.into());
            }
            let shards: Vec<u64> =
                owners.map(|shard| shard.id).filter(|id| !answers.contains_key(id)).collect();
            if errand.writes && !has_written {
                self.await_shards(origin, &shards, deadline).await?;
            }
            self.ask_shards(origin, errand, &shards, &mut answers).await?;
            if is_complete(&answers, assigned, errand.writes) {
                break;
            }
            if Instant::now() >= deadline {
                return Err(if errand.writes { unfinished(&TRY_AGAIN) } else { TRY_AGAIN }.into());
            }
            if !errand.writes {
                answers.clear();
            }
            sleep(RETRY_PAUSE).await;
        }
        if errand.empty_shards == EmptyShards::Tried {
            self.try_other_shards(origin, errand, &answers).await;
        }
        // It has lost its last slots since, and may lack what all the others have.
        answers.retain(|_, answer| !answer.slots.is_empty());
        Ok(answers.into_values().map(|answer| answer.bytes).collect())
    }

    /// Connects to their primaries, so that a write which cannot reach all runs on none.
    async fn await_shards(
        &mut self,
        origin: &Origin<'_>,
        shards: &[u64],
        deadline: Instant,
    ) -> Result<(), Failure> {
        for id in shards {
            while let Some(primary) = origin.gate.view().map.shards.get(id).map(|it| it.primary)
                && let Err(refusal) = self.connect(origin, primary).await?
            {
                if Instant::now() >= deadline {
                    return Err(refusal.into());
                }
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }

    async fn ask_shards(
        &mut self,
        origin: &Origin<'_>,
        errand: &Errand,
        shards: &[u64],
        answers: &mut BTreeMap<u64, Answer>,
    ) -> Result<(), Failure> {
        let replies = match self.collect(origin, &round(errand, shards)).await {
            Err(Failure::Refused(refusal)) if errand.writes && answers.len() + shards.len() > 1 => {
                return Err(unfinished(&refusal).into());
            }
            replies => replies?.unwrap_or_default(),
        };
        let mut first_refusal = None;
        for (shard, reply) in shards.iter().zip(replies) {
            match parse(&reply) {
                Ok(answer) => _ = answers.insert(*shard, answer),
                Err(refusal) => _ = first_refusal.get_or_insert(refusal),
            }
        }
        match first_refusal {
            Some(refusal) if errand.writes && !answers.is_empty() => {
                Err(unfinished(&refusal).into())
            }
            Some(refusal) => Err(refusal.into()),
            None => Ok(()),
        }
    }

    /// A shard that misses the request gets its effect with its first slots.
    async fn try_other_shards(
        &mut self,
        origin: &Origin<'_>,
        errand: &Errand,
        answers: &BTreeMap<u64, Answer>,
    ) {
        let view = origin.gate.view();
        for shard in view.map.shards.values().filter(|shard| !answers.contains_key(&shard.id)) {
            if matches!(self.connect(origin, shard.primary).await, Ok(Ok(()))) {
                _ = self.collect(origin, &round(errand, &[shard.id])).await;
            }
        }
    }
}

/// The errand that takes the one part of another to some shards.
fn round(errand: &Errand, shards: &[u64]) -> Errand {
    let requests = &errand.parts[0].requests;
    let part = |id: &u64| Part { requests: requests.clone(), ..Part::new(Target::Shard(*id)) };
    Errand::new(shards.iter().map(part).collect(), Merge::Any, errand.writes)
}

/// The refusal of a write that has begun.
fn unfinished(refusal: &Refusal) -> Refusal {
    let why = refusal.clone().into_text();
    Refusal::Text(format!("{why}; the command may have taken effect on some shards").into())
}

fn is_complete(answers: &BTreeMap<u64, Answer>, assigned: usize, writes: bool) -> bool {
    let covered = answers.values().fold(SlotSet::default(), |all, answer| &all | &answer.slots);
    let answered: usize = answers.values().map(|answer| answer.slots.len()).sum();
    covered.len() >= assigned && (writes || answered == covered.len())
}

fn parse(mut reply: &[u8]) -> Result<Answer> {
    if let Some(error) = reply.strip_prefix(b"-") {
        return Err(Refusal::Text(String::from_utf8_lossy(error).trim_end().to_owned().into()));
    }
    take_header(&mut reply).ok_or(DAMAGED)?;
    let (bounds, _) = take_string(&mut reply).ok_or(DAMAGED)?.as_chunks();
    let bounds: Vec<u32> = bounds.iter().copied().map(u32::from_le_bytes).collect();
    let bytes = take_string(&mut reply).ok_or(DAMAGED)?.to_vec();
    Ok(Answer { slots: SlotSet::from_bounds(&bounds), bytes })
}
