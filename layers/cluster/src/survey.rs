//! Asks every node for its replicas. It needs no majority, so it also serves to recover from the
//! loss of one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Result;
use futures_util::future::{BoxFuture, join_all};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::founding::CONTACTS_KEY;
use crate::peers::{CallError, Lane, Service, VERSIONS};
use crate::wire::{Survey, SurveyRequest, decode, encode};
use crate::{GroupId, NodeId};

pub(crate) const SURVEY_TIME: Duration = Duration::from_secs(3);
const SEIZURE_TIME: Duration = Duration::from_secs(60);

pub(crate) type Surveys = BTreeMap<NodeId, Result<Survey, CallError>>;

/// By how much the clock of each node that has told its time is ahead of the median.
pub fn clock_offsets_ms(surveys: &Surveys) -> BTreeMap<NodeId, i64> {
    let offsets =
        surveys.iter().filter_map(|(node, it)| Some((*node, it.as_ref().ok()?.clock_offset_ms?)));
    let mut sorted: Vec<_> = offsets.clone().map(|(_, offset)| offset).collect();
    sorted.sort_unstable();
    let median = sorted.get(sorted.len() / 2).copied().unwrap_or(0);
    offsets.map(|(node, offset)| (node, offset.saturating_sub(median))).collect()
}

impl Cluster {
    /// The replicas of each node that is not removed.
    pub async fn survey(&self) -> BTreeMap<NodeId, Result<Survey, CallError>> {
        self.ask_all(SurveyRequest::default()).await
    }

    /// The nodes that this one refuses for good.
    pub fn removed_nodes(&self) -> Vec<NodeId> {
        self.peers.contacts.borrow().removed.clone()
    }

    pub(crate) async fn ask_all(&self, request: SurveyRequest) -> Surveys {
        let nodes = self.peers.nodes();
        let surveys =
            join_all(nodes.iter().map(|node| self.ask_node(*node, &request, SURVEY_TIME))).await;
        nodes.into_iter().zip(surveys).collect()
    }

    /// Makes a node refuse the `lost` ones for good, and the only voter of the `groups`. Entries
    /// that it lacks are lost, even if they were committed.
    ///
    /// # Errors
    /// A part may have been done. The call can be repeated.
    pub async fn seize(
        &self,
        node: NodeId,
        lost: &[NodeId],
        groups: &[GroupId],
    ) -> Result<(), CallError> {
        let request =
            SurveyRequest { lost: lost.to_vec(), seize: groups.to_vec(), ..Default::default() };
        self.ask_node(node, &request, SEIZURE_TIME).await.map(drop)
    }

    pub(crate) async fn answer_survey(&self, request: SurveyRequest) -> Result<Survey> {
        if !request.lost.is_empty() {
            self.peers.learn(BTreeMap::new(), &request.lost);
            let contacts = self.peers.contacts.borrow().clone();
            self.store.save(CONTACTS_KEY, &contacts).await?;
        }
        for group in request.seize {
            tracing::warn!(group, "this node becomes the only voter of a group");
            Arc::clone(&self.groups).seize(group).await?;
        }
        let is_brief = request.wants_tally || request.wants_census;
        Ok(Survey {
            replicas: if is_brief { Vec::new() } else { self.groups.reports() },
            tally: request.wants_tally.then(|| self.tally()),
            census: request.wants_census.then(|| self.own_census()).flatten(),
            cut_links: self.cut_links(),
            free_bytes: self.space().free_bytes(),
            time_ms: Some(self.groups.now_ms()),
            protocol_version: *VERSIONS.end(),
            ..Survey::default()
        })
    }

    pub(crate) fn ask_node<'a>(
        &'a self,
        node: NodeId,
        request: &'a SurveyRequest,
        time: Duration,
    ) -> BoxFuture<'a, Result<Survey, CallError>> {
        Box::pin(async move {
            let asked = Instant::now();
            let survey = match node == self.id() {
                true => self.answer_survey(request.clone()).await,
                false => {
                    let call =
                        self.peers.call(node, Lane::Main, Service::Survey, encode(request), time);
                    decode(call.await?)
                }
            };
            let mut survey = survey.map_err(|error| CallError::Lost(error.to_string()))?;
            // The node has read its clock at some time during the call, so a slow call shows no
            // offset.
            let latest = self.groups.now_ms();
            let earliest = latest.saturating_sub(asked.elapsed().as_millis() as u64);
            let offset = |time: u64| time.wrapping_sub(time.clamp(earliest, latest)) as i64;
            survey.clock_offset_ms = survey.time_ms.map(offset);
            Ok(survey)
        })
    }
}
