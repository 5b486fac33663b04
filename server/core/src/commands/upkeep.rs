//! The background work that the server and each awake tenant do alike.

use std::sync::Arc;

use ferrokit_module::{JobBody, Jobs};
use ferrokit_primitives::compiled_once;

use super::services::Services;

/// The keys that one step of the expiry cycle removes.
const EXPIRY_BUDGET: usize = 500;

impl Services {
    pub fn run_expiry_step(&self) -> impl Future<Output = ()> {
        compiled_once(async move {
            self.store().set_lack_of_space(self.persistence.lacks_space());
            if let Err(refusal) = self.store().run_expiry_cycle(EXPIRY_BUDGET).await {
                tracing::debug!(%refusal, "a step of the expiry cycle failed");
            }
        })
    }

    /// The jobs may write what a client could.
    pub fn start_jobs(
        self: &Arc<Self>,
        jobs: Vec<(&'static str, JobBody)>,
    ) -> ferrokit_engine::Result<Jobs> {
        let asked = Arc::clone(self);
        let gate = Arc::new(move |key: Option<&[u8]>| asked.takes_write_of(key));
        Jobs::start_behind(gate, Arc::clone(self) as _, jobs)
    }
}
