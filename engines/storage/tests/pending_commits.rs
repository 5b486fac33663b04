//! Tests of the tickets that `PendingCommits` gives to readers.

use ferrokit_engine::CommitTicket;
use ferrokit_storage::PendingCommits;

#[test]
fn a_ticket_covers_every_note_of_its_key() {
    let pending = PendingCommits::with_stripes(4);
    pending.note(1 << 32, CommitTicket { os: 16, synced: 16 });
    pending.note(1 << 32, CommitTicket { os: 40, synced: 0 });
    pending.note(2 << 32, CommitTicket { os: 24, synced: 24 });
    assert_eq!(pending.ticket(1 << 32), CommitTicket { os: 40, synced: 16 });
    assert_eq!(pending.ticket(3 << 32), CommitTicket::NONE);
    assert_eq!(pending.ticket_all(), CommitTicket { os: 40, synced: 24 });
}

#[test]
fn any_number_of_stripes_serves() {
    for count in [0, 1, 3, usize::MAX] {
        let pending = PendingCommits::with_stripes(count);
        pending.note(u64::MAX, CommitTicket { os: 8, synced: 0 });
        assert_eq!(pending.ticket(u64::MAX), CommitTicket { os: 8, synced: 0 });
    }
}
