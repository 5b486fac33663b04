//! [`LongReaders`]: keeps the copy of a long value consistent while its pieces are edited.
//!
//! A reader copies the pieces one by one, so its copy may have any part of a concurrent edit. It
//! therefore *subscribes* first, and each editor hands it the bytes that it writes. Writing them
//! into the copy again, in order, gives the value after the last edit. Neither thread waits.
//!
//! An update computes new pieces from its copy. Constant edits would make it start again forever.
//! So it *claims* the value, and editors wait until it has ended or was dropped.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferrokit_engine::{Edit, Splices};
use ferrokit_primitives::lock;
use ferrokit_storage::Notify;

use super::Manifest;

/// A subscription overflows when it holds so many bytes more than the value has.
const SPARE_BYTES: usize = 1 << 20;

/// The subscriptions, by the ids of their values.
#[derive(Default)]
pub(crate) struct LongReaders {
    inboxes: Mutex<HashMap<u64, Vec<Arc<Inbox>>>>,
    claim_ended: Notify,
}

#[derive(Default)]
struct Inbox {
    missed: Mutex<Missed>,
    is_claim: AtomicBool,
}

/// The edits since a subscription began.
#[derive(Default)]
enum Missed {
    #[default]
    Nothing,
    Edits {
        len_before: usize,
        writes: Edit,
        expire_at: u64,
    },
    TooMuch,
}

/// A reader's subscription to the edits of a long value. Dropping it ends the subscription.
pub(crate) struct Subscription {
    id: u64,
    inbox: Arc<Inbox>,
    readers: Arc<LongReaders>,
}

impl LongReaders {
    pub(crate) fn subscribe(self: &Arc<Self>, id: u64) -> Subscription {
        let inbox = Arc::<Inbox>::default();
        lock(&self.inboxes).entry(id).or_default().push(Arc::clone(&inbox));
        Subscription { id, inbox, readers: Arc::clone(self) }
    }

    /// Hands an edit that only writes to the value's readers. The caller holds the latches of the
    /// key and of the pieces, so a later subscriber sees the edit in the pieces.
    pub(crate) fn tell(&self, before: Manifest, splices: Splices<'_>, expire_at: u64) {
        for inbox in lock(&self.inboxes).get(&before.id).into_iter().flatten() {
            let mut missed = lock(&inbox.missed);
            let (len_before, mut writes) = match std::mem::replace(&mut *missed, Missed::TooMuch) {
                Missed::Nothing => (before.len, Edit::new()),
                Missed::Edits { len_before, writes, .. } => (len_before, writes),
                Missed::TooMuch => continue,
            };
            for splice in splices.iter() {
                writes.write(splice.offset, splice.inserted);
            }
            if writes.splices().as_bytes().len() <= before.len + SPARE_BYTES {
                *missed = Missed::Edits { len_before, writes, expire_at };
            }
        }
    }

    pub(crate) fn is_claimed(&self, id: u64) -> bool {
        let inboxes = lock(&self.inboxes);
        inboxes.get(&id).into_iter().flatten().any(|inbox| inbox.is_claim.load(Ordering::Acquire))
    }

    pub(crate) async fn wait_while_claimed(&self, id: u64) {
        let ticket = self.claim_ended.ticket();
        if self.is_claimed(id) {
            self.claim_ended.changed(ticket).await;
        }
    }
}

impl Subscription {
    /// Returns the value that a copy stands for, and its expiry if an edit has set it. The manifest
    /// must have been read after the copy. Returns `None` if the pieces must be copied again.
    pub(crate) fn settle<'c>(
        &self,
        copy: &'c [u8],
        manifest: Manifest,
    ) -> Option<(Cow<'c, [u8]>, Option<u64>)> {
        // A copy is too short if the value grew just before the subscription.
        let (writes, expire_at) = match &*lock(&self.inbox.missed) {
            Missed::Nothing if copy.len() == manifest.len => return Some((copy.into(), None)),
            Missed::Edits { len_before, writes, expire_at } if copy.len() >= *len_before => {
                (writes.clone(), *expire_at)
            }
            _ => return None,
        };
        let mut value = copy.to_vec();
        writes.splices().apply(&mut value);
        Some((value.into(), Some(expire_at)))
    }

    /// Prepares for a new copy. If the edits were faster than the last one, they have to wait now.
    pub(crate) fn renew(&self) {
        let mut missed = lock(&self.inbox.missed);
        if matches!(*missed, Missed::TooMuch) {
            *missed = Missed::Nothing;
            self.claim();
        }
    }

    pub(crate) fn claim(&self) {
        self.inbox.is_claim.store(true, Ordering::Release);
    }

    pub(crate) fn is_claim(&self) -> bool {
        self.inbox.is_claim.load(Ordering::Acquire)
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        let mut all = lock(&self.readers.inboxes);
        if let Some(inboxes) = all.get_mut(&self.id) {
            inboxes.retain(|inbox| !Arc::ptr_eq(inbox, &self.inbox));
            if inboxes.is_empty() {
                all.remove(&self.id);
            }
        }
        drop(all);
        if self.is_claim() {
            self.readers.claim_ended.notify();
        }
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    fn of_len(len: usize) -> Manifest {
        Manifest { id: 7, len, piece_bytes: 2 }
    }

    #[test]
    fn a_copy_with_a_part_of_an_edit_becomes_the_value_after_it() {
        let readers = Arc::<LongReaders>::default();
        let subscription = readers.subscribe(7);
        assert_eq!(subscription.settle(b"aaa", of_len(4)), None, "the value has grown");
        readers.tell(of_len(4), Edit::new().write(0, b"b").write(3, b"b").splices(), 0);
        readers.tell(of_len(4), Edit::new().splice(4, 0, b"c").splices(), 9);
        for copy in [&b"aaab"[..], b"baabc"] {
            assert_eq!(subscription.settle(copy, of_len(5)), Some((b"baabc".into(), Some(9))));
        }
    }

    #[test]
    fn a_reader_that_falls_behind_holds_the_edits_up_until_it_is_dropped() {
        let readers = Arc::<LongReaders>::default();
        let subscription = readers.subscribe(7);
        readers.tell(of_len(0), Edit::new().write(0, &vec![1; SPARE_BYTES]).splices(), 0);
        assert_eq!((subscription.settle(b"", of_len(0)), readers.is_claimed(7)), (None, false));
        subscription.renew();
        assert!(readers.is_claimed(7));
        drop(subscription);
        assert!(lock(&readers.inboxes).is_empty());
    }
}
