//! Sparse arrays. The replies are those of Redis 8.8.

use crate::newer_commands::{in_memory, run, shown, with_debug};
use crate::support::Client;

#[test]
fn elements_lie_at_any_index() {
    in_memory(
        "ARSET a 1 b c -> 2
         ARMSET a 2 C 5 f 18446744073709551614 last -> 2
         TYPE a -> array
         OBJECT ENCODING a -> sliced-array
         ARCOUNT a -> 4
         ARLEN a -> 18446744073709551615
         ARMGET a 5 4 -> [f null]
         ARGETRANGE a 6 0 -> [null f null null C b null]
         ARGETRANGE a 0 1000000 -> ERR range exceeds maximum of 1000000 items
         ARSCAN a 18446744073709551614 0 LIMIT 2 -> [[18446744073709551614 last] [5 f]]
         ARSET a 18446744073709551614 x y -> ERR array index overflow
         ARINSERT a first -> 0
         ARSEEK a 18446744073709551615 -> 1
         ARNEXT a -> null
         ARINSERT a x -> ERR insert index overflow
         GET a -> WRONGTYPE Operation against a key holding the wrong kind of value
         ARDEL a 1 1 3 -> 1
         ARDELRANGE a 5 2 0 18446744073709551614 -> 4
         ARNEXT a -> 0
         EXISTS a -> 0",
    );
}

#[test]
fn a_ring_keeps_its_newest_elements_when_its_size_changes() {
    in_memory(
        "ARRING r 5 a b c d e f g -> 1
         ARLASTITEMS r 9 -> [c d e f g]
         ARLASTITEMS r 3 REV -> [g f e]
         ARRING r 4 h -> 0
         ARGETRANGE r 0 4 -> [h e f g null]
         ARDEL r 1 -> 1
         ARLASTITEMS r 9 -> [f g h]
         ARRING r 8 i -> 3
         ARGETRANGE r 0 4 -> [f g h i null]",
    );
}

#[test]
fn ranges_are_searched_and_summed() {
    in_memory(
        "ARSET a 0 0.1 0.2 Error 7 12 error:net -> 6
         AROP a 0 2 SUM -> 0.3
         AROP a 9 0 MAX -> 12
         AROP a 2 2 MIN -> null
         AROP a 2 5 XOR -> 11
         AROP a 0 9 MATCH 7 -> 1
         AROP a 4 9 USED -> 2
         ARGREP a - + MATCH rror -> [2 5]
         ARGREP a + - GLOB E* NOCASE LIMIT 1 WITHVALUES -> [[5 error:net]]
         ARGREP a - + RE ^[0-9]+$ EXACT Error -> [2 3 4]
         ARGREP a - + RE ^[0-9]+$ AND MATCH 1 -> [4]
         ARGREP a - + RE (a)\\1 -> ERR regular expression backreferences are not supported",
    );
}

#[test]
fn an_array_of_many_pages_is_resized_copied_and_digested() {
    let server = with_debug("lsm:{}");
    let mut client = server.client();
    let values: String = (0..3500).map(|number| format!(" {number:040}")).collect();
    let digest = |client: &mut Client, key: &str| client.ask(&format!("DEBUG DIGEST-VALUE {key}"));
    run(&mut client, &format!("ARRING r 3000{values} -> 499\nCOPY r copy -> 1"));
    assert_eq!(digest(&mut client, "r"), digest(&mut client, "copy"));
    run(&mut client, "ARSEEK copy 1 -> 1");
    assert_ne!(digest(&mut client, "r"), digest(&mut client, "copy"));
    run(&mut client, "ARRING r 2000 new -> 0\nARCOUNT r -> 2000\nARDELRANGE copy 1 2998 -> 2998");
    let kept: Vec<String> = (1501..3500).map(|number| format!("{number:040}")).collect();
    assert_eq!(shown(&client.ask("ARLASTITEMS r 5000")), format!("[{} new]", kept.join(" ")));
    run(&mut client, "ARGREP copy - + GLOB * -> [0 2999]");
}
