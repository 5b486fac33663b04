//! Cancel-safe pops, moves and reads of consumer groups.
//!
//! Such an operation, a *take*, removes something for its caller. It has two steps that may wait,
//! and its future may be dropped in either:
//!
//! 1. The *attempt* changes the key. An engine does not tell whether a dropped write took effect, so
//!    a dropped attempt is run to its end.
//! 2. The *hand-over* waits until the change is durable. The key is not locked meanwhile, so that
//!    concurrent takes share a sync.
//!
//! In both cases what was taken is [put back](put_back).

mod put_back;
mod request;
mod unread;

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll};

use ferrokit_engine::{Error as EngineError, ErrorKind};
use ferrokit_redis::{Db, Tally};

use self::put_back::Adoption;
pub(crate) use self::put_back::{OpenLock, PutBacks};
pub(crate) use self::request::{Kind, Round, Take, Taken};
pub(crate) use self::unread::{Reader, Unread};
use crate::collections::{Boxed, boxed};
use crate::{Error, Ferrokit, Result};

/// What an attempt has taken, if anything.
type Outcome = ferrokit_redis::Result<Option<Taken>>;

impl Ferrokit {
    /// Tries to take something once. The caller must pass the outcome to
    /// [`hand_over`](Self::hand_over) without an await in between.
    pub(crate) async fn attempt(&self, take: &Take, round: Round, tally: &mut Tally) -> Outcome {
        self.wait_for_put_backs_to_lock(&take.written_keys()).await;
        if self.shared.closed.get().is_some() {
            return Err(closed().into());
        }
        if let Some(taken) = self.adopt_stranded(take, Adoption::SameEnd) {
            tally.join(taken.ticket);
            return Ok(Some(taken));
        }
        let running = Some(boxed(run_attempt(self.clone(), take.clone(), round)));
        let mut attempt = Attempt { kv: self, take, running };
        let (done, outcome) = poll_fn(|cx| attempt.poll(cx)).await;
        tally.join(done.ticket);
        tally.changes += done.changes;
        if matches!(outcome, Ok(None))
            && let Some(taken) = self.adopt_stranded(take, Adoption::OtherEnd)
        {
            tally.join(taken.ticket);
            return Ok(Some(taken));
        }
        outcome
    }

    /// Returns what was taken once that is durable.
    pub(crate) async fn hand_over(
        &self,
        take: &Take,
        tally: Tally,
        outcome: Outcome,
    ) -> Result<Option<Taken>> {
        let Ok(Some(taken)) = outcome else { return self.settle(tally, outcome).await };
        let mut durable = pin!(self.settle(tally, Ok(())));
        if let Poll::Ready(settled) = poll_fn(|cx| Poll::Ready(durable.as_mut().poll(cx))).await {
            return settled.map(|()| Some(taken));
        }
        let syncing = self.hold(take, taken);
        durable.await?;
        syncing.release().map(Some).ok_or_else(|| Error::from(closed()))
    }
}

/// An attempt that goes on if it is dropped.
struct Attempt<'a> {
    kv: &'a Ferrokit,
    take: &'a Take,
    running: Option<Boxed<'static, (Tally, Outcome)>>,
}

impl Attempt<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<(Tally, Outcome)> {
        // The future is moved out, so that the drop does not resume one that has panicked.
        let mut running = self.running.take().expect("an attempt is not polled after its end");
        let polled = running.as_mut().poll(cx);
        if polled.is_pending() {
            self.running = Some(running);
        }
        polled
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let Some(running) = self.running.take() {
            self.kv.put_back_after(self.take, async { running.await.1.ok().flatten() });
        }
    }
}

async fn run_attempt(kv: Ferrokit, take: Take, round: Round) -> (Tally, Outcome) {
    let mut tally = Tally::default();
    let mut outcome = take_with_expiry(&kv, &take, round, &mut kv.view(&mut tally)).await;
    if let Ok(Some(taken)) = &mut outcome {
        taken.ticket = tally.ticket;
    }
    (tally, outcome)
}

async fn take_with_expiry(kv: &Ferrokit, take: &Take, round: Round, db: &mut Db<'_>) -> Outcome {
    if let Some(taken) = kv.shared.unread.deliver(take, db).await? {
        return Ok(Some(taken));
    }
    // A key loses its expiry with its last element, and must get both back.
    let mut expiries = Vec::new();
    if take.may_remove_key() && db.store().may_expire(db.keyspace()) {
        for key in take.keys() {
            expiries.push(db.expire_time(key).await?.flatten());
        }
    }
    let mut taken = take.run(db, round).await?;
    if let Some(taken) = &mut taken {
        taken.expire_at = expiries.get(taken.key_index).copied().flatten();
    }
    Ok(taken)
}

fn closed() -> EngineError {
    EngineError::new(ErrorKind::Closed, "take", "the store was closed")
}
