//! The census: how many groups lack a leader or replicas, for monitoring. It needs no majority.
//!
//! Each node sums up its replicas in a [`Tally`] of constant size. The live node with the lowest id
//! adds up the tallies, and the others copy its result. A node that gets no copy counts by itself.
//! Groups without a leader are those of the metadata that no node leads, so a group counts even if
//! all its replicas are gone.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::survey::{SURVEY_TIME, Surveys, clock_offsets_ms};
use crate::wire::{Census, Expected, Survey, SurveyRequest, Tally};
use crate::{Catalog, Condition, lock};

const PERIOD: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct CensusState {
    expected: Option<Expected>,
    last: Option<(Census, Instant)>,
    /// A copy is not passed on, or it could grow old on its way.
    is_copy: bool,
}

impl Cluster {
    /// Takes a census every few seconds, for ever. `count_groups` tells how many groups a state of
    /// the metadata has, with the maps.
    pub async fn keep_census(&self, mut count_groups: impl FnMut(&Arc<Catalog>) -> u64) {
        // The catalog stays empty while the metadata has no leader.
        let mut stored = self.maps.stored_catalog().await;
        loop {
            let current = Arc::clone(&self.catalog().borrow());
            let catalog = Some(current).filter(|it| it.replicas() > 0).or(stored.take());
            if let Some(catalog) = catalog {
                let expected = Expected {
                    version: Some(catalog.version),
                    groups: count_groups(&catalog),
                    replicas: catalog.replicas() as u32,
                };
                lock(&self.census).expected = Some(expected);
            }
            self.renew_census().await;
            sleep(PERIOD).await;
        }
    }

    /// The last result of [`keep_census`](Self::keep_census), and its age.
    pub fn census(&self) -> Option<(Census, Duration)> {
        lock(&self.census).last.clone().map(|(census, taken)| (census, taken.elapsed()))
    }

    pub(crate) fn own_census(&self) -> Option<Census> {
        let state = lock(&self.census);
        let (census, taken) = state.last.as_ref()?;
        let is_fresh = taken.elapsed() < 2 * PERIOD + SURVEY_TIME;
        (is_fresh && !state.is_copy).then(|| census.clone())
    }

    pub(crate) fn tally(&self) -> Tally {
        let liveness = self.liveness().borrow().clone();
        let expected = lock(&self.census).expected;
        Tally { expected, ..self.groups.tally(&liveness) }
    }

    async fn renew_census(&self) {
        let copy = self.copy_census().await;
        let is_copy = copy.is_some();
        let request = SurveyRequest { wants_tally: true, ..SurveyRequest::default() };
        let census = match copy {
            Some(census) => census,
            None => add_up(&self.ask_all(request).await),
        };
        let mut state = lock(&self.census);
        state.last = Some((census, Instant::now()));
        state.is_copy = is_copy;
    }

    async fn copy_census(&self) -> Option<Census> {
        let liveness = self.liveness().borrow().clone();
        let can_count = |node: &_| {
            liveness.get(node) != Some(&Condition::Dead) && self.protocol_of(*node) != Some(1)
        };
        let counter = self.nodes().into_iter().filter(|node| *node < self.id()).find(can_count)?;
        let request = SurveyRequest { wants_census: true, ..SurveyRequest::default() };
        self.ask_node(counter, &request, SURVEY_TIME).await.ok()?.census
    }
}

fn add_up(surveys: &Surveys) -> Census {
    let tally = |it: &Survey| it.tally.clone().unwrap_or_else(|| tally_of_reports(it, surveys));
    let tallies: Vec<_> = surveys.values().flatten().map(tally).collect();
    let expected = tallies.iter().filter_map(|it| it.expected).max_by_key(|it| it.version);
    let led = || tallies.iter().flat_map(|tally| &tally.led);
    let led_groups: u64 = led().map(|(_, groups)| groups).sum();
    let leaderless_voters = || tallies.iter().map(|tally| tally.leaderless);
    let leaderless_groups = match expected {
        Some(expected) => expected.groups.saturating_sub(led_groups),
        // No replica of the metadata is left, so this is only a lower bound.
        None => 1 + leaderless_voters().max().unwrap_or(0),
    };
    let replicas = expected.map_or(0, |expected| expected.replicas);
    let missing_with_leader: u64 =
        led().map(|(voters, groups)| u64::from(replicas.saturating_sub(*voters)) * groups).sum();
    let missing_without_leader =
        (leaderless_groups * u64::from(replicas)).saturating_sub(leaderless_voters().sum());
    let quarantined_replicas = tallies.iter().map(|tally| tally.quarantined).sum();
    Census {
        groups: led_groups + leaderless_groups,
        leaderless_groups,
        // A leader cannot tell a quarantined follower from one that is behind.
        missing_replicas: (missing_with_leader + missing_without_leader).max(quarantined_replicas),
        quarantined_replicas,
        lag_max: tallies.iter().map(|tally| tally.lag_max).max().unwrap_or(0),
        clock_offsets_ms: clock_offsets_ms(surveys),
        replicas,
    }
}

/// A node with protocol 1 answers with all its replicas instead of a tally.
fn tally_of_reports(survey: &Survey, surveys: &Surveys) -> Tally {
    let answers = |node| surveys.get(&node).is_some_and(Result::is_ok);
    let mut tally = Tally::default();
    for report in &survey.replicas {
        let Some(members) = &report.members else { continue };
        if !members.has_majority(answers) {
            tally.leaderless += 1;
        } else if report.is_leader {
            let voters = members.voting().filter(|voter| answers(voter.node)).count();
            *tally.led.entry(voters as u32).or_default() += 1;
        }
    }
    tally
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Applied, ReplicaReport};

    #[test]
    fn a_quarantined_replica_is_missing() {
        let expected = Some(Expected { version: None, groups: 1, replicas: 3 });
        let tally = Tally { led: [(3, 1)].into(), quarantined: 1, expected, ..Tally::default() };
        let census = add_up(&[(1, Ok(Survey { tally: Some(tally), ..Survey::default() }))].into());
        assert_eq!((census.quarantined_replicas, census.missing_replicas), (1, 1));
    }

    #[test]
    fn the_groups_of_a_node_without_tallies_are_counted() {
        let led = |nodes: [u64; 3]| ReplicaReport {
            is_leader: true,
            members: Applied::founding(&nodes).members,
            ..ReplicaReport::default()
        };
        let old = Survey { replicas: vec![led([1, 2, 3]), led([1, 3, 4])], ..Survey::default() };
        let expected = Some(Expected { version: None, groups: 3, replicas: 3 });
        let tally = Tally { led: [(2, 1)].into(), expected, ..Tally::default() };
        let new = Survey { tally: Some(tally), ..Survey::default() };
        let census = add_up(&[(1, Ok(old)), (2, Ok(new))].into());
        assert_eq!((census.leaderless_groups, census.missing_replicas), (1, 4));
    }
}
