//! Saves three kinds of calls that openraft would make. The rules only delay a call, which Raft allows.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures_util::{Stream, StreamExt, stream};
use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::types::{Entry, Types};
use crate::NodeId;
use crate::wire::Members;

/// How long the news of a commit waits for the next entry, which carries it too.
const NOTICE_TIME: Duration = Duration::from_millis(20);
/// A follower that takes longer to answer a heartbeat is slow.
const PROMPT_TIME: Duration = Duration::from_millis(10);
/// How long a heartbeat is held back from a follower that the majority does not need.
const SPARE_TIME: Duration = Duration::from_millis(200);
/// How long entries gather for a follower that the last commit did not need.
const REST_TIME: Duration = Duration::from_millis(5);
/// A follower that gets more in one call may be catching up, and does not rest.
const REST_ENTRIES_MAX: usize = 32;
const REST_BYTES_MAX: usize = 64 << 10;

/// Pauses after a request whose entries were `applied` here before the follower answered. So the
/// slower followers of a busy group take several entries with one call and one sync. The followers
/// that made the majority do not pause.
pub(super) fn with_rests(
    requests: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin,
    applied: impl Fn() -> Option<u64> + Send,
) -> impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin {
    let start = (requests, applied, None);
    Box::pin(stream::unfold(start, |(mut requests, applied, answered)| async move {
        if answered.is_some() && answered <= applied() {
            sleep(REST_TIME).await;
        }
        let request = requests.next().await?;
        let last = request.entries.last().filter(|_| is_short(&request.entries));
        let last = last.map(|entry| entry.log_id.index());
        Some((request, (requests, applied, last)))
    }))
}

fn is_short(entries: &[Entry]) -> bool {
    let bytes = |entry: &Entry| match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        _ => 0,
    };
    entries.len() <= REST_ENTRIES_MAX && entries.iter().map(bytes).sum::<usize>() <= REST_BYTES_MAX
}

/// Leaves out a request without entries if another follows soon. It reads no further ahead, as
/// openraft takes an answer for one to all requests that it has handed out.
pub(super) fn without_commit_notices(
    requests: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin,
) -> impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin {
    Box::pin(stream::unfold(requests.fuse(), |mut requests| async move {
        let mut request = requests.next().await?;
        if request.entries.is_empty()
            && let Ok(Some(next)) = timeout(NOTICE_TIME, requests.next()).await
        {
            request = next;
        }
        Some((request, requests))
    }))
}

/// Sends the heartbeats of a read index to no more followers than a majority needs, while those
/// answer promptly.
#[derive(Default)]
pub(super) struct Heartbeats {
    slow: watch::Sender<BTreeSet<NodeId>>,
}

impl Heartbeats {
    /// Completes when `follower` is needed, or has waited long enough.
    pub(super) async fn await_need(&self, members: &Members, leader: NodeId, follower: NodeId) {
        // The nodes after the leader come first, so that all nodes share the work.
        let rank = |node: NodeId| node.wrapping_sub(leader);
        let is_needed = |slow: &BTreeSet<NodeId>| {
            let goes_before = |node| slow.contains(&follower) || rank(node) < rank(follower);
            !members
                .has_majority(|node| node == leader || !slow.contains(&node) && goes_before(node))
        };
        _ = timeout(SPARE_TIME, self.slow.subscribe().wait_for(is_needed)).await;
    }

    /// Makes the call, and notes whether `follower` is slow.
    pub(super) async fn observe<T, E>(
        &self,
        follower: NodeId,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let mut call = pin!(call);
        let prompt_answer = timeout(PROMPT_TIME, &mut call).await;
        self.slow.send_if_modified(|slow| match prompt_answer {
            Ok(Ok(_)) => slow.remove(&follower),
            _ => slow.insert(follower),
        });
        match prompt_answer {
            Ok(answer) => answer,
            Err(_) => call.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::Instant;

    use super::*;
    use crate::raft::types::{self, Vote};
    use crate::wire::{self, Applied, LogPoint, ReplicaId};

    fn request(committed: u64, entries: usize) -> AppendEntriesRequest<Types> {
        AppendEntriesRequest {
            vote: Vote::new_committed(1, ReplicaId::founder(1)),
            prev_log_id: None,
            entries: vec![types::entry(&wire::Entry::default()); entries],
            leader_commit: Some(types::log_id(LogPoint { term: 1, index: committed })),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_notice_is_sent_only_if_no_entry_follows() {
        let requests = [request(1, 1), request(2, 0), request(2, 1), request(3, 0)];
        let requests = stream::iter(requests).chain(stream::pending());
        let started = Instant::now();
        let describe = |it: AppendEntriesRequest<Types>| {
            (it.leader_commit.unwrap().index(), it.entries.len(), started.elapsed())
        };
        let sent: Vec<_> = without_commit_notices(requests).map(describe).take(3).collect().await;
        assert_eq!(sent, [(1, 1, Duration::ZERO), (2, 1, Duration::ZERO), (3, 0, NOTICE_TIME)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_rests_only_after_a_short_call_that_the_commit_did_not_need() {
        for (applied, entries, bytes, pause) in [
            (7, 1, 100, REST_TIME),
            (6, 1, 100, Duration::ZERO),
            (7, 0, 0, Duration::ZERO),
            (7, REST_ENTRIES_MAX + 1, 1, Duration::ZERO),
            (7, 2, REST_BYTES_MAX, Duration::ZERO),
        ] {
            let entry = types::entry(&wire::Entry {
                point: Some(LogPoint { term: 1, index: 7 }),
                payload: Some(wire::entry::Payload::Command(vec![0; bytes].into())),
            });
            let first = AppendEntriesRequest { entries: vec![entry; entries], ..request(6, 0) };
            let requests = with_rests(stream::iter([first, request(7, 1)]), || Some(applied));
            let started = Instant::now();
            let times: Vec<_> = requests.map(|_| started.elapsed()).take(2).collect().await;
            assert_eq!(times, [Duration::ZERO, pause], "{applied}, {entries} x {bytes}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_go_to_a_majority_of_prompt_followers() {
        let members = Applied::founding(&[1, 2, 3, 4, 5]).members.unwrap();
        let heartbeats = Heartbeats::default();
        let needed = || {
            let is_needed = |node: &_| heartbeats.await_need(&members, 4, *node).now_or_never();
            [1, 2, 3, 5].into_iter().filter(|node| is_needed(node).is_some()).collect::<Vec<_>>()
        };
        assert_eq!(needed(), [1, 5]);

        let started = Instant::now();
        tokio::select! {
            _ = heartbeats.observe(5, sleep(SPARE_TIME).map(Ok::<_, ()>)) => {}
            () = heartbeats.await_need(&members, 4, 2) => {}
        }
        assert_eq!(started.elapsed(), PROMPT_TIME);
        assert_eq!(needed(), [1, 2]);

        for node in [1, 2] {
            _ = heartbeats.observe(node, async { Err::<(), ()>(()) }).await;
        }
        assert_eq!(needed(), [1, 2, 3, 5]);
        _ = heartbeats.observe(2, async { Ok::<(), ()>(()) }).await;
        assert_eq!(needed(), [2, 3]);
    }
}
