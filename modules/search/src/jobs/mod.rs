//! The jobs of the module. One follows the keys, one writes files, and one embeds texts, so that none
//! waits for another. No query depends on them, except for loading a saved index.

mod embed;
mod files;
mod follow;
mod saves;

use std::time::Duration;

use ferrokit_module::Job;

pub(crate) use self::embed::embed_documents;
pub(crate) use self::files::keep_files;
pub(crate) use self::follow::follow_keys;

/// The wait after an error.
const RETRY: Duration = Duration::from_secs(1);

/// Waits for a time that no wake-up shortens, or for the stop.
async fn rest(job: &mut Job<'_>, time: Duration) {
    job.wait_for(job.store.env().timer.sleep(time)).await;
}

/// When a job must run again without a wake-up.
#[derive(Default)]
struct Alarm(Option<Duration>);

impl Alarm {
    fn within_if(&mut self, time: Option<Duration>) {
        time.into_iter().for_each(|time| self.within(time));
    }

    fn within(&mut self, time: Duration) {
        self.0 = Some(self.0.map_or(time, |earlier| earlier.min(time)));
    }
}
