//! The future of a watch.

use std::sync::Arc;

use ferrokit_engine::Result;

use crate::core::Core;
use crate::lanes::LaneArc;
use crate::name::Name;
use crate::resolver::{Signal, WatchId};
use crate::timestamps::Timestamp;
use crate::view::View;

struct Watch {
    core: LaneArc<Core>,
    stripe: u32,
    /// `None` if the key had already been written.
    waiting: Option<(WatchId, Arc<Signal>)>,
}

pub(super) fn begin(view: &View, name: Name) -> Result<impl Future<Output = Result<()>> + use<>> {
    let stripe = view.core.stripes.of(&name.key);
    let waiting = view.core.resolver().watch(view.id, name)?;
    Ok(Watch { core: view.core.clone(), stripe, waiting }.wait())
}

impl Watch {
    async fn wait(self) -> Result<()> {
        self.core.check_open("watch")?;
        if let Some((_, signal)) = &self.waiting {
            signal.fired().await;
        }
        self.core.check_open("watch")?;
        // The signal comes before the write, and the watcher's next read must see that.
        self.core.stripes.settle(self.stripe..self.stripe + 1, Timestamp::MAX).await
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some((id, _)) = &self.waiting {
            self.core.resolver().watches.remove(id);
        }
    }
}
