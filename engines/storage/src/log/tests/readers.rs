//! Readers of a log that is being written.

use super::*;

#[test]
fn a_reader_sees_what_is_committed_and_only_that() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    let mut reader = log.retain(Some(LogPosition(0))).unwrap();
    append(&log, b"memory", Durability::Memory);
    append(&log, b"synced", Durability::Synced);
    append(&log, &[7; 9000], Durability::Os);
    {
        let mut cx = Context::from_waker(Waker::noop());
        let mut visit = |_, _: &[u8]| -> Result<()> { panic!("nothing is committed") };
        let mut op = pin!(reader.next(1, &mut visit));
        assert!(op.as_mut().poll(&mut cx).is_pending());
    }
    assert_eq!(read(&mut reader, &host, 1).unwrap(), [b"memory"]);
    // A visit that fails, or an operation that is dropped, loses nothing.
    let mut refuse = |_, _: &[u8]| Err(Error::invalid("test", "no"));
    assert!(host.wait(reader.next(1, &mut refuse)).is_err());
    assert_eq!(read(&mut reader, &host, 1).unwrap(), [b"synced"]);
    assert_eq!(read(&mut reader, &host, 1).unwrap(), [vec![7; 9000]]);
    let closing = log.close();
    host.wait(closing).unwrap();
    assert_eq!(read(&mut reader, &host, 1).unwrap_err().kind(), ErrorKind::Closed);
    assert_eq!(reader.position(), log.end());
}

#[test]
fn a_reader_waits_for_the_sync_a_record_asked_for() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    let mut reader = log.retain(None).unwrap();
    let fail = FaultPlan::new().on(OpKind::Sync, "", FaultKind::Error, 1);
    machine.set_faults(fail);
    append(&log, b"os", Durability::Os);
    append(&log, b"synced", Durability::Synced);
    append(&log, b"after", Durability::Os);
    host.settle();
    assert_eq!(read(&mut reader, &host, 1 << 20).unwrap(), [b"os"]);
    assert_eq!(read(&mut reader, &host, 1 << 20).unwrap_err().kind(), ErrorKind::Poisoned);
}

#[test]
fn a_reader_sees_a_memory_write_without_a_later_write() {
    let machine = SimMachine::new(2);
    let host = machine.host();
    let (log, _) = open(&machine).unwrap();
    append(&log, b"before", Durability::Memory);
    let mut reader = log.retain(Some(LogPosition(0))).unwrap();
    assert_eq!(read(&mut reader, &host, 1).unwrap(), [b"before"]);
    append(&log, b"after", Durability::Memory);
    assert_eq!(read(&mut reader, &host, 1).unwrap(), [b"after"]);
    drop(reader);
    append(&log, b"unread", Durability::Memory);
    host.settle();
    assert!(log.durable(Durability::Os) < log.end(), "no caller requested a commit");
}
