//! Keeps the generated pages of the manual current.

/// Fails if `docs/reference/NAME` differs from `text`. With `FERROKIT_WRITE_DOCS=1` it writes the
/// page instead.
#[expect(clippy::disallowed_methods, reason = "a page of the repository, not an engine's file")]
pub fn check(name: &str, text: &str) {
    let path = format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("FERROKIT_WRITE_DOCS").is_some() {
        std::fs::write(&path, text).expect("the page can be written");
    }
    let is_current = std::fs::read_to_string(&path).is_ok_and(|page| page == text);
    assert!(is_current, "{name} is stale: run this test with FERROKIT_WRITE_DOCS=1");
}

/// A text as code in a cell of a table.
pub fn code(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!("`{}`", text.replace('|', "\\|")) }
}
