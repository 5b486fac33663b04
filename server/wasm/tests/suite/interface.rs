//! What the imports do, with right and with wrong numbers.

use ferrokit_protocol::Protocol;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::{Guest, call, fuzzing};

#[test]
fn a_short_buffer_gets_the_start_of_an_argument_and_its_whole_length() {
    let reads = [("key", [0, 0, 9]), ("key", [1, 0, 9]), ("argument", [1, 3, 2])]
        .map(|(import, numbers)| call(import, &numbers) + "(call $number)");
    let body = [call("array", &[4]), reads.concat(), call("string", &[0, 6])].concat();
    assert_eq!(Guest::new(&body).ask(&["key", "a", "second"]), "*4|:3|:-1|:6|$6|keyse\0|");
}

#[test]
fn a_result_is_read_value_by_value() {
    let words = r#"(data (i32.const 0) "\10\00\00\00\03\00\00\00\00\00\00\00\00\00\00\00GET")"#;
    let next = "(call $number (call $result_next (i32.const 32)))
        (call $integer (i64.load (i32.const 32)))
        (i32.store (i32.const 40) (i32.const 0x2e2e2e2e))
        (call $result_bytes (i32.const 40) (i32.const 3))
        (call $string (i32.const 40) (i32.const 4))";
    let body = [call("call", &[0, 2]), call("array", &[27]), next.repeat(9)].concat();
    let mut guest = Guest::with(words, &body);
    let values = [
        (6, 6, "...."),
        (2, -7, "...."),
        (3, 3, "a|."),
        (1, 0, "...."),
        (4, 2, "OK.."),
        (6, 1, "...."),
        (5, 4, "NO ."),
        (1, 0, "...."),
        (0, 0, "...."),
    ];
    let values = values.map(|(kind, number, text)| format!(":{kind}|:{number}|$4|{text}|"));
    assert_eq!(guest.ask(&[]), format!("*27|{}", values.concat()));
    assert_eq!(guest.server.requests, ["*2|$3|GET|$0||"]);
}

#[test]
fn a_reply_has_the_protocol_of_its_client_and_no_line_break_in_a_line() {
    let body = "(call $map (i32.const 3)) (call $null) (call $array (i32.const 0))
        (call $double (f64.const 1.5)) (call $double (f64.const nan))
        (call $status (i32.const 0) (i32.const 5)) (call $error (i32.const 0) (i32.const 5))";
    let mut guest = Guest::with(r#"(data (i32.const 0) "A\r\n+b")"#, body);
    assert_eq!(guest.ask(&[]), "*6|$-1|*0|$3|1.5|$3|nan|+A  +b|-A  +b|");
    guest.protocol = Protocol::Resp3;
    assert_eq!(guest.ask(&[]), "%3|_|*0|,1.5|,nan|+A  +b|-A  +b|");
    assert_eq!(guest.answer(&[]).new_errors, ["A  +b"]);
}

#[test]
fn a_reply_is_exactly_one_value() {
    assert_eq!(Guest::new("").ask(&[]), "$-1|");
    Guest::new("(call $null) (call $null)").expect_failure("twice");
    Guest::new("(call $map (i32.const 1)) (call $null)").expect_failure("lacks elements");
    Guest::new("(call $map (i32.const -1))").expect_failure("lacks elements");
    Guest::new("(loop (call $array (i32.const 1)) (br 0))").expect_failure("nested too deeply");
    let body = call("array", &[2]) + &call("fail", &[0, 6]) + "unreachable";
    assert_eq!(Guest::with(r#"(data (i32.const 0) "NO way")"#, &body).ask(&[]), "-NO way|");
}

#[test]
fn every_import_refuses_wild_pointers() {
    for [address, len] in [[65536, 1], [65535, 2], [65537, 0], [-1, 2], [1, -1], [i32::MIN; 2]] {
        let word = format!(
            "(i32.store (i32.const 8) (i32.const {address}))
            (i32.store (i32.const 12) (i32.const {len}))"
        );
        let mut bodies = vec![word + &call("call", &[0, 2])];
        bodies.extend(["key", "argument"].map(|name| call(name, &[0, address, len]) + "drop"));
        let others = ["result_bytes", "string", "status", "error", "fail"];
        bodies.extend(others.map(|name| call(name, &[address, len])));
        for body in bodies {
            let mut guest = Guest::new(&body);
            guest.expect_failure("outside its memory");
            assert!(guest.server.requests.is_empty());
        }
    }
    for address in [65529, -1, -8] {
        Guest::new(&call("call", &[address, 1])).expect_failure("outside its memory");
        Guest::new(&(call("result_next", &[address]) + "drop")).expect_failure("outside its");
    }
    for count in [0, -1, 1 << 29] {
        Guest::new(&call("call", &[0, count])).expect_failure("words");
    }
    assert_eq!(Guest::new(&call("string", &[65535, 1])).ask(&[]), "$1|\0|");
}

/// Stores hold modules like this one, which is an example of `ferrokit-guest`. Never rebuild it.
#[test]
fn a_module_of_the_first_interface_still_runs() {
    let mut guest = Guest::of(include_bytes!("rate_limiter_v1.wasm"));
    guest.server.result = b":1\r\n".to_vec();
    assert_eq!(guest.ask(&["ada", "5", "900"]), ":1|");
    assert_eq!(guest.server.requests, ["*2|$4|INCR|$3|ada|", "*3|$7|PEXPIRE|$3|ada|$3|900|"]);
    assert!((1..16 << 10).contains(&guest.sandbox.memory_bytes()), "it is small, and kept");
    guest.server.result = b"-WRONGTYPE no\r\n".to_vec();
    let answer = guest.answer(&["ada", "5", "900"]);
    assert_eq!(answer.reply, guest.server.result);
    assert!(answer.has_failed && answer.new_errors.is_empty());
}

#[test]
fn random_steps_and_damaged_modules_pass_the_fuzz_target() {
    let mut random = SmallRng::seed_from_u64(ferrokit_testing::seed());
    let puppet = fuzzing::puppet();
    for _ in 0..ferrokit_testing::effort(500, 5000) {
        let numbers = [0, 0, 1, 1, 2, 2, 8, 8, 8, 24, 40, 127, 255];
        let len = random.random_range(0..40);
        let byte = |at: usize| {
            if at.is_multiple_of(4) {
                random.random()
            } else {
                *numbers.choose(&mut random).unwrap()
            }
        };
        fuzzing::fuzz(&Vec::from_iter((0..len).map(byte)));
        let mut damaged = puppet.clone();
        damaged[random.random_range(0..puppet.len())] ^= 1 << random.random_range(0..8);
        fuzzing::fuzz(&damaged);
    }
}
