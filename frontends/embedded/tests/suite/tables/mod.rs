//! Typed tables.

mod conflicts;
mod format;
mod model;
mod storage;
mod types;

use ferrokit::{TableDefinition, blocking};

const NUMBERS: TableDefinition<'_, i32, i32> = TableDefinition::new("numbers");
const TEXTS: TableDefinition<'_, i32, String> = TableDefinition::new("texts");

fn open() -> blocking::Ferrokit {
    blocking::open("memory:").unwrap()
}

/// A value of which a page holds only a few.
fn long_text(number: i32) -> String {
    format!("{number:0400}")
}
