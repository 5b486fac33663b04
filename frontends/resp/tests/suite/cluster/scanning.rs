//! CLUSTERSCAN and CLUSTER FLUSHSLOT.

use super::*;

/// Scans as a client does that tries the other server after a redirection.
fn scan(members: &[Member; 2], options: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let mut cursor = "0".to_owned();
    loop {
        let mut replies =
            members.iter().map(|it| it.ask(&format!("CLUSTERSCAN {cursor} {options}")));
        let step = replies.find(|reply| !matches!(reply, Value::Error(_))).unwrap();
        keys.extend(step.array()[1].array().iter().map(|key| key.text().to_owned()));
        cursor = step.array()[0].text().to_owned();
        if cursor == "0" {
            keys.sort_unstable();
            return keys;
        }
    }
}

#[test]
fn one_cursor_lists_the_keys_of_all_shards_and_a_slot_is_emptied() {
    let members: [Member; 2] = cluster(STEADY);
    let [low, high] = &members;
    low.order("MSET {c}1 1 {c}2 2");
    low.order("SET b 0");
    high.order("SET a 0");
    low.give("3300 3300", high);
    assert_eq!(scan(&members, "COUNT 1"), ["a", "b", "{c}1", "{c}2"]);
    assert_eq!(scan(&members, "SLOT 7365 MATCH *2"), ["{c}2"]);
    assert_error(low.ask("CLUSTERSCAN 0-{c}-0 SLOT 1"), "ERR Cursor slot mismatch");
    low.order("CLUSTER FLUSHSLOT 7365 SYNC");
    assert_eq!(scan(&members, "TYPE string"), ["a", "b"]);
}
