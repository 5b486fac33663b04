//! What a plain `cargo test` shows of a skipped test.

use std::process::Command;

use ferrokit_testing::or_skip;

const OF_CHILD: &str = "FERROKIT_SKIPPING_CHILD";

#[test]
fn a_skip_is_shown_although_output_is_captured() {
    if std::env::var_os(OF_CHILD).is_some() {
        assert_eq!(or_skip("a file", Ok::<u8, &str>(1)), Some(1));
        assert_eq!(or_skip("a ring", Err::<u8, &str>("refused")), None);
        return;
    }
    let name = "skips::a_skip_is_shown_although_output_is_captured";
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", name]).env(OF_CHILD, "1").env_remove("RUST_TEST_NOCAPTURE");
    let output = child.output().unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{text}");
    assert!(text.starts_with(&format!("SKIPPED: {name} ({}:", file!())), "{text}");
    assert!(text.ends_with("); it needs a ring: refused\n"), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
}
