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

use super::errand::{Errand, Merge, Part, Target, take_header, take_string};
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
            let owners =
                all.filter(|shard| !shard.slots().is_empty() || errand.reaches_empty_shards);
            let assigned = owners.clone().map(|shard| shard.slots().len()).sum();
            if !view.is_covered && origin.settings.cluster().require_full_coverage.get() {
                return Err(DOWN.into());
            }
            let shards: Vec<u64> =
                owners.map(|shard| shard.id).filter(|id| !answers.contains_key(id)).collect();
            let requests = &errand.parts[0].requests;
            let part =
                |id: &u64| Part { requests: requests.clone(), ..Part::new(Target::Shard(*id)) };
            let round = Errand::new(shards.iter().map(part).collect(), Merge::Any, errand.writes);
            let replies = self.collect(origin, &round).await?.unwrap_or_default();
            for (shard, reply) in shards.into_iter().zip(replies) {
                answers.insert(shard, parse(&reply)?);
            }
            if is_complete(&answers, assigned, errand.writes) {
                // It has lost its last slots since, and may lack what all the others have.
                answers.retain(|_, answer| !answer.slots.is_empty());
                return Ok(answers.into_values().map(|answer| answer.bytes).collect());
            }
            if Instant::now() >= deadline {
                return Err(TRY_AGAIN.into());
            }
            if !errand.writes {
                answers.clear();
            }
            sleep(RETRY_PAUSE).await;
        }
    }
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
