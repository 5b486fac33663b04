//! `PendingCommits` under loom: every interleaving and every reordering the memory model allows.

/// The atomics of the model.
mod atomics {
    pub(crate) use loom::sync::atomic::{AtomicU64, Ordering};
}

#[path = "../src/pending_commits.rs"]
#[expect(unreachable_pub, reason = "in the crate itself it is reachable")]
mod pending_commits;

use atomics::{AtomicU64, Ordering};
use ferrokit_engine::CommitTicket;
use loom::sync::Arc;
use loom::thread;
use pending_commits::PendingCommits;

#[test]
fn a_reader_of_the_value_sees_its_ticket() {
    // Without a bound on preemptions the model has too many interleavings to visit.
    let mut model = loom::model::Builder::new();
    model.preemption_bound = Some(ferrokit_testing::effort(1, 2));
    model.check(|| {
        let pending = Arc::new(PendingCommits::with_stripes(1));
        let value = Arc::new(AtomicU64::new(0));
        let writers: Vec<_> = [8, 16]
            .into_iter()
            .map(|end| {
                let pending = Arc::clone(&pending);
                let value = Arc::clone(&value);
                thread::spawn(move || {
                    pending.note(7, CommitTicket { os: end, synced: end });
                    value.store(end, Ordering::Release);
                })
            })
            .collect();
        let seen = value.load(Ordering::Acquire);
        let ticket = pending.ticket(7);
        let all = pending.ticket_all();
        assert!(ticket.os >= seen && ticket.synced >= seen);
        assert!(all.os >= seen && all.synced >= seen);
        for writer in writers {
            writer.join().unwrap();
        }
    });
}
