use super::violations;

const ROOT: &str = "
    pub use inner::Deep;
    pub use high::{High, Other as Renamed, inner::{self}};
    pub use low::Low;
    pub use low::*;
    pub use other_crate::Foreign;
    pub mod facade { pub use crate::high::High; pub use crate::low::Low; }
    pub struct Loose;
";

fn violations_with(file: &str, text: &str) -> Vec<String> {
    let files =
        [("lib.rs", ROOT), ("low/mod.rs", ""), ("high.rs", "use crate::Low;"), (file, text)];
    let sources = files.map(|(file, text)| (file.into(), text.to_owned()));
    violations(&sources.to_vec(), &["low", "high"], &["High"])
}

#[test]
fn every_way_into_a_later_room_is_found() {
    for text in [
        "use crate::high::High;",
        "use crate::{low::{a, b}, high};",
        "use crate::High;",
        "use crate::Renamed;",
        "mod tests { use crate::Deep; }",
        "use crate::facade::High;",
        "use super::super::High;",
        "macro_rules! m { () => { use $crate::high; } }",
        "fn f() { crate::low::f::<crate::High>() }",
        "mod inner { use super::super::super::high; }",
        "mod inner { const C: [char; 2] = ['é','{']; } use super::super::high;",
        r#"fn f<'a>(r#in: &'a u8) { g("http://", '"', r"\", crate::high::f(), "") }"#,
    ] {
        let found = violations_with("low/a.rs", &format!("// One.\n{text}"));
        assert_eq!(found, ["low/a.rs:2 uses the later room `high`"], "{text}");
    }
    assert_eq!(violations_with("low/mod.rs", "use super::high;").len(), 1);
}

#[test]
fn the_own_room_other_crates_fixtures_comments_and_strings_are_free() {
    for text in [
        "pub(crate) use crate::{Foreign, Low, low::high,};",
        "pub(super) use super::high;",
        "mod tests { use super::super::*; use crate::High; }",
        "/// [`crate::High`]\n/* crate::high */",
        r##"const S: [&str; 2] = ["\" crate::high", r#"" crate::high"#];"##,
    ] {
        assert_eq!(violations_with("low/a.rs", text), [""; 0], "{text}");
    }
}

#[test]
fn what_belongs_to_no_room_is_refused() {
    assert_eq!(violations_with("loose.rs", ""), ["loose.rs is in no room"]);
    for text in ["use crate::Loose;", "use crate::*;", "use crate as root;"] {
        assert!(violations_with("low/a.rs", text)[0].ends_with("belongs to no room"), "{text}");
    }
    let only_root = vec![("lib.rs".into(), String::new())];
    assert_eq!(violations(&only_root, &["low"], &[]), ["the room `low` does not exist"]);
}
