//! [`PageReader`]: reads whole pages for the upkeep job, which does not wait for the object tier.

use std::pin::Pin;
use std::task::{Context, Poll};

use ferrokit_engine::{Op, Result};

use crate::store::tiers::Tiers;

/// The read of a page from the object tier, while it is pending.
#[derive(Default)]
pub(super) struct PageReader(Option<(u64, Op<'static, Vec<u8>>)>);

impl PageReader {
    /// Returns a flushed page, whose records the caller checks. The job is woken when a pending
    /// read ends.
    pub(super) fn poll(&mut self, tiers: &Tiers, page: u64) -> Poll<Result<Vec<u8>>> {
        let mut read = match self.0.take() {
            Some((begun, read)) if begun == page => read,
            _ if tiers.segments.is_in_objects(page) => tiers.segments.begin_page_read(page)?,
            _ => return Poll::Ready(tiers.segments.read_page_as_it_is(page)),
        };
        let bytes = Pin::new(&mut read).poll(&mut Context::from_waker(&tiers.job.waker()));
        if bytes.is_pending() {
            self.0 = Some((page, read));
        }
        bytes
    }

    /// Blocks until a pending read has ended. The next poll returns its result.
    pub(super) fn wait(&mut self) {
        self.0 = self.0.take().map(|(page, read)| (page, read.wait().into()));
    }

    pub(super) fn is_pending(&self) -> bool {
        self.0.is_some()
    }

    /// Gives up the read of a page before this one.
    pub(super) fn forget_before(&mut self, page: u64) {
        self.0.take_if(|(read, _)| *read < page);
    }
}
