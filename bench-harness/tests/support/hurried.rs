//! An environment for subjects that have no background work.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{Env, Timer};

pub(crate) fn env() -> Env {
    let mut env = Env::system();
    env.timer = Arc::new(Hurried(env.timer));
    env
}

/// Shortens the pauses in which a run waits for background work, and those of its sampler.
struct Hurried(Arc<dyn Timer>);

impl Timer for Hurried {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.0.sleep(duration.min(Duration::from_millis(2)))
    }
}
