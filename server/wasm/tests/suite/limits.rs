//! Guests that loop, recurse, grow and trap.

use crate::{Guest, call};

#[test]
fn a_long_guest_pauses_until_it_is_killed_or_has_no_fuel() {
    let fill = "(memory.fill (i32.const 0) (i32.const 1) (i32.const 65536))";
    let mut without_loop = Guest::new(
        &(call("call", &[0, 1])
            + &call("result_next", &[0])
            + "drop"
            + &call("result_bytes", &[0, 60000]).repeat(100)),
    );
    without_loop.server.result = format!("$60000\r\n{}\r\n", "x".repeat(60000)).into();
    for mut guest in [
        Guest::new("(loop (br 0))"),
        Guest::new(&format!("(loop {fill} (br 0))")),
        Guest::new("(loop (drop (memory.grow (i32.const 1))) (br 0))"),
        Guest::new("(loop (call $call (i32.const 0) (i32.const 1)) (br 0))"),
        Guest::with("(func $start (loop (br 0))) (start $start)", ""),
        without_loop,
    ] {
        guest.expect_failure("used up its fuel");
        assert!((15..40).contains(&guest.server.pauses), "{}", guest.server.pauses);
        guest.server.kills_at_pause = Some(guest.server.pauses + 3);
        guest.expect_failure("killed");
    }
}

#[test]
fn a_recursion_also_pauses_on_its_way_out() {
    let step = "(global.set $sum (i32.add (global.get $sum) (i32.const 1)))";
    // Checks at fixed distances would all lie in the code that these jump over.
    let skipped = "(drop (i32.const 0))".repeat(126);
    for jump in [
        String::new(),
        format!("(block (br_if 0 (global.get $sum)) {skipped})"),
        format!("(block (br_table 0 0 (global.get $sum)) {skipped})"),
        format!("(if (i32.eqz (global.get $sum)) (then {skipped}))"),
    ] {
        let work = (step.repeat(64) + &jump).repeat(16);
        let pauses = |at_bottom: &str, reply: &str| {
            let down = format!(
                "(global $sum (mut i32) (i32.const 0))
                (func $down (param i32)
                  (if (local.get 0)
                    (then (call $down (i32.sub (local.get 0) (i32.const 1)))) (else {at_bottom}))
                  {work})"
            );
            let body = "(call $down (i32.const 299)) (call $number (global.get $sum))";
            let mut guest = Guest::with(&down, body);
            guest.limits.fuel = 1 << 30;
            assert!(guest.ask(&[]).contains(reply));
            guest.server.pauses
        };
        assert!(pauses("", ":307200|") >= pauses("unreachable", "trapped") + 3, "{jump:.30}");
    }
}

#[test]
fn pauses_do_not_change_a_result() {
    for length in ["(i32.const 3)", &call("key", &[0, 0, 0])] {
        let mut guest = Guest::new(&format!(
            "(local $sum i32) (local $round i32)
            (loop
              (local.set $sum (i32.add (i32.add (local.get $sum) (local.get $round)) {length}))
              (local.set $round (i32.add (local.get $round) (i32.const 1)))
              (br_if 0 (i32.lt_u (local.get $round) (i32.const 5000))))
            (call $number (local.get $sum))"
        ));
        assert_eq!(guest.ask(&["key"]), format!(":{}|", (3..5003).sum::<u32>()));
        assert!(guest.server.pauses > 3);
    }
}

#[test]
fn recursion_ends_on_a_small_thread() {
    let recurse = || {
        Guest::new("(call $f)").expect_failure("stack");
        Guest::new(&format!("(local {}) (call $f)", "i64 ".repeat(9000))).expect_failure("stack");
    };
    std::thread::Builder::new().stack_size(512 << 10).spawn(recurse).unwrap().join().unwrap();
}

#[test]
fn a_trap_is_an_error_that_names_its_function() {
    for (body, why) in [
        ("(call $null) unreachable", "(function: f)"),
        ("(call $number (i32.div_u (i32.const 1) (i32.const 0)))", "zero"),
        ("(i32.store (i32.const 65533) (i32.const 0))", "out of bounds"),
        ("(call_indirect (i32.const 0))", "uninitialized"),
    ] {
        Guest::with("(table 1 funcref)", body).expect_failure(why);
    }
}

#[test]
fn memory_and_table_grow_only_to_their_limits() {
    let grow = |step: &str, size: &str| {
        let body = format!("(loop (br_if 0 (i32.ne {step} (i32.const -1)))) (call $number {size})");
        Guest::with("(table 0 funcref)", &body).ask(&[])
    };
    assert_eq!(grow("(memory.grow (i32.const 1))", "(memory.size)"), ":4|");
    assert_eq!(grow("(memory.grow (i32.const 3))", "(memory.size)"), ":4|");
    assert_eq!(grow("(memory.grow (i32.const 65535))", "(memory.size)"), ":1|");
    assert_eq!(grow("(table.grow (ref.null func) (i32.const 4096))", "(table.size)"), ":65536|");
}

#[test]
fn the_memory_limit_also_holds_for_the_buffers_of_the_host() {
    let endless = format!("{} (loop {} (br 0))", call("array", &[-1]), call("string", &[0, 9999]));
    Guest::new(&endless).expect_failure("the reply is larger");
    let words = format!(r#"(data (i32.const 0) "{}")"#, r"\00\00\00\00\00\00\01\00".repeat(5));
    Guest::with(&words, &call("call", &[0, 5])).expect_failure("a command is larger");
    let mut guest = Guest::new(&call("call", &[0, 1]));
    assert!(guest.ask(&[&"x".repeat(300_000)]).contains("the arguments are larger"));
    guest.server.result = vec![0; 300_000];
    guest.expect_failure("the result of a command is larger");
    guest.limits.memory_bytes = 1000;
    guest.expect_failure("the module's memory is larger");
}
