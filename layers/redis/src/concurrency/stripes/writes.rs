//! Guards of running writes: [`KeyWrite`] for one key, [`BatchWrite`] for several.

use std::sync::atomic::Ordering;

use ferrokit_engine::{KeyspaceId, Op};
use smallvec::SmallVec;

use super::{Stripe, Stripes, VERSION_ONE, WRITING_ONE};
use crate::concurrency::key_name::{KeyHash, KeyName};

/// A running write of one key. Dropping it ends the write.
pub(crate) struct KeyWrite<'s> {
    pub(super) stripe: &'s Stripe,
    pub(super) keyspace: KeyspaceId,
    pub(super) key: &'s [u8],
    pub(super) hash: KeyHash,
    pub(super) is_named: bool,
    pub(super) is_modified: bool,
    /// Whether the watches on the key have been touched.
    pub(super) is_told: bool,
}

impl KeyWrite<'_> {
    #[inline]
    pub(crate) fn hash(&self) -> KeyHash {
        self.hash
    }

    fn name(&self) -> KeyName {
        KeyName::with_hash(self.hash, self.keyspace, self.key)
    }

    /// Awaits the engine's answer. If it is not ready, the write gets a name, so that claims of
    /// other keys in the stripe need not wait for it.
    #[inline]
    pub(crate) async fn answer<T>(&mut self, answer: Op<'_, T>) -> ferrokit_engine::Result<T> {
        if !answer.is_ready() {
            self.prepare_to_wait();
        }
        answer.await
    }

    /// Gives the write a name, before it waits for the engine.
    pub(crate) fn prepare_to_wait(&mut self) {
        if !self.is_named {
            self.is_named = true;
            self.stripe.name_write(self.name());
        }
    }

    /// Records that the key was changed, and touches its watches. No watch can begin before the
    /// write has ended.
    pub(crate) fn modified(&mut self) {
        self.stripe.touch(self.keyspace, self.key);
        self.is_told = true;
    }

    /// Records that the key was not changed. A write that is dropped midway counts as a change,
    /// because it may have taken effect.
    #[inline]
    pub(crate) fn unmodified(&mut self) {
        self.is_modified = false;
    }

    /// Ends a write that has not reached the engine.
    #[cold]
    pub(crate) fn abandon(mut self) {
        self.unmodified();
    }
}

impl Drop for KeyWrite<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.is_modified && !self.is_told {
            self.stripe.touch(self.keyspace, self.key);
        }
        let more = if self.is_modified { VERSION_ONE } else { 0 };
        if self.is_named {
            self.stripe.end_named_write(&self.name(), more);
        } else {
            self.stripe.end_run(more);
        }
    }
}

/// A running batch. Dropping it ends the write.
pub(crate) struct BatchWrite<'s> {
    pub(super) all: &'s Stripes,
    /// The stripe of each key.
    pub(super) stripes: SmallVec<[u16; 12]>,
}

impl Drop for BatchWrite<'_> {
    fn drop(&mut self) {
        for index in &self.stripes {
            let word = &self.all.stripe(usize::from(*index)).word;
            word.fetch_add(VERSION_ONE.wrapping_sub(WRITING_ONE), Ordering::AcqRel);
        }
    }
}
