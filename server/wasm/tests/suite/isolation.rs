//! No state passes from one call to the next.

use ferrokit_wasm::Sandbox;

use crate::Guest;

const STATE: &str = r#"
    (global i32 (i32.const 0))
    (global $count (mut i32) (i32.const 7))
    (global $reference (mut funcref) (ref.null func))
    (table 2 funcref)
    (elem (i32.const 1) $f)
    (elem $functions func $f)
    (data (i32.const 100) "ab")
    (data (i32.const 101) "c")
    (data $bytes "d")"#;

#[test]
fn a_call_sees_nothing_of_an_earlier_one() {
    let is_empty = "(ref.is_null (table.get (i32.const 0)))";
    let range = "(i32.const 0) (i32.const 0) (i32.const 1)";
    // What a call looks at, how it then changes that, and whether its instance is reused.
    let cases: [(&str, &str, bool); _] = [
        ("(global.get $count)", "(global.set $count (i32.const 1))", true),
        ("(ref.is_null (global.get $reference))", "(global.set $reference (ref.func $f))", true),
        ("(i32.load (i32.const 65532))", "(i32.store (i32.const 65532) (i32.const -1))", true),
        ("(i32.load (i32.const 100))", "(i32.store (i32.const 100) (i32.const -1))", true),
        ("(local.get 0)", "(local.set 0 (i32.const 1))", true),
        ("(call $result_next (i32.const 0))", "(call $call (i32.const 0) (i32.const 1))", true),
        (&format!("(call $key {range})"), "", true),
        ("(memory.size)", "(drop (memory.grow (i32.const 1)))", false),
        ("(table.size)", "(drop (table.grow (ref.null func) (i32.const 1)))", false),
        (is_empty, "(table.set (i32.const 0) (ref.func $f))", false),
        (is_empty, "(table.fill (i32.const 0) (ref.func $f) (i32.const 1))", false),
        (is_empty, "(table.copy (i32.const 0) (i32.const 1) (i32.const 1))", false),
        (is_empty, &format!("(table.init $functions {range})"), false),
        (
            &format!("(table.init $functions {range}) (i32.const 0)"),
            "(elem.drop $functions)",
            false,
        ),
        (&format!("(memory.init $bytes {range}) (i32.const 0)"), "(data.drop $bytes)", false),
    ];
    for (look, change, is_reused) in cases {
        let body = format!(
            "(local i32) {look} (call $number) {change}
            (if (i32.gt_s (call $key {range}) (i32.const 0)) (then unreachable))"
        );
        let mut guest = Guest::with(STATE, &body);
        let first = guest.ask(&[]);
        assert!(first.starts_with(':'), "{change}: {first}");
        assert_eq!(guest.ask(&[]), first, "{change}");
        guest.expect_failure("unreachable");
        assert_eq!(guest.ask(&[]), first, "{change}, and a trap");
        assert_eq!(guest.sandbox.memory_bytes() > 0, is_reused, "{change}");
    }
}

#[test]
fn the_initializers_run_before_every_call() {
    let fields = r#"(global $n (mut i32) (i32.const 1))
        (func (export "_initialize") (global.set $n (i32.mul (global.get $n) (i32.const 10))))
        (func $start (global.set $n (i32.add (global.get $n) (i32.const 1))))
        (start $start)"#;
    let mut guest = Guest::with(fields, "(call $number (global.get $n))");
    assert_eq!([guest.ask(&[]), guest.ask(&[])], [":20|"; 2]);
}

#[test]
fn a_sandbox_keeps_modules_apart_and_only_a_few() {
    let mut sandbox = Sandbox::default();
    for number in 0..20 {
        let body = format!("(call $number (i32.const {number}))");
        let mut guest = Guest { sandbox, ..Guest::new(&body) };
        assert_eq!(guest.ask(&[]), format!(":{number}|"));
        sandbox = guest.sandbox;
    }
    assert_eq!(sandbox.memory_bytes(), 16 << 16);
}
