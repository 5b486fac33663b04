//! What the fuzz targets check, for any input.

use crate::{Path, Value};

/// Parses a JSON text. A value must survive being printed and parsed again.
pub fn fuzz_text(text: &[u8]) {
    if let Ok(value) = Value::parse(text) {
        assert_eq!(Value::parse(value.to_json()).ok(), Some(value));
    }
}

/// Parses a path. It must keep its text.
pub fn fuzz_path(text: &[u8]) {
    if let Ok(path) = Path::parse(text) {
        assert_eq!(path.text().as_bytes(), text);
    }
}
