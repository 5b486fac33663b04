//! [`Spares`]: inner keyspaces that hold cleared entries while views need them.
//!
//! If the inner engine has no snapshots, a clear beside a view is a swap with an empty spare. The
//! meta stripe orders all uses of spares.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ferrokit_engine::{Error, ErrorKind, Inventory, KeyspaceId, Result, Usage};
use ferrokit_primitives::lock;

use crate::core::Core;
use crate::layout::Layout;
use crate::record::HISTORY;
use crate::timestamps::Timestamp;

#[derive(Default)]
pub(crate) struct Spares {
    state: Mutex<State>,
    is_any_used: AtomicBool,
}

#[derive(Default)]
struct State {
    free: Vec<KeyspaceId>,
    /// Each with the timestamp of its clear, rising.
    used: VecDeque<(Timestamp, KeyspaceId)>,
    usage_at_clear: Usage,
}

impl Spares {
    pub(crate) fn of(layout: &Layout) -> Self {
        let spares = Self::default();
        if let Layout::Headers(map) = layout {
            lock(&spares.state).free.clone_from(&map.spares);
        }
        spares
    }

    #[inline]
    pub(crate) fn is_any_used(&self) -> bool {
        self.is_any_used.load(Ordering::Acquire)
    }

    /// At least what the used spares hold. The size of a single keyspace is unknown.
    pub(crate) fn usage(&self) -> Usage {
        if self.is_any_used() { lock(&self.state).usage_at_clear } else { Usage::default() }
    }
}

impl Core {
    /// Returns an empty spare for the clear at `timestamp`. The caller holds the meta stripe until
    /// it has filled the spare.
    pub(crate) async fn take_spare(&self, timestamp: Timestamp) -> Result<KeyspaceId> {
        let Some(spare) = lock(&self.spares.state).free.last().copied() else {
            let message = "open snapshots and transactions hold every spare keyspace";
            return Err(Error::new(ErrorKind::Busy, "clear_keyspace", message));
        };
        // A crash may have left entries that the estimated length does not show.
        self.inner.clear_keyspace(spare, &self.logged()).await?;
        let usage = self.inner.as_inventory().map(Inventory::usage).unwrap_or_default();
        let mut state = lock(&self.spares.state);
        state.free.pop();
        state.used.push_back((timestamp, spare));
        state.usage_at_clear = usage;
        self.spares.is_any_used.store(true, Ordering::Release);
        Ok(spare)
    }

    /// Empties the spares that no view reads any more.
    pub(crate) async fn release_spares(&self) -> Result<()> {
        let unread = || {
            let (cleared, spare) = lock(&self.spares.state).used.front().copied()?;
            self.resolver().views.oldest().is_none_or(|view| view >= cleared).then_some(spare)
        };
        if unread().is_none() {
            return Ok(());
        }
        let _meta = self.stripes.lock_one(self.stripes.meta()).await?;
        while let Some(spare) = unread() {
            self.inner.clear_keyspace(spare, &self.logged()).await?;
            let mut state = lock(&self.spares.state);
            state.used.pop_front();
            state.free.push(spare);
            self.spares.is_any_used.store(!state.used.is_empty(), Ordering::Release);
        }
        Ok(())
    }

    /// Removes what earlier runs kept for their views. The caller holds the meta stripe.
    pub(crate) async fn empty_leftovers(&self) -> Result<()> {
        let mut unused = lock(&self.spares.state).free.clone();
        unused.extend(self.layout.has_headers().then_some(HISTORY));
        for keyspace in unused {
            if self.inner.keyspace_len(keyspace).await?.entries > 0 {
                self.inner.clear_keyspace(keyspace, &self.logged()).await?;
            }
        }
        Ok(())
    }
}
