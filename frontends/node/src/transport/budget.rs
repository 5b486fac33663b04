//! [`Budget`]: limits connections, and the memory of their calls.
//!
//! Each connection has an allowance that no other can take. Beyond it, it borrows from the shared
//! memory. A call that finds no room is refused: a call that waited would hold memory too.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use ferrokit_proto::v1::Reason;
use tonic::Result;

use crate::config::Config;
use crate::lock;

/// More than the charge of the largest commit.
pub(crate) const LARGEST_CALL_BYTES: usize = 64 << 20;
/// Enough to write or read the largest entry.
const ALLOWANCE_BYTES: usize = 256 << 10;

pub(crate) struct Budget {
    connections: AtomicUsize,
    connections_max: usize,
    refused_connections: AtomicUsize,
    shared_bytes: AtomicUsize,
    shared_bytes_max: usize,
}

/// The memory of one connection. It counts as open until its last call has ended.
pub(super) struct Account {
    budget: Arc<Budget>,
    bytes: Mutex<usize>,
}

/// The memory of one call. It is given back when the charge is dropped.
pub(super) struct Charge {
    account: Arc<Account>,
    bytes: AtomicUsize,
}

impl Budget {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            connections: 0.into(),
            connections_max: config.max_connections,
            refused_connections: 0.into(),
            shared_bytes: 0.into(),
            shared_bytes_max: config.buffer_bytes,
        }
    }

    pub(crate) fn connections(&self) -> usize {
        self.connections.load(Relaxed)
    }

    pub(crate) fn refused_connections(&self) -> usize {
        self.refused_connections.load(Relaxed)
    }

    pub(crate) fn shared_bytes(&self) -> usize {
        self.shared_bytes.load(Relaxed)
    }

    pub(super) fn open_account(self: &Arc<Self>) -> Option<Arc<Account>> {
        if !add_within(&self.connections, 1, self.connections_max) {
            self.refused_connections.fetch_add(1, Relaxed);
            return None;
        }
        Some(Arc::new(Account { budget: Arc::clone(self), bytes: Mutex::new(0) }))
    }
}

impl Account {
    pub(super) fn charge(self: &Arc<Self>, bytes: usize) -> Result<Arc<Charge>> {
        let charge = Charge { account: Arc::clone(self), bytes: 0.into() };
        charge.add(bytes).map(|()| Arc::new(charge))
    }

    pub(super) fn is_idle(&self) -> bool {
        *lock(&self.bytes) == 0
    }
}

impl Charge {
    pub(super) fn add(&self, bytes: usize) -> Result<()> {
        let budget = &self.account.budget;
        let mut used = lock(&self.account.bytes);
        let total = *used + bytes;
        let max = budget.shared_bytes_max;
        let borrowed = beyond_allowance(total) - beyond_allowance(*used);
        if total > LARGEST_CALL_BYTES.max(max / 4)
            || borrowed > 0 && !add_within(&budget.shared_bytes, borrowed, max)
        {
            return Err(Reason::Busy.status("the memory for requests and answers is used up"));
        }
        *used = total;
        self.bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        let bytes = *self.bytes.get_mut();
        let mut used = lock(&self.account.bytes);
        let borrowed = beyond_allowance(*used).min(bytes);
        *used -= bytes;
        if borrowed > 0 {
            self.account.budget.shared_bytes.fetch_sub(borrowed, Relaxed);
        }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.budget.connections.fetch_sub(1, Relaxed);
    }
}

fn beyond_allowance(bytes: usize) -> usize {
    bytes.saturating_sub(ALLOWANCE_BYTES)
}

fn add_within(counter: &AtomicUsize, amount: usize, max: usize) -> bool {
    counter.try_update(Relaxed, Relaxed, |it| Some(it + amount).filter(|sum| *sum <= max)).is_ok()
}
