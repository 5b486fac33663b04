//! Leading, following, and handing a shard over without a loss.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Agent;
use super::state::HOLD_TIME;
use crate::wire::request::Order;
use crate::wire::{Shard, Succession};
use crate::{Duty, MapError, NO_NODE, View, lock, refuse};

/// A successor that has not caught up by then does not take over. Commands have waited meanwhile.
const CATCH_UP_TIME: Duration = HOLD_TIME.saturating_sub(Duration::from_secs(1));
/// How long a replica that has left its shard may take to stop following.
const DETACHING_TIME: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

impl Agent {
    /// Asks that this replica take over. It does not wait for that. By force, a primary whose
    /// replicas may have better copies replaces those.
    ///
    /// # Errors
    /// As [`order`](Self::order).
    pub async fn ask_to_succeed(&self, is_forced: bool) -> Result<(), MapError> {
        let view = self.gate.view();
        let successor = view.node;
        let is_contested = |shard: &Shard| {
            shard.is_primary_stale || !shard.unchecked.is_empty() || !shard.diverged.is_empty()
        };
        if is_forced && view.map.shard_led_by(successor).is_some_and(is_contested) {
            return self.order(Order::Prevail(true)).await;
        }
        self.order(Order::Succeed(Succession { id: 0, successor, is_forced })).await
    }

    /// Makes this replica a primary without slots, and deletes its copy. A primary stays as it is.
    ///
    /// # Errors
    /// As [`order`](Self::order) and [`discard`](Self::discard). After the order, a failure leaves
    /// the copy as stranded keys.
    pub async fn detach(&self) -> Result<(), MapError> {
        let shard_of = |view: &View| view.shard().map(|shard| shard.id);
        let left = shard_of(&self.gate.view());
        self.order(Order::Replicate(NO_NODE)).await?;
        // It was a primary, or a failover has made it one meanwhile.
        if shard_of(&self.gate.view()) == left {
            return Ok(());
        }
        match self.await_view(DETACHING_TIME, |view| view.is_serving).await {
            Some(view) => self.discard(&view.foreign).await,
            None => refuse("This server has left its shard, but still has its keys"),
        }
    }

    /// Whether this server has a whole copy of its shard, however old.
    pub async fn has_copy(&self) -> bool {
        let progress = self.progress().await;
        self.gate.view().shard().is_some_and(|shard| progress.is_copy_of(shard))
    }

    /// Hands the shard to its furthest candidate, if this server leads one that has replicas.
    ///
    /// # Errors
    /// If this server is still the primary afterwards.
    pub async fn step_down(&self) -> Result<(), MapError> {
        let view = self.gate.view();
        let led = view.map.shard_led_by(view.node).filter(|shard| shard.source.is_none());
        let Some(shard) = led.filter(|_| self.gate.has_lease(self.now())) else { return Ok(()) };
        let is_willing =
            |node| view.map.servers.get(&node).is_some_and(|it| !it.profile().never_succeeds);
        let mut followers = self.data.followers();
        followers.retain(|it| shard.candidates.contains(&it.node) && is_willing(it.node));
        let Some(furthest) = followers.iter().max_by_key(|it| it.offset) else {
            let has_replicas = view.map.replicas_of(shard).any(|it| is_willing(it.node));
            return if has_replicas { refuse("no replica has caught up") } else { Ok(()) };
        };
        let succession = Succession { id: 0, successor: furthest.node, is_forced: false };
        self.order(Order::Succeed(succession)).await?;
        let is_decided = |view: &View| view.shard().is_none_or(|shard| shard.succession.is_none());
        match self.await_view(HOLD_TIME, is_decided).await {
            Some(view) if view.map.shard_led_by(view.node).is_none() => Ok(()),
            _ => refuse("no replica has taken over"),
        }
    }

    pub(super) async fn keep_duty(&self) {
        let mut views = self.gate.subscribe();
        loop {
            let task = self.task();
            let change = async { while views.changed().await.is_ok() && self.task() == task {} };
            let work = async {
                match &task {
                    (_, Some(succession)) => self.hand_over(*succession).await,
                    (duty, None) => self.assume(duty).await,
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = change => {}
                () = work => {}
            }
        }
    }

    /// The duty that the map gives this server, and the succession that ends it.
    fn task(&self) -> (Duty, Option<Succession>) {
        let state = lock(&self.state);
        if let Some(shard) = state.led_shard() {
            return (
                Duty::Lead { term: shard.term, source: shard.source.clone() },
                shard.succession,
            );
        }
        let view = self.gate.view();
        let shard = view.shard().filter(|shard| {
            state.is_in_charge() && shard.primary != view.node && !shard.holds_back(view.node)
        });
        let duty = shard.and_then(|shard| {
            let primary = view.map.servers.get(&shard.primary)?.profile().clone();
            Some(Duty::Follow { term: shard.term, primary: Box::new(primary) })
        });
        (duty.unwrap_or_default(), None)
    }

    async fn assume(&self, duty: &Duty) {
        self.change(|state| state.leads_in = None);
        // Work on keys ends with `leads_in`, and must not meet the changes of a primary.
        self.arriving.lock().await.take();
        drop(self.moving.recording.lock().await);
        // Within a term, the replicas that are about to become candidates stay required.
        if let Duty::Lead { term, .. } = *duty
            && lock(&self.state).requires_in.replace(term) != Some(term)
        {
            self.require_candidates(&[]);
        }
        self.data.assume(duty.clone()).await;
        let Duty::Lead { term, source } = duty else { return };
        let shard = self.gate.view().server().map_or(0, |server| server.shard);
        // The store of a primary that follows Redis takes no writes of its own.
        let mut recorded = match source {
            Some(_) => Ok(()),
            None => self.data.begin_term(shard, *term).await,
        };
        // A store that takes no writes still serves reads.
        self.change(|state| state.leads_in = Some(*term));
        if let Err(error) = &recorded {
            tracing::warn!(%error, "the term is recorded later");
        }
        while recorded.is_err() {
            sleep(RETRY_PAUSE).await;
            recorded = self.data.begin_term(shard, *term).await;
        }
    }

    /// The view holds all slots for as long as the map has the succession.
    async fn hand_over(&self, succession: Succession) {
        let catch_up = async {
            self.gate.drained().await;
            self.assume(&Duty::StandBy).await;
            if !succession.is_forced {
                let replicated = self.data.replicated(Some(succession.successor));
                // With this map it holds the requests that come before its promotion does.
                _ = tokio::join!(replicated, self.send_map_to(succession.successor));
            }
        };
        let order = match timeout(CATCH_UP_TIME, catch_up).await {
            Ok(()) => Order::HandOver(succession.id),
            Err(_) if succession.is_forced => return,
            Err(_) => {
                tracing::warn!("the failover is given up: the replica has not caught up in time");
                Order::CancelSuccession(succession.id)
            }
        };
        while self.ask_leader(order.clone()).await.is_err() {
            sleep(RETRY_PAUSE).await;
        }
    }
}
