use std::sync::{Arc, Mutex};

use ferrokit_engine::KeyspaceId;
use ferrokit_redis::{ClientId, Event, EventClass, Interest, Observer};

use super::{assert_ends_as, regions_after};

#[derive(Default)]
struct Events(Mutex<Vec<&'static str>>);

impl Observer for Events {
    fn event(&self, event: Event, _: KeyspaceId, _: &[u8]) {
        self.0.lock().unwrap().push(event.name);
    }

    fn modified(&self, _: KeyspaceId, _: &[u8], _: ClientId) {}

    fn flushed(&self, _: Option<KeyspaceId>, _: ClientId) {}
}

#[test]
fn a_join_has_events_and_a_duplicate_writes_nothing() {
    let regions = regions_after(2, "HSET k a 1", true);
    let events = Arc::new(Events::default());
    let store = &regions[1].store;
    assert!(store.set_observer(Arc::clone(&events) as _).is_ok());
    store.set_interest(Interest::in_events(EventClass::GENERIC | EventClass::HASH));
    for command in ["HINCRBY k b 1", "HDEL k a", "PEXPIREAT k 900", "DEL k"] {
        regions.run(0, command);
        regions.sync();
        let all = Vec::from_iter(regions[0].commits().iter().map(|it| it.1.clone()));
        regions[1].apply(&all);
        regions.merge(0, 1);
    }
    assert_eq!(*events.0.lock().unwrap(), ["hset", "hdel", "expire", "del"]);
    assert!(regions[1].commits().is_empty());
}

#[test]
fn only_concurrent_assignments_of_one_element_are_conflicts() {
    let regions = regions_after(2, "HSET k a 1; SET s 1", true);
    for (at, command) in [(0, "HSET k a 2; HINCRBY k n 1"), (1, "HSET k b 2; HINCRBY k n 1")] {
        regions.run(at, command);
    }
    regions.run(0, "SET s 2; SADD new a");
    regions.run(0, "SADD new b");
    regions.sync();
    assert_eq!(regions[1].local.counters.conflicts.get(), 0);
    regions.run(0, "SET s 3");
    regions.run(1, "SET s 4");
    regions.sync();
    assert_eq!(regions[1].local.counters.conflicts.get(), 1);
}

#[test]
fn emptying_and_making_a_key_spare_what_was_only_heard_of() {
    let regions = regions_after(2, "SET other 1", true);
    regions.run(0, "SADD k early");
    regions.run(0, "SADD k late");
    regions.deliver(&[(0, 2)], 1);
    regions.run(1, "SREM k late");
    regions.run(1, "SADD k new");
    assert_ends_as(&regions, "k", "set early new");
}

#[test]
fn a_hidden_type_is_shown_if_the_other_one_is_deleted_unaware_of_it() {
    let regions = regions_after(2, "SET other 1", true);
    regions.run(0, "HSET k field 1");
    regions.run(1, "SET k text");
    regions.send(0, 1);
    assert_eq!(regions[1].show("k"), "hash field=1");
    regions.run(0, "DEL k");
    assert_ends_as(&regions, "k", "text");
}

#[test]
fn a_hidden_type_goes_with_the_next_write_or_when_it_settles() {
    for (command, expected) in [("HDEL k field", "nil"), ("DEL other", "hash field=1")] {
        let regions = regions_after(2, "SET other 1", true);
        regions.run(0, "HSET k field 1");
        regions.run(1, "SADD k member");
        regions.sync();
        regions.run(1, command);
        assert_ends_as(&regions, "k", expected);
    }
}

#[test]
fn a_damaged_commit_is_refused_as_a_whole() {
    let regions = regions_after(2, "SET a 1", true);
    regions.run(0, "SET a 2; SET b 2");
    let mut commit = regions[0].commits()[1].1.clone();
    *commit.last_mut().unwrap() = 0xFF;
    let node = &regions[1];
    assert!(node.host.wait(node.keys.apply(&node.store, &[&commit])).unwrap_err().is_damage());
    assert_eq!(node.show("a"), "1");
    assert_ends_as(&regions, "a", "2");
}
