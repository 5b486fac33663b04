//! Runs the examples of the library's manual, and checks that its pages show no other Rust code.

#![expect(elided_lifetimes_in_paths, reason = "the examples are written for the default lints")]

mod library;
mod modules;
mod tables;

use crate::{in_new_directory, page};

fn run(example: impl Future<Output = ferrokit::Result<()>>) {
    in_new_directory(|_| ferrokit::block_on(example).unwrap());
}

#[test]
fn the_pages_show_what_is_run_here() {
    let without_spaces = |code: &str| String::from_iter(code.split_whitespace());
    for (path, source) in [
        ("docs/library.md", include_str!("manual/library.rs")),
        ("docs/library-modules.md", include_str!("manual/modules.rs")),
        ("docs/library-tables.md", include_str!("manual/tables.rs")),
    ] {
        let Some(page) = page(path) else { return };
        let source = without_spaces(source);
        assert!(page.contains("```rust\n"), "{path} has no examples");
        for rest in page.split("```rust\n").skip(1) {
            let (block, _) = rest.split_once("```").unwrap();
            assert!(
                source.contains(&without_spaces(block)),
                "no test runs this of {path}:\n{block}"
            );
        }
    }
}
