//! Asks every node for its replicas. It needs no majority, so it also serves to recover from the
//! loss of one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::Result;
use futures_util::future::join_all;

use crate::cluster::Cluster;
use crate::founding::CONTACTS_KEY;
use crate::peers::{CallError, Lane, Service, VERSIONS};
use crate::wire::{Survey, SurveyRequest, decode, encode};
use crate::{GroupId, NodeId};

const SURVEY_TIME: Duration = Duration::from_secs(3);
const SEIZURE_TIME: Duration = Duration::from_secs(60);

impl Cluster {
    /// The replicas of each node that is not removed.
    pub async fn survey(&self) -> BTreeMap<NodeId, Result<Survey, CallError>> {
        let request = SurveyRequest::default();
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
        Ok(Survey {
            replicas: self.groups.reports(),
            protocol_version: *VERSIONS.end(),
            ..Survey::default()
        })
    }

    async fn ask_node(
        &self,
        node: NodeId,
        request: &SurveyRequest,
        time: Duration,
    ) -> Result<Survey, CallError> {
        let survey = match node == self.id() {
            true => self.answer_survey(request.clone()).await,
            false => decode(
                self.peers.call(node, Lane::Main, Service::Survey, encode(request), time).await?,
            ),
        };
        survey.map_err(|error| CallError::Lost(error.to_string()))
    }
}
