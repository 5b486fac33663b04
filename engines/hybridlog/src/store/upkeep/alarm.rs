//! [`Alarm`]: wakes the upkeep job later, for work that no operation will ask for.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use crate::store::tiers::Tiers;

#[derive(Default)]
pub(crate) struct Alarm(Option<Pin<Box<dyn Future<Output = ()> + Send>>>);

impl Alarm {
    /// Wakes the job after `delay`, unless the alarm is set already.
    pub(crate) fn set(&mut self, tiers: &Tiers, delay: Duration) {
        if tiers.host.background.is_stepped() {
            // In a simulation, a pending timer would advance the clock.
            return;
        }
        let waker = tiers.job.waker();
        let mut context = Context::from_waker(&waker);
        if self.0.as_mut().is_some_and(|timer| timer.as_mut().poll(&mut context).is_pending()) {
            return;
        }
        let mut timer = tiers.host.env.timer.sleep(delay);
        self.0 = timer.as_mut().poll(&mut context).is_pending().then_some(timer);
        if self.0.is_none() {
            waker.wake();
        }
    }
}
