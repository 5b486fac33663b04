//! What a [`Connection`] does before a batch, if its user belongs to a tenant.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use super::exchange::{Exchanged, Purpose};
use super::{Connection, ConnectionState, Exit};
use crate::clients::client::Ending;

/// A throttled client looks so often whether its quota has been raised.
const RECHECK_PERIOD: Duration = Duration::from_secs(1);

impl Connection {
    #[inline]
    pub(super) fn must_await_tenant(&self) -> bool {
        let session = &self.state.session;
        let Some(membership) = &session.membership else { return false };
        !membership.is_inside() || membership.delay(session.meter.seen()).is_some()
    }

    /// Enters the user's tenant, and waits for its quota of operations.
    pub(super) async fn await_tenant(&mut self) -> Result<(), Exit> {
        let ConnectionState { session, services, .. } = &mut *self.state;
        if session.membership.as_ref().is_some_and(|it| !it.is_inside()) {
            session.enter_tenant(services).await;
            self.desk = self.worker.desks.of(services);
            self.turn.share = Some(Rc::clone(&self.desk.share));
        }
        let seen = session.meter.seen();
        while let Some(delay) = self.state.session.membership.as_ref().and_then(|it| it.delay(seen))
        {
            let mut sleep = pin!(tokio::time::sleep(delay.min(RECHECK_PERIOD)));
            let outcome = tokio::select! {
                outcome = self.exchange(Purpose::Hold, 0) => outcome,
                () = &mut sleep => continue,
            };
            match (outcome, self.state.session.client.ending()) {
                (Exchanged::Cut, _) => return Err(Exit::Cut),
                // The client has sent all its requests, and they still have to run.
                (_, Ending::Open) => sleep.await,
                _ => return Err(Exit::Finish),
            }
        }
        self.turn.skip_to(self.worker.services.monotonic());
        self.turn.renew();
        Ok(())
    }
}
