//! [`IdPool`]: the ids of documents. One is used again when no query knows it any more.

use std::collections::VecDeque;
use std::sync::Arc;

use roaring::RoaringBitmap;

/// While a query holds this, no id that it has seen goes to another document.
pub(crate) type Lease = Arc<()>;

#[derive(Default)]
pub(super) struct IdPool {
    /// No id from this one on has been used.
    end: u32,
    free: RoaringBitmap,
    lease: Lease,
    /// Ids that are free once the lease beside them and all earlier ones have ended.
    retired: VecDeque<(Lease, RoaringBitmap)>,
}

fn is_held(lease: &Lease) -> bool {
    Arc::strong_count(lease) > 1
}

impl IdPool {
    /// A pool from which these ids have been taken.
    pub(super) fn without(used: &RoaringBitmap) -> Self {
        let end = used.max().map_or(0, |last| last + 1);
        let mut free = RoaringBitmap::new();
        free.insert_range(0..end);
        Self { end, free: free - used, ..Self::default() }
    }

    pub(super) fn end(&self) -> u32 {
        self.end
    }

    pub(super) fn lease(&self) -> Lease {
        Arc::clone(&self.lease)
    }

    pub(super) fn take(&mut self) -> u32 {
        while self.retired.front().is_some_and(|(lease, _)| !is_held(lease)) {
            self.free |= self.retired.pop_front().unwrap_or_default().1;
        }
        let id = self.free.min().unwrap_or(self.end);
        self.free.remove(id);
        self.end = self.end.max(id.saturating_add(1));
        id
    }

    pub(super) fn give_back(&mut self, id: u32) {
        if is_held(&self.lease) {
            self.retired.push_back((std::mem::take(&mut self.lease), RoaringBitmap::new()));
        }
        self.retired.back_mut().map_or(&mut self.free, |(_, ids)| ids).insert(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_returns_when_the_queries_that_know_it_have_ended() {
        let mut pool = IdPool::without(&[0, 1, 2].into());
        let first = pool.lease();
        pool.give_back(0);
        let second = pool.lease();
        pool.give_back(1);
        drop(second);
        assert_eq!(pool.take(), 3);
        let _later = pool.lease();
        drop(first);
        assert_eq!([pool.take(), pool.take(), pool.take()], [0, 1, 4]);
    }
}
