//! The limits of documents, paths and answers. The texts in `refusals` name these numbers.

/// The most arrays and objects that may lie within each other.
pub const DEPTH_MAX: usize = 128;

/// The most bytes of a document in its stored form.
pub const DOCUMENT_BYTES_MAX: usize = 256 << 20;

/// The most bytes that one command collects or prints.
pub(crate) const ANSWER_BYTES_MAX: usize = 512 << 20;

pub(crate) const PATH_BYTES_MAX: usize = 64 << 10;

/// The most filters, parentheses, negations and signs that may lie within each other.
pub(crate) const FILTER_DEPTH_MAX: usize = 32;

/// The most calls of the form `.name()` in a path. Each may lie a level above all others.
pub(crate) const METHODS_MAX: usize = 32;

pub(crate) const PATTERNS_MAX: usize = 16;
/// The most memory of a compiled regular expression, and again of its cache.
pub(crate) const PATTERN_BYTES_MAX: usize = 1 << 20;

/// The most values that a path has selected or has yet to look at.
pub(crate) const MATCHES_MAX: usize = 1 << 22;

/// Unions and descents multiply each other's work, so a short path could run for years. Returns the
/// bytes that a path may look at in a document of this size.
pub(crate) fn work_max(document_bytes: usize) -> u64 {
    (16 << 20) + 256 * document_bytes as u64
}
