//! The archiver on its own threads, with a destination that hangs.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferrokit_archive::{Archive, Archiver};
use ferrokit_engine::{Env, ErrorKind, KeyspaceId, Op, Result};
use ferrokit_storage::object::{DirectoryTier, Object, ObjectEntry, Upload};
use ferrokit_storage::{Host, ObjectTier};
use ferrokit_testing::until;

use crate::support::{Case, LSM, OS, PATIENCE, key, values};

/// Its uploads wait while the gate is locked.
struct Gated {
    tier: DirectoryTier,
    gate: Mutex<()>,
}

impl ObjectTier for Gated {
    fn location(&self) -> &str {
        self.tier.location()
    }

    fn upload(&self, name: &str) -> Result<Box<dyn Upload>> {
        drop(self.gate.lock());
        self.tier.upload(name)
    }

    fn open(&self, name: &str, bytes: u64) -> Result<Arc<dyn Object>> {
        self.tier.open(name, bytes)
    }

    fn delete(&self, name: &str) -> Op<'static, ()> {
        self.tier.delete(name)
    }

    fn list(&self, prefix: &str) -> Op<'static, Vec<ObjectEntry>> {
        self.tier.list(prefix)
    }

    fn remove_unfinished(&self, prefix: &str) -> Op<'static, ()> {
        self.tier.remove_unfinished(prefix)
    }
}

#[test]
fn uploads_need_no_caller_and_a_hanging_one_does_not_keep_the_log() {
    let mut case = Case::new(LSM, 1);
    case.options.interval = Duration::from_millis(5);
    case.options.backlog_bytes = 64 << 10;
    let host = Host { env: Env::system(), ..case.machine.threaded_host() };
    let gated = Arc::new(Gated { tier: case.destination.tier(), gate: Mutex::default() });
    let archive = Archive::in_tier(Arc::clone(&gated) as _);
    let engine = ferrokit_engines::open_parsed(&host, &case.url).unwrap();
    let archiver = Archiver::start(&host, &engine, &case.url, &archive, case.options).unwrap();
    let set = |value: &str| {
        host.wait(engine.put(KeyspaceId(0), &key(0), value.as_bytes(), None, &OS)).unwrap()
    };
    let log_segments = || engine.stats().get("log_segments").unwrap();
    until("there is a checkpoint", || archiver.status().oldest.is_some());
    set("unasked");
    until("the write is uploaded", || archiver.status().backlog_bytes == 0);
    assert_eq!(case.latest().unwrap(), values(&["unasked"]));

    let gate = gated.gate.lock().unwrap();
    set("hanging");
    assert_eq!(archiver.catch_up(Duration::from_millis(50)).unwrap_err().kind(), ErrorKind::Busy);
    for _ in 0..1000 {
        set(&"x".repeat(500));
    }
    until("the log is trimmed", || {
        set(&"x".repeat(500));
        log_segments() < 20
    });
    set("last");
    drop(gate);
    archiver.catch_up(PATIENCE).unwrap();
    assert_eq!(archiver.status().gaps, 1);
    assert_eq!(case.latest().unwrap(), values(&["last"]));
    archiver.stop();
    host.wait(engine.close()).unwrap();
}
