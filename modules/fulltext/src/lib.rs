//! A full-text index on tantivy that shows each change at once.
