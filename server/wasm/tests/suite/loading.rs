//! The modules that are refused, and the declarations of the others.

use ferrokit_wasm::{Function, Module};

const USUAL: &str = r#"(memory 1) (func (export "f"))"#;

#[track_caller]
fn expect_refusal(code: &[u8], part: &str) {
    let why = Module::compile(code).err().map(|why| why.to_string());
    assert!(why.as_ref().is_some_and(|why| why.contains(part)), "{why:?}, not {part}");
}

#[test]
fn a_module_that_breaks_a_rule_is_refused() {
    let cases: [(&str, &str); _] = [
        ("(func i32.add)", "type mismatch"),
        (r#"(func (export "f"))"#, "duplicate"),
        (r#"(import "wasi" "reply_null" (func))"#, "wasi.reply_null is unknown"),
        (r#"(import "ferrokit_v1" "open" (func))"#, "open is unknown"),
        (r#"(import "ferrokit_v1" "call" (func))"#, "wrong type"),
        (r#"(import "ferrokit_v1" "call" (global i32))"#, "wrong type"),
        (r#"(func (export "g") (param i32))"#, "'g' has parameters"),
        ("(memory 1)", "multiple memories"),
        ("(func (return_call 0))", "tail calls"),
        ("(table 65537 funcref)", "65536 elements"),
        ("(table 1 funcref) (table 1 funcref)", "1 table"),
        (r#"(data (i32.const 65535) "ab")"#, "out of bounds"),
        (r#"(data (offset (i32.add (i32.const 1) (i32.const 1))) "a")"#, "constant"),
        (r#"(@custom "ferrokit.functions" "g:")"#, "'g', which is not exported"),
        (r#"(@custom "ferrokit.functions" "f\nf")"#, "twice"),
        (&format!("(type (func (result {})))", "i32 ".repeat(9)), "8 results"),
        (&"(global i32 (i32.const 0))".repeat(1001), "1000 globals"),
    ];
    for (fields, why) in cases {
        expect_refusal(&wat::parse_str([fields, USUAL].concat()).unwrap(), why);
    }
    for (text, why) in [
        ("(memory 1)", "no function"),
        (r#"(func (export "f"))"#, "no memory"),
        (r#"(memory 65536) (func (export "f"))"#, "initial memory"),
    ] {
        expect_refusal(&wat::parse_str(text).unwrap(), why);
    }
    expect_refusal(USUAL.as_bytes(), "binary format");
    expect_refusal(&vec![0; (2 << 20) + 1], "2097152 bytes");
    // One function with 2^32 - 1 locals.
    let declared = b"\0asm\x01\0\0\0\x01\x04\x01\x60\0\0\x03\x02\x01\0";
    let code = b"\x0a\x0a\x01\x08\x01\xff\xff\xff\xff\x0f\x7f\x0b";
    expect_refusal(&[&declared[..], code].concat(), "locals");
}

#[test]
fn a_section_declares_flags_and_descriptions() {
    let fields = r#"(func (export "e")) (@custom "ferrokit.functions" "f:a,b:Use: f\ne::\n")"#;
    let module = Module::compile(&wat::parse_str([USUAL, fields].concat()).unwrap()).unwrap();
    let flags = vec!["a".into(), "b".into()];
    let declared = Function { name: "f".into(), flags, description: Some("Use: f".into()) };
    assert_eq!(
        module.functions(),
        [Function { name: "e".into(), ..Function::default() }, declared]
    );
}
